//! `/api/v1/admin/config/settings` and `/config/plans`: compares, applies and rolls back the settings of the cluster.

use super::author::Author;
use super::draft::{Draft, ModelDraft, Start};
use super::guardrails::KnownSecrets;
use super::model_request::ModelRequest;
use super::ownership::Ownership;
use super::planner::Document;
use super::stored_steps::{self, query};
use super::{drift, later_edits, reversal, suspensions, warnings};
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::models::config_plans::{
    ApplySettingsRequest, DiffSettingsRequest, PlanList, PlanOutcome, PlanSummary, RollBackSettingsRequest,
};
use admin_api::models::settings_document::SettingsDocument;
use axum::extract::State;
use serde_json::json;
use sha2::{Digest, Sha256};
use store::db::config_plans::{PlanStatus, StoredPlan};
use store::db::import_baselines::Baselines;
use store::format::rfc3339;

/// The owner of a document that names none.
const DEFAULT_OWNER: &str = "default";

pub(crate) async fn diff(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<DiffSettingsRequest>,
) -> Outcome<PlanOutcome> {
    let DiffSettingsRequest { settings, prune } = input.body().await?;
    // The result is the plan of a root admin's apply. Planning changes nothing.
    let author = Author { admin, principal: AdminPrincipal::root(principal.actor) };
    Ok(Reply::ok(&Box::pin(plan_file(&author, settings, prune, true)).await?.1))
}

pub(crate) async fn apply(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ApplySettingsRequest>,
) -> Outcome<PlanOutcome> {
    let ApplySettingsRequest { settings, prune, delete_all_models, dry_run, digest, if_version } = input.body().await?;
    let author = Author { admin, principal };
    let has_models = !settings.models.is_empty();
    let (draft, outcome) = Box::pin(plan_file(&author, settings, prune, dry_run)).await?;
    if !has_models && !delete_all_models && outcome.models.changes.iter().any(|change| change.model.is_some()) {
        let problem = "The file no longer has any models, so pruning would delete all of its models. To confirm, set \
                       `delete_all_models` (CLI: --delete-all-models). Nothing was changed.";
        return Err(AdminError::invalid("delete_all_models", problem));
    }
    // A number from the history identifies the settings too, but not the file.
    let versions = [outcome.reviewed_version.clone(), outcome.previous_version.to_string()];
    if if_version.is_some_and(|version| !versions.iter().any(|now| now == version.trim())) {
        return Err(AdminError::Stale(format!(
            "The file or the cluster's settings have changed since the review, so nothing was changed. Review the \
             output of `gateway config diff` again. The version is now {}.",
            outcome.reviewed_version
        )));
    }
    submit(&author, draft, outcome, dry_run, digest).await
}

/// Plans the apply of a file, and describes it.
async fn plan_file(
    author: &Author,
    mut settings: SettingsDocument,
    prune: bool,
    dry_run: bool,
) -> Result<(Draft, PlanOutcome), AdminError> {
    if settings.format.is_none() {
        let problem = "The file has no `format = 2`. Run `gateway config export` to get a current file, and repeat \
                       your edits there. Add `format = 2` as the first line only if every entry in the file is \
                       complete, because omitted settings are reset to their defaults. Nothing was changed.";
        return Err(AdminError::invalid("format", problem));
    }
    let admin = &author.admin;
    let name = settings.owner.take().unwrap_or_else(|| DEFAULT_OWNER.to_owned());
    let reviewed = Sha256::new_with_prefix(json!(settings).to_string());
    let start = Start::read(admin, dry_run).await?;
    let ownership = Ownership::read(admin).await?;
    let mut document = Document::from(settings);
    let (owner, unrelated) = ownership.find_owner(&name, &document);
    ownership.follow_renames(&owner, &start.current, &mut document);
    let existing = (&start.current, &admin.app.pools.served_config().added);
    let omitted = ownership.find_omitted(&owner, existing, &mut document, prune);
    let complete = ownership.keep_foreign_modes(&start.current, &document)?;
    let mut draft = Draft::for_document(author, "apply", start, complete).await?;
    draft.check()?;
    let mut outcome = draft.describe(admin);
    let wanted = &draft.target.settings;
    let (next, takeovers) = ownership.after(&owner, &document, (wanted, &draft.models.configured.added));
    outcome.notes.extend(omitted.into_iter().chain(takeovers).chain(unrelated.filter(|_| prune)));
    outcome.notes.extend(warnings::for_new_users(&draft.steps));
    outcome.notes.extend(warnings::for_erased(&draft.target.erased));
    outcome.notes.extend(warnings::for_routing_rules(wanted, &draft.models.configured));
    outcome.drift = drift::for_models(admin, &document, &draft);
    outcome.drift.extend(drift::for_unmanaged(wanted, &next, &mut outcome.notes));
    let reviewed = reviewed.chain_update(&outcome.digest).finalize();
    outcome.reviewed_version = format!("{}-{}", outcome.previous_version, hex::encode(&reviewed[..8]));
    draft.baselines = next.to_baselines(&ownership);
    Ok((draft, outcome))
}

pub(crate) async fn roll_back(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<RollBackSettingsRequest>,
) -> Outcome<PlanOutcome> {
    let RollBackSettingsRequest { to, dry_run, digest } = input.body().await?;
    let author = Author { admin, principal };
    let admin = &author.admin;
    let mut start = Start::read(admin, false).await?;
    let mut plans = query(admin, admin.identity.database().plans()).await?;
    plans.retain(|plan| plan.status != PlanStatus::Undone);
    let (request, mut notes) = if let Some(to) = to {
        plans.retain(|plan| plan.previous_version >= to);
        (ModelRequest::restore(admin, to).await, Vec::new())
    } else {
        plans.retain(|plan| plan.kind != "rollback");
        plans.truncate(1);
        let problem = "There is no apply to undo. To restore earlier models and aliases, specify a version from \
                       `gateway config history`.";
        let plan = plans.first().ok_or_else(|| AdminError::invalid("to", problem))?;
        ModelRequest::undo(admin, plan.previous_version).await?
    };
    let mut steps = Vec::new();
    let mut baselines = Baselines::new();
    for plan in &plans {
        steps.extend(stored_steps::load(admin, plan).await?.into_iter().rev());
        baselines.extend(query(admin, admin.identity.database().baselines_before(plan.id)).await?);
    }
    let models = ModelDraft::new(&author, request, &mut start).await?;
    let current = &start.current;
    if to.is_none() {
        notes.extend(later_edits::rebase_steps(admin, current, &mut steps));
    }
    let secrets = KnownSecrets::read(admin).await;
    let mut target = reversal::reverse(current, &steps, &secrets, admin.app.admission.is_finalized());
    target.notes.extend(notes);
    target.notes.extend(suspensions::keep(current, &mut target.settings, &suspensions::ResumedTenants::new()));
    let mut draft = Box::pin(Draft::new(&author, "rollback", start, models, target)).await?;
    draft.check()?;
    Ownership::follow_recreations(&mut baselines, &draft.target);
    draft.baselines = baselines;
    let outcome = draft.describe(admin);
    submit(&author, draft, outcome, dry_run, digest).await
}

/// Runs a plan, unless this is a dry run or the plan differs from the one with `digest`.
async fn submit(
    author: &Author,
    draft: Draft,
    mut outcome: PlanOutcome,
    dry_run: bool,
    digest: Option<String>,
) -> Outcome<PlanOutcome> {
    if !dry_run {
        if digest.is_some_and(|digest| digest != outcome.digest) {
            let problem =
                "The cluster's settings have changed since the plan was shown. Nothing was changed. Try again.";
            return Err(AdminError::Stale(problem.to_owned()));
        }
        Box::pin(draft.run(author, &mut outcome)).await?;
    }
    Ok(Reply::ok(&outcome))
}

pub(crate) async fn list_plans(State(admin): State<Admin>, _: Input) -> Outcome<PlanList> {
    let summary = |plan: StoredPlan| PlanSummary {
        kind: plan.kind,
        status: plan.status.as_str().to_owned(),
        at: rfc3339(plan.id),
        previous_version: plan.previous_version,
        changes: serde_json::from_str(&plan.summary).unwrap_or_default(),
    };
    let plans = query(&admin, admin.identity.database().plans()).await?;
    Ok(Reply::ok(&PlanList { plans: plans.into_iter().map(summary).collect() }))
}
