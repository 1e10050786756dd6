//! The node-wide state that requests need. It is assembled once at startup and shared by all requests.

pub mod replica_watch;
pub mod request_end;
pub mod unsent_requests;

use crate::admission::Admission;
use crate::admission::limit_status::LimitStatus;
use crate::admission::priority::{Priorities, ScheduledPriorities};
use crate::admission::running_calls::RunningCalls;
use crate::marketplace::Marketplace;
use crate::mcp::search_tool::SearchTool;
use crate::mcp::servers::McpServers;
use crate::mcp::tool_cancellations::ToolCancellations;
use crate::mcp::tool_uses::ToolUses;
use crate::observability::active_findings::ActiveFindings;
use crate::observability::duplicate_instances::DuplicateInstances;
use crate::observability::metrics::Metrics;
use crate::observability::request_log::RequestLogger;
use crate::observability::traces::Traces;
use crate::observability::webhook::Webhook;
use crate::request::abandoned_reads::AbandonedReads;
use crate::request::body::BodyLimits;
use crate::request::decisions::DecisionRecorder;
use crate::request::rejected_requests::RejectedRequests;
use crate::resources::count_allowance::CountAllowances;
use crate::resources::overload::Overload;
use crate::routing::circuits::Circuits;
use crate::routing::destinations::allow_target;
use crate::routing::replicas::Replicas;
use crate::routing::{BadPool, Pools, ResolvedModel};
use crate::screening::Firewall;
use crate::screening::counts::{CountWriter, Counts};
use crate::screening::services::Services;
use crate::storage::cache_settings::CacheSettings;
use crate::storage::capture::{Capture, CaptureSetupError};
use crate::storage::encrypted_conversations::EncryptedConversations;
use crate::storage::prompt_files::PromptFiles;
use crate::storage::response_store::ResponseStoreHandle;
use crate::upstream::attempts::{RetrySettings, RoutingPolicy};
use crate::upstream::health_check::HealthChecker;
use crate::upstream::{Client, WithheldHeaders};
use dialects::prompt_cache::HashKey;
use futures_util::future::BoxFuture;
use gateway_config::Config;
use gateway_config::prices::Prices;
use http::HeaderValue;
use jobs::{Job, Jobs};
use ledger::model::NodeId;
use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::identity::{Caller, Identity};
use store::state_origins::StateOrigins;
use store::state_owners::StateOwners;
use store::usage::{Journal, RequestIds};
use tokio::time::Instant;

/// The components from which an [`App`] is built.
pub struct Parts {
    /// The ID of this node.
    pub node: NodeId,
    /// The admission control, which reserves capacity for requests in the ledger (the replicated cluster state).
    pub admission: Admission,
    /// The service that authenticates callers.
    pub identity: Identity,
    /// The journal in which usage is recorded.
    pub journal: Journal,
    /// The read-only view of rate limits, queues and cluster health.
    pub limit_status: Arc<dyn LimitStatus>,
    /// The token prices.
    pub prices: Arc<dyn Prices>,
    /// The circuit breakers of the targets.
    pub circuits: Circuits,
    /// The responses stored under idempotency keys.
    pub response_store: ResponseStoreHandle,
    /// The node's data directory, which also holds uploads in progress.
    pub data_dir: PathBuf,
    /// The directory for captured prompts and responses.
    pub capture_dir: PathBuf,
    /// The marketplace for buying and selling capacity.
    pub marketplace: Marketplace,
    /// The node's Prometheus metrics. They must have been created for the number of priority levels in
    /// `scheduling.priority_levels`.
    pub metrics: Arc<Metrics>,
    /// The tracker for duplicate instances, i.e. cases in which a second copy of this cluster or of one of its nodes is
    /// detected to be running.
    pub duplicates: DuplicateInstances,
    /// The webhook that receives alerts.
    pub webhook: Option<Webhook>,
}

/// An error that prevents the gateway from being assembled.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A pool (model) has an invalid configuration and cannot be served.
    #[error(transparent)]
    Pool(#[from] BadPool),
    /// The HTTP client for providers cannot be created.
    #[error("cannot create the HTTP client for providers: {0}")]
    Client(String),
    /// The storage for content capture cannot be set up.
    #[error(transparent)]
    Capture(#[from] CaptureSetupError),
    /// A metric cannot be created.
    #[error(transparent)]
    Metric(#[from] prometheus::Error),
    /// The operating system cannot provide random bytes.
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(std::io::Error),
}

/// A callback that loads the cluster's current models.
pub type ModelLoader = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// The gateway state of one node.
pub struct App {
    // Fixed at startup.
    /// The node's ID as a header value.
    pub node: HeaderValue,
    /// The time at which this process started.
    pub started_at: Instant,
    pub settings: StartupConfig,
    /// The URL at which users reach the gateway.
    pub public_url: gateway_config::PublicUrl,
    pub data_dir: PathBuf,
    /// The policy that controls which targets are called and how often a request is retried.
    pub routing_policy: RoutingPolicy,
    pub body_limits: BodyLimits,

    // Published by admin operations and background jobs, and read by requests.
    /// The models and the targets that serve them.
    pub pools: Pools,
    /// The replicas (server instances) of each model that is served by replicas.
    pub replicas: Replicas,
    pub prices: Arc<dyn Prices>,
    /// The active guardrail rules.
    pub firewall: Arc<Firewall>,
    /// The MCP servers and their grants.
    pub mcp_servers: McpServers,
    /// The response cache settings of API keys and teams.
    pub cache_settings: Arc<CacheSettings>,
    /// The request priorities that time-based schedules currently assign to API keys and tiers.
    pub scheduled_priorities: ScheduledPriorities,

    // Services that requests call.
    /// The service that looks up API keys and authenticates callers.
    pub identity: Identity,
    pub admission: Admission,
    /// The read-only view of rate limits, queues and cluster health.
    pub limit_status: Arc<dyn LimitStatus>,
    /// The overload protection, which rejects requests when the node is short of CPU.
    pub overload: Overload,
    /// The HTTP client for providers.
    pub client: Client,
    pub health_checker: Arc<HealthChecker>,
    /// The marketplace for buying and selling capacity.
    pub marketplace: Marketplace,
    pub firewall_services: Arc<Services>,
    /// The journal in which usage is recorded.
    pub journal: Journal,
    pub response_store: ResponseStoreHandle,
    pub conversations: EncryptedConversations,
    /// The records of which target created each piece of provider-side state.
    pub state_origins: StateOrigins,
    /// The teams that own provider-side state.
    pub state_owners: StateOwners,
    /// The recording of prompts and responses.
    pub capture: Capture,
    pub traces: Traces,
    pub request_ids: RequestIds,

    // Written by requests.
    pub activity: Activity,
    pub metrics: Arc<Metrics>,

    // Written by the jobs that watch the node's health.
    /// The operational issues that are currently active on this node.
    pub findings: ActiveFindings,
    /// The tracker for duplicate instances, i.e. cases in which a second copy of this cluster or of one of its nodes is
    /// detected to be running.
    pub duplicates: DuplicateInstances,
    /// The webhook that receives alerts.
    pub webhook: Option<Webhook>,
    /// Notices that need an operator's attention but are not component failures, by kind.
    notices: RwLock<BTreeMap<&'static str, Vec<String>>>,
    draining: AtomicBool,

    // Set once by the crates above this crate.
    /// The callback that fetches the cluster's latest model list, for when this node's list may be out of date.
    model_loader: OnceLock<ModelLoader>,
    /// The handler for other nodes' requests about files and batches. It is set once at startup.
    pub batch_peer: OnceLock<Arc<dyn raft::Settings>>,
    /// The store of the uploaded files that prompts refer to. It is set once at startup.
    pub prompt_files: OnceLock<Box<dyn PromptFiles>>,
    pub search_tool: OnceLock<SearchTool>,
    /// The key of the stored prompt hashes. It is not set if the request log is off.
    pub prompt_key: OnceLock<HashKey>,
}

/// The settings that only the configuration file sets, and that never change while the node runs.
#[derive(Debug)]
pub struct StartupConfig {
    /// The percentage of free space on the journal's disk below which `doctor` warns.
    pub low_disk_percent: u64,
    pub responses: gateway_config::Responses,
    pub routing: gateway_config::Routing,
    pub tool_loops: gateway_config::ToolLoops,
    /// The settings for budget reservations.
    pub budgets: gateway_config::Budgets,
    pub priorities: Priorities,
    pub queue_wait: Duration,
    pub queue_wait_max: Duration,
}

impl StartupConfig {
    fn new(config: &Config) -> Self {
        Self {
            low_disk_percent: config.usage.low_disk_percent,
            responses: config.responses.clone(),
            routing: config.routing.clone(),
            tool_loops: config.tool_loops.clone(),
            budgets: config.budgets,
            priorities: Priorities::from_config(&config.scheduling),
            queue_wait: Duration::from_millis(config.scheduling.queue_timeout_ms),
            queue_wait_max: Duration::from_millis(config.scheduling.queue_timeout_ms_max),
        }
    }
}

/// The records of running and recent requests, which the request path writes.
pub struct Activity {
    /// The recently rejected requests.
    pub rejected_requests: RejectedRequests,
    /// Counts of the requests that were rejected or could not reach a provider, for usage reports.
    pub rejections: store::usage::Rejections,
    /// The writer that records admission decisions in the journal.
    pub decisions: DecisionRecorder,
    /// The recipient of all finished requests.
    pub request_log: Arc<RequestLogger>,
    /// The upstream requests that are in flight.
    pub running_calls: RunningCalls,
    /// The upstream responses that are still being read although their clients have left.
    pub abandoned_reads: AbandonedReads,
    /// The stored content that each API key has recently loaded for token counting.
    pub count_allowances: CountAllowances,
    pub firewall_counts: Arc<Counts>,
    /// The names of client headers that were not forwarded to a provider, remembered so that each name is logged only
    /// once.
    pub withheld_headers: WithheldHeaders,
    /// The sessions in which models requested recent MCP tool calls.
    pub tool_uses: ToolUses,
    /// The running MCP requests that a notification can cancel.
    pub tool_cancellations: Arc<ToolCancellations>,
}

impl App {
    /// Assembles the gateway.
    pub fn new(config: &Config, parts: Parts) -> Result<Arc<Self>, StartError> {
        let pools = Pools::new(config)?;
        let firewall = Arc::<Firewall>::default();
        let jobs = parts.identity.jobs().clone();
        let body_limits = BodyLimits::new(&config.http, parts.data_dir.clone());
        let networks = config.provider.marketplace.networks();
        let client = Client::new(&config.upstream, networks, jobs.clone(), body_limits.memory.clone());
        let client = client.map_err(StartError::Client)?;
        let place = (parts.node.0, parts.capture_dir);
        let traces = Traces::start(&config.traces, &parts.identity).map_err(StartError::Client)?;
        let activity = Activity {
            rejected_requests: RejectedRequests::default(),
            rejections: store::usage::Rejections::default(),
            decisions: DecisionRecorder::new(parts.journal.clone(), config.usage.decisions_days > 0),
            request_log: Arc::new(RequestLogger::new(parts.metrics.clone())),
            running_calls: RunningCalls::default(),
            abandoned_reads: AbandonedReads::default(),
            count_allowances: CountAllowances::default(),
            firewall_counts: Arc::new(Counts::new(parts.metrics.registry())?),
            withheld_headers: WithheldHeaders::default(),
            tool_uses: ToolUses::new(parts.circuits.leader().cloned()),
            tool_cancellations: Arc::default(),
        };
        Ok(Arc::new(Self {
            settings: StartupConfig::new(config),
            public_url: gateway_config::PublicUrl::new(config),
            data_dir: parts.data_dir,
            activity,
            node: HeaderValue::from(parts.node.0),
            health_checker: Arc::new(HealthChecker { client: client.clone(), admission: parts.admission.clone() }),
            admission: parts.admission,
            response_store: parts.response_store,
            cache_settings: CacheSettings::new(parts.identity.clone(), parts.metrics.registry())?,
            capture: Capture::new(config, place, &parts.identity, &client, parts.metrics.registry())?,
            conversations: EncryptedConversations::new(parts.identity.clone(), firewall.clone()),
            state_origins: StateOrigins::new(parts.identity.clone()),
            state_owners: StateOwners::new(parts.identity.clone()),
            identity: parts.identity,
            journal: parts.journal,
            limit_status: parts.limit_status,
            overload: Overload::new(config.http.max_connections, parts.metrics.registry())?,
            metrics: parts.metrics,
            pools,
            replicas: Replicas::default(),
            mcp_servers: McpServers::default(),
            prices: parts.prices,
            routing_policy: RoutingPolicy {
                retries: RetrySettings::new(&config.upstream),
                circuits: parts.circuits,
                mode: config.routing.work_mode,
            },
            firewall_services: Arc::new(Services::new(client.clone(), config.cloud_variables.clone())),
            client,
            marketplace: parts.marketplace,
            duplicates: parts.duplicates,
            webhook: parts.webhook,
            request_ids: RequestIds::new().map_err(StartError::Random)?,
            scheduled_priorities: ScheduledPriorities::default(),
            body_limits,
            firewall,
            traces,
            findings: ActiveFindings::default(),
            notices: RwLock::default(),
            model_loader: OnceLock::new(),
            batch_peer: OnceLock::new(),
            prompt_files: OnceLock::new(),
            search_tool: OnceLock::new(),
            prompt_key: OnceLock::new(),
            started_at: Instant::now(),
            draining: AtomicBool::new(false),
        }))
    }

    /// Derives the key of prompt hashes from the admin key, which all nodes share and which is not in the database.
    pub fn set_prompt_key(&self, admin_key: &str) {
        if self.activity.decisions.is_enabled() {
            self.prompt_key.get_or_init(|| HashKey::new(Sha256::digest(format!("prompt hashes {admin_key}")).into()));
        }
    }

    /// Returns the node's job runner.
    pub fn jobs(&self) -> &Jobs {
        self.identity.jobs()
    }

    /// Starts renewing the access tokens of all targets that use a cloud identity, including targets added later, so
    /// that no request has to wait for a token.
    pub fn start_token_renewals(self: &Arc<Self>) {
        self.jobs().supervise(Job::new("cloud-targets"), self.clone(), |app, reporter| {
            Box::pin(async move {
                let mut changes = app.pools.subscribe();
                loop {
                    app.pools
                        .all()
                        .iter()
                        .flat_map(|pool| &pool.targets)
                        .for_each(|target| app.client.start_token_renewal(target));
                    reporter.success();
                    if changes.changed().await.is_err() {
                        return;
                    }
                }
            })
        });
    }

    /// Exports the queued trace spans to the trace collector. They are not delivered if the collector does not respond.
    pub async fn flush_traces(&self) {
        self.traces.flush().await;
    }

    /// Starts the job that writes this node's guardrail match counts to the database.
    pub fn start_guardrail_count_job(&self) {
        let database = self.identity.database().clone();
        CountWriter::new(self.activity.firewall_counts.clone(), database, self.request_ids.next().0).start(self.jobs());
    }

    /// Sets the callback that fetches the cluster's latest model list. It runs before a request is rejected for an
    /// unknown model.
    pub fn set_model_loader(&self, loader: ModelLoader) {
        // The callback is set only once, at startup.
        let _ = self.model_loader.set(loader);
    }

    /// Returns whether the model `found` has a target that may serve `caller`.
    pub fn can_use_model(&self, caller: &Caller, found: &ResolvedModel) -> bool {
        found.pool.targets.iter().any(|target| {
            allow_target(&self.pools, caller, found, target).is_ok()
                && (!target.is_marketplace() || self.marketplace.denial_reason(caller).is_none())
        })
    }

    /// Fetches the cluster's latest model list, in case a recently added model has not reached this node yet.
    pub async fn refresh_models(&self) {
        if let Some(ask) = self.model_loader.get() {
            ask().await;
        }
    }

    /// Returns the messages of the notices that need an operator's attention, by kind.
    pub fn notices(&self) -> BTreeMap<&'static str, Vec<String>> {
        self.notices.read().clone()
    }

    /// Replaces all notices of one kind.
    pub fn set_notices(&self, kind: &'static str, messages: Vec<String>) {
        self.notices.write().insert(kind, messages);
    }

    /// Marks the node as shutting down. The readiness check fails, and running requests continue.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Release);
    }

    /// Returns whether the node is shutting down.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }
}
