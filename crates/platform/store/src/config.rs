//! What the gateway is configured by: listeners, identity, scheduling, upstreams and pools.
//!
//! Plain values with defaults; `0` and `""` mean "none" throughout, so that every key has a value to show. Reading files
//! and the environment is not done here but in `node/src/config.rs`.

mod added_models;
mod address;
mod advice;
mod allowed_ips;
mod aws_profile;
mod batches;
mod budgets;
mod cached_input;
mod check;
mod cloud;
mod cloud_check;
mod cloud_variables;
mod header_pattern;
mod issuer;
mod marketplace;
mod monthly_report;
mod pool;
mod quotas;
mod redis_servers;
mod regions;
mod replicas;
mod secret;
mod secret_cache;
mod secret_command;
mod time_rule;
mod upstream;
mod usage;
mod vendors;

pub use crate::prices::{ImagePrice, Price, Rate};
pub use added_models::{AddedAlias, AddedModel, AddedModels, Origin};
pub use allowed_ips::AllowedIps;
pub use aws_profile::AwsProfile;
pub use base::Problem;
pub use batches::Batches;
pub use budgets::Budgets;
pub use cached_input::CachedInput;
pub use cloud::Auth;
pub use cloud_variables::{CloudVariables, TokenService};
pub use dialects::tokens::Tokenizer;
pub use header_pattern::HeaderPattern;
pub use issuer::{ClaimValues, Issuer, KUBERNETES, ROLES, seen_address};
use ledger::model::PoolLimits;
pub use ledger::model::{DegradedMode, NodeId};
pub use marketplace::{Marketplace, MarketplaceMode, Privacy, Publication};
pub use monthly_report::MonthlyReport;
pub use pool::{Api, Cache, Dialect, MaxTokensField, Pool, PoolMode, Target};
pub use quotas::{AlertForm, Quotas};
pub(crate) use redis_servers::RedisServers;
pub use regions::{DeploymentType, Location};
pub use replicas::{FindReplicas, Replicas, replica_address};
pub use secret::{Secret, SecretError};
pub use time_rule::{TimeRule, TimedSetting};
pub use upstream::Upstream;
pub use usage::Usage;

pub(crate) use check::quoted;
pub(crate) use cloud::is_word;
pub(crate) use time_rule::pool_limits;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Everything this crate is configured by.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// The listener and what a client may send.
    pub http: Http,
    /// Keys, and who may use the gateway.
    pub identity: Identity,
    /// Queues and priorities.
    pub scheduling: Scheduling,
    /// How upstreams are called.
    pub upstream: Upstream,
    /// When a target is called no more, and tried again.
    pub circuit: Circuit,
    /// Which targets may serve a request.
    pub routing: Routing,
    /// The journal of what was used.
    pub usage: Usage,
    /// Responses that are kept.
    pub responses: Responses,
    /// Answers that are kept for retries.
    pub idempotency: Idempotency,
    /// Batches and their files.
    pub batches: Batches,
    /// Tool calls that repeat.
    pub tool_loops: ToolLoops,
    /// Where traces of requests go.
    pub traces: Traces,
    /// Whether the gateway reports to its makers that it runs.
    pub telemetry: Telemetry,
    /// The models that are served.
    pub provider: Provider,
    /// Other names of models: `alias = "model"`.
    pub aliases: BTreeMap<String, String>,
    /// Secrets by names, for models that are added while the node serves: `NAME = "env:VARIABLE"`.
    pub secrets: BTreeMap<String, Secret>,
    /// What seals secrets on disks and in the database.
    pub seal: Seal,
    /// The calendar of quotas, and who gets alerts about them.
    pub quotas: Quotas,
    /// What tokens cost, by model or pool.
    pub prices: BTreeMap<String, Price>,
    /// Reservations under budgets.
    pub budgets: Budgets,
    /// A catalogue that prices are kept up to date by.
    pub price_catalogue: PriceCatalogue,
    /// The report that comes by itself.
    pub monthly_report: MonthlyReport,
    /// What holds at certain hours, by the name of the rule.
    pub time_rules: BTreeMap<String, TimeRule>,
    /// Whose tokens are believed, by the names that they have here.
    pub issuers: BTreeMap<String, Issuer>,
    /// What the environment says of the clouds; no key of a file.
    #[serde(skip)]
    pub cloud_variables: CloudVariables,
}

/// `[traces]`: where traces of requests go, over OTLP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Traces {
    /// The collector's address for OTLP over HTTP; empty for none.
    pub endpoint: Secret,
    /// What it gets in `Authorization`, if anything.
    pub authorization: Secret,
    /// Of requests that come without a trace, so many in a hundred get one.
    pub sample_percent: u8,
    /// Whether they hold what was asked and answered.
    pub content: bool,
}

impl Default for Traces {
    fn default() -> Self {
        Self { endpoint: Secret::default(), authorization: Secret::default(), sample_percent: 100, content: false }
    }
}

/// `[seal]`: what seals secrets on disks and in the database; the same on all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Seal {
    /// The key, outside of data directory and database; empty: secrets stand in files that only their owner may read.
    pub key: Secret,
    /// Keys of before, which still open what they sealed.
    pub earlier_keys: Vec<Secret>,
}

/// `[price_catalogue]`: a public list of prices, by which those that nobody set are kept up to date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PriceCatalogue {
    /// Where it is, in the form in which LiteLLM publishes it; empty: prices are imported by hand.
    pub url: String,
    /// How often it is read.
    pub every_hours: u64,
}

impl Default for PriceCatalogue {
    fn default() -> Self {
        Self { url: String::new(), every_hours: 24 }
    }
}

/// `[telemetry]`: whether the gateway reports to its makers that it runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Telemetry {
    /// Whether it does.
    pub enabled: bool,
    /// The version of the terms that the operator agrees to.
    pub consent: String,
    /// The service that gets the reports.
    pub base_url: String,
    /// Another text makes another installation of the cluster, for the receiver.
    pub renewal: String,
}

impl Default for Telemetry {
    fn default() -> Self {
        Self {
            enabled: false,
            consent: String::new(),
            base_url: "https://marketplace.tokligence.ai".to_owned(),
            renewal: String::new(),
        }
    }
}

/// `[http]`: the listener and what a client may send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Http {
    /// Address of inference, admin, metrics and health. Port 0 takes any free one.
    pub listen: String,
    /// Pages in browsers that may call models, as `https://chat.example.org`; `*`: any. Each needs a key.
    pub allowed_origins: Vec<String>,
    /// Proxies that are believed whom `X-Forwarded-For` names: addresses, or networks as `10.0.0.0/8`.
    pub trusted_proxies: Vec<String>,
    /// Addresses and networks that can use the admin API and the console's admin pages; empty: any.
    pub admin_allowed_ips: Vec<String>,
    /// The maximum number of open connections. At the limit, idle connections are closed to admit new clients.
    pub max_connections: usize,
    /// The largest request body; larger ones are 413.
    pub max_body_bytes: usize,
    /// The largest form with files, which waits on the disk; larger ones are 413.
    pub max_upload_bytes: usize,
    /// What all such forms together may take of the disk.
    pub max_uploads_mb: u64,
    /// What the bodies of all requests that wait or run may take of memory; 0: a part of what the node may use.
    pub max_bodies_mb: u64,
    /// The request line and all headers together; larger ones are 431.
    pub max_header_bytes: usize,
    /// Headers of one request; more are 431.
    pub max_headers: usize,
    /// The maximum time that a client can take to send a request's headers, counted from the first byte.
    pub header_read_timeout_ms: u64,
    /// The time for which an idle HTTP/1.1 connection stays open between requests.
    pub keep_alive_timeout_ms: u64,
    /// How long a client may take to send its body.
    pub body_read_timeout_ms: u64,
    /// How long a client may leave bytes of its answer unread before it counts as gone.
    pub write_timeout_ms: u64,
    /// How long a stopping node says that it is not ready before it stops accepting, so that balancers turn away first.
    pub drain_notice_ms: u64,
    /// How long a stopping node then lets running requests finish.
    pub drain_timeout_ms: u64,
}

impl Default for Http {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:8081".into(),
            allowed_origins: vec!["*".into()],
            trusted_proxies: Vec::new(),
            admin_allowed_ips: Vec::new(),
            max_connections: 20_000,
            max_body_bytes: 64 << 20,
            max_upload_bytes: 512 << 20,
            max_uploads_mb: 4_096,
            max_bodies_mb: 0,
            max_header_bytes: 32 << 10,
            max_headers: 100,
            header_read_timeout_ms: 30_000,
            // Google Cloud's load balancers keep idle connections for 600 s, the longest of the common defaults.
            keep_alive_timeout_ms: 620_000,
            body_read_timeout_ms: 60_000,
            write_timeout_ms: 60_000,
            drain_notice_ms: 1_000,
            drain_timeout_ms: 600_000,
        }
    }
}

impl Http {
    /// The networks of the proxies that are believed.
    pub fn proxies(&self) -> Vec<IpNet> {
        self.trusted_proxies.iter().filter_map(|proxy| network(proxy)).collect()
    }
}

/// A network, or a single address.
fn network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| Some(text.parse::<IpAddr>().ok()?.into()))
}

/// `[identity]`: keys, and who may use the gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Identity {
    /// `sqlite:PATH` or `postgres://HOST/NAME`; empty means `identity.db` in the node's data directory.
    pub database_url: Secret,
    /// A cache between the nodes and the database, a server or a cluster of them; empty for none.
    pub redis_url: Secret,
    /// The key of the admin routes.
    pub admin_key: Secret,
    /// What happens to keys that cannot be looked up while the key stores are down.
    pub degraded_mode: KeyMode,
    /// How long a node and Redis believe what the database said of a key.
    pub cache_ttl_ms: u64,
    /// How many keys a node keeps in memory, those used last.
    pub cached_keys: u64,
    /// How often each node takes a snapshot of all keys in force.
    pub snapshot_refresh_ms: u64,
}

impl Default for Identity {
    fn default() -> Self {
        Self {
            database_url: Secret::default(),
            redis_url: Secret::default(),
            admin_key: Secret::default(),
            degraded_mode: KeyMode::FailClosed,
            cache_ttl_ms: 60_000,
            cached_keys: 10_000,
            snapshot_refresh_ms: 300_000,
        }
    }
}

/// What happens to keys that cannot be looked up while the key stores are down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyMode {
    /// They are refused with 503.
    #[default]
    FailClosed,
    /// They are served within a strict allowance.
    FailOpen,
}

/// `[scheduling]`: queues and priorities.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scheduling {
    /// Off: no limits and no queues; identity and usage stay.
    pub enabled: bool,
    /// Which limits of models of the file count.
    pub capacity_model: CapacityModel,
    /// Who goes first when requests wait.
    pub policy: Policy,
    /// Off: first come, first served, fair between keys. What keys and requests say of priorities does not count.
    pub priority_enabled: bool,
    /// Priorities are 0 to one less than this.
    pub priority_levels: u8,
    /// The priority of a new key that has neither one of its own nor a tier.
    pub default_priority: u8,
    /// How long a request may wait in the queue, unless it says so itself.
    pub queue_timeout_ms: u64,
    /// The longest wait that a request may ask for.
    pub queue_timeout_ms_max: u64,
    /// A waiting request rises by one priority each such time, never into 0; 0 turns it off.
    pub aging_quantum_ms: u64,
    /// Requests that may wait, per model, priority and node.
    pub queue_depth: u32,
    /// What happens without contact to a majority of the nodes.
    pub degraded_mode: DegradedMode,
    /// How much of a pool in `fair_share` is shared out among the voters, in percent; the rest serves whoever needs it.
    pub fair_share_percent: u8,
}

impl Default for Scheduling {
    fn default() -> Self {
        Self {
            enabled: true,
            capacity_model: CapacityModel::MultiDimensional,
            policy: Policy::Strict,
            priority_enabled: true,
            priority_levels: 10,
            default_priority: 5,
            queue_timeout_ms: 30_000,
            queue_timeout_ms_max: 300_000,
            aging_quantum_ms: 2_000,
            queue_depth: 1_000,
            degraded_mode: DegradedMode::FailClosed,
            fair_share_percent: 50,
        }
    }
}

/// Which limits of models of the file count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CapacityModel {
    /// Those on requests over time alone.
    Simple,
    /// All.
    #[default]
    MultiDimensional,
}

impl CapacityModel {
    /// What counts of a pool's limits.
    pub fn of(self, limits: PoolLimits) -> PoolLimits {
        match self {
            Self::Simple => PoolLimits { requests: limits.requests, ..PoolLimits::default() },
            Self::MultiDimensional => limits,
        }
    }
}

/// Who goes first when requests wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Policy {
    /// The more urgent priority, always.
    #[default]
    Strict,
    /// Each priority has a share: `priority_levels - priority` parts.
    WeightedFair,
    /// Priority 0 always first, the others by their shares.
    Hybrid,
}

/// `[circuit]`: when a target is called no more, and tried again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Circuit {
    /// Failures in a row, over all nodes, that open the circuit of a target; 0: none ever is.
    pub failures: u32,
    /// How long it stays open before one request over the cluster tries the target.
    pub open_ms: u64,
    /// How long a target may answer none of several calls before requests go elsewhere; longer where its answers usually take long. 0: for ever.
    pub silent_ms: u64,
}

impl Default for Circuit {
    fn default() -> Self {
        Self { failures: 3, open_ms: 30_000, silent_ms: 10_000 }
    }
}

/// `[routing]`: which targets may serve a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Routing {
    /// Whether requests are translated to other dialects.
    pub work_mode: WorkMode,
}

/// Whether requests are translated to other dialects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkMode {
    /// Where a target speaks another dialect.
    #[default]
    Auto,
    /// Never: only targets that speak the client's dialect serve it.
    Passthrough,
    /// Always: only targets that speak another dialect serve a client.
    Translation,
}

impl WorkMode {
    /// As files and commands name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Passthrough => "passthrough",
            Self::Translation => "translation",
        }
    }

    /// What it means, for people.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Auto => "the client's bytes pass to targets of its own dialect, and are translated for others",
            Self::Passthrough => "only targets that speak the client's dialect serve it",
            Self::Translation => "only targets that speak another dialect than the client serve it",
        }
    }

    /// Whether a request may go to a target that is of its own dialect, or is not.
    pub fn allows(self, is_same: bool) -> bool {
        match self {
            Self::Auto => true,
            Self::Passthrough => is_same,
            Self::Translation => !is_same,
        }
    }
}

/// `[responses]`: the conversations of OpenAI's Responses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Responses {
    /// Off: none is kept, and none can be gone on from.
    pub store: bool,
    /// How long one is kept.
    pub retention_hours: u64,
    /// The largest that is kept, with what was said to it.
    pub max_bytes: usize,
    /// What all of them together may take of the database.
    pub max_total_mb: u64,
}

impl Default for Responses {
    fn default() -> Self {
        Self { store: true, retention_hours: 720, max_bytes: 64 << 20, max_total_mb: 10_240 }
    }
}

/// `[idempotency]`: answers that are kept for retries with the same `Idempotency-Key`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Idempotency {
    /// How long a key stands for its first request.
    pub ttl_hours: u64,
    /// The largest answer that is kept.
    pub max_bytes: usize,
    /// What all of them together may take of this node's disk.
    pub max_total_mb: u64,
}

impl Default for Idempotency {
    fn default() -> Self {
        Self { ttl_hours: 24, max_bytes: 4 << 20, max_total_mb: 2_048 }
    }
}

/// `[tool_loops]`: a model that makes the same call again and again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ToolLoops {
    /// Off: nobody looks.
    pub enabled: bool,
    /// So many equal calls since the user last spoke are shown in a header.
    pub warn_at: u32,
    /// So many are refused.
    pub refuse_at: u32,
}

impl Default for ToolLoops {
    fn default() -> Self {
        Self { enabled: false, warn_at: 3, refuse_at: 5 }
    }
}

/// `[provider]`: where models come from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Provider {
    /// Models that this configuration lists.
    pub local: Local,
    /// Models of others, and what others may use of these.
    pub marketplace: Marketplace,
}

/// `[provider.local]`: `enabled`, and beside it one table per pool.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Local {
    /// Off: none of the pools is served.
    pub enabled: bool,
    /// The pools, by model name or by one wildcard pattern.
    #[serde(flatten)]
    pub pools: BTreeMap<String, Pool>,
}

impl Default for Local {
    fn default() -> Self {
        Self { enabled: true, pools: BTreeMap::new() }
    }
}

impl Config {
    /// The pools that are served, by label.
    pub fn pools(&self) -> impl Iterator<Item = (&str, &Pool)> {
        let on = self.provider.local.enabled;
        self.provider.local.pools.iter().filter(move |_| on).map(|(label, pool)| (label.as_str(), pool))
    }

    /// Finds everything that is wrong.
    pub fn validate(&self) -> Vec<Problem> {
        check::config(self)
    }

    /// Finds what a node serves with, and what is hardly meant.
    pub fn advice(&self) -> Vec<Problem> {
        advice::config(self)
    }
}
