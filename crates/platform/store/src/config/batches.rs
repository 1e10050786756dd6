//! `[batches]`: where files of batches lie and for how long, and how many lines run at once.

use super::Secret;
use base::Problem;
use serde::{Deserialize, Serialize};

/// `[batches]`: work that can wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Batches {
    /// How long files and ended batches are kept at the most.
    pub retention_days: u64,
    /// What the files of one key may take together before it can upload no more.
    pub max_key_mb: u64,
    /// Lines of one batch that run on one node at once.
    pub max_concurrent: u64,
    /// The same for a model without any limit, of which nobody knows what is free.
    pub max_concurrent_without_limits: u64,
    /// Whether lines go to a provider's batch service where that is cheaper.
    pub provider_services: bool,
    /// An S3-compatible bucket for files, with a folder in it if any; empty: they lie on two nodes.
    pub s3_url: String,
    /// The region that its signatures name.
    pub s3_region: String,
    /// The id of its key; empty: the machine's identity at AWS.
    pub s3_access_key_id: Secret,
    /// The secret of that key.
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
    pub(super) fn check(&self, found: &mut Vec<Problem>) {
        let mut problem = |key: &str, problem: String| found.push(Problem::new(format!("batches.{key}"), problem));
        if !(1..=3_650).contains(&self.retention_days) {
            problem("retention_days", "must be 1 to 3650".to_owned());
        }
        for (key, value) in [
            ("max_concurrent", self.max_concurrent),
            ("max_concurrent_without_limits", self.max_concurrent_without_limits),
        ] {
            if value == 0 {
                problem(key, "must be above 0".to_owned());
            }
        }
        let place = ["http://", "https://"].iter().find_map(|scheme| self.s3_url.strip_prefix(scheme));
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-._/".contains(letter);
        let is_address = place.is_some_and(|place| {
            let (host, path) = place.split_once('/').unwrap_or((place, ""));
            !host.is_empty() && !host.contains(['@', '?', '#']) && path.chars().all(is_plain)
        });
        if !self.s3_url.is_empty() && !is_address {
            let form = "https://HOST/BUCKET or https://BUCKET.HOST, with a folder of letters, digits and -._ if any";
            problem("s3_url", format!("must be {form}; or empty"));
        }
        if self.s3_access_key_id.is_empty() != self.s3_secret_access_key.is_empty() {
            problem("s3_secret_access_key", "goes with batches.s3_access_key_id: set both, or neither".to_owned());
        }
        for (key, secret) in
            [("s3_access_key_id", &self.s3_access_key_id), ("s3_secret_access_key", &self.s3_secret_access_key)]
        {
            if let Err(error) = secret.reveal() {
                problem(key, error.to_string());
            }
        }
    }
}
