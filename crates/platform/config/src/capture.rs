//! The `[capture]` section: the location, retention and size of captured requests and responses.

use super::{BucketSettings, Secret};
use base::Problem;
use serde::{Deserialize, Serialize};

/// The `[capture]` section, which configures the storage for content capture. Capture itself is enabled per key or
/// team, through the admin API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Capture {
    /// The number of hours for which captured content is kept.
    pub retention_hours: u64,
    /// The maximum size of the content that one node stores on its disk or in the bucket, in MiB.
    pub max_total_mb: u64,
    /// The maximum memory for content that has not been stored yet, in MiB.
    pub max_memory_mb: u64,
    /// The URL of an S3-compatible bucket, with an optional path. If it is empty, each node uses its own disk.
    pub s3_url: String,
    /// The region that is used to sign S3 requests.
    pub s3_region: String,
    /// The S3 access key ID. If it is empty, the machine's AWS identity is used.
    pub s3_access_key_id: Secret,
    /// The S3 secret access key.
    pub s3_secret_access_key: Secret,
}

impl Default for Capture {
    fn default() -> Self {
        Self {
            retention_hours: 168,
            max_total_mb: 10_240,
            max_memory_mb: 256,
            s3_url: String::new(),
            s3_region: "us-east-1".to_owned(),
            s3_access_key_id: Secret::default(),
            s3_secret_access_key: Secret::default(),
        }
    }
}

impl Capture {
    /// Returns the settings of the bucket for captured content.
    pub fn bucket(&self) -> BucketSettings<'_> {
        BucketSettings {
            section: "capture",
            url: &self.s3_url,
            region: &self.s3_region,
            access_key_id: &self.s3_access_key_id,
            secret_access_key: &self.s3_secret_access_key,
        }
    }

    pub(super) fn check(&self, found: &mut Vec<Problem>) {
        for (key, value, max) in [
            ("retention_hours", self.retention_hours, 87_600),
            ("max_total_mb", self.max_total_mb, 1_000_000_000),
            ("max_memory_mb", self.max_memory_mb, 65_536),
        ] {
            if !(1..=max).contains(&value) {
                found.push(Problem::new(format!("capture.{key}"), format!("must be between 1 and {max}")));
            }
        }
        self.bucket().check(found);
    }
}
