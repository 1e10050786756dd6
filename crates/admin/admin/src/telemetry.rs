//! Opt-in telemetry for the gateway's developers. The cluster sends one report per day, which contains only what
//! `gateway telemetry show` prints.

use admin_api::cluster::telemetry::{TelemetryReport, TelemetryStatus};
use base::clock::{self, DAY_US};
use ledger::entry::{Op, Outcome};
use ledger::model::NodeId;
use parking_lot::Mutex;
use raft::Leader;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use store::identity::Identity;

/// The current version of [`TERMS`]. An operator who has accepted a different version must accept this version before
/// telemetry is sent.
pub const TERMS_VERSION: &str = "1";

/// The terms that an operator accepts to enable telemetry.
pub const TERMS: &str = "Once a day, the cluster sends a random installation ID, the gateway version, the platform, the database \
    type and the number of nodes. The receiver does not store IP addresses. Nothing else is sent: no names, API \
    keys, models or requests.";

/// The time that a new leader waits before it sends a telemetry report, because other nodes may still be joining the
/// cluster.
const INITIAL_DELAY: Duration = Duration::from_secs(5);
/// The interval at which the leader checks whether the daily report is due or needs a retry.
const POLL_INTERVAL: Duration = Duration::from_secs(1_800);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of bytes to read from the telemetry server's response. The rest of the body is ignored.
const RESPONSE_BYTES_MAX: usize = 4_096;

/// The telemetry reporter and its settings. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Telemetry {
    config: gateway_config::Telemetry,
    identity: Identity,
    leader: Leader,
    newest_version: Arc<Mutex<Option<String>>>,
}

impl Telemetry {
    /// Creates the reporter for this node.
    pub fn new(config: gateway_config::Telemetry, identity: Identity, leader: Leader) -> Self {
        Self { config, identity, leader, newest_version: Arc::default() }
    }

    /// Returns the reason that telemetry is not sent, or `None` if it is sent.
    fn disabled_reason(&self) -> Option<&'static str> {
        match () {
            () if !self.config.enabled => Some("telemetry.enabled is false"),
            () if self.config.consent != TERMS_VERSION => {
                Some("telemetry.consent does not match the current version of the terms")
            }
            () => None,
        }
    }

    /// Builds the daily telemetry report, which contains all data that is sent.
    fn report(&self) -> TelemetryReport {
        let group = self.leader.group();
        // The hash hides the cluster ID. Changing `renewal` yields a new installation ID.
        let id = Sha256::new().chain_update(b"telemetry").chain_update(group.cluster_id().unwrap_or_default());
        let id = hex::encode(&id.chain_update(&self.config.renewal).finalize()[..16]);
        TelemetryReport {
            database: if self.identity.database().is_postgres() { "postgres" } else { "sqlite" }.to_owned(),
            install_id: id,
            nodes: group.members().len() as u64,
            platform: format!("{}-{}", std::env::consts::OS, std::env::consts::ARCH),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// Returns the latest released gateway version according to the telemetry server, or `None` if this node has not
    /// received one.
    pub fn newest_version(&self) -> Option<String> {
        self.newest_version.lock().clone()
    }

    /// Returns the telemetry status as shown to operators.
    pub fn status(&self) -> TelemetryStatus {
        TelemetryStatus {
            sends: self.disabled_reason().is_none(),
            silent_since: self.disabled_reason().map(str::to_owned),
            to: gateway_config::redact::url(&self.report_url()).to_string(),
            report: self.report(),
            terms: TERMS.to_owned(),
            terms_version: TERMS_VERSION.to_owned(),
            newest_version: self.newest_version(),
        }
    }

    fn report_url(&self) -> String {
        format!("{}/v1/telemetry", self.config.base_url.trim_end_matches('/'))
    }

    /// Returns the key that identifies today's telemetry report. A leader claims this key in the replicated cluster
    /// state before sending, so that the report is sent only once even if the leader changes.
    ///
    /// Each installation's day starts at a different time, so that installations do not all report at midnight.
    fn daily_claim_key(&self) -> [u8; 16] {
        let cluster = Sha256::digest(self.leader.group().cluster_id().unwrap_or_default());
        let day_offset_us = u64::from_be_bytes(std::array::from_fn(|at| cluster[at])) % DAY_US;
        let day = clock::wall_us().saturating_add(day_offset_us) / DAY_US;
        let name = Sha256::new().chain_update(b"telemetry of a day").chain_update(day.to_be_bytes()).finalize();
        std::array::from_fn(|at| name[at])
    }

    /// Sends today's telemetry report, unless a node has already claimed it. If sending fails, releases the claim so
    /// that the report can be retried.
    async fn report_today(&self, process_id: [u8; 16]) -> Result<(), String> {
        let key = self.daily_claim_key();
        let node = NodeId(self.leader.group().identity().node_id);
        let claim = Op::Claim { key, node, request: process_id, asked: key, ttl_us: 2 * DAY_US };
        let is_first = self.leader.with_state(|state| state.active_claim(&key, self.leader.ledger_time())).is_none();
        if !is_first || !matches!(self.leader.propose(vec![claim]).await.as_deref(), Ok([Outcome::Done])) {
            return Ok(());
        }
        let sent = self.send().await;
        if sent.is_err() {
            // If releasing the claim fails, today's report is skipped.
            let _ = self.leader.propose(vec![Op::Release { key, request: process_id }]).await;
        }
        sent
    }

    /// Starts the job that sends the daily report while this node is the leader.
    pub fn start(&self) {
        if let Some(why) = self.disabled_reason() {
            if self.config.enabled {
                tracing::warn!(why, "telemetry is not being sent; run `gateway telemetry show` to read the terms");
            }
            return;
        }
        // An unreachable receiver does not affect the cluster, so `doctor` does not report it.
        let job = jobs::Job::new("telemetry").leader_only().reported_elsewhere();
        self.identity.jobs().supervise(job, self.clone(), |telemetry, reporter| Box::pin(telemetry.run(reporter)));
    }

    async fn run(&self, reporter: &jobs::Reporter) {
        let id_bytes = [self.leader.group().identity().node_id, clock::wall_us()].map(u64::to_be_bytes).concat();
        let process_id: [u8; 16] = std::array::from_fn(|at| id_bytes[at]);
        let mut leadership = self.leader.group().leadership();
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            tokio::time::sleep(INITIAL_DELAY).await;
            if !reporter.may_run() {
                continue;
            }
            let sent = self.report_today(process_id).await;
            reporter.report(&sent);
            if let Err(why) = sent {
                tracing::info!(why, "failed to send telemetry; retrying in 30 min");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn send(&self) -> Result<(), String> {
        let tls = net::tls::config().map_err(|error| error.to_string())?;
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls).timeout(RESPONSE_TIMEOUT);
        let http = http.redirect(reqwest::redirect::Policy::none()).build().map_err(|error| error.to_string())?;
        let body = serde_json::to_vec(&self.report()).map_err(|error| error.to_string())?;
        let request = http.post(self.report_url()).header("content-type", "application/json").body(body);
        let failed = |error: reqwest::Error| error.without_url().to_string();
        let mut response = request.send().await.map_err(failed)?;
        if !response.status().is_success() {
            return Err(format!("the server returned HTTP status {}", response.status().as_u16()));
        }
        let mut read = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)?.filter(|_| read.len() < RESPONSE_BYTES_MAX) {
            read.extend_from_slice(&chunk);
        }
        let reply: Value = serde_json::from_slice(&read).unwrap_or_default();
        *self.newest_version.lock() = parse_version(&reply["newest_version"]);
        tracing::debug!(at_us = clock::wall_us(), "sent telemetry");
        Ok(())
    }
}

/// Returns the version string from the telemetry server's response if it has 1 to 20 characters, all digits or periods.
/// The value is checked because the server is not trusted.
fn parse_version(version: &Value) -> Option<String> {
    let text = version.as_str()?;
    let is_version =
        (1..=20).contains(&text.len()) && text.chars().all(|letter| letter.is_ascii_digit() || letter == '.');
    is_version.then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_newer_version_consists_of_digits_and_dots() {
        assert_eq!(parse_version(&json!("0.12.3")).as_deref(), Some("0.12.3"));
        for invalid in [json!("1.0 <b>"), json!(""), json!(7), json!("\u{1b}[2J1.0"), json!("1".repeat(30))] {
            assert_eq!(parse_version(&invalid), None, "{invalid}");
        }
    }
}
