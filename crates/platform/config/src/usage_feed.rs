//! The `[usage_feed]` section: where and how often usage records are delivered for a data warehouse.

use super::{BucketSettings, Secret};
use base::Problem;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The `[usage_feed]` section. The feed is enabled if `folder` or `s3_url` is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UsageFeed {
    /// The absolute path of the directory to which the leader writes files.
    pub folder: String,
    /// The URL of an S3-compatible bucket, with an optional path.
    pub s3_url: String,
    /// The region that is used to sign S3 requests.
    pub s3_region: String,
    /// The S3 access key ID. If it is empty, the machine's AWS identity is used.
    pub s3_access_key_id: Secret,
    /// The S3 secret access key.
    pub s3_secret_access_key: Secret,
    /// The pause after all records have been delivered, in milliseconds.
    pub interval_ms: u64,
}

impl Default for UsageFeed {
    fn default() -> Self {
        Self {
            folder: String::new(),
            s3_url: String::new(),
            s3_region: "us-east-1".to_owned(),
            s3_access_key_id: Secret::default(),
            s3_secret_access_key: Secret::default(),
            interval_ms: 60_000,
        }
    }
}

impl UsageFeed {
    /// Returns the folder or the bucket's URL with one trailing slash, or `None` if the feed is disabled.
    pub fn location(&self) -> Option<String> {
        let location = [&self.folder, &self.s3_url].into_iter().find(|location| !location.is_empty())?;
        Some(format!("{}/", location.trim_end_matches('/')))
    }

    /// Returns the settings of the feed's bucket.
    pub fn bucket(&self) -> BucketSettings<'_> {
        BucketSettings {
            section: "usage_feed",
            url: &self.s3_url,
            region: &self.s3_region,
            access_key_id: &self.s3_access_key_id,
            secret_access_key: &self.s3_secret_access_key,
        }
    }

    pub(super) fn check(&self, found: &mut Vec<Problem>) {
        let has_folder = !self.folder.is_empty();
        let problems = [
            ("folder", has_folder && !self.s3_url.is_empty(), "cannot be combined with `usage_feed.s3_url`"),
            ("folder", has_folder && !Path::new(&self.folder).is_absolute(), "must be an absolute path"),
            ("interval_ms", !(100..=600_000).contains(&self.interval_ms), "must be between 100 and 600000"),
        ];
        for (key, _, problem) in problems.into_iter().filter(|(_, is_invalid, _)| *is_invalid) {
            found.push(Problem::new(format!("usage_feed.{key}"), problem));
        }
        self.bucket().check(found);
    }
}
