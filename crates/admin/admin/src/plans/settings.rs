//! `/api/v1/admin/config/settings` and `/config/plans`: exports, applies and rolls back all settings of the cluster.

use super::entries::{Section, Settings, Step, items, to_object};
use super::guardrails::KnownSecrets;
use super::local_api::LocalApi;
use super::model_request::ModelRequest;
use super::planner::{self, Target};
use super::runner::{self, Plan};
use super::stored_steps::{self, query};
use super::{checks, coverage, later_edits, reversal, snapshot, suspensions, team_tree, warnings};
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::state::Admin;
use crate::targets::key_setter::{HttpTarget, pool_targets};
use admin_api::JsonObject;
use admin_api::models::config::{self, ConfigOutcome};
use admin_api::models::config_plans::{
    ApplySettingsRequest, PlanList, PlanOutcome, PlanSummary, RollBackSettingsRequest, SettingChange, SettingsExport,
};
use admin_api::models::settings_document::FORMAT;
use axum::extract::State;
use engine::routing::ServedConfig;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use store::db::config_plans::{PlanStatus, StoredPlan};
use store::format::rfc3339;

pub(crate) async fn export(State(admin): State<Admin>, principal: AdminPrincipal, _: Input) -> Outcome<SettingsExport> {
    let api = LocalApi::new(admin, principal);
    let models = api.call(&config::EXPORT, "", JsonObject::new()).await?;
    let current = snapshot::read(&api).await?;
    let mut document = to_object(&json!({ "format": FORMAT, "models": models.models, "aliases": models.aliases }));
    for section in Section::ALL {
        let entries = current.entries(section).filter(|(_, entry)| !entry.is_automatic);
        let entries =
            entries.map(|(name, entry)| (name.clone(), Value::from(snapshot::redacted(section, &entry.fields))));
        document.insert(section.name().to_owned(), entries.collect());
    }
    let mut omitted_keys = BTreeSet::from_iter(super::omitted_keys(&api.admin.app.pools.served_config().added));
    for HttpTarget { name, .. } in
        pool_targets(&api.admin.app.pools.all()).into_iter().filter(HttpTarget::has_runtime_key)
    {
        omitted_keys.insert(if name.pool == name.target {
            name.pool
        } else {
            format!("{}@{}", name.pool, name.target)
        });
    }
    Ok(Reply::ok(&SettingsExport {
        version: models.version,
        settings: serde_json::from_value(document.into()).map_err(|_| AdminError::Internal)?,
        omitted_keys: omitted_keys.into_iter().collect(),
        not_included: coverage::not_included(),
    }))
}

pub(crate) async fn apply(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ApplySettingsRequest>,
) -> Outcome<PlanOutcome> {
    let ApplySettingsRequest { settings, prune, delete_all_models, dry_run, digest } = input.body().await?;
    if settings.format.is_none() {
        let problem = "The file has no `format = 2`. Run `gateway config export` to get a current file, and repeat \
                       your edits there. Add `format = 2` as the first line only if every entry in the file is \
                       complete, because omitted settings are reset to their defaults. Nothing was changed.";
        return Err(AdminError::invalid("format", problem));
    }
    let api = LocalApi::new(admin, principal);
    snapshot::catch_up(&api.admin).await?;
    let request = ModelRequest::replace(&api.admin, &settings).await?;
    let Baseline { models, configured, current } = Baseline::read(&api, &request, dry_run).await?;
    if settings.models.is_empty() && !delete_all_models && models.changes.iter().any(|change| change.model.is_some()) {
        let problem = "The file has no models, so applying it would delete every model that was created with the CLI \
                       or the admin API. To confirm, set `delete_all_models` (CLI: --delete-all-models). Nothing was \
                       changed.";
        return Err(AdminError::invalid("delete_all_models", problem));
    }
    let target = planner::plan(&api.admin, &current, &settings, prune).map_err(unchanged_error)?;
    let draft = Draft { kind: "apply", request, models, configured, current, target };
    draft.submit(api, dry_run, digest).await
}

pub(crate) async fn roll_back(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<RollBackSettingsRequest>,
) -> Outcome<PlanOutcome> {
    let RollBackSettingsRequest { to, dry_run, digest } = input.body().await?;
    let mut plans = query(&admin, admin.identity.database().plans()).await?;
    if plans.iter().any(|plan| plan.status.is_running()) {
        return Err(runner::busy_error());
    }
    plans.retain(|plan| plan.status != PlanStatus::Undone);
    snapshot::catch_up(&admin).await?;
    let (request, mut notes) = if let Some(to) = to {
        plans.retain(|plan| plan.previous_version >= to);
        (ModelRequest::restore(&admin, to).await, Vec::new())
    } else {
        plans.retain(|plan| plan.kind == "apply");
        plans.truncate(1);
        let problem = "There is no apply to undo. To restore earlier models and aliases, specify a version from \
                       `gateway config history`.";
        let plan = plans.first().ok_or_else(|| AdminError::invalid("to", problem))?;
        ModelRequest::undo(&admin, plan.previous_version).await?
    };
    let mut steps = Vec::new();
    for plan in &plans {
        steps.extend(stored_steps::load(&admin, plan).await?.into_iter().rev());
    }
    let api = LocalApi::new(admin, principal);
    let Baseline { models, configured, current } = Baseline::read(&api, &request, dry_run).await?;
    if to.is_none() {
        notes.extend(later_edits::rebase_steps(&api.admin, &current, &mut steps));
    }
    let secrets = KnownSecrets::read(&api.admin).await;
    let mut target = reversal::reverse(&current, &steps, &secrets, api.admin.app.admission.is_finalized());
    target.notes.extend(notes);
    target.notes.extend(suspensions::keep(&current, &mut target.settings, &suspensions::ResumedTenants::new()));
    let draft = Draft { kind: "rollback", request, models, configured, current, target };
    draft.submit(api, dry_run, digest).await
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

/// The effect of a plan on the models, and the other settings before the plan.
struct Baseline {
    models: ConfigOutcome,
    configured: ServedConfig,
    current: Settings,
}

impl Baseline {
    async fn read(api: &LocalApi, request: &ModelRequest, dry_run: bool) -> Result<Self, AdminError> {
        let models = request.preview(api).await?;
        let configured = request.result(&api.admin)?;
        let mut current = read_settled(api, dry_run).await?;
        current.add_models(&configured.served);
        Ok(Self { models, configured, current })
    }
}

/// Returns the names of a model or alias and of its targets, or no names if `definition` is null.
fn labels(name: &str, definition: &Value) -> Vec<String> {
    let targets = items(definition.get("targets")).iter().filter_map(|target| target["name"].as_str());
    let own = (!definition.is_null()).then(|| name.to_owned());
    own.into_iter().chain(targets.map(|target| format!("{name}@{target}"))).collect()
}

/// Returns the current settings. Unless this is a dry run, fails if a plan is still changing them.
///
/// The caller must already have read the version. A plan that starts later changes the version, and so is detected too.
async fn read_settled(api: &LocalApi, dry_run: bool) -> Result<Settings, AdminError> {
    let admin = &api.admin;
    if !dry_run && query(admin, admin.identity.database().plans()).await?.iter().any(|plan| plan.status.is_running()) {
        return Err(runner::busy_error());
    }
    snapshot::read_latest(api).await
}

fn unchanged_error(error: AdminError) -> AdminError {
    match &error {
        AdminError::Invalid { field, .. } => AdminError::invalid(field, format!("{error} Nothing was changed.")),
        _ => error,
    }
}

/// A plan that has been computed, but not yet stored.
struct Draft {
    kind: &'static str,
    /// The request that changes the models and aliases.
    request: ModelRequest,
    /// The result of a dry run of `request`.
    models: ConfigOutcome,
    /// The configuration that this node serves after `request`.
    configured: ServedConfig,
    current: Settings,
    target: Target,
}

impl Draft {
    async fn submit(self, api: LocalApi, dry_run: bool, digest: Option<String>) -> Outcome<PlanOutcome> {
        let steps = self.current.steps_to(&self.target.settings, team_tree::order);
        self.check(&api, &steps).map_err(unchanged_error)?;
        let mut outcome = self.describe(&api.admin, &steps);
        if dry_run {
            return Ok(Reply::ok(&outcome));
        }
        if digest.is_some_and(|digest| digest != outcome.digest) {
            let problem =
                "The cluster's settings have changed since the plan was shown. Nothing was changed. Try again.";
            return Err(AdminError::Stale(problem.to_owned()));
        }
        outcome.models.dry_run = false;
        let Self { kind, request, models, current, target, .. } = self;
        let changes_models = !models.changes.is_empty();
        let request = (changes_models || !api.admin.file_only_models).then_some(request);
        if changes_models || !steps.is_empty() {
            let is_rule =
                |field: &String| ["models", "member_models", "regions", "parent", "team"].contains(&field.as_str());
            let affects_fallbacks = changes_models || steps.iter().any(|step| step.changed_fields().any(is_rule));
            let admin = api.admin.clone();
            let plan = Plan { kind, models: request, previous_version: models.version, current, target, steps };
            let completion = runner::run(api, plan).await?;
            outcome.models.version = completion.version;
            if !completion.rejections.is_empty() {
                let problem = format!(
                    "The changes were applied as version {}, except for some deletions. {}",
                    completion.version,
                    completion.rejections.join(" ")
                );
                return Err(AdminError::Conflict { field: "prune".to_owned(), problem });
            }
            if affects_fallbacks {
                outcome.notes.extend(crate::routes::shared::fallback_access::notes_for_model(&admin, None).await);
            }
        } else if let Some(request) = request {
            // The request can still turn a limit that is already in effect into one of the model's settings.
            outcome.models.version = request.commit(&api, models.version).await?;
        }
        Ok(Reply::ok(&outcome))
    }

    fn check(&self, api: &LocalApi, steps: &[Step]) -> Result<(), AdminError> {
        let own_key = api.principal.caller.as_ref().map(|caller| caller.key_id());
        if let Some(step) =
            steps.iter().find(|step| step.after.is_none() && own_key.is_some() && step.id == own_key.map(|id| id.0))
        {
            let problem =
                format!("The plan would revoke \"{}\", the API key that you are using. Use another key.", step.name);
            return Err(AdminError::invalid("keys", problem));
        }
        let file = &api.admin.app.pools.served_config().file;
        let is_in_file = |name: &str| file.provider.local.pools.contains_key(name) || file.aliases.contains_key(name);
        let mut deleted = BTreeSet::new();
        let mut remaining = BTreeSet::new();
        for change in &self.models.changes {
            let name = change.model.as_deref().or(change.alias.as_deref()).unwrap_or_default();
            if !is_in_file(name) {
                deleted.extend(labels(name, &change.before));
                remaining.extend(labels(name, &change.after));
            }
        }
        // A model can become an alias of the same name, and vice versa.
        deleted.retain(|label| !remaining.contains(label));
        planner::check_deleted_models(&self.target.settings, &deleted)?;
        team_tree::check(&self.target.settings)?;
        checks::check_steps(&self.current, steps, &self.configured.served)
    }

    fn describe(&self, admin: &Admin, steps: &[Step]) -> PlanOutcome {
        let change = |step: &Step| {
            let [before, after] =
                [&step.before, &step.after].map(|fields| Some(snapshot::redacted(step.section, fields.as_ref()?)));
            let is_hidden = |field: &&String| {
                before
                    .as_ref()
                    .zip(after.as_ref())
                    .is_some_and(|(before, after)| before.get(*field) == after.get(*field))
            };
            let changed_secrets = step.changed_fields().filter(is_hidden).cloned().collect();
            SettingChange {
                section: step.section.name().to_owned(),
                name: step.name.clone(),
                before,
                after,
                changed_secrets,
            }
        };
        let settings: Vec<SettingChange> = steps.iter().map(change).collect();
        // The new values are left out, because they can depend on the time of the request.
        let mut digest = Sha256::new_with_prefix(json!(self.models).to_string());
        settings
            .iter()
            .for_each(|change| digest.update(json!([change.section, change.name, change.before]).to_string()));
        let created_keys = steps.iter().filter(|step| step.section == Section::Keys && step.before.is_none());
        let mut notes = self.target.notes.clone();
        notes.extend(warnings::for_models(admin, &self.configured));
        notes.extend(warnings::for_automatic_dependents(&self.target.settings, steps));
        notes.extend(super::alerts::missing_secret_notes(steps));
        notes.extend(super::mcp::secret_notes(steps));
        if self.kind == "apply" {
            notes.extend(warnings::for_unknown_names(steps, &self.configured.served));
            notes.extend(warnings::for_new_users(steps));
            notes.extend(warnings::for_routing_rules(&self.target.settings, &self.configured));
        }
        PlanOutcome {
            models: self.models.clone(),
            settings,
            previous_version: self.models.version,
            digest: hex::encode(digest.finalize()),
            created_keys: created_keys.map(|step| step.name.clone()).collect(),
            missing_word_lists: self.target.missing_word_lists.clone(),
            notes,
        }
    }
}
