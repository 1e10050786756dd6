//! Turns the settings that a document or a rollback leads to into checked steps, and describes or runs them.

use super::author::Author;
use super::entries::{Rejections, Section, Settings, Step, entry_error, items};
use super::model_request::ModelRequest;
use super::planner::{self, Document};
use super::references::Directory;
use super::runner::{self, Plan};
use super::stored_steps::query;
use super::target::Target;
use super::{checks, snapshot, team_tree, tenants, warnings};
use crate::error::AdminError;
use crate::routes::shared::fallback_access;
use crate::state::Admin;
use admin_api::models::config::ConfigOutcome;
use admin_api::models::config_plans::{PlanOutcome, SettingChange};
use engine::routing::ServedConfig;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use store::db::import_baselines::Baselines;

/// The cluster before a plan.
pub(super) struct Start {
    version: u64,
    pub(super) current: Settings,
}

impl Start {
    /// Reads the latest settings. Unless this is a dry run, fails if a plan is still changing them.
    pub(super) async fn read(admin: &Admin, dry_run: bool) -> Result<Self, AdminError> {
        snapshot::catch_up(admin).await?;
        // The version comes first. A plan that starts later changes it, and so is detected too.
        let (version, _) = admin.settings.models.sync_status().await;
        if !dry_run
            && query(admin, admin.identity.database().plans()).await?.iter().any(|plan| plan.status.is_running())
        {
            return Err(runner::busy_error());
        }
        Ok(Self { version, current: snapshot::read_latest(admin).await? })
    }
}

/// The part of a plan that changes models and aliases.
pub(super) struct ModelDraft {
    pub(super) request: ModelRequest,
    /// The result of a dry run of `request`.
    pub(super) outcome: ConfigOutcome,
    /// The configuration that this node serves after `request`.
    pub(super) configured: ServedConfig,
}

impl ModelDraft {
    /// Previews `request`, and adds the names of its models to the current settings.
    pub(super) async fn new(author: &Author, request: ModelRequest, start: &mut Start) -> Result<Self, AdminError> {
        let outcome = ConfigOutcome { version: start.version, ..request.preview(author).await? };
        let configured = request.result(&author.admin)?;
        start.current.add_models(&configured.served);
        Ok(Self { request, outcome, configured })
    }

    /// Returns the models, targets and aliases that no longer exist after the request.
    fn deleted(&self) -> BTreeSet<String> {
        let file = &self.configured.file;
        let is_in_file = |name: &str| file.provider.local.pools.contains_key(name) || file.aliases.contains_key(name);
        let mut deleted = BTreeSet::new();
        let mut remaining = BTreeSet::new();
        for change in &self.outcome.changes {
            let name = change.model.as_deref().or(change.alias.as_deref()).unwrap_or_default();
            if !is_in_file(name) {
                deleted.extend(labels(name, &change.before));
                remaining.extend(labels(name, &change.after));
            }
        }
        // A model can become an alias of the same name, and vice versa.
        deleted.retain(|label| !remaining.contains(label));
        deleted
    }
}

/// Returns the names of a model or alias and of its targets, or no names if `definition` is null.
fn labels(name: &str, definition: &Value) -> Vec<String> {
    let targets = items(definition.get("targets")).iter().filter_map(|target| target["name"].as_str());
    let own = (!definition.is_null()).then(|| name.to_owned());
    own.into_iter().chain(targets.map(|target| format!("{name}@{target}"))).collect()
}

/// A plan that has been computed, but not yet stored.
pub(super) struct Draft {
    /// `apply`, `sync`, `import` or `rollback`.
    kind: &'static str,
    pub(super) models: ModelDraft,
    current: Settings,
    pub(super) target: Target,
    pub(super) steps: Vec<Step>,
    /// The plan can run only if there are none.
    pub(super) rejections: Rejections,
    pub(super) baselines: Baselines,
}

impl Draft {
    /// Plans the changes that `document` asks for.
    pub(super) async fn for_document(
        author: &Author,
        kind: &'static str,
        mut start: Start,
        document: Document,
    ) -> Result<Self, AdminError> {
        let admin = &author.admin;
        let models = ModelDraft::new(author, ModelRequest::for_document(admin, &document).await?, &mut start).await?;
        let erased = query(admin, admin.identity.database().erased_names()).await?;
        let target = planner::plan(admin, &start.current, document, &erased).map_err(unchanged_error)?;
        Self::new(author, kind, start, models, target).await
    }

    /// Computes and checks the steps that lead to `target`.
    pub(super) async fn new(
        author: &Author,
        kind: &'static str,
        Start { current, .. }: Start,
        models: ModelDraft,
        mut target: Target,
    ) -> Result<Self, AdminError> {
        target.settings.assign_ids(&current)?;
        let steps = current.steps_to(&target.settings, team_tree::order);
        planner::check_deleted_models(&target.settings, &models.deleted()).map_err(unchanged_error)?;
        let directory = Directory::new(&current).with_ids(&target.settings);
        // A later cause replaces an earlier one, so the most basic cause comes last.
        let mut rejections = checks::check_steps([&current, &target.settings], &steps, &models.configured.served);
        rejections.extend(Box::pin(tenants::Writer::new(author, &target, &directory).check(&steps)).await?);
        team_tree::check(&target.settings, &mut rejections);
        rejections.append(&mut target.rejections);
        let own_key = author.principal.caller.as_ref().map(|caller| caller.key_id().0);
        for step in steps.iter().filter(|step| step.after.is_none() && own_key.is_some() && step.id == own_key) {
            let problem = "The plan would revoke the API key that you are using. Use another key.";
            rejections.insert(step.place(), AdminError::invalid("keys", problem));
        }
        Ok(Self { kind, models, current, target, steps, rejections, baselines: Baselines::new() })
    }

    /// Fails if an entry is rejected.
    pub(super) fn check(&self) -> Result<(), AdminError> {
        let Some(((section, name), error)) = self.rejections.first_key_value() else { return Ok(()) };
        Err(unchanged_error(entry_error(*section, name, error.clone())))
    }

    /// Returns the changes, and the warnings that apply to every type of plan.
    pub(super) fn describe(&self, admin: &Admin) -> PlanOutcome {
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
        let settings: Vec<SettingChange> = self.steps.iter().map(change).collect();
        // The new values are left out, because they can depend on the time of the request.
        let mut digest = Sha256::new_with_prefix(json!(self.models.outcome).to_string());
        settings
            .iter()
            .for_each(|change| digest.update(json!([change.section, change.name, change.before]).to_string()));
        let created_keys = self.steps.iter().filter(|step| step.section == Section::Keys && step.before.is_none());
        let mut notes = self.target.notes.clone();
        notes.extend(warnings::for_models(admin, &self.models.configured));
        notes.extend(warnings::for_automatic_dependents(&self.target.settings, &self.steps));
        notes.extend(super::alerts::missing_secret_notes(&self.steps));
        notes.extend(super::mcp::secret_notes(&self.steps));
        notes.extend(warnings::for_deleted_models(&self.target.settings, &self.models.deleted()));
        if self.kind != "rollback" {
            notes.extend(warnings::for_directory_users(&self.current, &self.steps));
            notes.extend(warnings::for_unknown_names(&self.steps, &self.models.configured.served));
        }
        PlanOutcome {
            models: self.models.outcome.clone(),
            settings,
            previous_version: self.models.outcome.version,
            digest: hex::encode(digest.finalize()),
            created_keys: created_keys.map(|step| step.name.clone()).collect(),
            missing_word_lists: self.target.missing_word_lists.clone(),
            notes,
            ..PlanOutcome::default()
        }
    }

    /// Makes the changes, and updates their description `outcome`.
    pub(super) async fn run(self, author: &Author, outcome: &mut PlanOutcome) -> Result<(), AdminError> {
        let Self { kind, models, current, target, steps, baselines, .. } = self;
        let admin = &author.admin;
        let previous_version = models.outcome.version;
        let changes_models = !models.outcome.changes.is_empty();
        // Without a visible change, the request can still turn a limit in effect into one of the model's settings.
        let request = (changes_models || kind == "apply" && !admin.file_only_models).then_some(models.request);
        outcome.models.dry_run = false;
        if !changes_models && steps.is_empty() {
            if let Some(request) = request {
                outcome.models.version = request.commit(author, previous_version).await?;
            }
            query(admin, admin.identity.database().set_baselines(&baselines)).await?;
            return super::writer::Writer::new(author, &current, &target).write_sources().await;
        }
        let is_rule =
            |field: &String| ["models", "member_models", "regions", "parent", "team"].contains(&field.as_str());
        let affects_fallbacks = changes_models || steps.iter().any(|step| step.changed_fields().any(is_rule));
        let plan = Plan { kind, models: request, previous_version, current, target, steps, baselines };
        let completion = runner::run(author.clone(), plan).await?;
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
            outcome.notes.extend(fallback_access::notes_for_model(admin, None).await);
        }
        Ok(())
    }
}

fn unchanged_error(error: AdminError) -> AdminError {
    match &error {
        AdminError::Invalid { field, .. } => AdminError::invalid(field, format!("{error} Nothing was changed.")),
        _ => error,
    }
}
