//! The admin API: JSON routes for keys, users, teams, usage, pools and cluster state, protected by an admin credential.

mod access_findings;
mod advice;
mod alerts;
mod all_routes;
mod audit;
mod audit_log;
mod authentication;
mod batches;
mod builtin_prices;
mod caches;
mod capture;
mod capture_settings;
mod cluster;
mod config;
mod corrections;
mod database;
mod dependents;
mod device_login;
mod doctor;
mod events;
mod explain_request;
mod external_spend;
mod fields;
mod firewall;
mod firewall_stats;
mod focus_export;
mod handler;
mod instance;
mod invoices;
mod key_grants;
mod keys;
pub(crate) mod limit_fields;
mod limit_impact;
mod listing;
mod litellm;
mod marketplace;
mod mcp;
mod mcp_delegation;
mod me;
mod member_keys;
mod model_checks;
mod models;
mod monthly_report;
mod openapi;
mod own_keys;
mod owners;
mod period;
mod permissions;
mod pools;
mod preview;
mod price_fields;
mod price_import;
mod price_updates;
mod prices;
mod principal;
mod profiles;
mod providers;
mod quota_increases;
mod quotas;
mod relative_time;
mod replicas;
mod request_logs;
mod route;
mod route_table;
mod routing;
mod routing_rules;
mod rule_tenants;
mod sessions;
mod sign_in;
mod stats;
mod target_keys;
mod time_rules;
mod unpriced;
mod usage;
mod usage_report;
mod usage_summary;
mod usage_trend;
mod usage_verification;
mod validation;

pub use all_routes::{paths_without_rule, router};

use crate::alerting::{Dispatcher, SecretCipher, SettingsCache};
use crate::background::alerts::AlertSources;
use crate::background::backups::Backups;
use crate::background::telemetry::Telemetry;
use crate::doctor::monitor;
use crate::error::AdminError;
use crate::limits::capacity::Capacity;
use crate::limits::quotas::QuotaLedger;
use crate::limits::revocations::KeyLedger;
use crate::limits::sessions::SessionLedger;
use crate::limits::time_rules::TimeRules;
use crate::mcp::registry::Registry;
use crate::oidc::Issuers;
use crate::reports::replays::Replays;
use crate::shared_settings::SharedSettings;
use crate::{cluster::config_drift, cluster::database_check, doctor::finding_alerts, limits::burn_rate};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base::OpaqueArc;
use engine::{App, RejectedClients};
use futures_util::future::BoxFuture;
use gateway_config::{AllowedIps, Config, PriceCatalogue};
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use store::identity::{Identity, KeyHash, ModelPatterns};
use store::price_book::PriceBook;

/// A handle to the state of the admin routes. The router clones it for each route and each request.
#[derive(Clone)]
pub struct Admin {
    state: OpaqueArc<AdminState>,
    /// Whether models can only be changed in the configuration files.
    pub(super) file_only_models: bool,
    /// The identity providers that users sign in with.
    issuers: Issuers,
}

impl Deref for Admin {
    type Target = AdminState;

    fn deref(&self) -> &AdminState {
        &self.state
    }
}

/// The state that all admin routes share.
pub struct AdminState {
    /// The admin key, which grants access to the admin routes.
    key: AdminKey,
    /// The networks that can use the admin routes.
    allowed_ips: AllowedIps,
    identity: Identity,
    /// The priority of a new key that does not specify one.
    default_priority: u8,
    app: Arc<App>,
    /// The handle for reading and changing model limits and cluster membership, and for reading the Raft log.
    capacity: Arc<Capacity>,
    /// Revokes API keys in the replicated cluster state, and checks whether a key is revoked.
    keys: KeyLedger,
    quotas: QuotaLedger,
    sessions: SessionLedger,
    replays: Replays,
    /// The table of current model prices.
    prices: Arc<PriceBook>,
    unpriced_search: unpriced::LastSearch,
    settings: SharedSettings,
    time_rules: TimeRules,
    alerts: Dispatcher,
    telemetry: Telemetry,
    backups: Backups,
    /// The settings for the external price catalog from which model prices are updated automatically.
    price_catalogue: PriceCatalogue,
    /// Tracks the client addresses whose rejected admin requests have already been logged.
    rejected_clients: RejectedClients,
}

impl Admin {
    /// Returns the calendar that defines day and month boundaries, in the configured `quotas.time_zone`.
    pub fn calendar(&self) -> &gateway_config::calendar::Calendar {
        &self.quotas.calendar
    }

    /// Creates the admin API state. Applies the runtime settings that operators have saved on any node, and starts the
    /// background jobs for monitoring, prices and reports.
    pub async fn start(
        key: AdminKey,
        config: &Config,
        app: Arc<App>,
        capacity: Arc<Capacity>,
        prices: Arc<PriceBook>,
        data_dir: &Path,
    ) -> Self {
        let identity = app.identity.clone();
        let leader = capacity.leader().clone();
        monitor::start(&app);
        let alert_settings = SettingsCache::open(identity.clone(), key.cipher.clone(), app.webhook.clone(), data_dir);
        let alerts = Dispatcher::start(identity.clone(), alert_settings.await);
        finding_alerts::start(&app, leader.clone(), &alerts);
        config_drift::start(&app, leader.clone());
        database_check::start(&app, capacity.quotas());
        burn_rate::start(&app, capacity.quotas());
        crate::limits::team_metrics::start(&app, capacity.quotas());
        let mcp = Registry::start(app.clone(), leader.clone(), key.cipher.clone(), data_dir).await;
        crate::mcp::checks::start(&mcp);
        let settings = SharedSettings::start(app.clone(), &capacity, prices.clone(), mcp, data_dir).await;
        let models = settings.models.clone();
        app.set_model_loader(Box::new(move || {
            let models = models.clone();
            Box::pin(async move { models.catch_up().await })
        }));
        let time_rules = TimeRules::start(app.clone(), leader.clone(), identity.clone(), config);
        let telemetry = Telemetry::new(config.telemetry.clone(), identity.clone(), leader);
        telemetry.start();
        let backups = Backups::start(config, &app, capacity.clone(), settings.clone());
        let state = OpaqueArc::new(AdminState {
            key,
            allowed_ips: AllowedIps::parse(&config.http.admin_allowed_ips).expect("the configuration was validated"),
            identity,
            default_priority: config.scheduling.default_priority,
            replays: Replays::new(app.clone(), capacity.quotas()),
            app,
            keys: capacity.keys(),
            quotas: capacity.quotas(),
            sessions: capacity.sessions(),
            capacity,
            prices,
            unpriced_search: unpriced::LastSearch::default(),
            settings,
            time_rules,
            alerts,
            telemetry,
            backups,
            price_catalogue: config.price_catalogue.clone(),
            rejected_clients: RejectedClients::default(),
        });
        let admin = Self { state, file_only_models: false, issuers: Issuers::default() };
        price_updates::start(&admin);
        corrections::start(&admin);
        dependents::start(&admin);
        config::start(&admin);
        monthly_report::start(&admin, config.monthly_report.clone(), &config.quotas);
        admin
    }
}

impl Admin {
    /// Sets whether model changes are rejected because all models are defined in configuration files.
    #[must_use]
    pub fn with_file_only_models(self, file_only_models: bool) -> Self {
        Self { file_only_models, ..self }
    }

    /// Starts the jobs that raise alerts about quotas, usage, guardrails and models.
    pub fn start_alerts(&self, sources: AlertSources) {
        crate::background::alerts::start(sources, &self.app.mcp_servers, self.capacity.leader(), &self.alerts);
    }

    /// Sets the identity providers that users sign in with.
    #[must_use]
    pub fn with_issuers(self, issuers: Issuers) -> Self {
        Self { issuers, ..self }
    }

    /// Returns an error that names `feature` unless the cluster has finalized its upgrade to release 3. Until then, the
    /// cluster may contain older nodes that do not support the feature.
    fn require_upgrade(&self, feature: &str) -> Result<(), AdminError> {
        self.require_release(feature, 3)
    }

    /// Returns an error that names `feature` unless the cluster has finalized its upgrade to `release`.
    fn require_release(&self, feature: &str, release: u8) -> Result<(), AdminError> {
        // An empty ledger is at the lowest feature level, whatever the cluster's level is.
        if !self.capacity.has_ledger_state() {
            return Err(AdminError::CommitIndexUnknown);
        }
        self.capacity.leader().with_state(|state| crate::error::require_release(feature, release, state))
    }

    /// Parses the `allowed_ips` field of a request. A non-empty list is rejected until the cluster upgrade is
    /// finalized, because nodes of earlier releases would not enforce it.
    fn parse_allowed_ips(&self, entries: admin_api::Patch<Vec<String>>) -> Result<Option<AllowedIps>, AdminError> {
        let Some(entries) = entries.into_value_or_empty() else { return Ok(None) };
        let list = AllowedIps::parse(&entries);
        let list = list.map_err(|problem| AdminError::invalid("allowed_ips", problem.to_string()))?;
        if !list.is_empty() {
            self.require_release("IP allowlists", 4)?;
        }
        Ok(Some(list))
    }

    /// Returns a "model not found" warning with a spelling suggestion if the name or pattern `name` matches no served
    /// model or alias. Returns `None` if it matches one.
    pub(super) fn unknown_model_warning(&self, name: &str) -> Option<String> {
        unknown_model_warning(&self.app.pools.served_config().served, name)
    }

    /// Reloads the models and aliases from `file`, the new contents of this node's configuration file.
    pub fn reload_config_file(&self, file: Config) -> BoxFuture<'static, ()> {
        let models = self.settings.models.clone();
        Box::pin(async move { models.reload_config_file(file).await })
    }
}

/// Returns a warning with a spelling suggestion if the name or pattern `name` matches no model or alias in `served`.
fn unknown_model_warning(served: &Config, name: &str) -> Option<String> {
    let known = || served.pools().map(|(label, _)| label).chain(served.aliases.keys().map(String::as_str));
    let fits = |model: &str| ModelPatterns::new([name]).allows(model) || ModelPatterns::new([model]).allows(name);
    if known().any(fits) {
        return None;
    }
    let near = gateway_config::nearest(name, known()).map(|near| format!(" Did you mean \"{near}\"?"));
    Some(format!("Model \"{name}\" was not found.{}", near.unwrap_or_default()))
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}

/// The admin key. Only its hash and a key that is derived from it are stored.
#[derive(Clone, Debug)]
pub struct AdminKey {
    hash: KeyHash,
    cipher: SecretCipher,
}

impl AdminKey {
    /// Creates the admin key by hashing the configured secret.
    pub fn new(secret: &str) -> Self {
        Self { hash: KeyHash::from_secret(secret), cipher: SecretCipher::new(secret) }
    }

    /// Returns whether `presented` is the admin key. The comparison runs in constant time.
    pub fn matches(&self, presented: &str) -> bool {
        self.hash == KeyHash::from_secret(presented)
    }
}

/// The first path segment of each admin route that reads the replicated cluster state (the ledger).
const LEDGER_ROUTES: [&str; 9] =
    ["circuits", "events", "firewall", "guarantees", "pools", "quotas", "replicas", "sessions", "time-rules"];

/// Middleware that rejects requests to `LEDGER_ROUTES` until this node has received the replicated cluster state.
/// Otherwise, the node would report its empty initial state as real data.
async fn require_ledger(State(admin): State<Admin>, request: Request, next: Next) -> Response {
    let path = request.uri().path().strip_prefix("/api/v1/admin/").unwrap_or_default();
    let is_ledger_route = path.split('/').next().is_some_and(|first| LEDGER_ROUTES.contains(&first));
    if is_ledger_route && !admin.capacity.has_ledger_state() {
        return AdminError::CommitIndexUnknown.into_response();
    }
    next.run(request).await
}

#[cfg(test)]
mod tests;
