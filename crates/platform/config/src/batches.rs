//! The `[batches]` section: the location and retention of batch files, and the concurrency of batch requests.

use super::{BucketSettings, Secret};
use base::Problem;
use serde::{Deserialize, Serialize};

/// The `[batches]` section, which configures asynchronous batch processing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Batches {
    /// The maximum number of days for which files and finished batches are kept.
    pub retention_days: u64,
    /// The storage quota for the batch files of one API key, in megabytes. Once it is reached, further uploads are
    /// rejected.
    pub max_key_mb: u64,
    /// The maximum number of requests from one batch that run concurrently on one node.
    pub max_concurrent: u64,
    /// The maximum number of batch requests that run concurrently on a model that has no configured limits. A separate
    /// cap is needed because the free capacity of such a model is unknown.
    pub max_concurrent_without_limits: u64,
    /// Whether a batch's requests are forwarded to the provider's own batch API when that is cheaper.
    pub provider_services: bool,
    /// The URL of an S3-compatible bucket for batch files, with an optional path. If it is empty, each file is stored
    /// on two of the gateway's nodes instead.
    pub s3_url: String,
    /// The region that is used to sign S3 requests.
    pub s3_region: String,
    /// The S3 access key ID. If it is empty, the machine's AWS identity is used.
    pub s3_access_key_id: Secret,
    /// The S3 secret access key.
    pub s3_secret_access_key: Secret,
}

impl Default for Batches {
    fn default() -> Self {
        Self {
            retention_days: 30,
            max_key_mb: 10_240,
            max_concurrent: 512,
            max_concurrent_without_limits: 16,
            provider_services: true,
            s3_url: String::new(),
            s3_region: "us-east-1".to_owned(),
            s3_access_key_id: Secret::default(),
            s3_secret_access_key: Secret::default(),
        }
    }
}

impl Batches {
    /// Returns the settings of the bucket for batch files.
    pub fn bucket(&self) -> BucketSettings<'_> {
        BucketSettings {
            section: "batches",
            url: &self.s3_url,
            region: &self.s3_region,
            access_key_id: &self.s3_access_key_id,
            secret_access_key: &self.s3_secret_access_key,
        }
    }

    pub(super) fn check(&self, found: &mut Vec<Problem>) {
        let mut problem = |key: &str, problem: String| found.push(Problem::new(format!("batches.{key}"), problem));
        if !(1..=3_650).contains(&self.retention_days) {
            problem("retention_days", "must be between 1 and 3650".to_owned());
        }
        for (key, value) in [
            ("max_concurrent", self.max_concurrent),
            ("max_concurrent_without_limits", self.max_concurrent_without_limits),
        ] {
            if value == 0 {
                problem(key, "must be greater than 0".to_owned());
            }
        }
        self.bucket().check(found);
    }
}
