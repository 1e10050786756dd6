//! Exchanges the generated encryption keys between nodes, and makes encryption mandatory once no node can be rolled back
//! to a release without them.
//!
//! A request is named after the digest of the caller's keys, so that keys cross the network only if two nodes differ.

use crate::alerting::SecretCipher;
use engine::App;
use futures_util::future::join_all;
use gateway_config::encryption::{self, GeneratedKeys};
use jobs::{Job, Outcome, Schedule, blocking};
use raft::{Leader, MergeError, SettingsMessage};
use sha2::{Digest, Sha256};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::keyring;

pub(super) const CALL_PREFIX: &str = "keyring/";

const SYNC_INTERVAL: Duration = Duration::from_secs(2);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// This node's side of the exchange.
#[derive(Clone)]
pub(crate) struct KeyringSync {
    pub(super) app: Arc<App>,
    pub(super) leader: Leader,
    pub(super) cipher: SecretCipher,
    pub(super) data_dir: Arc<Path>,
}

impl KeyringSync {
    /// Starts the job that repeats the exchange.
    pub(super) fn start(&self) {
        let schedule = Schedule::every(SYNC_INTERVAL).retry(SYNC_INTERVAL, SYNC_INTERVAL);
        self.app.jobs().schedule(Job::new("keyring-sync"), schedule, self.clone(), |keyring| Box::pin(keyring.sync()));
    }

    /// Applies the cluster's feature level, and exchanges the keys with every node that responds.
    pub(crate) async fn sync(&self) -> Outcome {
        self.apply_feature_level().await?;
        let group = self.leader.group();
        let others = group.members().into_iter().map(|member| member.id).filter(|&id| id != group.identity().node_id);
        let exchanges = join_all(others.map(|node| self.exchange(node))).await;
        Ok(exchanges.into_iter().collect::<io::Result<()>>()?)
    }

    async fn apply_feature_level(&self) -> io::Result<()> {
        let known = encryption::generated_keys();
        let mut wanted = known.clone();
        if self.app.admission.is_finalized() {
            wanted.is_mandatory = true;
        } else if self.app.admission.has_joined() && !encryption::is_enabled() {
            wanted.admin_ciphers.insert(self.cipher.admin_cipher_key());
        }
        if wanted == known { Ok(()) } else { self.merge(wanted).await }
    }

    async fn merge(&self, keys: GeneratedKeys) -> io::Result<()> {
        let data_dir = self.data_dir.clone();
        blocking::run(move || keyring::merge(&data_dir, keys)).await
    }

    /// An unreachable node has its own finding, so only a failure to store its keys is an error.
    async fn exchange(&self, node: u64) -> io::Result<()> {
        if let Some(theirs) = self.call(node, Vec::new()).await {
            self.merge(keyring::parse(&theirs)?).await?;
            self.call(node, own_keys()).await;
        }
        Ok(())
    }

    /// Sends `body` to a node, and returns that node's keys if they differ from this node's keys.
    async fn call(&self, node: u64, body: Vec<u8>) -> Option<Vec<u8>> {
        let name = call_name(&own_keys());
        let request = SettingsMessage::request(&name, body);
        let response = self.leader.group().exchange_settings(node, request, PEER_TIMEOUT).await.ok()?;
        response.into_body(&name).filter(|theirs| !theirs.is_empty())
    }

    /// Handles another node's call.
    pub(super) async fn respond(&self, request: SettingsMessage) -> Result<SettingsMessage, MergeError> {
        let name = request.request_name().unwrap_or_default().to_owned();
        if let Some(theirs) = request.into_body(&name) {
            let merged = async { self.merge(keyring::parse(&theirs)?).await };
            merged.await.map_err(|error| MergeError(error.to_string()))?;
        }
        let own = own_keys();
        Ok(SettingsMessage::response(&name, if call_name(&own) == name { Vec::new() } else { own }))
    }
}

/// Returns the generated keys in JSON. Configured keys are never sent.
fn own_keys() -> Vec<u8> {
    serde_json::to_vec(&encryption::generated_keys()).expect("the keys are plain JSON")
}

fn call_name(keys: &[u8]) -> String {
    format!("{CALL_PREFIX}{}", hex::encode(Sha256::digest(keys)))
}
