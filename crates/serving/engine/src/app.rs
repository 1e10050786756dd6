//! Everything that a request needs of its node, put together once at start and shared by all requests.

use crate::admission::Admission;
use crate::answer_store::Answers;
use crate::attempts::{Retries, RoutingPolicy};
use crate::board::Board;
use crate::body::BodyLimits;
use crate::caches::Caches;
use crate::circuits::Circuits;
use crate::decisions::Decisions;
use crate::doubles::Doubles;
use crate::known_findings::KnownFindings;
use crate::marketplace::Marketplace;
use crate::metrics::Metrics;
use crate::overload::Overload;
use crate::priority::{Priorities, TimedPriorities};
use crate::refused_requests::RefusedRequests;
use crate::replicas::Replicas;
use crate::routing::{BadPool, Pools};
use crate::running_calls::RunningCalls;
use crate::screening::Firewall;
use crate::screening::counts::{CountShipper, Counts};
use crate::screening::services::Services;
use crate::sealed_conversations::SealedConversations;
use crate::traces::Traces;
use crate::upstream::{Client, HeldBack};
use crate::webhook::Webhook;
use futures_util::future::BoxFuture;
use http::HeaderValue;
use jobs::{Job, Jobs};
use ledger::model::NodeId;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;
use store::config::{self, Config};
use store::identity::Identity;
use store::prices::Prices;
use store::usage::{Journal, RequestIds};
use tokio::time::Instant;

/// What an [`App`] is made of.
pub struct Parts {
    /// The node that answers.
    pub node: NodeId,
    /// Asks the ledger for capacity.
    pub admission: Admission,
    /// Who may call.
    pub identity: Identity,
    /// Where use is written down.
    pub journal: Journal,
    /// What the ledger's side shows.
    pub board: Arc<dyn Board>,
    /// What tokens cost.
    pub prices: Arc<dyn Prices>,
    /// Which targets are called.
    pub circuits: Circuits,
    /// Answers under idempotency keys.
    pub answers: Answers,
    /// The folder in which files of requests wait.
    pub uploads: PathBuf,
    /// What is bought and sold.
    pub marketplace: Marketplace,
    /// Metrics, with one histogram for each of `scheduling.priority_levels`.
    pub metrics: Arc<Metrics>,
    /// What of this cluster is there twice.
    pub doubles: Doubles,
    /// Who is told what people should know.
    pub webhook: Option<Webhook>,
}

/// The gateway cannot be put together.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A pool cannot be served.
    #[error(transparent)]
    Pool(#[from] BadPool),
    /// The client of upstreams cannot be made.
    #[error("the client of upstreams cannot be made: {0}")]
    Client(String),
    /// A metric cannot be made.
    #[error(transparent)]
    Metric(#[from] prometheus::Error),
    /// The system gives no randomness.
    #[error("the system gives no randomness: {0}")]
    Random(std::io::Error),
}

/// Takes up the models of the group.
pub type AskForModels = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// One node's gateway.
pub struct App {
    /// The id of the node, as headers have it.
    pub node: HeaderValue,
    pub admission: Admission,
    pub answers: Answers,
    /// Who gets stored answers.
    pub caches: Arc<Caches>,
    /// Keys, and who may call.
    pub identity: Identity,
    /// Where use is written down.
    pub journal: Journal,
    /// What the ledger's side shows.
    pub board: Arc<dyn Board>,
    pub metrics: Arc<Metrics>,
    /// What of this cluster is there twice.
    pub doubles: Doubles,
    /// Who is told what people should know.
    pub webhook: Option<Webhook>,
    /// Models, and the targets that serve them.
    pub pools: Pools,
    /// The replicas of those that have any.
    pub replicas: Replicas,
    pub prices: Arc<dyn Prices>,
    /// Calls providers.
    pub client: Client,
    /// Headers of clients that no provider gets.
    pub held_back: HeldBack,
    /// What is bought and sold.
    pub marketplace: Marketplace,
    pub responses: SealedConversations,
    pub responses_config: config::Responses,
    pub tool_loops: config::ToolLoops,
    /// Reservations under budgets.
    pub budgets: store::config::Budgets,
    /// Which targets may be called, and how often.
    pub routing_policy: RoutingPolicy,
    pub ids: RequestIds,
    pub priorities: Priorities,
    /// Priorities that rules by time set.
    pub timed_priorities: TimedPriorities,
    pub queue_wait: Duration,
    pub queue_wait_max: Duration,
    pub bodies: BodyLimits,
    /// Sheds load when the node is short of CPU.
    pub overload: Overload,
    /// The rules of the firewall that are in force.
    pub firewall: Arc<Firewall>,
    pub firewall_counts: Arc<Counts>,
    pub firewall_services: Arc<Services>,
    pub traces: Traces,
    /// Requests that were refused lately.
    pub refused: RefusedRequests,
    /// Counts of unsent requests, for usage reports.
    pub rejections: store::usage::Rejections,
    /// What was decided of requests, on its way to the journal.
    pub decisions: Decisions,
    /// Calls that run.
    pub running: RunningCalls,
    /// What is wrong.
    pub findings: KnownFindings,
    /// What somebody should look at that is no fault of a part.
    notices: RwLock<BTreeMap<&'static str, Vec<String>>>,
    /// Takes up models that the group has and this node does not.
    late_models: OnceLock<AskForModels>,
    /// Answers other nodes about files and batches; set once, at start.
    pub batch_peer: OnceLock<Arc<dyn raft::Settings>>,
    /// When this process began.
    pub began: Instant,
    draining: AtomicBool,
}

impl App {
    /// Puts the gateway together.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn new(config: &Config, parts: Parts) -> Result<Arc<Self>, StartError> {
        let (pools, firewall) = (Pools::new(config)?, Arc::<Firewall>::default());
        pools.all().iter().for_each(|pool| dialects::tokens::warm_up(pool.tokenizer));
        let jobs = parts.identity.jobs().clone();
        let client = Client::new(&config.upstream, config.provider.marketplace.networks(), jobs.clone());
        let client = client.map_err(StartError::Client)?;
        Ok(Arc::new(Self {
            node: HeaderValue::from(parts.node.0),
            admission: parts.admission,
            answers: parts.answers,
            caches: Caches::new(parts.identity.clone(), parts.metrics.registry())?,
            responses: SealedConversations::new(parts.identity.clone(), firewall.clone()),
            responses_config: config.responses.clone(),
            tool_loops: config.tool_loops.clone(),
            budgets: config.budgets,
            identity: parts.identity,
            decisions: Decisions::new(parts.journal.clone(), config.usage.decisions_days > 0),
            journal: parts.journal,
            board: parts.board,
            firewall_counts: Arc::new(Counts::new(parts.metrics.registry())?),
            overload: Overload::new(config.http.max_connections, parts.metrics.registry())?,
            metrics: parts.metrics,
            pools,
            replicas: Replicas::default(),
            prices: parts.prices,
            routing_policy: RoutingPolicy {
                retries: Retries::new(&config.upstream),
                circuits: parts.circuits,
                mode: config.routing.work_mode,
            },
            firewall_services: Arc::new(Services::new(client.clone(), config.cloud_variables.clone())),
            client,
            held_back: HeldBack::default(),
            marketplace: parts.marketplace,
            doubles: parts.doubles,
            webhook: parts.webhook,
            ids: RequestIds::new().map_err(StartError::Random)?,
            priorities: Priorities::of(&config.scheduling),
            timed_priorities: TimedPriorities::default(),
            queue_wait: Duration::from_millis(config.scheduling.queue_timeout_ms),
            queue_wait_max: Duration::from_millis(config.scheduling.queue_timeout_ms_max),
            bodies: BodyLimits::new(&config.http, parts.uploads),
            firewall,
            traces: Traces::start(&config.traces, &jobs).map_err(StartError::Client)?,
            refused: RefusedRequests::default(),
            rejections: store::usage::Rejections::default(),
            running: RunningCalls::default(),
            findings: KnownFindings::default(),
            notices: RwLock::default(),
            late_models: OnceLock::new(),
            batch_peer: OnceLock::new(),
            began: Instant::now(),
            draining: AtomicBool::new(false),
        }))
    }

    /// Returns the node's job runner.
    pub fn jobs(&self) -> &Jobs {
        self.identity.jobs()
    }

    /// Starts renewing the tokens of all cloud targets, including those added later, so that no request has to wait for a token.
    pub fn renew_tokens(self: &Arc<Self>) {
        self.jobs().supervise(Job::new("cloud-targets"), self.clone(), |app, reporter| {
            Box::pin(async move {
                let mut changes = app.pools.changes();
                loop {
                    app.pools
                        .all()
                        .iter()
                        .flat_map(|pool| &pool.targets)
                        .for_each(|target| app.client.keep_fresh(target));
                    reporter.success();
                    if changes.changed().await.is_err() {
                        return;
                    }
                }
            })
        });
    }

    /// Whether decisions are written down at this moment of the boot clock. Builds before the third release do not read a journal with them.
    pub fn writes_decisions(&self, now_us: u64) -> bool {
        self.decisions.are_written(now_us) && self.admission.has_release(3)
    }

    /// Sends the traces that wait, for a collector that answers.
    pub async fn flush_traces(&self) {
        self.traces.flush().await;
    }

    /// Starts the job that writes the guardrail counts to the database.
    pub fn ship_findings(&self) {
        let database = self.identity.database().clone();
        CountShipper::new(self.firewall_counts.clone(), database, self.ids.next().0).start(self.jobs());
    }

    /// Sets what is asked before a model counts as unknown.
    pub fn ask_for_models(&self, ask: AskForModels) {
        // It is set once, at start.
        let _ = self.late_models.set(ask);
    }

    /// Takes up what the group has of models: this node may not have heard of the newest.
    pub async fn catch_up_models(&self) {
        if let Some(ask) = self.late_models.get() {
            ask().await;
        }
    }

    /// What somebody should look at, by the kind of finding; a sentence each.
    pub fn notices(&self) -> BTreeMap<&'static str, Vec<String>> {
        self.notices.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Notes all of one kind.
    pub fn set_notices(&self, kind: &'static str, sentences: Vec<String>) {
        self.notices.write().unwrap_or_else(PoisonError::into_inner).insert(kind, sentences);
    }

    /// Says that the node is stopping: readiness turns red, running requests go on.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Release);
    }

    /// Whether the node is stopping.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }
}
