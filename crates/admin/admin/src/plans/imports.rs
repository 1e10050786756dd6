//! `PUT /api/v1/admin/people`: reads the rows of a spreadsheet or another gateway into a document, and plans it.

mod catalog;
mod matching;
mod report;
mod rows;

use super::author::Author;
use super::draft::{Draft, Start};
use super::entries::{Section, text};
use super::planner::Document;
use super::runner;
use super::stored_steps::query;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::state::Admin;
use admin_api::Row;
use admin_api::access::sync::{SyncRequest, SyncResult};
use axum::extract::State;
use matching::Reader;
use std::collections::BTreeSet;
use std::time::Duration;
use store::db::import_baselines::Baselines;

/// A sync does not depend on a review, so it waits this many times for another plan instead of failing.
const WAITS_MAX: usize = 60;
const WAIT: Duration = Duration::from_millis(500);

pub(crate) async fn sync(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<SyncRequest>,
) -> Outcome<SyncResult> {
    let request = input.body().await?;
    if request.merge {
        principal.require_root("Only a root_admin can merge an import from another gateway.")?;
    }
    if !request.keys.is_empty() || request.revoke_missing {
        principal.require_root("Only a root_admin can import API keys.")?;
    }
    // A name with a colon could refer to the planner's own rows of the baselines.
    let has_source = request.from.as_ref().is_some_and(|from| !from.is_empty() && !from.contains(':'));
    if request.settings.is_some() && !(request.merge && has_source) {
        return Err(AdminError::invalid("settings", "requires `merge`, and a name without a colon in `from`"));
    }
    let author = Author { admin, principal };
    for _ in 0..WAITS_MAX {
        match Box::pin(plan_and_run(&author, request.clone())).await {
            Err(error) if error == runner::busy_error() || matches!(error, AdminError::Stale(_)) => {
                tokio::time::sleep(WAIT).await;
            }
            result => return Ok(Reply::ok(&result?)),
        }
    }
    Err(runner::busy_error())
}

async fn plan_and_run(author: &Author, request: SyncRequest) -> Result<SyncResult, AdminError> {
    let SyncRequest { from, teams, users, keys, settings, revoke_missing, suspend_missing, merge, dry_run } = request;
    let admin = &author.admin;
    let from = from.unwrap_or_default();
    let start = Start::read(admin, dry_run).await?;
    let mut reader = Reader::new(admin, &start.current, &from, merge);
    let suspends = suspend_missing && !(users.is_empty() && from.is_empty());
    reader.read(Section::Teams, fields(teams)).await?;
    reader.read(Section::Users, fields(users)).await?;
    if suspends {
        reader.suspend_missing_users();
    }
    if !from.is_empty() {
        reader.read(Section::Keys, fields(keys)).await?;
        reader.find_missing_keys(revoke_missing);
    }
    let (mut document, mut report) = reader.finish();
    let mut baselines = Baselines::new();
    let has_settings = settings.is_some();
    if let Some(settings) = settings {
        let keys = document.sections.get(&Section::Keys).into_iter().flatten();
        let new_keys = keys.filter(|(name, _)| start.current.get(Section::Keys, name).is_none());
        let profiles: BTreeSet<String> =
            new_keys.filter_map(|(_, key)| Some(text(key, "profile")?.to_owned())).collect();
        let stored = query(admin, admin.identity.database().import_baseline(&from)).await?;
        let catalog = catalog::read(admin, &start.current, stored.as_deref(), settings, &profiles).await?;
        let Document { models, aliases, sections, .. } = catalog.document.into();
        (document.models, document.aliases) = (models, aliases);
        document.sections.extend(sections);
        report.result.conflicts.extend(catalog.conflicts);
        report.result.skipped.extend(catalog.skipped);
        baselines.insert(from.clone(), Some(catalog.baseline));
    }
    let mut draft =
        Draft::for_document(author, if from.is_empty() { "sync" } else { "import" }, start, document).await?;
    draft.baselines = baselines;
    let mut result = report.finish(&mut draft);
    if result.refused == 0 {
        draft.check()?;
    }
    let mut outcome = draft.describe(admin);
    if !dry_run && result.refused == 0 {
        Box::pin(draft.run(author, &mut outcome)).await?;
        result.done = true;
        result.previous_version = Some(outcome.previous_version).filter(|version| *version != outcome.models.version);
    }
    Ok(SyncResult { models: has_settings.then_some(outcome.models), notes: outcome.notes, ..result })
}

fn fields<T>(rows: Vec<Row<T>>) -> Vec<admin_api::JsonObject> {
    rows.into_iter().map(|row| row.fields).collect()
}
