//! Tells the makers of the gateway that it runs, where an operator has agreed to it: once a day, for a whole cluster, and no more than
//! `gateway telemetry show` prints.

use base::clock;
use ledger::entry::{Op, Outcome};
use ledger::model::NodeId;
use raft::Leader;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use store::config;
use store::identity::Identity;

/// The version of [`TERMS`]. Who agreed to another one has not agreed to this.
pub const TERMS_VERSION: &str = "1";

/// What an operator agrees to.
pub const TERMS: &str = "Once a day the cluster sends: a random id of the installation, the version of the gateway, the platform, the kind of its \
                         database, and the number of its nodes. The receiver keeps no address. Nothing else is sent: no name, no key, no model, no \
                         request.";

/// How long a node leads before it reports: until then others may still be joining.
const SETTLED: Duration = Duration::from_secs(5);
/// How often the leader looks whether the day's report is due, or did not arrive.
const LOOKS_EVERY: Duration = Duration::from_secs(1_800);
const DAY_US: u64 = 86_400_000_000;
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Longer answers are not read.
const ANSWER_BYTES_MAX: usize = 4_096;

/// What is sent, where, and whether. Clones share it.
#[derive(Clone, Debug)]
pub struct Telemetry {
    config: config::Telemetry,
    identity: Identity,
    leader: Leader,
    newest: Arc<Mutex<Option<String>>>,
}

impl Telemetry {
    /// That of this node.
    pub fn new(config: config::Telemetry, identity: Identity, leader: Leader) -> Self {
        Self { config, identity, leader, newest: Arc::default() }
    }

    /// Why nothing is sent, if nothing is.
    fn silence(&self) -> Option<&'static str> {
        match () {
            () if !self.config.enabled => Some("telemetry.enabled is false"),
            () if self.config.consent != TERMS_VERSION => {
                Some("telemetry.consent does not name the version of these terms")
            }
            () => None,
        }
    }

    /// The whole report.
    fn report(&self) -> Value {
        let group = self.leader.group();
        // Nobody learns the cluster's id from it, and another `renewal` makes another installation of it.
        let id = Sha256::new().chain_update(b"telemetry").chain_update(group.cluster_id().unwrap_or_default());
        let id = hex::encode(&id.chain_update(&self.config.renewal).finalize()[..16]);
        json!({
            "install_id": id,
            "version": env!("CARGO_PKG_VERSION"),
            "platform": format!("{}-{}", std::env::consts::OS, std::env::consts::ARCH),
            "database": if self.identity.database().is_server() { "postgres" } else { "sqlite" },
            "nodes": group.members().len(),
        })
    }

    /// The newest version that the receiver named.
    pub fn newest_version(&self) -> Option<String> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// What an operator sees of it.
    pub fn shown(&self) -> Value {
        json!({
            "sends": self.silence().is_none(), "silent_since": self.silence(), "to": store::redact::url(&self.address()), "report": self.report(),
            "terms": TERMS, "terms_version": TERMS_VERSION,
            "newest_version": self.newest_version(),
        })
    }

    fn address(&self) -> String {
        format!("{}/v1/telemetry", self.config.base_url.trim_end_matches('/'))
    }

    /// The name under which the ledger knows that a day's report is on its way: whoever leads, it is sent once. Installations begin their days
    /// at other times, so that not all of them report at midnight.
    fn of_today(&self) -> [u8; 16] {
        let cluster = Sha256::digest(self.leader.group().cluster_id().unwrap_or_default());
        let begins_us = u64::from_be_bytes(std::array::from_fn(|at| cluster[at])) % DAY_US;
        let day = clock::wall_us().saturating_add(begins_us) / DAY_US;
        let name = Sha256::new().chain_update(b"telemetry of a day").chain_update(day.to_be_bytes()).finalize();
        std::array::from_fn(|at| name[at])
    }

    /// Sends the day's report, unless a node has done that.
    async fn report_today(&self, own: [u8; 16]) -> Result<(), String> {
        let (key, node) = (self.of_today(), NodeId(self.leader.group().identity().node_id));
        let claim = Op::Claim { key, node, request: own, asked: key, ttl_us: 2 * DAY_US };
        let is_first = self.leader.with_state(|state| state.claim_of(&key, self.leader.stamp())).is_none();
        if !is_first || !matches!(self.leader.propose(vec![claim]).await.as_deref(), Ok([Outcome::Done])) {
            return Ok(());
        }
        let sent = self.send().await;
        if sent.is_err() {
            // One that is not taken back is missing that day.
            let _ = self.leader.propose(vec![Op::Release { key, request: own }]).await;
        }
        sent
    }

    /// Starts the job that sends the daily report while this node is the leader.
    pub fn start(&self) {
        if let Some(why) = self.silence() {
            if self.config.enabled {
                tracing::warn!(why, "no telemetry is sent: `gateway telemetry show` has the terms");
            }
            return;
        }
        // An unreachable receiver does not affect the cluster, so `doctor` does not report it.
        let job = jobs::Job::new("telemetry").leader_only().reported_elsewhere();
        self.identity.jobs().supervise(job, self.clone(), |telemetry, reporter| Box::pin(telemetry.run(reporter)));
    }

    async fn run(&self, reporter: &jobs::Reporter) {
        let life = [self.leader.group().identity().node_id, clock::wall_us()].map(u64::to_be_bytes).concat();
        let own: [u8; 16] = std::array::from_fn(|at| life[at]);
        let mut leadership = self.leader.group().leadership();
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            tokio::time::sleep(SETTLED).await;
            if !reporter.may_run() {
                continue;
            }
            let sent = self.report_today(own).await;
            reporter.report(&sent);
            if let Err(why) = sent {
                tracing::info!(why, "telemetry did not arrive; it is tried again in half an hour");
            }
            tokio::time::sleep(LOOKS_EVERY).await;
        }
    }

    async fn send(&self) -> Result<(), String> {
        let http = reqwest::Client::builder().tls_backend_preconfigured(net::tls::config()?).timeout(ANSWER_MAX);
        let http = http.redirect(reqwest::redirect::Policy::none()).build().map_err(|error| error.to_string())?;
        let request =
            http.post(self.address()).header("content-type", "application/json").body(self.report().to_string());
        let failed = |error: reqwest::Error| error.without_url().to_string();
        let mut answer = request.send().await.map_err(failed)?;
        if !answer.status().is_success() {
            return Err(format!("it answered {}", answer.status().as_u16()));
        }
        let mut read = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(failed)?.filter(|_| read.len() < ANSWER_BYTES_MAX) {
            read.extend_from_slice(&piece);
        }
        let said: Value = serde_json::from_slice(&read).unwrap_or_default();
        *self.newest.lock().unwrap_or_else(PoisonError::into_inner) = version(&said["newest_version"]);
        tracing::debug!(at_us = clock::wall_us(), "telemetry arrived");
        Ok(())
    }
}

/// What a stranger says is the newest version: digits and dots, or nothing.
fn version(said: &Value) -> Option<String> {
    let text = said.as_str()?;
    let is_version =
        (1..=20).contains(&text.len()) && text.chars().all(|letter| letter.is_ascii_digit() || letter == '.');
    is_version.then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_version_is_digits_and_dots() {
        assert_eq!(version(&json!("0.12.3")).as_deref(), Some("0.12.3"));
        for wrong in [json!("1.0 <b>"), json!(""), json!(7), json!("\u{1b}[2J1.0"), json!("1".repeat(30))] {
            assert_eq!(version(&wrong), None, "{wrong}");
        }
    }
}
