//! The admin routes: keys, users, teams, usage, pools and the cluster's state as JSON, behind an admin's key.

mod access_findings;
mod advice;
mod alerts;
mod all_routes;
mod audit;
mod authentication;
mod batches;
mod bills;
mod builtin_prices;
mod caches;
mod cluster;
mod config;
mod corrections;
mod damage;
mod database;
mod devices;
mod doctor;
mod events;
mod extras;
mod fields;
mod firewall;
mod firewall_stats;
mod focus;
mod key_grants;
mod keys;
mod litellm;
mod marketplace;
mod me;
mod member_keys;
mod models;
mod monthly_report;
mod openapi;
mod own_keys;
mod people;
mod period;
mod permissions;
mod pools;
mod preview;
mod price_import;
mod price_updates;
mod prices;
mod profiles;
mod quotas;
mod replicas;
mod route;
mod routing;
mod sessions;
mod sign_in;
mod spent_elsewhere;
mod table;
mod target_keys;
mod time_rules;
mod unpriced;
mod usage;
mod usage_report;
mod when;
mod who;
mod why;

pub use all_routes::{Requirement, RouteRule, paths_without_rule, route_rules, router};

use crate::capacity::Capacity;
use crate::error::AdminError;
use crate::quotas::QuotaLedger;
use crate::replays::Replays;
use crate::revocations::KeyLedger;
use crate::sessions::SessionLedger;
use crate::shared_settings::SharedSettings;
use crate::time_rules::TimeRules;
use crate::watch;
use crate::{databases, file_differences, finding_alerts, pace};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use engine::issuers::Issuers;
use engine::telemetry::Telemetry;
use engine::{App, RejectedClients};
use futures_util::future::BoxFuture;
use std::path::Path;
use std::sync::Arc;
use store::config::{AllowedIps, Config, PriceCatalogue};
use store::identity::{Identity, KeyHash, ModelPatterns};
use store::price_book::PriceBook;

/// What the admin routes work on.
#[derive(Clone)]
pub struct Admin {
    /// Who may use them.
    key: AdminKey,
    /// The networks that can use them.
    allowed_ips: AllowedIps,
    identity: Identity,
    /// The priority of a new key that says nothing of it.
    default_priority: u8,
    app: Arc<App>,
    /// Pools, the group and its log.
    capacity: Arc<Capacity>,
    /// Revocations, in the ledger.
    keys: KeyLedger,
    quotas: QuotaLedger,
    sessions: SessionLedger,
    replays: Replays,
    /// What tokens cost.
    prices: Arc<PriceBook>,
    unpriced_search: unpriced::LastSearch,
    settings: SharedSettings,
    time_rules: TimeRules,
    telemetry: Telemetry,
    /// What prices are kept up to date by.
    price_catalogue: PriceCatalogue,
    /// Whether models are changed in files alone.
    pub(super) models_are_of_files: bool,
    /// Who was refused and logged.
    rejected_clients: RejectedClients,
    /// With whom people sign in.
    issuers: Issuers,
}

impl Admin {
    /// Returns the calendar of `quotas.time_zone`.
    pub fn calendar(&self) -> &store::calendar::Calendar {
        &self.quotas.calendar
    }

    /// Puts in force what operators have set before on any node, and begins to look for what is wrong.
    pub async fn start(
        key: AdminKey,
        config: &Config,
        app: Arc<App>,
        capacity: Arc<Capacity>,
        prices: Arc<PriceBook>,
        data_dir: &Path,
    ) -> Self {
        let (identity, leader) = (app.identity.clone(), capacity.leader().clone());
        watch::start(&app);
        finding_alerts::start(&app, leader.clone());
        file_differences::start(&app, leader.clone());
        databases::start(&app, capacity.quotas());
        pace::start(&app, capacity.quotas());
        let settings = SharedSettings::start(app.clone(), &capacity, prices.clone(), data_dir).await;
        let models = settings.models.clone();
        app.ask_for_models(Box::new(move || {
            let models = models.clone();
            Box::pin(async move { models.catch_up().await })
        }));
        let time_rules = TimeRules::start(app.clone(), leader.clone(), identity.clone(), config);
        let telemetry = Telemetry::new(config.telemetry.clone(), identity.clone(), leader);
        telemetry.start();
        let admin = Self {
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
            telemetry,
            price_catalogue: config.price_catalogue.clone(),
            models_are_of_files: false,
            rejected_clients: RejectedClients::default(),
            issuers: Issuers::default(),
        };
        price_updates::start(&admin);
        corrections::start(&admin);
        monthly_report::start(&admin, config.monthly_report.clone(), &config.quotas);
        admin
    }
}

impl Admin {
    /// Refuses to change models here: all of them stand in files.
    #[must_use]
    pub fn with_models_of_files(self, models_are_of_files: bool) -> Self {
        Self { models_are_of_files, ..self }
    }

    /// Has people sign in with these.
    #[must_use]
    pub fn with_issuers(self, issuers: Issuers) -> Self {
        Self { issuers, ..self }
    }

    /// Fails while nodes of the release before may be in the group, which know nothing of this.
    fn needs_upgrade(&self, what: &str) -> Result<(), AdminError> {
        self.capacity.leader().with_state(|state| crate::error::may_have(what, 3, state))
    }

    /// Reads the field `allowed_ips`. Nodes of earlier releases would not enforce it, so it needs a finalized upgrade.
    fn read_allowed_ips(&self, fields: &mut fields::Fields) -> Result<Option<AllowedIps>, AdminError> {
        if !fields.has("allowed_ips") {
            return Ok(None);
        }
        let list = AllowedIps::parse(&fields.texts("allowed_ips")?);
        let list = list.map_err(|problem| AdminError::invalid("allowed_ips", problem))?;
        if !list.is_empty() {
            self.capacity.leader().with_state(|state| crate::error::may_have("IP allow-lists", 4, state))?;
        }
        Ok(Some(list))
    }

    /// Says so where a name or a pattern means no model that is served.
    pub(super) fn unknown_model(&self, name: &str) -> Option<String> {
        let served = &self.app.pools.configured().served;
        let known = || served.pools().map(|(label, _)| label).chain(served.aliases.keys().map(String::as_str));
        let fits = |model: &str| ModelPatterns::new([name]).allows(model) || ModelPatterns::new([model]).allows(name);
        if known().any(fits) {
            return None;
        }
        let near = store::nearest(name, known()).map(|near| format!("; the nearest is `{near}`"));
        Some(format!("no model is called `{name}`{}", near.unwrap_or_default()))
    }

    /// Takes over models and aliases of the node's file, which has changed.
    pub fn set_file(&self, file: Config) -> BoxFuture<'static, ()> {
        let models = self.settings.models.clone();
        Box::pin(async move { models.set_file(file).await })
    }
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}

/// The admin key, of which only the hash is kept.
#[derive(Clone, Debug)]
pub struct AdminKey(KeyHash);

impl AdminKey {
    /// Keeps the hash of the configured key.
    pub fn new(secret: &str) -> Self {
        Self(KeyHash::of(secret))
    }

    /// Whether this is the key; in constant time.
    pub fn is(&self, presented: &str) -> bool {
        self.0 == KeyHash::of(presented)
    }
}

/// Every admin route, as `get /keys`, with the roles that may use it.
pub fn roles_of_routes() -> Vec<(String, Vec<store::identity::Role>)> {
    table::routes().iter().map(|route| (format!("{} {}", route.method, route.path), route.may())).collect()
}

/// What is read out of the ledger.
const OF_THE_LEDGER: [&str; 9] =
    ["circuits", "events", "firewall", "guarantees", "pools", "quotas", "replicas", "sessions", "time-rules"];

/// Keeps a node that knows nothing of the ledger from showing that as if it were the ledger.
async fn known(State(admin): State<Admin>, request: Request, next: Next) -> Response {
    let path = request.uri().path().strip_prefix("/api/v1/admin/").unwrap_or_default();
    let is_of_it = path.split('/').next().is_some_and(|first| OF_THE_LEDGER.contains(&first));
    if is_of_it && !admin.capacity.knows_the_ledger() {
        return AdminError::NothingKnown.into_response();
    }
    next.run(request).await
}

#[cfg(test)]
mod tests;
