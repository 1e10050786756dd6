//! Watches a node's certificate files. Reloads changed files for new connections, and warns before a certificate
//! expires.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Participant;
pub use crate::network::{Ending, check_files};
use crate::network::{Pem, RENEW, Tls, day};
use crate::types::NodeId;
use base::Problem;
use base::clock;

/// The interval at which the certificate files are checked for changes. Local; no network is involved.
const EVERY: Duration = Duration::from_millis(500);

/// The time before a certificate expires at which warnings start.
const SOON_S: u64 = 30 * DAY_S;
const DAY_S: u64 = 86_400;

/// The expiration status of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Nearness {
    /// The certificate expires in more than 30 days.
    Far,
    /// The certificate expires within 30 days.
    Soon,
    /// The certificate has expired.
    Past,
}

/// Returns the current status of a certificate that expires at `ends`, in seconds since the Unix epoch.
pub fn nearness(ends: u64) -> Nearness {
    let now = clock::agreed_us() / 1_000_000;
    match ends {
        _ if ends <= now => Nearness::Past,
        _ if ends - now <= SOON_S => Nearness::Soon,
        _ => Nearness::Far,
    }
}

impl Ending {
    /// Returns the current expiration status of the certificate.
    pub fn nearness(&self) -> Nearness {
        nearness(self.ends)
    }
}

impl std::fmt::Display for Ending {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = if self.nearness() == Nearness::Past { "expired" } else { "expires" };
        write!(f, "{}: the certificate {verb} on {}; {RENEW}", self.file.display(), day(self.ends))
    }
}

impl Participant {
    /// Returns the expiration times of this node's peer certificate and its CA certificate. The list is empty if TLS is
    /// off.
    pub fn certificates(&self) -> Vec<Ending> {
        self.dial().tls().map(Tls::endings).unwrap_or_default()
    }

    /// Returns the reason why a member cannot communicate with this node, if the member reported one or there is a
    /// certificate error.
    pub fn refusal(&self, node: NodeId) -> Option<String> {
        self.dial().refusal(node)
    }
}

/// Watches the certificate files until the node leaves the cluster.
pub(super) async fn follow(group: Participant, reporter: &jobs::Reporter) {
    let Some(tls) = group.dial().tls().cloned() else { return };
    let node = group.identity().node_id;
    let mut changes = Changes::default();
    let mut reported = ReportedEndings::default();
    while !group.has_ended() {
        reported.report(&tls.endings());
        tokio::time::sleep(EVERY).await;
        let files = tls.files().clone();
        if let Ok(read) = tokio::task::spawn_blocking(move || Pem::read(&files)).await {
            reporter.report(&read);
            changes.look(&tls, node, read);
        }
    }
}

/// Changes to the certificate files that have not been applied.
#[derive(Debug, Default)]
struct Changes {
    seen: Option<Result<Pem, Problem>>,
    reported: Option<Problem>,
}

impl Changes {
    /// Applies changed files once their contents are the same in two consecutive checks. The delay is needed because
    /// the three files are not written atomically.
    fn look(&mut self, tls: &Tls, node: NodeId, read: Result<Pem, Problem>) {
        if read.as_ref().is_ok_and(|pem| tls.has(pem)) {
            return *self = Self::default();
        }
        if self.seen.as_ref() != Some(&read) {
            self.seen = Some(read);
            return;
        }
        match read.and_then(|pem| tls.take_up(node, pem)) {
            Ok(()) => {
                let ends = tls.endings().iter().map(|ending| ending.ends).min().map(day).unwrap_or_default();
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

/// The most recent expiration warning for each file: the status that was reported, and the boot clock time of the
/// report.
#[derive(Debug, Default)]
struct ReportedEndings(BTreeMap<&'static str, (Nearness, u64)>);

impl ReportedEndings {
    fn report(&mut self, endings: &[Ending]) {
        let now_us = clock::boot_us();
        for ending in endings {
            let near = ending.nearness();
            let before = self.0.get(ending.key);
            if near == Nearness::Far
                || before.is_some_and(|(known, at_us)| *known == near && now_us - at_us < DAY_S * 1_000_000)
            {
                continue;
            }
            self.0.insert(ending.key, (near, now_us));
            if near == Nearness::Past {
                tracing::error!("{}: {ending}", ending.key);
            } else {
                tracing::warn!("{}: {ending}", ending.key);
            }
        }
    }
}
