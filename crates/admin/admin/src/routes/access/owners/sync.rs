//! `PUT /api/v1/admin/people`: atomically synchronizes users, teams and keys with a spreadsheet or another gateway.
//!
//! An object from another gateway is identified by its ID in that gateway. Only the fields that changed there since the
//! last import are applied, so local changes are preserved.

mod increases;

mod key_row;
mod merge;
mod parents;
mod rows;

use super::settings::{parse_owner_settings, parse_parent, parse_user_settings};
use super::view::{team_view, user_view};
use crate::auth::permissions;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::input::period::parse_instant;
use crate::input::validation::parse;
use crate::routes::access::keys;
use crate::state::Admin;
use admin_api::access::sync::{MissingKey, SyncChange, SyncKey, SyncRequest, SyncResult, SyncStep, SyncTeam, SyncUser};
use admin_api::{JsonObject, Row};
use axum::extract::State;
use key_row::KeyRow;
use ledger::model::{KeyId, Scope, ScopeKind, TeamId, UserId};
use merge::Merge;
use rows::SourceRow;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};
use store::error::StoreError;
use store::identity::{
    ImportEntry, ImportedKey, ImportedOwner, Key, KeyHash, KeyPatch, ListPage, Owner, OwnerPatch, PAGE_SIZE, Source,
    hashed_origin,
};
use store::role::Role;

pub(crate) async fn sync(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<SyncRequest>,
) -> Outcome<SyncResult> {
    let SyncRequest { from, teams, users, keys, suspend_missing, merge, dry_run } = input.body().await?;
    if merge {
        principal.require_root("Only a root_admin can merge an import from another gateway.")?;
    }
    if !keys.is_empty() {
        principal.require_root("Only a root_admin can import API keys.")?;
    }
    let mut sync = SyncPlanner {
        admin: &admin,
        principal: &principal,
        source_name: from.unwrap_or_default(),
        merges: merge,
        conflicts: Vec::new(),
        steps: Vec::new(),
        queued_changes: Vec::new(),
        ids: HashMap::new(),
        team_ids: HashMap::new(),
        removed: HashSet::new(),
    };
    sync.plan_owners(ScopeKind::Team, teams, suspend_missing).await?;
    sync.plan_owners(ScopeKind::User, users, suspend_missing).await?;
    let missing_keys = sync.plan_keys(keys).await?;
    let SyncPlanner { mut steps, queued_changes, conflicts, .. } = sync;
    let has_errors = steps.iter().any(|step| step.reason.is_some() && step.action == "refuse");
    let should_apply = !dry_run && !has_errors;
    let (step_indexes, queued_changes): (Vec<usize>, Vec<ImportEntry>) = queued_changes.into_iter().unzip();
    let rejected = admin.identity.import(&queued_changes, should_apply, &principal.actor).await?;
    let is_done = should_apply && rejected.is_empty();
    for (at, error) in rejected {
        let step = &mut steps[step_indexes[at]];
        (step.action, step.reason) = ("refuse", Some(AdminError::from(error).to_string()));
    }
    let count = |action: &str| steps.iter().filter(|step| step.action == action).count() as u64;
    let is_skipped = |step: &&RowOutcome| step.action == "same" && step.reason.is_some();
    Ok(Reply::ok(&SyncResult {
        done: is_done,
        made: count("make"),
        changed: count("change"),
        suspended: count("suspend"),
        same: count("same"),
        refused: count("refuse"),
        missing_keys,
        conflicts: conflicts.iter().map(RowOutcome::view).collect(),
        skipped: steps.iter().filter(is_skipped).map(RowOutcome::view).collect(),
        steps: steps.iter().filter(|step| step.action != "same").map(RowOutcome::view).collect(),
    }))
}

/// Maps the name of each changed field to its `[old, new]` values.
type FieldChanges = BTreeMap<String, [Value; 2]>;

/// The action that the import takes for one user, team or key: create, change or suspend it, leave it unchanged, or
/// reject its row.
#[derive(Debug)]
struct RowOutcome {
    kind: &'static str,
    row_index: Option<usize>,
    name: String,
    action: &'static str,
    changes: FieldChanges,
    reason: Option<String>,
}

impl RowOutcome {
    /// Creates the outcome for the input row at index `at`, which the import skips for the given `reason`.
    fn skipped(kind: &'static str, at: usize, name: String, reason: &str) -> Self {
        Self {
            kind,
            row_index: Some(at),
            name,
            action: "same",
            changes: BTreeMap::new(),
            reason: Some(reason.to_owned()),
        }
    }

    fn view(&self) -> SyncStep {
        let changes = self.changes.clone().into_iter().map(|(field, [was, now])| SyncChange { field, was, now });
        SyncStep {
            kind: self.kind.to_owned(),
            at: self.row_index,
            name: self.name.clone(),
            did: self.action.to_owned(),
            changes: changes.collect(),
            why: self.reason.clone(),
        }
    }
}

struct SyncPlanner<'a> {
    admin: &'a Admin,
    principal: &'a AdminPrincipal,
    /// The name of the gateway that the data is imported from. Empty if the data comes from a spreadsheet.
    source_name: String,
    /// Whether the request asked for a three-way merge.
    merges: bool,
    /// The rows with fields that changed both in the source and in this gateway.
    conflicts: Vec<RowOutcome>,
    steps: Vec<RowOutcome>,
    /// The changes that the import will write to the database, each paired with the index of its `RowOutcome` in the
    /// `steps` field.
    queued_changes: Vec<(usize, ImportEntry)>,
    /// Maps a team's or user's ID in the source gateway to its ID in this gateway.
    ids: HashMap<(ScopeKind, String), [u8; 16]>,
    /// The IDs in this gateway of the teams that have been planned so far, by the name in their row.
    team_ids: HashMap<String, [u8; 16]>,
    /// The teams and users that were deleted from this gateway, by their ID in the source gateway. An import does not
    /// recreate them or their keys.
    removed: HashSet<(ScopeKind, String)>,
}

impl SyncPlanner<'_> {
    async fn plan_owners<T>(
        &mut self,
        kind: ScopeKind,
        rows: Vec<Row<T>>,
        suspend_missing: bool,
    ) -> Result<(), AdminError> {
        if rows.is_empty() && self.source_name.is_empty() {
            return Ok(());
        }
        let known = all_owners(self.admin, kind).await?;
        let origins: HashMap<&str, &Owner> =
            known.iter().filter_map(|owner| Some((owner.source.as_ref()?.origin.as_str(), owner))).collect();
        let by_email: HashMap<&str, &Owner> =
            known.iter().filter_map(|owner| Some((owner.email.as_deref()?, owner))).collect();
        let removed = self.admin.identity.removed_origins(kind).await?;
        self.remember_ids(&known);
        let mut seen = HashSet::new();
        let rows = self.ordered_rows(kind, rows);
        let names = parents::names_to_match(kind, &known, &rows);
        for (at, row) in rows {
            let text = |field: &str| row.fields.get(field).and_then(Value::as_str).unwrap_or_default();
            let name = text("name").to_owned();
            let email = text("email").to_lowercase();
            let by_origin = row.origin.as_deref().and_then(|origin| origins.get(origin));
            let found =
                by_origin.or_else(|| by_email.get(email.as_str())).or_else(|| names.get(name.as_str())).copied();
            let is_removed = |origin: &&str| removed.contains(&hashed_origin(origin));
            // An admin can create the user again, with the same address.
            let is_recreated = by_origin.is_some() || by_email.contains_key(email.as_str());
            if let Some((_, source_id)) =
                row.origin.as_deref().filter(is_removed).and_then(|origin| origin.split_once(':'))
                && !is_recreated
            {
                self.removed.insert((kind, source_id.to_owned()));
                self.steps.push(RowOutcome::skipped(
                    store::format::kind(kind),
                    at,
                    name,
                    "It was deleted from this gateway, so it is not created again.",
                ));
                continue;
            }
            let id = found.map_or_else(new_id, |owner| Ok(owner.scope.id))?;
            if let Some(source_id) = row.origin.as_deref().and_then(|origin| origin.split_once(':')) {
                self.ids.insert((kind, source_id.1.to_owned()), id);
            }
            // A second row with the name of a new team gets another ID.
            let is_repeated_team =
                kind == ScopeKind::Team && !name.is_empty() && self.team_ids.insert(name.clone(), id).is_some();
            let is_duplicate = !seen.insert(id) || is_repeated_team && found.is_none();
            let current = match kind {
                ScopeKind::Team => to_json(found.map(team_view)),
                _ => to_json(found.map(user_view)),
            };
            let stored = found.and_then(|owner| owner.source.as_ref());
            let (merge, source) = self.compare((kind, at), &row, stored, &current);
            let read = if is_duplicate {
                Err(AdminError::invalid("name", format!("\"{name}\" appears in more than one row.")))
            } else if by_origin.is_none() && found.is_some_and(|user| is_name_only_match(user, &email)) {
                let problem = "This name belongs to a user who signs in with another email address. Use a different \
                    name, or update that user's address first.";
                Err(AdminError::invalid("name", problem))
            } else {
                self.diff_owner(kind, merge, found).await
            };
            if read.as_ref().is_ok_and(|(_, changes)| changes.is_empty()) && found.is_some() {
                self.queue_source(Scope { kind, id }, stored, source.clone());
            }
            let is_new = found.is_none();
            let planned = read.map(|(change, changes)| (ImportedOwner { kind, id, is_new, change, source }, changes));
            self.record_owner(kind, at, name, planned)?;
        }
        if suspend_missing && kind == ScopeKind::User {
            self.suspend_missing_users(&known, &seen);
        }
        Ok(())
    }

    /// Records what the import will do with the user or team in input row `at`, and queues the database change if there
    /// is one. An invalid or forbidden row is recorded as rejected instead of failing the request, so that the response
    /// can list all rejected rows.
    fn record_owner(
        &mut self,
        kind: ScopeKind,
        at: usize,
        name: String,
        planned: Result<(ImportedOwner, FieldChanges), AdminError>,
    ) -> Result<(), AdminError> {
        let kind = store::format::kind(kind);
        let mut step =
            RowOutcome { kind, row_index: Some(at), name, action: "same", changes: BTreeMap::new(), reason: None };
        match planned {
            Ok((owner, changes)) if owner.is_new || !changes.is_empty() => {
                step.action = if owner.is_new { "make" } else { "change" };
                step.changes = changes;
                self.queued_changes.push((self.steps.len(), ImportEntry::Owner(Box::new(owner))));
            }
            Ok(_) => {}
            Err(error @ (AdminError::Invalid { .. } | AdminError::Forbidden(_))) => {
                step.action = "refuse";
                step.reason = Some(error.to_string());
            }
            Err(error) => return Err(error),
        }
        self.steps.push(step);
        Ok(())
    }

    /// Queues the suspension of ordinary users who came from the same import source but are no longer listed in it.
    /// `known` contains all existing users, and `imported` contains the IDs of the users in the current import.
    fn suspend_missing_users(&mut self, known: &[Owner], imported: &HashSet<[u8; 16]>) {
        let is_from_source = |owner: &Owner| self.source_name.is_empty() || self.is_same_source(owner.source.as_ref());
        let missing = known.iter().filter(|owner| !imported.contains(&owner.scope.id) && is_from_source(owner));
        let missing = missing.filter(|owner| owner.role == Role::GatewayUser && owner.suspended_at.is_none());
        // End users behind a chat server's key never appear in an imported table.
        let missing = missing.filter(|owner| !owner.scope.is_end_user());
        let missing: Vec<&Owner> = missing.collect();
        for owner in missing {
            let change = OwnerPatch { suspended: Some(true), ..OwnerPatch::default() };
            let imported_owner = ImportedOwner {
                kind: ScopeKind::User,
                id: owner.scope.id,
                is_new: false,
                change,
                source: owner.source.clone(),
            };
            self.queued_changes.push((self.steps.len(), ImportEntry::Owner(Box::new(imported_owner))));
            let name = owner.name.clone();
            self.steps.push(RowOutcome {
                kind: "user",
                row_index: None,
                name,
                action: "suspend",
                changes: BTreeMap::new(),
                reason: None,
            });
        }
    }

    fn is_same_source(&self, source: Option<&Source>) -> bool {
        source.is_some_and(|source| source.origin.split_once(':').is_some_and(|(from, _)| from == self.source_name))
    }

    /// In a merge, records the source's IDs of all users or teams that were imported earlier. The last import of an
    /// object can refer to one that the source has deleted since.
    fn remember_ids(&mut self, known: &[Owner]) {
        for owner in known.iter().filter(|_| self.merges) {
            let origin = owner.source.as_ref().and_then(|source| source.origin.split_once(':'));
            if let Some((_, source_id)) = origin.filter(|(from, _)| *from == self.source_name) {
                self.ids.insert((owner.scope.kind, source_id.to_owned()), owner.scope.id);
            }
        }
    }

    /// Compares the input row at index `at` with its object's `current` settings, and records any conflicts. Returns
    /// the fields to apply, and the source to store with the object.
    fn compare(
        &mut self,
        (kind, at): (ScopeKind, usize),
        row: &SourceRow,
        stored: Option<&Source>,
        current: &Value,
    ) -> (Merge, Option<Source>) {
        let local_id = |field: &str, id: &str| {
            let field = if field == "parent" { "team" } else { field };
            let kind = [ScopeKind::Team, ScopeKind::User].into_iter().find(|kind| store::format::kind(*kind) == field);
            self.ids.get(&(kind?, id.to_owned())).map(hex::encode)
        };
        let mut merge = match stored.filter(|stored| self.merges && row.origin.as_ref() == Some(&stored.origin)) {
            Some(stored) => row.merge(stored, current, self.admin.calendar(), local_id),
            None => row.differences(stored, current, self.admin.calendar()),
        };
        if !merge.conflicts.is_empty() {
            let name = current["name"].as_str().unwrap_or_default().to_owned();
            let reason = "These fields changed in both gateways. The values in this gateway were kept.";
            let outcome = RowOutcome::skipped(store::format::kind(kind), at, name, reason);
            self.conflicts.push(RowOutcome { changes: std::mem::take(&mut merge.conflicts), ..outcome });
        }
        let imported_json = Value::Object(std::mem::take(&mut merge.baseline)).to_string();
        (merge, row.origin.clone().map(|origin| Source { origin, imported_json }))
    }

    /// In a merge, queues the new `source` of an object whose settings stay the same, so that the next import finds
    /// the object by its origin and compares it with this import.
    fn queue_source(&mut self, scope: Scope, stored: Option<&Source>, source: Option<Source>) {
        if let Some(source) = source.filter(|source| self.merges && stored != Some(source)) {
            self.queued_changes.push((self.steps.len(), ImportEntry::Source(scope, source)));
        }
    }

    /// Validates the fields that an import changes in a new or existing (`found`) user or team. Returns the change to
    /// apply, and the old and new values of the fields that differ.
    async fn diff_owner(
        &self,
        kind: ScopeKind,
        Merge { fields: mut left, mut changes, .. }: Merge,
        found: Option<&Owner>,
    ) -> Result<(OwnerPatch, FieldChanges), AdminError> {
        increases::keep_increases(self.admin, found, &mut left, &mut changes).await?;
        if self.refers_to_removed(&left, "team", ScopeKind::Team) {
            // Without its team, a new user's keys would have no budget.
            left.remove("team");
            changes.remove("team");
            left.extend(found.is_none().then(|| ("suspended".to_owned(), true.into())));
        }
        // A team from the same import cannot be looked up by name yet.
        let team = self.take_id(&mut left, "team", ScopeKind::Team).map(TeamId);
        let parent = match kind {
            ScopeKind::Team => self.take_parent(&mut left, &mut changes, found)?,
            _ => None,
        };
        let mut change = self.parse_owner(kind, left).await?;
        change.parent = parent.map(Some).or(change.parent);
        if found.is_none() && change.name.as_deref().is_none_or(str::is_empty) {
            return Err(AdminError::invalid("name", "is required"));
        }
        if let Some(role) = change.role.filter(|role| *role != Role::GatewayUser) {
            self.principal.authorize(Action::GrantRole(role))?;
        }
        if let Some(owner) = found.filter(|_| !changes.is_empty()) {
            permissions::check_owner_change(self.admin, self.principal, owner).await?;
        }
        if let Some(team) = &team
            && found.is_some_and(|owner| owner.team == Some(*team))
        {
            changes.remove("team");
        }
        change.team = team.map(Some).or(change.team);
        if let Some(owner) = found {
            permissions::check_team_access(self.admin, self.principal, owner, &change).await?;
        }
        Ok((change, changes))
    }

    /// Parses the changed fields of a user or team.
    async fn parse_owner(&self, kind: ScopeKind, fields: JsonObject) -> Result<OwnerPatch, AdminError> {
        if kind == ScopeKind::Team {
            let SyncTeam { id: _, name, parent, settings } = parse(fields)?;
            let parent = parse_parent(self.admin, parent).await?;
            return Ok(OwnerPatch { name, parent, ..parse_owner_settings(settings)? });
        }
        let SyncUser { id: _, name, settings } = parse(fields)?;
        Ok(OwnerPatch { name, ..parse_user_settings(self.admin, settings).await? })
    }

    /// Returns whether `field` of an imported row refers to a team or user that has been deleted from this gateway.
    fn refers_to_removed(&self, fields: &JsonObject, field: &str, kind: ScopeKind) -> bool {
        fields.get(field).and_then(Value::as_str).is_some_and(|id| self.removed.contains(&(kind, id.to_owned())))
    }

    /// If `field` contains the source gateway's ID of a team or user in this import, removes the field and returns the
    /// corresponding ID in this gateway.
    fn take_id(&self, fields: &mut JsonObject, field: &str, kind: ScopeKind) -> Option<[u8; 16]> {
        let named = fields.get(field)?.as_str()?.to_owned();
        let id = *self.ids.get(&(kind, named))?;
        fields.remove(field);
        Some(id)
    }

    /// Queues the changes for the imported API key rows. Returns the previously imported keys that no longer exist in
    /// the source gateway.
    async fn plan_keys(&mut self, rows: Vec<Row<SyncKey>>) -> Result<Vec<MissingKey>, AdminError> {
        if self.source_name.is_empty() {
            return Ok(Vec::new());
        }
        let rows = rows.into_iter().map(|row| KeyRow::parse(row, self.admin.calendar()));
        let rows = rows.collect::<Result<Vec<_>, _>>()?;
        let hashes: Vec<KeyHash> = rows.iter().map(|row| row.hash).collect();
        let known: HashMap<KeyHash, Key> = self.admin.identity.keys_by_hash(&hashes).await?.into_iter().collect();
        let mut imported = all_keys(self.admin).await?;
        imported.retain(|key| self.is_same_source(key.source.as_ref()));
        let origins: HashMap<&str, &Key> =
            imported.iter().filter_map(|key| Some((key.source.as_ref()?.origin.as_str(), key))).collect();
        let mut seen = HashSet::new();
        for (at, mut key) in rows.into_iter().enumerate() {
            let row = SourceRow::new(&self.source_name, std::mem::take(&mut key.fields));
            // A key that was rotated in this gateway has another hash, and must not get its old secrets back.
            let rotated = row.origin.as_deref().and_then(|origin| origins.get(origin).copied());
            let rotated = rotated.filter(|_| !known.contains_key(&key.hash) && self.merges);
            if rotated.is_some() {
                key.previous_secrets.clear();
            }
            let found = known.get(&key.hash).or(rotated);
            seen.extend(found.map(|key| key.caller.key_id()));
            let step = self.plan_key(at, &row, key, found).await?;
            self.steps.push(step);
        }
        let missing = imported.iter().filter(|key| key.revoked_at.is_none() && !seen.contains(&key.caller.key_id()));
        Ok(missing
            .map(|key| MissingKey { id: hex::encode(key.caller.key_id()), name: key.caller.key_name.to_string() })
            .collect())
    }

    /// Queues the change for the API key in input row `at`, and returns the row's outcome.
    async fn plan_key(
        &mut self,
        at: usize,
        row: &SourceRow,
        secrets: KeyRow,
        found: Option<&Key>,
    ) -> Result<RowOutcome, AdminError> {
        let name = row.fields.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
        if found.is_some_and(|key| key.is_disabled())
            || self.refers_to_removed(&row.fields, "user", ScopeKind::User)
            || self.refers_to_removed(&row.fields, "team", ScopeKind::Team)
        {
            return Ok(RowOutcome::skipped("key", at, name, "The key's user or team was deleted from this gateway."));
        }
        if found.is_some_and(|key| key.revoked_at.is_some()) {
            return Ok(RowOutcome::skipped("key", at, name, "The key was revoked in this gateway."));
        }
        let mut current = to_json(found.map(keys::view));
        if let Some(key) = found {
            // The view also shows a team that the key inherits from its user.
            current["team_id"] = key.team.map(hex::encode).into();
        }
        let stored = found.and_then(|key| key.source.as_ref());
        let (merge, source) = self.compare((ScopeKind::Key, at), row, stored, &current);
        let mut step = RowOutcome {
            kind: "key",
            row_index: Some(at),
            name,
            action: "same",
            changes: BTreeMap::new(),
            reason: None,
        };
        let id = found.map_or_else(new_id, |key| Ok(key.caller.key_id().0))?;
        match self.diff_key(merge, found).await {
            Ok((_, changes)) if found.is_some() && changes.is_empty() => {
                self.queue_source(Scope { kind: ScopeKind::Key, id }, stored, source);
            }
            Ok((change, changes)) => {
                (step.action, step.changes) = (if found.is_none() { "make" } else { "change" }, changes);
                let secret = found.is_none().then_some((secrets.hash, secrets.prefix));
                let key =
                    ImportedKey { id: KeyId(id), secret, change, earlier_secrets: secrets.previous_secrets, source };
                self.queued_changes.push((self.steps.len(), ImportEntry::Key(Box::new(key))));
            }
            Err(error @ (AdminError::Invalid { .. } | AdminError::Forbidden(_))) => {
                (step.action, step.reason) = ("refuse", Some(error.to_string()));
            }
            Err(error) => return Err(error),
        }
        Ok(step)
    }

    async fn diff_key(&self, merge: Merge, found: Option<&Key>) -> Result<(KeyPatch, FieldChanges), AdminError> {
        let Merge { fields: mut left, mut changes, .. } = merge;
        let team = self.take_id(&mut left, "team", ScopeKind::Team).map(TeamId);
        let user = self.take_id(&mut left, "user", ScopeKind::User).map(UserId);
        let SyncKey { id: _, secrets: _, name, expires_at, settings } = parse(left)?;
        // The expiry time may already have passed.
        let parse_time = |text: Option<String>| parse_instant(text.as_deref(), "expires_at", self.admin.calendar());
        let expires_at = expires_at.into_change().map(parse_time).transpose()?;
        let mut change = keys::parse_settings(self.admin, self.principal, found, settings).await?;
        (change.name, change.expires_at) = (name, expires_at.or(change.expires_at));
        change.team = team.map(Some).or(change.team);
        change.user = user.map(Some).or(change.user);
        if team.is_some() && found.is_some_and(|key| key.team == team) {
            changes.remove("team");
        }
        if user.is_some() && found.is_some_and(|key| key.caller.user() == user) {
            changes.remove("user");
        }
        Ok((change, changes))
    }
}

fn to_json(view: Option<impl Serialize>) -> Value {
    serde_json::to_value(view).unwrap_or_default()
}

/// Returns whether `user` signs in through SSO with an email address that differs from the imported row's `email`. If
/// so, the row matched the user only by name, which cannot be trusted because users and team leads can choose names.
fn is_name_only_match(user: &Owner, email: &str) -> bool {
    user.is_linked && !email.is_empty() && user.email.as_deref() != Some(email)
}

async fn all_owners(admin: &Admin, kind: ScopeKind) -> Result<Vec<Owner>, AdminError> {
    let mut all: Vec<Owner> = Vec::new();
    loop {
        let page = admin.identity.owners(kind, ListPage::starting_after(all.last().map(|last| last.scope.id))).await?;
        let is_last = page.len() < PAGE_SIZE as usize;
        all.extend(page);
        if is_last {
            return Ok(all);
        }
    }
}

async fn all_keys(admin: &Admin) -> Result<Vec<Key>, AdminError> {
    let mut all: Vec<Key> = Vec::new();
    loop {
        let page = admin
            .identity
            .list_keys(true, ListPage::starting_after(all.last().map(|last| last.caller.key_id().0)))
            .await?;
        let is_last = page.len() < PAGE_SIZE as usize;
        all.extend(page);
        if is_last {
            return Ok(all);
        }
    }
}

fn new_id() -> Result<[u8; 16], AdminError> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|error| StoreError::Random(std::io::Error::other(error.to_string())))?;
    Ok(id)
}
