//! Builds the state of the admin API, and starts its background jobs.

use crate::alerting::{Dispatcher, SettingsCache};
use crate::background::alerts::AlertSources;
use crate::backups::Backups;
use crate::cluster::{config_drift, database_check};
use crate::doctor::{finding_alerts, monitor};
use crate::limits::burn_rate;
use crate::limits::capacity::Capacity;
use crate::limits::time_rules::TimeRules;
use crate::mcp::registry::Registry;
use crate::oidc::Issuers;
use crate::reports::replays::Replays;
use crate::shared_settings::SharedSettings;
use crate::state::unpriced_search::LastSearch;
use crate::telemetry::Telemetry;
use base::OpaqueArc;
use engine::{App, RejectedClients};
use gateway_config::{AllowedIps, Config};
use std::path::Path;
use std::sync::Arc;
use store::price_book::PriceBook;

use crate::background::{monthly_report, price_updates, usage_feed};
use crate::state::{Admin, AdminKey, AdminState};
use crate::{dependents, plans};

impl Admin {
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
            mcp_client_hosts: config.http.mcp_client_hosts.clone(),
            default_priority: config.scheduling.default_priority,
            replays: Replays::new(app.clone(), capacity.quotas()),
            app,
            keys: capacity.keys(),
            quotas: capacity.quotas(),
            sessions: capacity.sessions(),
            capacity,
            prices,
            unpriced_search: LastSearch::default(),
            settings,
            time_rules,
            alerts,
            telemetry,
            backups,
            catalog: config.catalog.clone(),
            price_catalogue: config.price_catalogue.clone(),
            rejected_clients: RejectedClients::default(),
        });
        let admin = Self { state, file_only_models: false, is_development: false, issuers: Issuers::default() };
        crate::catalog::start(&admin);
        price_updates::start(&admin);
        crate::background::price_corrections::start(&admin);
        dependents::start(&admin);
        plans::start(&admin);
        crate::secret_rotation::start(&admin);
        monthly_report::start(&admin, config.monthly_report.clone(), &config.quotas);
        usage_feed::start(config, &admin.app, &admin.quotas.calendar);
        admin
    }

    /// Starts the jobs that raise alerts about quotas, usage, guardrails and models.
    pub fn start_alerts(&self, sources: AlertSources) {
        crate::background::alerts::start(sources, &self.app.mcp_servers, self.capacity.leader(), &self.alerts);
    }
}
