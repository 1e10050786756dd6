//! Assembles a node from its components: the identity service, the usage journal, admission control, the request
//! handlers and the HTTP listener.
//!
//! This is the only place that wires components together. Each component receives its dependencies as arguments.
//! Components are closed in the reverse order of opening.

use crate::daemon::DataDir;
use admin::background::alerts::AlertSources;
use admin::oidc::Issuers;
use admin::{Admin, AdminKey, Capacity};
use anyhow::Context;
use api::DrainOutcome;
use batches::Batches;
use config_loader::{Config, database_address, redis_address};
use console::CookieAuth;
use engine::admission::{Admission, Options};
use engine::marketplace::Marketplace;
use engine::observability::duplicate_instances::DuplicateInstances;
use engine::observability::metrics::Metrics;
use engine::observability::webhook::Webhook;
use engine::{App, Arrival, Cores, Parts};
use gateway_config::{Http, NodeId, Secret, Usage};
use jobs::Jobs;
use mcp::Mcp;
use raft::config::ModelSource;
use raft::group::Settings;
use raft::{Group, Replica};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use store::identity::{self, Identity};
use store::price_book::PriceBook;
use store::usage::request_log::{DecisionRetention, start_decision_cleanup};
use store::usage::stats::{self, StatsRetention};
use store::usage::{Journal, JournalOptions, RetentionDays, Shipper, start_retention};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The timeout for each shutdown step that waits for the database or the trace collector. Usage records that are not
/// written in time remain in the local journal.
const DATABASE_WAIT: Duration = Duration::from_secs(5);

/// The timeout for transferring Raft leadership during shutdown. It allows 20 round trips at the highest supported
/// latency between nodes (150 ms). If the transfer times out, the other nodes elect a new leader.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// A gateway node whose components have been created, but which does not accept requests yet.
pub(crate) struct Node {
    app: Arc<App>,
    admin: Admin,
    batches: Batches,
    mcp: Mcp,
    /// The cookie-based authentication for the web console.
    cookie_auth: CookieAuth,
    group: Group<Replica>,
    identity: Identity,
    journal: Journal,
    listener: TcpListener,
    http: Http,
    retention: (RetentionDays, DecisionRetention, StatsRetention),
    response_retention_hours: u64,
    data: DataDir,
}

/// A node that is accepting requests.
pub(crate) struct RunningNode {
    app: Arc<App>,
    address: SocketAddr,
    stop_accepting: CancellationToken,
    server: JoinHandle<DrainOutcome>,
    /// The task that runs batch requests, and the time that it may keep running after shutdown starts.
    batch_worker: (JoinHandle<()>, Duration),
    identity: Identity,
    group: Group<Replica>,
    data: DataDir,
}

impl Node {
    /// Opens the node's components. The listener is bound first, so that a port conflict is detected before anything
    /// starts.
    pub(crate) async fn open(config: Config, data: DataDir, jobs: Jobs) -> anyhow::Result<Self> {
        let Config { raft, api, .. } = config;
        let is_first_start = !has_cluster_state(&data);
        install_encryption(&api, &data)?;
        let listener = bind_listener(&api.http.listen)?;
        let (has_serving_level, migration_gate) = watch::channel(false);
        let identity = start_identity(&api, &data, &jobs, migration_gate).await?;
        let journal = open_journal(&api.usage, NodeId(raft.node.id), &data)?;
        let (metrics, disk) = create_metrics(&api, &jobs)?;
        let webhook = Webhook::from_config(&api.quotas).map_err(anyhow::Error::msg)?;
        let replica = Replica::with_data_dir(data.path(), &jobs);
        let effects = replica.effects();
        let settings = disk.instrument(Settings { jobs: jobs.clone(), ..Settings::from(&raft) });
        let group = start_raft_member(settings, replica, is_first_start && !raft.cluster.join, &identity).await?;
        let issuers = trust_issuers(&api, &identity, &jobs)?;
        raft::metrics::register(metrics.registry(), &group)?;
        let duplicates = watch_for_duplicates(&data, &identity, &group);
        let start_count = raft::incarnation::next(data.path()).context("failed to update the node's start counter")?;
        let file = data.path().join("prices.json");
        let prices = PriceBook::start(&api, identity.clone(), file, metrics.registry())?.await;
        // Models that were added earlier also have their limits in the ledger.
        let (served, _) = api.with_added_models(&admin::added_models(data.path()));
        let options = Options { has_serving_level, ..engine_options(&raft, &served, &data, start_count) };
        let (admission, ledger) = Admission::start(group.clone(), options, &journal).await?;
        let capacity = Arc::new(Capacity::new(ledger));
        start_limit_jobs(&capacity, &identity);
        let alert_sources = AlertSources { effects, implausible_attempts: journal.subscribe_implausible() };
        let marketplace = start_marketplace(&api, &identity, &capacity, &data, &jobs)?;
        let parts = Parts {
            marketplace,
            node: NodeId(raft.node.id),
            admission,
            identity: identity.clone(),
            journal: journal.clone(),
            limit_status: capacity.clone(),
            circuits: capacity.start_circuits(&api.circuit),
            response_store: capacity.start_response_store(data.path().join("answers"), &api.idempotency),
            data_dir: data.path().to_owned(),
            capture_dir: data.path().join("captures"),
            prices: prices.clone(),
            metrics: Arc::new(metrics),
            duplicates,
            webhook,
        };
        let app = App::new(&api, parts)?;
        start_serving_jobs(&app, &capacity).await;
        let batches = Batches::new(&api, app.clone(), (*group).clone(), data.path()).map_err(anyhow::Error::msg)?;
        let admin_key = reveal_secret("admin_key", &api.identity.admin_key)?;
        app.set_prompt_key(&admin_key);
        let mcp = Mcp::new(&api, app.clone(), (*group).clone(), &admin_key);
        let key = AdminKey::new(&admin_key);
        let admin = Admin::start(key, &api, app.clone(), capacity, prices, data.path()).await;
        // The marketplace account is among the settings that `Admin::start` has loaded.
        app.marketplace.load_settings().await;
        admin.start_alerts(alert_sources);
        crate::plaintext::start_conversion(&app, data.path().to_owned(), is_first_start);
        let admin = admin.with_file_only_models(raft.node.models == ModelSource::File).with_issuers(issuers);
        Ok(Self {
            app,
            admin,
            batches,
            mcp,
            cookie_auth: CookieAuth::new(&admin_key),
            group,
            identity,
            journal,
            listener,
            http: api.http,
            retention: retention(&api.usage),
            response_retention_hours: api.responses.retention_hours,
            data,
        })
    }

    /// Sets whether the node runs in development mode.
    pub(crate) fn with_development_mode(self, is_development: bool) -> Self {
        Self { admin: self.admin.with_development_mode(is_development), ..self }
    }

    /// Returns a handle to the node's admin service, which applies operator changes such as a reloaded configuration.
    pub(crate) fn admin(&self) -> Admin {
        self.admin.clone()
    }

    /// Returns the identity service, which stores API keys, users and teams.
    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Starts the background jobs and the HTTP server, and returns the running node. HTTP/1.1 connections are served by
    /// the per-core threads in `cores`.
    pub(crate) fn serve(self, cores: Cores) -> anyhow::Result<RunningNode> {
        let Self {
            app,
            admin,
            batches,
            mcp,
            cookie_auth: door,
            group,
            identity,
            journal,
            listener,
            http,
            retention: kept,
            response_retention_hours: responses_hours,
            data,
        } = self;
        let address = listener.local_addr().context("failed to get the address of the HTTP listener")?;
        let jobs = app.jobs();
        let database = identity.database();
        Shipper::new(journal, database.clone()).start(jobs);
        app.start_guardrail_count_job();
        app.state_owners.start(jobs);
        app.activity.rejections.clone().start(jobs, database.clone());
        start_retention(jobs, database.clone(), kept.0);
        start_decision_cleanup(jobs, database.clone(), kept.1);
        stats::start_compaction(jobs, database.clone());
        stats::start_cleanup(jobs, database.clone(), kept.2);
        store::conversations::start_response_cleanup(jobs, database.clone(), responses_hours);
        let stop_accepting = CancellationToken::new();
        let stopped = Box::pin(stop_accepting.clone().cancelled_owned());
        let batch_worker = (batches.start(stop_accepting.clone()), Duration::from_millis(http.drain_timeout_ms));
        let tracing_app = app.clone();
        let server = async move {
            let calendar = admin.calendar().clone();
            let api_router = api::router(app.clone());
            let inference = admin.guard_console_sessions(api_router.clone());
            let admin_router = admin::router(admin);
            let console_router = console::router::<Arrival>(admin_router.clone(), inference, door, calendar);
            let router =
                api_router.merge(batches.router()).merge(mcp.router()).merge(admin_router).merge(console_router);
            debug_assert_eq!(
                admin::paths_without_rule(&router),
                [""; 0],
                "every route needs a rule in the route table"
            );
            api::serve(app, router, &http, listener, stopped, cores).await
        };
        Ok(RunningNode {
            app: tracing_app,
            address,
            stop_accepting,
            server: tokio::spawn(server),
            batch_worker,
            identity,
            group,
            data,
        })
    }
}

impl RunningNode {
    /// Returns the address that the listener is bound to.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for a fatal error, such as a failed HTTP listener, a panic in a critical job or the loss of Raft
    /// membership. Returns a message that describes the error.
    pub(crate) async fn wait_for_failure(&mut self) -> String {
        let mut fatal = self.group.watch_fatal_error();
        tokio::select! {
            ended = &mut self.server => match ended {
                Ok(_) => "the HTTP listener stopped".to_owned(),
                Err(error) => format!("the HTTP listener failed: {error}"),
            },
            panic = self.app.jobs().fatal() => panic,
            reason = fatal.wait_for(Option::is_some) => {
                let ended = match reason {
                    Ok(reason) => format!("this node has left the Raft group: {}", reason.as_deref().unwrap_or("unknown")),
                    Err(_) => "this node has left the Raft group".to_owned(),
                };
                self.data.wait_for_space().await;
                ended
            }
        }
    }

    /// Shuts the node down gracefully.
    ///
    /// Leadership is transferred first, because all other nodes depend on a leader. The node then reports not ready,
    /// stops accepting requests, lets running requests finish, writes their usage records to the database, and closes
    /// its components. Every wait has a timeout.
    pub(crate) async fn drain(mut self) {
        self.transfer_leadership().await;
        self.stop_accepting.cancel();
        let (served, batch_result) =
            tokio::join!(&mut self.server, tokio::time::timeout(self.batch_worker.1, &mut self.batch_worker.0));
        if batch_result.is_err() {
            tracing::warn!(
                "some batch requests did not finish within `http.drain_timeout_ms`; other nodes will retry them"
            );
        }
        match served {
            Ok(DrainOutcome::Complete) => {}
            Ok(DrainOutcome::TimedOut) => tracing::warn!(
                "some requests were interrupted because they did not finish within `http.drain_timeout_ms`"
            ),
            Err(error) => tracing::error!(%error, "the HTTP listener failed"),
        }
        if tokio::time::timeout(DATABASE_WAIT, self.app.flush_traces()).await.is_err() {
            tracing::warn!("the trace collector is unavailable; the remaining traces were dropped");
        }
        self.app.activity.decisions.write_rejection_summaries();
        if tokio::time::timeout(DATABASE_WAIT, self.app.jobs().stop()).await.is_err() {
            tracing::warn!(
                "the database is not accepting usage records; they are saved in the journal and will be written after \
                 the next start"
            );
        }
        if tokio::time::timeout(DATABASE_WAIT, self.identity.database().close()).await.is_err() {
            tracing::warn!("timed out while closing the database connections");
        }
        // The other nodes may have elected this node again.
        self.transfer_leadership().await;
        self.group.shutdown().await;
    }

    async fn transfer_leadership(&self) {
        match tokio::time::timeout(LEADER_TRANSFER_TIMEOUT, self.group.hand_over_leadership()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(%error, "failed to transfer leadership; the other nodes will elect a new leader")
            }
            Err(_) => {
                tracing::warn!("timed out while transferring leadership; the other nodes will elect a new leader")
            }
        }
    }
}

fn has_cluster_state(data: &DataDir) -> bool {
    data.path().join("raft").exists()
}

/// Loads the configured and generated encryption keys into the process-wide state, and re-encrypts the settings files in
/// the data directory with the current key.
fn install_encryption(api: &gateway_config::Config, data: &DataDir) -> anyhow::Result<()> {
    gateway_config::encryption::install(&api.seal).map_err(anyhow::Error::msg)?;
    Ok(store::keyring::open(data.path())?)
}

/// Starts the identity service, which stores API keys, users and teams. Fails if `gateway database move` has not
/// finished copying data into the configured database.
async fn start_identity(
    api: &gateway_config::Config,
    data: &DataDir,
    jobs: &Jobs,
    migration_gate: watch::Receiver<bool>,
) -> anyhow::Result<Identity> {
    let database_url = database_address(api, data.path()).map_err(anyhow::Error::msg)?;
    let identity = Identity::start(identity::Options {
        database_url,
        redis_url: redis_address(api).map_err(anyhow::Error::msg)?,
        snapshot: Some(data.path().join("keys.snapshot")),
        snapshot_refresh: Duration::from_millis(api.identity.snapshot_refresh_ms),
        cache_ttl: Duration::from_millis(api.identity.cache_ttl_ms),
        keys_in_memory: usize::try_from(api.identity.cached_keys).unwrap_or(usize::MAX),
        mode: api.identity.degraded_mode,
        jobs: jobs.clone(),
        migration_gate: Some(migration_gate),
    })
    .await?;
    if identity.run_while_up(identity.database().is_transfer_pending()).await.unwrap_or(false) {
        let name = identity.database().name();
        anyhow::bail!(
            "the move to database {name} is incomplete; wait for `gateway database move` to finish, or run it \
             again"
        );
    }
    Ok(identity)
}

fn open_journal(usage: &Usage, node: NodeId, data: &DataDir) -> anyhow::Result<Journal> {
    let sync_every = Duration::from_millis(usage.sync_interval_ms);
    let options = JournalOptions {
        node,
        sync_interval: sync_every,
        keep_bytes: usage.journal_keep_mb << 20,
        ..JournalOptions::default()
    };
    Ok(Journal::open(&data.path().join("usage"), &options)?)
}

/// Configures the identity service to accept tokens from the OIDC issuers in the configuration, and returns those
/// issuers.
fn trust_issuers(api: &gateway_config::Config, identity: &Identity, jobs: &Jobs) -> anyhow::Result<Issuers> {
    let issuers = Issuers::from_config(&api.issuers).map_err(anyhow::Error::msg)?;
    if !issuers.is_empty() {
        identity.set_token_verifier(Arc::new(issuers.clone()));
        issuers.start_sync(jobs, identity.clone());
    }
    Ok(issuers)
}

fn watch_for_duplicates(data: &DataDir, identity: &Identity, group: &Group<Replica>) -> DuplicateInstances {
    let duplicates = DuplicateInstances::default();
    duplicates.set(DuplicateInstances::COPIED_DATA, data.copy_warning());
    admin::background::cluster_fencing::start_job(identity.clone(), (**group).clone(), duplicates.clone());
    duplicates
}

fn start_marketplace(
    api: &gateway_config::Config,
    identity: &Identity,
    capacity: &Capacity,
    data: &DataDir,
    jobs: &Jobs,
) -> anyhow::Result<Marketplace> {
    let marketplace = Marketplace::new(api, identity.clone(), capacity.leader().clone(), data.path());
    marketplace.map_err(anyhow::Error::msg).inspect(|marketplace| marketplace.start(jobs))
}

/// Starts the background jobs that sync the limits and quotas in the replicated cluster state with the API keys, users
/// and teams in the identity service.
fn start_limit_jobs(capacity: &Capacity, identity: &Identity) {
    capacity.keys().start_invalidation(identity);
    capacity.keys().start_outbox_relay(identity);
    capacity.quotas().start_jobs(identity);
}

/// Starts the jobs that keep targets and settings ready for requests, and waits for the first load of the settings.
async fn start_serving_jobs(app: &Arc<App>, capacity: &Capacity) {
    app.start_token_renewals();
    engine::app::replica_watch::start(app, capacity.leader().clone());
    let capture = app.capture.start(&app.identity, app.journal.clone(), app.settings.low_disk_percent);
    tokio::join!(app.cache_settings.reload(), capture);
}

/// Creates the node's metrics, including the metrics of its jobs and the histograms of the Raft log's disk.
fn create_metrics(
    api: &gateway_config::Config,
    jobs: &Jobs,
) -> anyhow::Result<(Metrics, raft::metrics::DiskHistograms)> {
    let metrics = Metrics::new(api.scheduling.priority_levels)?.with_config(&api.metrics);
    let disk = raft::metrics::DiskHistograms::new(metrics.registry())?;
    engine::observability::metrics::job_status::register(metrics.registry(), jobs.clone())?;
    Ok((metrics, disk))
}

/// Returns the configured retention limits as `(limits for usage records and their totals, limits for recorded
/// admission decisions)`.
fn retention(usage: &Usage) -> (RetentionDays, DecisionRetention, StatsRetention) {
    (
        RetentionDays { records: usage.retention_days, totals: usage.sums_retention_days },
        DecisionRetention { days: usage.decisions_days, bytes: usage.decisions_max_mb.saturating_mul(1 << 20) },
        StatsRetention { days: usage.sums_retention_days, bytes: usage.stats_max_mb.saturating_mul(1 << 20) },
    )
}

/// Starts this node's Raft member. If the node would create a new cluster, fails when another cluster already uses the
/// same database.
async fn start_raft_member(
    settings: Settings,
    replica: Replica,
    is_new_cluster: bool,
    identity: &Identity,
) -> anyhow::Result<Group<Replica>> {
    let group = Group::start(settings, replica).await?;
    if is_new_cluster {
        admin::background::cluster_fencing::reject_second_cluster(identity, &group)
            .await
            .map_err(anyhow::Error::msg)?;
    }
    Ok(group)
}

fn engine_options(
    raft: &raft::config::Config,
    api: &gateway_config::Config,
    data: &DataDir,
    start_count: u64,
) -> Options {
    Options {
        node: NodeId(raft.node.id),
        start_number: start_count,
        data_dir: data.path().to_owned(),
        degraded_after: Duration::from_millis(raft.cluster.degraded_after_ms),
        ..Options::from_config(api)
    }
}

fn reveal_secret(name: &str, secret: &Secret) -> anyhow::Result<String> {
    secret.reveal().map_err(|error| anyhow::anyhow!("identity.{name}: {error}"))
}

fn bind_listener(address: &str) -> anyhow::Result<TcpListener> {
    let parsed: SocketAddr =
        address.parse().with_context(|| format!("http.listen: {address} is not a valid IP address and port"))?;
    net::bind(parsed).map_err(|error| match error.kind() {
        std::io::ErrorKind::AddrInUse => anyhow::anyhow!("http.listen: {address} is already in use by another process"),
        _ => anyhow::Error::new(error).context(format!("http.listen: failed to listen on {address}")),
    })
}
