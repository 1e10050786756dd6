//! The gateway's configuration types: listeners, identity, scheduling, upstreams, pools and prices.
//!
//! These are plain values with defaults. `0` and `""` mean "none" throughout, so that every key has a value to display.
//! Files and the environment are read by the `config_loader` crate.

mod added_models;
mod address;
mod aws_partition;
mod aws_profile;
mod backups;
mod batches;
mod bucket;
mod budgets;
mod cached_input;
pub mod calendar;
mod capture;
pub mod catalog;
mod check;
mod cloud;
mod cloud_check;
mod cloud_variables;
pub mod encryption;
mod header_pattern;
mod ignored_settings;
mod issuer;
mod listener;
mod marketplace;
mod metrics;
mod monthly_report;
mod on_disconnect;
mod pool;
mod postgres_url;
pub mod presets;
pub mod price_catalogue;
pub mod prices;
mod public_url;
mod quotas;
pub mod redact;
mod redis_servers;
mod regions;
mod replicas;
mod routing_rules;
mod secret;
mod secret_cache;
mod secret_command;
mod suggestions;
mod time_rule;
mod traces;
mod upstream;
mod usage;
mod usage_feed;
mod variable_reference;
mod vendors;
mod warnings;

pub use added_models::{AddedAlias, AddedModel, AddedModels, Origin};
pub use aws_partition::aws_host;
pub use aws_profile::AwsProfile;
pub use backups::Backups;
pub use base::Problem;
pub use batches::Batches;
pub use bucket::BucketSettings;
pub use budgets::Budgets;
pub use cached_input::CachedInput;
pub use capture::Capture;
pub use check::quote_toml_key;
pub use cloud::Auth;
pub use cloud::is_host_label;
pub use cloud_variables::{CloudVariables, TokenService};
pub use header_pattern::HeaderPattern;
pub use issuer::{ClaimValues, Issuer, KUBERNETES, ROLES, request_base_url};
use ledger::model::PoolLimits;
pub use ledger::model::{DegradedMode, NodeId};
pub use listener::Http;
pub use marketplace::{Marketplace, MarketplaceMode, Privacy, Publication};
pub use metrics::Metrics;
pub use model_types::{ModelPattern, Tokenizer};
pub use monthly_report::MonthlyReport;
pub use on_disconnect::OnDisconnect;
pub use pool::{Api, Cache, Dialect, MaxTokensField, Pool, PoolMode, Target};
pub use postgres_url::postgres_hosts;
pub use prices::{ImagePrice, Price, Rate};
pub use public_url::PublicUrl;
pub use quotas::{AlertFormat, Quotas};
pub use redis_servers::{RedisServers, TlsFiles};
pub use regions::{DeploymentType, Location};
pub use replicas::{ReplicaDiscovery, Replicas, replica_address};
pub use routing_rules::{RoutingRule, TargetOrder};
pub use secret::{Secret, SecretError};
pub use suggestions::nearest;
pub use tenants::allowed_ips::{AllowedIps, AllowedIpsError};
pub use time_rule::pool_limits;
pub use time_rule::{TimeRule, TimedSetting};
pub use traces::{TraceProtocol, TraceUser, Traces};
pub use upstream::Upstream;
pub use usage::Usage;
pub use usage_feed::UsageFeed;
pub use variable_reference::foreign_variable;

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The gateway's configuration, with one field for each section of the configuration file. The node, cluster and
/// logging sections are defined elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// The listener settings and the limits on client requests.
    pub http: Http,
    /// The settings for API keys and authentication.
    pub identity: Identity,
    /// The settings for queues and priorities.
    pub scheduling: Scheduling,
    /// The settings for upstream requests.
    pub upstream: Upstream,
    /// The circuit breaker settings for targets.
    pub circuit: Circuit,
    /// The settings that determine which targets can serve a request.
    pub routing: Routing,
    /// The settings for recording and retaining usage records.
    pub usage: Usage,
    /// The settings for stored responses of the Responses API.
    pub responses: Responses,
    /// The settings for responses that are stored for idempotent retries.
    pub idempotency: Idempotency,
    /// The settings for batches and their files.
    pub batches: Batches,
    /// The settings for storing captured prompts and responses.
    pub capture: Capture,
    /// The settings for detecting repeated tool calls.
    pub tool_loops: ToolLoops,
    /// The settings for the Prometheus metrics by model and team.
    pub metrics: Metrics,
    /// The settings for exporting request traces.
    pub traces: Traces,
    /// The settings for telemetry reports to the gateway's developers.
    pub telemetry: Telemetry,
    /// The models that are served.
    pub provider: Provider,
    /// The model aliases, as `alias = "model"`.
    pub aliases: BTreeMap<String, String>,
    /// Secrets that models added at runtime, alert destinations and MCP servers can refer to as `secret:NAME`, defined
    /// as `NAME = "env:VARIABLE"`.
    pub secrets: BTreeMap<String, Secret>,
    /// The keys that encrypt secrets on disk and in the database.
    pub seal: Encryption,
    /// The time zone and the alert settings for quotas.
    pub quotas: Quotas,
    /// The token prices, keyed by model name or pattern.
    pub prices: BTreeMap<String, Price>,
    /// The settings for reserving budget for costs that cannot be estimated in advance, such as provider-run tools.
    pub budgets: Budgets,
    /// The updates of the provider catalog.
    pub catalog: catalog::CatalogSettings,
    /// The catalog from which prices are imported.
    pub price_catalogue: PriceCatalogue,
    /// The settings for the automatic monthly report.
    pub monthly_report: MonthlyReport,
    /// The settings for scheduled backups.
    pub backups: Backups,
    /// The settings for the delivery of usage records to a data warehouse.
    pub usage_feed: UsageFeed,
    /// The schedules (time rules), which override settings during certain hours, keyed by name.
    pub time_rules: BTreeMap<String, TimeRule>,
    /// The trusted token issuers, such as identity providers, keyed by the name in `[issuers.NAME]`.
    pub issuers: BTreeMap<String, Issuer>,
    /// The cloud providers' environment variables. They cannot be set in a configuration file.
    #[serde(skip)]
    pub cloud_variables: CloudVariables,
}

/// The `[seal]` section, which configures the encryption of secrets on disk and in the database. It must be the same on
/// all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Encryption {
    /// The encryption key, which is kept outside the data directory and the database. If it is empty, the nodes
    /// generate a key and keep it in their data directories.
    pub key: Secret,
    /// Previous keys, which can still decrypt the data that they encrypted.
    pub earlier_keys: Vec<Secret>,
}

/// The `[price_catalogue]` section, which configures a public price list. The list updates all prices that were not set
/// manually.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PriceCatalogue {
    /// The URL of a catalog in LiteLLM's format. If it is empty, prices are imported manually.
    pub url: String,
    /// The interval between downloads of the catalog, in hours.
    pub every_hours: u64,
}

impl Default for PriceCatalogue {
    fn default() -> Self {
        Self { url: String::new(), every_hours: 24 }
    }
}

/// The `[telemetry]` section, which controls whether the gateway reports to its developers that it is running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Telemetry {
    /// Whether telemetry is enabled.
    pub enabled: bool,
    /// The version of the telemetry terms that the operator has accepted. Nothing is sent until it is set.
    pub consent: String,
    /// The URL of the service that receives the reports.
    pub base_url: String,
    /// An arbitrary string from which the installation ID in telemetry reports is derived. Change it to get a new ID,
    /// so that the cluster appears as a new installation.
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

/// The `[identity]` section, which configures API keys and authentication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Identity {
    /// The database URL: `sqlite:PATH` or `postgres://HOST/NAME`. An empty value selects `identity.db` in the node's
    /// data directory.
    pub database_url: Secret,
    /// The URL of a Redis server or cluster that caches keys between the nodes and the database. An empty value
    /// disables Redis.
    pub redis_url: Secret,
    /// The key for the admin routes.
    pub admin_key: Secret,
    /// Whether API keys that cannot be verified while the database and Redis are down are rejected, or served with
    /// strict limits.
    pub degraded_mode: KeyMode,
    /// The time for which nodes and Redis cache a key that was read from the database.
    pub cache_ttl_ms: u64,
    /// The maximum number of keys in a node's in-memory cache, which keeps the most recently used keys.
    pub cached_keys: u64,
    /// The interval in milliseconds at which each node saves a local snapshot of all active API keys. The snapshot is
    /// used while the database and Redis are unavailable.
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

/// The handling of API keys that cannot be verified while the database and Redis are down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyMode {
    /// Rejects the requests with 503.
    #[default]
    FailClosed,
    /// Serves requests with unverified API keys, but under strict token and rate limits for each IP address.
    FailOpen,
}

/// The `[scheduling]` section, which configures queues and priorities.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scheduling {
    /// Whether limits and queues are enabled. Authentication and usage recording are not affected.
    pub enabled: bool,
    /// Which of the limits in the configuration file are enforced for models: only request rate limits, or all limits.
    pub capacity_model: CapacityModel,
    /// The order in which queued requests are served.
    pub policy: Policy,
    /// Whether priorities are enabled. If not, the priorities of keys and requests are ignored, and requests are served
    /// in arrival order with fair sharing between keys.
    pub priority_enabled: bool,
    /// The number of priority levels. Priorities range from 0 to one less than this value.
    pub priority_levels: u8,
    /// The priority of a new key for which neither a priority nor a tier is specified.
    pub default_priority: u8,
    /// The maximum time that a request waits in the queue, unless the request specifies its own timeout.
    pub queue_timeout_ms: u64,
    /// The maximum queue timeout that a request can specify.
    pub queue_timeout_ms_max: u64,
    /// The waiting time in milliseconds after which a queued request moves up by one priority level (aging). Aging
    /// never raises a request to priority 0. A value of 0 disables aging.
    pub aging_quantum_ms: u64,
    /// The maximum number of queued requests per model, priority and node.
    pub queue_depth: u32,
    /// The behavior of a node that cannot reach a majority of the cluster.
    pub degraded_mode: DegradedMode,
    /// The percentage of a model's limits that is divided equally among the voting nodes in `fair_share` mode. Each
    /// node can keep serving its share while it cannot reach a Raft majority. The rest of the limits is available to
    /// any node.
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

/// Selects which of the limits in the configuration file are enforced for models: only request rate limits, or all
/// limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CapacityModel {
    /// Enforces only request rate limits.
    Simple,
    /// Enforces all limits.
    #[default]
    MultiDimensional,
}

impl CapacityModel {
    /// Returns the subset of a model's limits that this setting enforces.
    pub fn enforced_limits(self, limits: PoolLimits) -> PoolLimits {
        match self {
            Self::Simple => PoolLimits { requests: limits.requests, ..PoolLimits::default() },
            Self::MultiDimensional => limits,
        }
    }
}

/// The order in which queued requests are served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Policy {
    /// Always serves the request with the highest priority (the lowest number) first.
    #[default]
    Strict,
    /// Serves all priorities in proportion to their weights. A priority's weight is `priority_levels - priority`.
    WeightedFair,
    /// Always serves priority 0 first, and serves the other priorities in proportion to their weights, as
    /// `WeightedFair` does.
    Hybrid,
}

/// The `[circuit]` section, which configures the circuit breakers of targets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Circuit {
    /// The number of consecutive failures across all nodes that opens a target's circuit breaker. 0 means that it never
    /// opens.
    pub failures: u32,
    /// The time for which a circuit breaker stays open before a single request in the cluster probes the target.
    pub open_ms: u64,
    /// The time in milliseconds after which a target counts as unresponsive if it has several pending requests and has
    /// sent no response. New requests are then routed to other targets. If twice the target's usual response time is
    /// longer, that time applies instead. 0 disables this check.
    pub silent_ms: u64,
}

impl Default for Circuit {
    fn default() -> Self {
        Self { failures: 3, open_ms: 30_000, silent_ms: 10_000 }
    }
}

/// The `[routing]` section, which determines the targets that can serve a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Routing {
    /// The policy for translating requests to other API formats.
    pub work_mode: WorkMode,
    /// The models that serve a request whose only tool is web search, if the requested model cannot search. The first
    /// model that has the client's API format and that the caller can use is chosen.
    pub search_models: Vec<String>,
    /// The MCP tool that serves such a request if none of the `search_models` can, e.g. `brave__brave_web_search`.
    pub search_tool: String,
}

impl Routing {
    /// Returns whether web searches can be redirected.
    pub fn has_search(&self) -> bool {
        !self.search_models.is_empty() || !self.search_tool.is_empty()
    }
}

/// The policy for translating requests to other API formats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkMode {
    /// Translates a request if the target uses a different API format.
    #[default]
    Auto,
    /// Never translates. Only targets that use the client's API format can serve a request.
    Passthrough,
    /// Always translates. Only targets whose API format differs from the client's can serve a request.
    Translation,
}

impl WorkMode {
    /// Returns the mode's name as used in configuration files and commands.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Passthrough => "passthrough",
            Self::Translation => "translation",
        }
    }

    /// Returns a human-readable description of the mode.
    pub fn description(self) -> &'static str {
        match self {
            Self::Auto => {
                "requests are forwarded unchanged to targets that use the client's API format, and translated for \
                 other targets"
            }
            Self::Passthrough => "only targets that use the client's API format can serve the request",
            Self::Translation => "only targets that use a different API format from the client's can serve the request",
        }
    }

    /// Returns whether this mode allows a request to be sent to a target. `is_same` is whether the target uses the
    /// client's API format.
    pub fn allows(self, is_same: bool) -> bool {
        match self {
            Self::Auto => true,
            Self::Passthrough => is_same,
            Self::Translation => !is_same,
        }
    }
}

/// The `[responses]` section, which configures stored conversations for OpenAI's Responses API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Responses {
    /// Whether responses are stored. If not, conversations cannot be continued from a previous response.
    pub store: bool,
    /// The time for which a response is kept.
    pub retention_hours: u64,
    /// The maximum size of a stored response, including its input.
    pub max_bytes: usize,
    /// The maximum total size of stored responses in the database, in MiB.
    pub max_total_mb: u64,
}

impl Default for Responses {
    fn default() -> Self {
        Self { store: true, retention_hours: 720, max_bytes: 64 << 20, max_total_mb: 10_240 }
    }
}

/// The `[idempotency]` section, which configures the responses stored for retries with the same `Idempotency-Key`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Idempotency {
    /// The number of hours for which an idempotency key stays bound to the first request that used it.
    pub ttl_hours: u64,
    /// The maximum size of a stored response.
    pub max_bytes: usize,
    /// The maximum total size of stored responses on this node's disk.
    pub max_total_mb: u64,
}

impl Default for Idempotency {
    fn default() -> Self {
        Self { ttl_hours: 24, max_bytes: 4 << 20, max_total_mb: 2_048 }
    }
}

/// The `[tool_loops]` section, which configures the detection of models that keep repeating a tool call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ToolLoops {
    /// Whether tool loop detection is enabled.
    pub enabled: bool,
    /// The number of identical tool calls since the last user message at which a warning header is added.
    pub warn_at: u32,
    /// The number of identical tool calls since the last user message at which the request is rejected.
    pub refuse_at: u32,
}

impl Default for ToolLoops {
    fn default() -> Self {
        Self { enabled: false, warn_at: 3, refuse_at: 5 }
    }
}

/// The `[provider]` section, which configures the models that the gateway serves, either from its own upstreams or
/// through the marketplace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Provider {
    /// The models that are listed in this configuration.
    pub local: LocalProvider,
    /// The settings for buying and selling model capacity on the marketplace.
    pub marketplace: Marketplace,
}

/// The `[provider.local]` section, which lists the models that the gateway serves, with one table of settings per
/// model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalProvider {
    /// Whether the models in this section are served.
    pub enabled: bool,
    /// The settings of each model, keyed by the model name or by a pattern with one wildcard.
    #[serde(flatten)]
    pub pools: BTreeMap<String, Pool>,
}

impl Default for LocalProvider {
    fn default() -> Self {
        Self { enabled: true, pools: BTreeMap::new() }
    }
}

impl Config {
    /// Returns the name (or name pattern) and settings of each configured model. Returns nothing if
    /// `provider.local.enabled` is `false`.
    pub fn pools(&self) -> impl Iterator<Item = (&str, &Pool)> {
        let on = self.provider.local.enabled;
        self.provider.local.pools.iter().filter(move |_| on).map(|(label, pool)| (label.as_str(), pool))
    }

    /// Returns all errors in the configuration.
    pub fn validate(&self) -> Vec<Problem> {
        check::check_config(self)
    }

    /// Returns warnings about settings that are valid but probably unintended.
    pub fn warnings(&self) -> Vec<Problem> {
        warnings::find_warnings(self)
    }
}
