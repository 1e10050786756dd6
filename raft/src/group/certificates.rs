//! Watches a node's certificate files. Reloads changed files for new connections, and warns before a certificate
//! expires.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Participant;
pub use crate::network::{CertExpiry, check_files};
use crate::network::{Pem, RENEWAL_HINT, Tls, format_time};
use crate::types::NodeId;
use base::Problem;
use base::clock;

/// The interval at which the certificate files on the local disk are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The remaining validity, in seconds, at which the node starts to warn that a certificate will expire.
const EXPIRY_WARNING_S: u64 = 30 * DAY_S;
const DAY_S: u64 = 86_400;

/// The expiration status of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExpiryStatus {
    /// The certificate expires in more than 30 days.
    Valid,
    /// The certificate expires within 30 days.
    ExpiringSoon,
    /// The certificate has expired.
    Expired,
}

/// Returns the current status of a certificate that expires at `expires_at`, in seconds since the Unix epoch.
pub fn expiry_status(expires_at: u64) -> ExpiryStatus {
    let now = clock::cluster_wall_us() / 1_000_000;
    match expires_at {
        _ if expires_at <= now => ExpiryStatus::Expired,
        _ if expires_at - now <= EXPIRY_WARNING_S => ExpiryStatus::ExpiringSoon,
        _ => ExpiryStatus::Valid,
    }
}

impl CertExpiry {
    /// Returns the current expiration status of the certificate.
    pub fn expiry_status(&self) -> ExpiryStatus {
        expiry_status(self.expires_at)
    }
}

impl std::fmt::Display for CertExpiry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = if self.expiry_status() == ExpiryStatus::Expired { "expired" } else { "expires" };
        write!(f, "{}: the certificate {verb} on {}; {RENEWAL_HINT}", self.file.display(), format_time(self.expires_at))
    }
}

impl Participant {
    /// Returns the expiration times of this node's peer certificate and its CA certificate. The list is empty if TLS is
    /// off.
    pub fn certificates(&self) -> Vec<CertExpiry> {
        self.dialer().tls().map(Tls::expiries).unwrap_or_default()
    }

    /// Returns why connections from this node to the member `node` are rejected, e.g. a certificate error or an
    /// incompatible protocol version. Returns `None` if no rejection is known.
    pub fn connection_rejection(&self, node: NodeId) -> Option<String> {
        self.dialer().rejection(node)
    }
}

/// Reloads the peer certificates when their files change, and logs warnings before they expire. Runs until the node
/// leaves the cluster or shuts down.
pub(super) async fn watch(group: Participant, reporter: &jobs::Reporter) {
    let Some(tls) = group.dialer().tls().cloned() else { return };
    let node = group.identity().node_id;
    let mut changes = ReloadState::default();
    let mut reported = ExpiryWarnings::default();
    while !group.has_stopped() {
        reported.report(&tls.expiries());
        tokio::time::sleep(POLL_INTERVAL).await;
        let files = tls.files().clone();
        if let Ok(read) = jobs::blocking::try_run(move || Pem::read(&files)).await {
            reporter.report(&read);
            changes.apply_if_stable(&tls, node, read);
        }
    }
}

/// The state that the certificate watcher keeps between polls. `seen` is the changed file contents from the previous
/// poll, which are applied only if the next poll reads the same contents. `reported` is the last problem that was
/// logged, so that it is not logged again.
#[derive(Debug, Default)]
struct ReloadState {
    seen: Option<Result<Pem, Problem>>,
    reported: Option<Problem>,
}

impl ReloadState {
    /// Reloads the certificates once two consecutive polls have read the same changed contents. The delay is needed
    /// because the certificate, key and CA files are not replaced atomically.
    fn apply_if_stable(&mut self, tls: &Tls, node: NodeId, read: Result<Pem, Problem>) {
        if read.as_ref().is_ok_and(|pem| tls.is_using(pem)) {
            return *self = Self::default();
        }
        if self.seen.as_ref() != Some(&read) {
            self.seen = Some(read);
            return;
        }
        match read.and_then(|pem| tls.reload(node, pem)) {
            Ok(()) => {
                let ends =
                    tls.expiries().iter().map(|expiry| expiry.expires_at).min().map(format_time).unwrap_or_default();
                tracing::info!(ends, "reloaded the certificates; new connections will use them");
                *self = Self::default();
            }
            Err(problem) if self.reported.as_ref() == Some(&problem) => {}
            Err(problem) => {
                tracing::error!(%problem, "the new certificates are invalid; keeping the previous certificates");
                self.reported = Some(problem);
            }
        }
    }
}

/// Tracks when each certificate's expiration warning was last logged, so that a warning is repeated only once per day.
/// Maps the certificate's configuration key to `(status that was logged, boot clock time in microseconds)`.
#[derive(Debug, Default)]
struct ExpiryWarnings(BTreeMap<&'static str, (ExpiryStatus, u64)>);

impl ExpiryWarnings {
    fn report(&mut self, expiries: &[CertExpiry]) {
        let now_us = clock::boot_us();
        for expiry in expiries {
            let near = expiry.expiry_status();
            let before = self.0.get(expiry.key);
            if near == ExpiryStatus::Valid
                || before.is_some_and(|(known, at_us)| *known == near && now_us - at_us < DAY_S * 1_000_000)
            {
                continue;
            }
            self.0.insert(expiry.key, (near, now_us));
            if near == ExpiryStatus::Expired {
                tracing::error!("{}: {expiry}", expiry.key);
            } else {
                tracing::warn!("{}: {expiry}", expiry.key);
            }
        }
    }
}
