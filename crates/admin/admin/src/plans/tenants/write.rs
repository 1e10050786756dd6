//! Runs the steps that create or update teams, users and API keys, with the functions that the admin routes use.

use super::attachments::write_attachments;
use super::limits::profile_limits;
use super::normalize::EXPIRED_KEY_LIFETIME_US;
use super::requests::changed_settings;
use crate::error::AdminError;
use crate::input::period::parse_instant;
use crate::input::validation::parse;
use crate::plans::author::Author;
use crate::plans::entries::{NAME, Rejections, Section, Step, entry_error, is_transient, items};
use crate::plans::references::Directory;
use crate::plans::target::{ImportedSecrets, Target};
use crate::routes::access::owners::{self, settings};
use crate::routes::access::{key_grants, keys};
use crate::routes::limits::time_rules;
use crate::routes::models::rule_tenants;
use admin_api::JsonObject;
use base::clock::{cluster_wall_us, wall_us};
use ledger::model::{KeyId, Priority, Scope, ScopeKind, TeamId, UserId};
use serde_json::Value;
use std::collections::HashMap;
use store::error::StoreError;
use store::identity::{Delegation, ImportEntry, Key, KeyPatch, Limits, Owner, OwnerPatch, OwnerSettings, Secret};
use store::role::Role;

/// The number of steps in a transaction. Other writes, such as the renewal of the plan's lease, wait for its end.
const STEPS_PER_TRANSACTION: usize = 200;

/// Turns steps into changes for the store.
pub(in crate::plans) struct Writer<'a> {
    author: &'a Author,
    target: &'a Target,
    directory: &'a Directory,
}

/// The stored objects that some steps update, by ID.
#[derive(Default)]
struct StoredTenants {
    owners: HashMap<[u8; 16], Owner>,
    keys: HashMap<[u8; 16], Key>,
}

impl<'a> Writer<'a> {
    /// Creates a writer. `directory` has the IDs of the existing and the new objects.
    pub(in crate::plans) fn new(author: &'a Author, target: &'a Target, directory: &'a Directory) -> Self {
        Self { author, target, directory }
    }

    /// Returns the `steps` that are invalid or that the author is not allowed to make.
    pub(in crate::plans) async fn check(&self, steps: &[Step]) -> Result<Rejections, AdminError> {
        let mut rejections = Rejections::new();
        for chunk in steps.chunks(STEPS_PER_TRANSACTION) {
            let stored = self.load(chunk).await?;
            for step in chunk.iter().filter(|step| step.writes_tenant()) {
                match self.prepare(step, &stored).await {
                    Err(error) if is_transient(&error) => return Err(error),
                    result => rejections.extend(result.err().map(|error| (step.place(), error))),
                }
            }
        }
        Ok(rejections)
    }

    /// Runs `steps`, each of which creates or updates a team, user or key.
    pub(in crate::plans) async fn write(&self, steps: &[Step]) -> Result<(), AdminError> {
        for chunk in steps.chunks(STEPS_PER_TRANSACTION) {
            self.write_chunk(chunk).await.map_err(|(step, error)| entry_error(step.section, &step.name, error))?;
        }
        // Creating a team can take a former name away from another team, so these come last.
        let names: Vec<ImportEntry> = steps.iter().flat_map(former_names).collect();
        if !names.is_empty() {
            let Author { admin, principal } = self.author;
            admin.identity.import(&names, &principal.actor).await.map_err(|(_, error)| error)?;
        }
        Ok(())
    }

    async fn write_chunk<'s>(&self, steps: &'s [Step]) -> Result<(), (&'s Step, AdminError)> {
        let Author { admin, principal } = self.author;
        let stored = self.load(steps).await.map_err(|error| (&steps[0], error))?;
        let mut changes = Vec::new();
        let mut causes = Vec::new();
        for step in steps {
            changes.extend(self.prepare(step, &stored).await.map_err(|error| (step, error))?);
            causes.resize(changes.len(), step);
            if let Some(scope) = step.scope().filter(|_| step.old(NAME).is_some()) {
                rule_tenants::pin_name(admin, principal, scope, &step.name).await.map_err(|error| (step, error))?;
            }
        }
        if !changes.is_empty() {
            let written = admin.identity.import(&changes, &principal.actor).await;
            written.map_err(|(at, error)| (causes[at], explain_conflict(causes[at], error.into())))?;
        }
        for (change, step) in changes.iter().zip(causes) {
            let (scope, limits, priority) = match change {
                ImportEntry::Owner(scope, patch) => (*scope, &patch.limits, false),
                ImportEntry::Key(id, patch) => (id.scope(), &patch.limits, patch.priority.is_some()),
                _ => continue,
            };
            let pinned = time_rules::pin_limits(admin, scope, limits, priority, self.keeps(step), principal).await;
            pinned.map_err(|error| (step, error))?;
        }
        for (step, scope) in steps.iter().filter_map(|step| Some((step, step.scope()?))) {
            write_attachments(self.author, step, scope).await.map_err(|error| (step, error))?;
        }
        Ok(())
    }

    async fn load(&self, steps: &[Step]) -> Result<StoredTenants, AdminError> {
        let identity = &self.author.admin.identity;
        let ids = |kind: ScopeKind| -> Vec<[u8; 16]> {
            let updated = steps.iter().filter(|step| step.before.is_some() && step.after.is_some());
            updated.filter_map(Step::scope).filter(|scope| scope.kind == kind).map(|scope| scope.id).collect()
        };
        let mut stored = StoredTenants::default();
        for kind in [ScopeKind::Team, ScopeKind::User] {
            let owners = identity.owners_by_id(kind, &ids(kind)).await?;
            stored.owners.extend(owners.into_iter().map(|owner| (owner.scope.id, owner)));
        }
        let keys: Vec<KeyId> = ids(ScopeKind::Key).into_iter().map(KeyId).collect();
        stored.keys.extend(identity.keys_by_id(&keys).await?.into_iter().map(|key| (key.id.0, key)));
        Ok(stored)
    }

    /// Returns whether schedules must not override the limits that `step` changes.
    fn keeps(&self, step: &Step) -> bool {
        self.target.options.get(&step.place()).is_some_and(|keep| keep == true)
    }

    /// Validates and authorizes a step, and returns its changes.
    async fn prepare(&self, step: &Step, stored: &StoredTenants) -> Result<Vec<ImportEntry>, AdminError> {
        let (scope, after) = step.scope().zip(step.after.as_ref()).ok_or(AdminError::Internal)?;
        let body = changed_settings(step, &profile_limits(&self.target.settings, after));
        let mut changes = match scope.kind {
            ScopeKind::Key => {
                Box::pin(self.prepare_key(step, KeyId(scope.id), body, stored.keys.get(&scope.id))).await?
            }
            _ => Vec::from_iter(Box::pin(self.prepare_owner(step, scope, body, stored.owners.get(&scope.id))).await?),
        };
        let entry = self.target.settings.get(step.section, &step.name).filter(|_| step.before.is_none());
        changes.extend(entry.and_then(|entry| Some(ImportEntry::Source(scope, Some(entry.source.clone()?)))));
        Ok(changes)
    }

    /// Removes a reference from `body`, and returns the change to it. The routes could not find an object that the plan
    /// has yet to create.
    fn take_id(&self, body: &mut JsonObject, field: &str) -> Result<Option<Option<[u8; 16]>>, AdminError> {
        let Some(value) = body.remove(field) else { return Ok(None) };
        let Some(name) = value.as_str() else { return Ok(Some(None)) };
        let id = self.directory.id(if field == "user" { Section::Users } else { Section::Teams }, name);
        let problem = || AdminError::invalid(field, format!("It refers to \"{name}\", which cannot be created."));
        id.map(|id| Some(Some(id))).ok_or_else(problem)
    }

    async fn prepare_owner(
        &self,
        step: &Step,
        scope: Scope,
        mut body: JsonObject,
        current: Option<&Owner>,
    ) -> Result<Option<ImportEntry>, AdminError> {
        let Author { admin, principal } = self.author;
        if body.is_empty() && current.is_some() {
            return Ok(None);
        }
        let name = body.remove(NAME).map(|_| step.final_name().to_owned());
        let team = self.take_id(&mut body, "team")?.map(|id| id.map(TeamId));
        let parent = self.take_id(&mut body, "parent")?.map(|id| id.map(TeamId));
        let change = match scope.kind {
            ScopeKind::Team => settings::parse_team_settings(admin, parse(body)?).await?,
            _ => settings::parse_user_settings(admin, parse(body)?).await?,
        };
        let change = OwnerPatch { name, team, parent, ..change };
        let Some(current) = current else {
            let new = owners::authorize_creation(admin, principal, (scope.kind, step.final_name()), &change).await?;
            return Ok(Some(ImportEntry::NewOwner(scope.id, Box::new(new.validate()?))));
        };
        owners::authorize_change(admin, principal, current, &change, self.keeps(step)).await?;
        // The limits are valid only together with the profile's, and the planner has checked them that way.
        OwnerSettings { limits: Limits::default(), ..change.apply_to(current.settings.clone(), wall_us()) }
            .validate()?;
        Ok(Some(ImportEntry::Owner(scope, Box::new(change))))
    }

    async fn prepare_key(
        &self,
        step: &Step,
        id: KeyId,
        mut body: JsonObject,
        current: Option<&Key>,
    ) -> Result<Vec<ImportEntry>, AdminError> {
        let Author { admin, principal } = self.author;
        principal.require_root("Only a root_admin can apply or import API keys.")?;
        if body.is_empty() && current.is_some() && !step.changes("expires_at") && !step.changes("bounds") {
            return Ok(Vec::new());
        }
        let name = body.remove(NAME).map(|_| step.final_name().to_owned());
        let team = self.take_id(&mut body, "team")?.map(|id| id.map(TeamId));
        let user = self.take_id(&mut body, "user")?.map(|id| id.map(UserId));
        let mut change =
            KeyPatch { name, team, user, ..keys::parse_settings(admin, principal, current, parse(body)?).await? };
        let at = parse_instant(step.updated("expires_at").and_then(Value::as_str), "expires_at", admin.calendar())?;
        let secrets = self.target.secrets.get(&step.place());
        let main = if let Some(current) = current {
            keys::authorize_change(admin, principal, current, &mut change, self.keeps(step)).await?;
            let earliest = cluster_wall_us() + EXPIRED_KEY_LIFETIME_US;
            change.expires_at = step.changes("expires_at").then_some(at.map(|at| at.max(earliest)));
            // An earlier step can move the key with its user, which changes its version.
            change.version = None;
            change.delegation = Some(with_bounds(step, change.delegation.unwrap_or(current.delegation)));
            let new = change.apply_to(current.settings.clone(), wall_us());
            store::identity::KeySettings { limits: Limits::default(), ..new }.check_ignoring_expiry()?;
            ImportEntry::Key(id, Box::new(change))
        } else {
            let delegation = with_bounds(step, key_grants::new_key_delegation(admin, principal, false));
            let new = keys::new_key(admin, step.final_name(), KeyPatch { expires_at: Some(at), ..change }, delegation);
            new.check_ignoring_expiry()?;
            let ImportedSecrets { hash, prefix, .. } = secrets.cloned().map_or_else(unknown_secret, Ok)?;
            ImportEntry::NewKey(id, hash, prefix, Box::new(new))
        };
        let earlier = secrets.into_iter().flat_map(|secrets| &secrets.earlier);
        Ok([main]
            .into_iter()
            .chain(earlier.map(|(hash, until)| ImportEntry::EarlierSecret(id, *hash, *until)))
            .collect())
    }
}

/// Returns a secret that nobody knows. A key from a file gets a usable secret when it is rotated.
fn unknown_secret() -> Result<ImportedSecrets, AdminError> {
    let secret = Secret::generate().map_err(StoreError::Random)?;
    Ok(ImportedSecrets { hash: secret.hash(), prefix: secret.prefix().to_owned(), earlier: Vec::new() })
}

/// Returns `delegation` with the bounds that a key has after `step`.
fn with_bounds(step: &Step, delegation: Delegation) -> Delegation {
    let bounds = step.updated("bounds").unwrap_or(&Value::Null);
    let role = |field: &str| bounds[field].as_str().and_then(Role::parse);
    Delegation {
        creator: role("creator").or(delegation.creator),
        is_secret_shared: delegation.is_secret_shared,
        role_limit: role("role"),
        team_fixed: bounds["team"] == true,
        models_bounded: bounds["models"] == true,
        fallback_priority: bounds["priority"].as_u64().and_then(|priority| u8::try_from(priority).ok()).map(Priority),
    }
}

/// Returns the changes that `step` makes to the former names of a team.
fn former_names(step: &Step) -> impl Iterator<Item = ImportEntry> {
    let [old, new] = [step.old("former_names"), step.updated("former_names")].map(items);
    let removed = old.iter().filter(|name| !new.contains(name)).map(|name| (name, None));
    let added = new.iter().filter(|name| !old.contains(name)).map(|name| (name, step.id.map(TeamId)));
    removed.chain(added).filter_map(|(name, team)| Some(ImportEntry::FormerName(name.as_str()?.to_owned(), team)))
}

/// Adds the cause to the error for a key name that is in use, although no exported key has it.
fn explain_conflict(step: &Step, error: AdminError) -> AdminError {
    match error {
        AdminError::Conflict { field, problem } if step.section == Section::Keys => {
            let hint = "If its user or team was deleted, revoke the key to free the name, or remove it from the file.";
            AdminError::Conflict { field, problem: format!("{problem} {hint}") }
        }
        other => other,
    }
}
