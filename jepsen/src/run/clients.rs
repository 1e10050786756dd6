//! The clients of a run. Each client performs its generator's operations until the run ends, on either a random node or
//! a fixed node.

use super::Plan;
use crate::client::{Admin, ChatClient, CreatedKey};
use crate::db::{Db, Node};
use crate::generator::{Generator, Step};
use crate::history::{Call, Outcome, Recorder, Register, Value as Held};
use crate::rng::Rng;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// The time that a client waits after a refused connection. Connections to a stopped node fail immediately, so the
/// client would otherwise retry in a busy loop.
const CONNECT_BACKOFF: Duration = Duration::from_millis(50);

/// Starts one task for each client of the plan's workloads and returns the tasks. The clients stop once `is_over`
/// becomes `true`.
pub(super) fn start_clients(
    plan: &Plan,
    db: &Arc<Db>,
    recorder: &Arc<Recorder>,
    keys: &HashMap<&'static str, String>,
    is_over: &watch::Receiver<bool>,
) -> anyhow::Result<JoinSet<()>> {
    let mut clients = JoinSet::new();
    let keys: Arc<HashMap<String, String>> =
        Arc::new(keys.iter().map(|(name, key)| ((*name).to_owned(), key.clone())).collect());
    let generators = plan.workloads.iter().flat_map(|workload| (workload.clients)(plan.nodes));
    for (process, generator) in generators.enumerate() {
        let client = Client {
            process: process as u64 + 1,
            rng: Rng::from_seed(plan.seed, &format!("client {process}")),
            db: db.clone(),
            recorder: recorder.clone(),
            keys: keys.clone(),
            http: ChatClient::with_links(db.external.clone())?,
            admin: db.admin(),
            started_at: Instant::now(),
            created_keys: HashMap::new(),
            last_reads: HashMap::new(),
        };
        clients.spawn(client.run(generator, is_over.clone()));
    }
    Ok(clients)
}

/// The state of one client.
struct Client {
    process: u64,
    rng: Rng,
    db: Arc<Db>,
    recorder: Arc<Recorder>,
    keys: Arc<HashMap<String, String>>,
    http: ChatClient,
    admin: Admin,
    /// The time at which the workloads started.
    started_at: Instant,
    /// The keys that this client has created.
    created_keys: HashMap<String, CreatedKey>,
    /// The `(value, version)` that this client last read for each pool limit (a `Register`). The client's next
    /// compare-and-set of that limit sends the pair as the expected state.
    last_reads: HashMap<Register, (u64, u64)>,
}

impl Client {
    async fn run(mut self, mut generator: Box<dyn Generator>, mut is_over: watch::Receiver<bool>) {
        loop {
            let step = generator.next(&mut self.rng);
            tokio::select! {
                biased;
                // An error means that the run was dropped, which also ends the client.
                _ = is_over.wait_for(|is_over| *is_over) => return,
                () = self.wait_for_step(&step) => {}
            }
            let nodes: Vec<_> = self.db.nodes.iter().filter(|node| !node.is_diverted()).collect();
            let bound = nodes.iter().find(|node| Some(node.id) == generator.node());
            let Some(node) = bound.or_else(|| self.rng.pick(&nodes)).map(|&node| node.clone()) else { return };
            let Some(call) = self.prepare_call(step.call) else { continue };
            let op = self.recorder.start_op(self.process, node.id, |_| call.clone());
            let outcome = match &call {
                Call::Chat(chat) => {
                    let created_key = self.created_keys.get(&chat.key).map(|secret| secret.key.as_str());
                    let key = created_key.or_else(|| self.keys.get(&chat.key).map(String::as_str));
                    self.http.call(&node, op, chat, key.unwrap_or_default()).await
                }
                Call::SetLimit { register, value } => self.admin.set_limit(&node, register, *value, None).await,
                Call::SwapLimit { register, version, value, .. } => {
                    self.admin.set_limit(&node, register, *value, Some(*version)).await
                }
                Call::GetLimit { register } => self.admin.read_limit(&node, register).await,
                Call::Refill { key, tokens } => {
                    self.admin.adjust_usage(&node, key, -i64::try_from(*tokens).unwrap_or(0)).await
                }
                Call::MoveTeam { team, parent } => self.admin.move_team(&node, team, parent).await,
                Call::CreateKey { key } => self.create_key(&node, key).await,
                Call::RevokeKey { key } => match self.created_keys.get(key) {
                    Some(secret) => self.admin.revoke(&node, &secret.id).await,
                    None => Outcome::Fail("the key was not created".to_owned()),
                },
            };
            if let (Call::GetLimit { register }, Outcome::Ok(Held::Limit { value, version })) = (&call, &outcome) {
                self.last_reads.insert(register.clone(), (*value, *version));
            }
            let was_connect_refused = outcome == Outcome::Fail("not connected".to_owned());
            self.recorder.finish_op(op, outcome);
            if was_connect_refused {
                sleep(CONNECT_BACKOFF).await;
            }
        }
    }

    async fn wait_for_step(&self, step: &Step) {
        sleep(step.pause).await;
        if let Some(offset) = step.not_before {
            sleep_until(self.started_at + offset).await;
        }
    }

    async fn create_key(&mut self, node: &Node, key: &str) -> Outcome {
        match self.admin.create_key_at(node, &serde_json::json!({"name": key})).await {
            Ok(secret) => {
                self.created_keys.insert(key.to_owned(), secret);
                Outcome::Ok(Held::Set)
            }
            Err(error) => Outcome::Unknown(error.to_string()),
        }
    }

    /// Prepares a generated operation for sending. For a compare-and-set of a limit, fills in the expected value and
    /// version from this client's last read. Returns `None` if the operation must be skipped, because the client has
    /// not read that limit yet or lacks the API key for a chat request.
    fn prepare_call(&self, call: Call) -> Option<Call> {
        match call {
            Call::SwapLimit { register, value, .. } => {
                let &(from, version) = self.last_reads.get(&register)?;
                Some(Call::SwapLimit { register, from, version, value })
            }
            Call::Chat(chat) if !self.keys.contains_key(&chat.key) && !self.created_keys.contains_key(&chat.key) => {
                None
            }
            call => Some(call),
        }
    }
}
