//! Changes to the provider catalog at run time, and the warnings that follow from it.

mod in_use;
mod sources;
mod watch;

use crate::error::AdminError;
use crate::state::Admin;
use admin_api::models::catalog::{self as api, CatalogChange, CatalogStatus};
use gateway_config::catalog::{Catalog, Entry, today};
use gateway_config::prices::Prices;
use jobs::{Job, Schedule, blocking};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::audit::Actor;
use store::catalog_versions::CatalogVersion;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_hours(24);
const FIRST_UPDATE_DELAY: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_mins(5);

/// Starts the jobs that warn and ask servers about the models in use and, if it is turned on, the daily update.
pub(crate) fn start(admin: &Admin) {
    watch::start(admin);
    admin.app.jobs().schedule(Job::new("model-reports"), Schedule::every(REPORT_INTERVAL), admin.app.clone(), |app| {
        Box::pin(async move {
            app.client.refresh_model_reports(&app.pools).await;
            Ok(())
        })
    });
    if !admin.catalog.update_daily {
        return;
    }
    let schedule = Schedule::every(DAY).first_after(FIRST_UPDATE_DELAY).retry(RETRY_DELAY, DAY);
    let job = Job::new("catalog-update").leader_only().needs_database();
    admin.app.jobs().schedule(job, schedule, admin.clone(), |admin| {
        Box::pin(async move {
            let status = update(admin, Vec::new(), false, &Actor::node()).await?;
            tracing::info!(changed_models = status.changed_models, notes = ?status.notes, "updated the catalog");
            Ok(())
        })
    });
}

/// Updates the catalog from `files`, or from downloads if there are none.
pub(crate) async fn update(
    admin: &Admin,
    files: Vec<String>,
    dry_run: bool,
    actor: &Actor,
) -> Result<CatalogStatus, AdminError> {
    let (fresh, mut notes) = sources::read(admin, files).await?;
    let mut stored = StoredCatalog::load(admin).await?;
    let summary = format!("Update from {}", fresh.source);
    let current = stored.catalog.clone();
    let next = blocking::run(move || current.updated(&fresh, today())).await;
    if !dry_run {
        stored.save(admin, &next, ("catalog.update", summary), actor).await?;
    }
    if !admin.prices.uses_list_prices() {
        notes.push("List prices are disabled. To use them, run `gateway model price builtin enable`.".to_owned());
    }
    Ok(CatalogStatus { notes, dry_run, ..stored.status(&next) })
}

/// The catalog as the database has it, which can be ahead of this node's copy.
pub(crate) struct StoredCatalog {
    pub(crate) catalog: Arc<Catalog>,
    history: Vec<CatalogVersion>,
    in_use: Vec<in_use::UsedModel>,
}

impl StoredCatalog {
    pub(crate) async fn load(admin: &Admin) -> Result<Self, AdminError> {
        let history = admin.identity.catalog_history().await?;
        let latest = admin.identity.catalog_version(history.first().map_or(0, |latest| latest.number)).await?;
        let in_use = in_use::models(&admin.app, admin.identity.recent_model_use(in_use::DAYS).await?);
        Ok(Self { catalog: blocking::run(move || latest.catalog()).await, history, in_use })
    }

    pub(crate) fn version(&self) -> u64 {
        self.history.first().map_or(0, |latest| latest.number)
    }

    /// Stores `next` as the following version, unless nothing differs.
    pub(crate) async fn save(
        &mut self,
        admin: &Admin,
        next: &Catalog,
        (action, summary): (&'static str, String),
        actor: &Actor,
    ) -> Result<(), AdminError> {
        if self.count_changes(next) == 0 {
            return Ok(());
        }
        let body = next.to_text(&Catalog::built_in());
        let new = CatalogVersion { number: self.version() + 1, created_at: base::clock::wall_us(), summary, body };
        admin.identity.add_catalog_version(&new, action, actor).await?;
        self.history.insert(0, new);
        if let Err(error) = admin.prices.refresh(&admin.identity).await {
            tracing::warn!(%error, "failed to reload the catalog, so the change is not in effect on this node yet");
        }
        Ok(())
    }

    fn count_changes(&self, next: &Catalog) -> usize {
        next.changed_names(&self.catalog).chain(self.catalog.changed_names(next)).collect::<BTreeSet<_>>().len()
    }

    /// Describes `next`, and how it differs from the catalog that was loaded.
    pub(crate) fn status(&self, next: &Catalog) -> CatalogStatus {
        let view = |stored: &CatalogVersion| api::CatalogVersion {
            version: stored.number,
            created_at: store::format::rfc3339(stored.created_at),
            summary: stored.summary.clone(),
        };
        let mut status = CatalogStatus {
            version: self.version(),
            as_of: next.date.clone(),
            source: next.source.clone(),
            changed_models: self.count_changes(next) as u64,
            history: self.history.iter().map(view).collect(),
            ..CatalogStatus::default()
        };
        for name in self.in_use.iter().flat_map(|used| &used.names).collect::<BTreeSet<_>>() {
            let [before, after] =
                [&self.catalog, next].map(|catalog| catalog.get(name).map(values).unwrap_or_default());
            status.changes.extend(differences(name, &before, &after));
            if let Some(Entry { prices, held: Some(held), .. }) = next.get(name) {
                status.held.extend(differences(name, &prices.describe(today()), &held.describe(today())));
            }
        }
        status
    }
}

fn values(entry: &Entry) -> BTreeMap<String, String> {
    entry.fact_values().map(|(name, value)| (name.to_owned(), value)).chain(entry.prices.describe(today())).collect()
}

fn differences(model: &str, before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> Vec<CatalogChange> {
    let change = |field: &String| CatalogChange {
        model: model.to_owned(),
        field: field.clone(),
        before: before.get(field).cloned(),
        after: after.get(field).cloned(),
    };
    let fields: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    fields.into_iter().map(change).filter(|change| change.before != change.after).collect()
}
