//! The state that the admin routes and their background jobs share.

pub(crate) mod unpriced_search;

use crate::alerting::{Dispatcher, SecretCipher};
use crate::backups::Backups;
use crate::limits::capacity::Capacity;
use crate::limits::quotas::QuotaLedger;
use crate::limits::revocations::KeyLedger;
use crate::limits::sessions::SessionLedger;
use crate::limits::time_rules::TimeRules;
use crate::oidc::Issuers;
use crate::reports::replays::Replays;
use crate::shared_settings::SharedSettings;
use crate::telemetry::Telemetry;
use base::OpaqueArc;
use engine::{App, RejectedClients};
use futures_util::future::BoxFuture;
use gateway_config::{AllowedIps, Config, PriceCatalogue};
use std::ops::Deref;
use std::sync::Arc;
use store::identity::{Identity, KeyHash};
use store::model_patterns::ModelPatterns;
use store::price_book::PriceBook;

/// A handle to the state of the admin routes. The router clones it for each route and each request.
#[derive(Clone)]
pub struct Admin {
    pub(crate) state: OpaqueArc<AdminState>,
    /// Whether models can only be changed in the configuration files.
    pub(crate) file_only_models: bool,
    /// Whether the node runs in development mode, where root admins can read captured content without a grant.
    pub(crate) is_development: bool,
    /// The identity providers that users sign in with.
    pub(crate) issuers: Issuers,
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
    pub(crate) key: AdminKey,
    /// The networks that can use the admin routes.
    pub(crate) allowed_ips: AllowedIps,
    /// The setting `http.mcp_client_hosts`.
    pub(crate) mcp_client_hosts: Vec<String>,
    pub(crate) identity: Identity,
    /// The priority of a new key that does not specify one.
    pub(crate) default_priority: u8,
    pub(crate) app: Arc<App>,
    /// The handle for reading and changing model limits and cluster membership, and for reading the Raft log.
    pub(crate) capacity: Arc<Capacity>,
    /// Revokes API keys in the replicated cluster state, and checks whether a key is revoked.
    pub(crate) keys: KeyLedger,
    pub(crate) quotas: QuotaLedger,
    pub(crate) sessions: SessionLedger,
    pub(crate) replays: Replays,
    /// The table of current model prices.
    pub(crate) prices: Arc<PriceBook>,
    pub(crate) unpriced_search: unpriced_search::LastSearch,
    pub(crate) settings: SharedSettings,
    pub(crate) time_rules: TimeRules,
    pub(crate) alerts: Dispatcher,
    pub(crate) telemetry: Telemetry,
    pub(crate) backups: Backups,
    /// The settings for updates of the provider catalog.
    pub(crate) catalog: gateway_config::catalog::CatalogSettings,
    /// The settings for the external price catalog from which model prices are updated automatically.
    pub(crate) price_catalogue: PriceCatalogue,
    /// Tracks the client addresses whose rejected admin requests have already been logged.
    pub(crate) rejected_clients: RejectedClients,
}

impl Admin {
    /// Returns the calendar that defines day and month boundaries, in the configured `quotas.time_zone`.
    pub fn calendar(&self) -> &gateway_config::calendar::Calendar {
        &self.quotas.calendar
    }

    /// Sets whether model changes are rejected because all models are defined in configuration files.
    #[must_use]
    pub fn with_file_only_models(self, file_only_models: bool) -> Self {
        Self { file_only_models, ..self }
    }

    /// Sets whether the node runs in development mode.
    #[must_use]
    pub fn with_development_mode(self, is_development: bool) -> Self {
        Self { is_development, ..self }
    }

    /// Sets the identity providers that users sign in with.
    #[must_use]
    pub fn with_issuers(self, issuers: Issuers) -> Self {
        Self { issuers, ..self }
    }

    /// Returns a "model not found" warning with a spelling suggestion if the name or pattern `name` matches no served
    /// model or alias. Returns `None` if it matches one.
    pub(crate) fn unknown_model_warning(&self, name: &str) -> Option<String> {
        unknown_model_warning(&self.app.pools.served_config().served, name)
    }

    /// Reloads the models and aliases from `file`, the new contents of this node's configuration file.
    pub fn reload_config_file(&self, file: Config) -> BoxFuture<'static, ()> {
        let models = self.settings.models.clone();
        Box::pin(async move { models.reload_config_file(file).await })
    }
}

/// Returns a warning with a spelling suggestion if the name or pattern `name` matches no model or alias in `served`.
pub(crate) fn unknown_model_warning(served: &Config, name: &str) -> Option<String> {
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
    pub(crate) hash: KeyHash,
    pub(crate) cipher: SecretCipher,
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
