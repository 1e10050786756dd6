//! The backup destination and passphrase of this node, in a form that can be compared with those of other nodes.

use gateway_config::Secret;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The maximum time for reading the passphrase from its file or command.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The time to allow for [`BackupSource::current_fingerprint`]. It covers reading the passphrase, and the deliberately
/// slow hash on a busy machine.
pub(crate) const FINGERPRINT_TIME_MAX: Duration = READ_TIMEOUT.saturating_add(Duration::from_secs(5));

/// A node's backup settings that must be the same on all nodes. Clones share the same state.
#[derive(Clone)]
pub(crate) struct BackupSource {
    /// The folder or the bucket URL, with a trailing slash.
    pub(crate) location: String,
    passphrase: Secret,
    /// The last passphrase and its fingerprint, which is slow to compute. A node's cluster ID does not change.
    cache: Arc<Mutex<Option<(String, String)>>>,
}

impl BackupSource {
    pub(crate) fn from_config(config: &gateway_config::Backups) -> Self {
        let location = if config.folder.is_empty() { &config.s3_url } else { &config.folder };
        let location = format!("{}/", location.trim_end_matches('/'));
        Self { location, passphrase: config.passphrase.clone(), cache: Arc::default() }
    }

    /// Computes the first fingerprint, so that the production checklist does not have to wait for it.
    pub(crate) async fn prepare(&self, cluster: &str) {
        if self.cache.try_lock().is_ok_and(|cache| cache.is_none()) {
            self.current_fingerprint(cluster).await;
        }
    }

    /// Returns the fingerprint of the configured passphrase, or `None` if the passphrase cannot be read.
    pub(crate) async fn current_fingerprint(&self, cluster: &str) -> Option<String> {
        let passphrase = tokio::time::timeout(READ_TIMEOUT, self.passphrase.fetch()).await.ok()?.ok()?;
        Some(self.fingerprint(passphrase, cluster).await)
    }

    /// Returns the fingerprint of `passphrase`. It must never be logged or returned to a client.
    async fn fingerprint(&self, passphrase: String, cluster: &str) -> String {
        let mut cache = self.cache.clone().lock_owned().await;
        if let Some((_, fingerprint)) = cache.as_ref().filter(|(known, _)| *known == passphrase) {
            return fingerprint.clone();
        }
        let cluster = cluster.to_owned();
        // The thread owns the lock, so the result is kept even if the caller stops waiting.
        jobs::blocking::run(move || {
            let fingerprint = store::backup_files::passphrase_fingerprint(&passphrase, &cluster);
            *cache = Some((passphrase, fingerprint.clone()));
            fingerprint
        })
        .await
    }
}
