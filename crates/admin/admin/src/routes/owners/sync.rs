//! `PUT /api/v1/admin/people`: atomically synchronizes users, teams and keys with a spreadsheet or another gateway.
//!
//! An object from another gateway is identified by its ID in that gateway. Only the fields that changed there since the
//! last import are applied, so local changes are preserved.

use super::{UserFields, authorize_role_grant, profile, to_json};
use crate::error::{AdminError, json};
use crate::routes::Admin;
use crate::routes::fields::Fields;
use crate::routes::keys::{self, KeyView};
use crate::routes::period::instant;
use crate::routes::permissions;
use crate::routes::principal::AdminPrincipal;
use axum::extract::{Request, State};
use axum::response::Response;
use gateway_config::calendar::Calendar;
use http::StatusCode;
use ledger::model::ScopeKind;
use serde_json::{Map, Value, json as value};
use std::collections::{BTreeMap, HashMap, HashSet};
use store::format::rfc3339;
use store::identity::{
    ImportEntry, ImportedKey, ImportedOwner, Key, KeyChange, KeyHash, ListPage, MemberKeysChange, Owner, OwnerChange,
    PAGE_SIZE, Role, Source, StoreError, hashed_origin,
};

/// The maximum body size, which is enough for a hundred thousand users with their keys.
const BODY_MAX: usize = 64 << 20;

/// The maximum length of the display form that a key's issuer gave it, e.g. `sk-...abcd`.
const DISPLAY_CHARS_MAX: usize = 24;

pub(in crate::routes) async fn sync(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_large_body(request.into_body(), BODY_MAX).await?;
    let from = fields.text("from")?.unwrap_or_default();
    let teams = fields.objects("teams")?;
    let users = fields.objects("users")?;
    let keys = fields.objects("keys")?;
    let suspend_missing = fields.flag("suspend_missing")?;
    let dry_run = fields.flag("dry_run")?;
    fields.finish()?;
    if !keys.is_empty() {
        who.require_root("Only a root_admin can import API keys.")?;
    }
    let mut sync = SyncPlanner {
        admin: &admin,
        who: &who,
        from,
        steps: Vec::new(),
        taken: Vec::new(),
        ids: HashMap::new(),
        removed: HashSet::new(),
    };
    for (kind, rows) in [(ScopeKind::Team, teams), (ScopeKind::User, users)] {
        sync.owners(kind, rows, suspend_missing).await?;
    }
    let missing = sync.keys(keys).await?;
    let SyncPlanner { mut steps, taken, .. } = sync;
    let has_wrong = steps.iter().any(|step| step.why.is_some() && step.did == "refuse");
    let is_meant = !dry_run && !has_wrong;
    let (places, taken): (Vec<usize>, Vec<ImportEntry>) = taken.into_iter().unzip();
    let refused = admin.identity.import(&taken, is_meant, &who.actor).await?;
    let is_done = is_meant && refused.is_empty();
    for (at, error) in refused {
        let step = &mut steps[places[at]];
        (step.did, step.why) = ("refuse", Some(AdminError::from(error).to_string()));
    }
    let count = |did: &str| steps.iter().filter(|step| step.did == did).count();
    let body = value!({
        "done": is_done, "made": count("make"), "changed": count("change"), "suspended": count("suspend"),
        "same": count("same"), "refused": count("refuse"), "missing_keys": missing,
        "skipped": steps.iter().filter(|step| step.did == "same" && step.why.is_some()).map(RowOutcome::to_json).collect::<Vec<_>>(),
        "steps": steps.iter().filter(|step| step.did != "same").map(RowOutcome::to_json).collect::<Vec<_>>(),
    });
    Ok(json(StatusCode::OK, &body))
}

/// The outcome for one row.
#[derive(Debug)]
struct RowOutcome {
    kind: &'static str,
    at: Option<usize>,
    name: String,
    did: &'static str,
    /// The old and new value of each changed field.
    changes: BTreeMap<String, [Value; 2]>,
    why: Option<String>,
}

impl RowOutcome {
    /// Returns a row that the import leaves out, with the reason.
    fn skipped(kind: &'static str, at: usize, name: String, why: &str) -> Self {
        Self { kind, at: Some(at), name, did: "same", changes: BTreeMap::new(), why: Some(why.to_owned()) }
    }

    fn to_json(&self) -> Value {
        let changes = self.changes.iter().map(|(field, [was, now])| value!({ "field": field, "was": was, "now": now }));
        value!({
            "kind": self.kind, "at": self.at, "name": self.name, "did": self.did, "changes": changes.collect::<Vec<_>>(),
            "why": self.why,
        })
    }
}

struct SyncPlanner<'a> {
    admin: &'a Admin,
    who: &'a AdminPrincipal,
    /// The name of the source gateway; empty for a spreadsheet.
    from: String,
    steps: Vec<RowOutcome>,
    /// The changes to apply, each with the index of its step.
    taken: Vec<(usize, ImportEntry)>,
    /// The local IDs of teams and users, by their IDs in the source.
    ids: HashMap<(ScopeKind, String), [u8; 16]>,
    /// The source IDs of teams and users that were removed here. An import does not bring them or their keys back.
    removed: HashSet<(ScopeKind, String)>,
}

/// An input row and its origin.
struct Row {
    /// The row's identifier in the source.
    origin: Option<String>,
    /// The row's original fields, as JSON text.
    said: String,
    fields: Map<String, Value>,
}

impl SyncPlanner<'_> {
    async fn owners(&mut self, kind: ScopeKind, rows: Vec<Fields>, suspend_missing: bool) -> Result<(), AdminError> {
        if rows.is_empty() && self.from.is_empty() {
            return Ok(());
        }
        let known = all_owners(self.admin, kind).await?;
        let origins: HashMap<&str, &Owner> =
            known.iter().filter_map(|owner| Some((owner.source.as_ref()?.origin.as_str(), owner))).collect();
        let names: HashMap<&str, &Owner> = known.iter().map(|owner| (owner.name.as_str(), owner)).collect();
        let mails: HashMap<&str, &Owner> =
            known.iter().filter_map(|owner| Some((owner.email.as_deref()?, owner))).collect();
        let removed = self.admin.identity.removed_origins(kind).await?;
        let mut met = HashSet::new();
        for (at, fields) in rows.into_iter().enumerate() {
            let row = self.row(fields);
            let text = |field: &str| row.fields.get(field).and_then(Value::as_str).unwrap_or_default();
            let name = text("name").to_owned();
            let email = text("email").to_lowercase();
            let by_origin = row.origin.as_deref().and_then(|origin| origins.get(origin));
            let found = by_origin.or_else(|| mails.get(email.as_str())).or_else(|| names.get(name.as_str())).copied();
            let is_removed = |origin: &&str| removed.contains(&hashed_origin(origin));
            // An admin can create the user again, with the same address.
            let is_recreated = by_origin.is_some() || mails.contains_key(email.as_str());
            if let Some((_, there)) = row.origin.as_deref().filter(is_removed).and_then(|origin| origin.split_once(':'))
                && !is_recreated
            {
                self.removed.insert((kind, there.to_owned()));
                self.steps.push(RowOutcome::skipped(
                    store::format::kind(kind),
                    at,
                    name,
                    "It was deleted from this gateway.",
                ));
                continue;
            }
            let id = found.map_or_else(new_id, |owner| Ok(owner.scope.id))?;
            if let Some(there) = row.origin.as_deref().and_then(|origin| origin.split_once(':')) {
                self.ids.insert((kind, there.1.to_owned()), id);
            }
            let twice = !met.insert(id);
            let read = if twice {
                Err(AdminError::invalid("name", format!("\"{name}\" appears in more than one row.")))
            } else if by_origin.is_none() && found.is_some_and(|user| is_name_only_match(user, &email)) {
                let problem = "This name belongs to a user who signs in with another email address. Use a different \
                    name, or update that user's address first.";
                Err(AdminError::invalid("name", problem))
            } else {
                self.owner(kind, &row, found).await
            };
            let source = row.origin.map(|origin| Source { origin, said: row.said });
            let is_new = found.is_none();
            let planned = read.map(|(change, changes)| (ImportedOwner { kind, id, is_new, change, source }, changes));
            self.record_owner(kind, at, name, planned)?;
        }
        if suspend_missing && kind == ScopeKind::User {
            self.suspend_missing_users(&known, &met);
        }
        Ok(())
    }

    /// Records the outcome of a user's or team's row, and queues its change. An invalid or forbidden row becomes a
    /// rejected step, so that the response lists all such rows.
    fn record_owner(
        &mut self,
        kind: ScopeKind,
        at: usize,
        name: String,
        planned: Result<(ImportedOwner, BTreeMap<String, [Value; 2]>), AdminError>,
    ) -> Result<(), AdminError> {
        let kind = store::format::kind(kind);
        let mut step = RowOutcome { kind, at: Some(at), name, did: "same", changes: BTreeMap::new(), why: None };
        match planned {
            Ok((owner, changes)) if owner.is_new || !changes.is_empty() => {
                step.did = if owner.is_new { "make" } else { "change" };
                step.changes = changes;
                self.taken.push((self.steps.len(), ImportEntry::Owner(Box::new(owner))));
            }
            Ok(_) => {}
            Err(error @ (AdminError::Invalid { .. } | AdminError::Forbidden(_))) => {
                step.did = "refuse";
                step.why = Some(error.to_string());
            }
            Err(error) => return Err(error),
        }
        self.steps.push(step);
        Ok(())
    }

    /// Queues the suspension of this source's users whose IDs are not in `imported`.
    fn suspend_missing_users(&mut self, known: &[Owner], imported: &HashSet<[u8; 16]>) {
        let is_theirs = |owner: &Owner| self.from.is_empty() || self.is_same_source(owner.source.as_ref());
        let missing = known.iter().filter(|owner| !imported.contains(&owner.scope.id) && is_theirs(owner));
        let missing = missing.filter(|owner| owner.role == Role::GatewayUser && owner.suspended_at.is_none());
        // End users behind a chat server's key never appear in an imported table.
        let missing = missing.filter(|owner| !owner.scope.is_end_user());
        let missing: Vec<&Owner> = missing.collect();
        for owner in missing {
            let change = OwnerChange { suspended: Some(true), ..OwnerChange::default() };
            let taken = ImportedOwner {
                kind: ScopeKind::User,
                id: owner.scope.id,
                is_new: false,
                change,
                source: owner.source.clone(),
            };
            self.taken.push((self.steps.len(), ImportEntry::Owner(Box::new(taken))));
            let name = owner.name.clone();
            self.steps.push(RowOutcome {
                kind: "user",
                at: None,
                name,
                did: "suspend",
                changes: BTreeMap::new(),
                why: None,
            });
        }
    }

    fn is_same_source(&self, source: Option<&Source>) -> bool {
        source.is_some_and(|source| source.origin.split_once(':').is_some_and(|(from, _)| from == self.from))
    }

    /// Splits a row into its origin and its fields.
    fn row(&self, fields: Fields) -> Row {
        let mut fields: Map<String, Value> = fields.into_members().into_iter().collect();
        let id = fields.remove("id").and_then(|id| id.as_str().map(str::to_owned)).filter(|_| !self.from.is_empty());
        let said = Value::Object(fields.clone()).to_string();
        // Amounts are stored in nano-USD.
        let dollars: Vec<String> =
            fields.keys().filter(|name| name.ends_with("_usd") && !name.ends_with("_nano_usd")).cloned().collect();
        for name in dollars {
            let mut one = Fields::from_object([(name.clone(), fields[&name].clone())].into_iter().collect());
            if let Ok(Some(nano)) = one.dollars(&name) {
                fields.remove(&name);
                fields.insert(name.replace("_usd", "_nano_usd"), nano.into());
            }
        }
        Row { origin: id.map(|id| format!("{}:{id}", self.from)), said, fields }
    }

    /// Returns the change that a row requests for a user or team, and the fields that differ from the current values.
    async fn owner(
        &self,
        kind: ScopeKind,
        row: &Row,
        found: Option<&Owner>,
    ) -> Result<(OwnerChange, BTreeMap<String, [Value; 2]>), AdminError> {
        let now = found.map(to_json).unwrap_or_default();
        let (mut left, mut changes) =
            differences(row, found.and_then(|owner| owner.source.as_ref()), &now, self.admin.calendar());
        if self.refers_to_removed(&left, "team", ScopeKind::Team) {
            // Without its team, a new user's keys would have no budget.
            left.remove("team");
            changes.remove("team");
            left.extend(found.is_none().then(|| ("suspended".to_owned(), true.into())));
        }
        // A team from the same import cannot be looked up by name yet.
        let team = self.take_id(&mut left, "team", ScopeKind::Team);
        let mut fields = Fields::from_object(left);
        let name = fields.text("name")?;
        if found.is_none() && name.as_deref().is_none_or(str::is_empty) {
            return Err(AdminError::invalid("name", "is required"));
        }
        let person = UserFields::read(self.admin, kind, &mut fields).await?;
        let profile = profile(&mut fields)?;
        let suspended = fields.optional_bool("suspended")?;
        let tag = fields.nullable_text("tag")?.map(Option::unwrap_or_default);
        let limits = fields.limits()?;
        fields.finish()?;
        if let Some(role) = person.role.filter(|role| *role != Role::GatewayUser) {
            authorize_role_grant(self.admin, self.who, role)?;
        }
        if let Some(owner) = found.filter(|_| !changes.is_empty()) {
            permissions::change_owner(self.admin, self.who, owner).await?;
        }
        if let Some(team) = &team
            && found.is_some_and(|owner| owner.team == Some(*team))
        {
            changes.remove("team");
        }
        let team = team.map(Some).or(person.team.flatten().map(Some)).or(person.team.and(Some(None)));
        let change = OwnerChange {
            keeps_teams: false,
            name,
            email: person.email,
            role: person.role,
            members: MemberKeysChange::default(),
            regions: None,
            allowed_ips: None,
            team,
            limits,
            tag,
            profile,
            suspended,
            version: None,
        };
        if let Some(owner) = found {
            permissions::change_team_access(self.admin, self.who, owner, &change).await?;
        }
        Ok((change, changes))
    }

    /// Returns whether a row's field refers to a team or a user that was removed here.
    fn refers_to_removed(&self, fields: &Map<String, Value>, field: &str, kind: ScopeKind) -> bool {
        fields.get(field).and_then(Value::as_str).is_some_and(|id| self.removed.contains(&(kind, id.to_owned())))
    }

    /// Removes a field that refers to a team or user by its source ID, and returns the local ID.
    fn take_id(&self, fields: &mut Map<String, Value>, field: &str, kind: ScopeKind) -> Option<[u8; 16]> {
        let named = fields.get(field)?.as_str()?.to_owned();
        let id = *self.ids.get(&(kind, named))?;
        fields.remove(field);
        Some(id)
    }

    /// Imports keys. Returns the previously imported keys that no longer exist in the source.
    async fn keys(&mut self, rows: Vec<Fields>) -> Result<Vec<Value>, AdminError> {
        if self.from.is_empty() {
            return Ok(Vec::new());
        }
        let mut read = Vec::with_capacity(rows.len());
        for mut fields in rows {
            let hash = fields.text("sha256")?.and_then(|text| {
                let mut hash = [0; 32];
                hex::decode_to_slice(text, &mut hash).ok().map(|()| KeyHash(hash))
            });
            read.push((hash.ok_or_else(|| AdminError::invalid("sha256", "must be 64 hexadecimal digits"))?, fields));
        }
        let hashes: Vec<KeyHash> = read.iter().map(|(hash, _)| *hash).collect();
        let known: HashMap<KeyHash, Key> = self.admin.identity.keys_by_hash(&hashes).await?.into_iter().collect();
        for (at, (hash, mut fields)) in read.into_iter().enumerate() {
            let prefix: String = fields.text("shown")?.unwrap_or_default().chars().take(DISPLAY_CHARS_MAX).collect();
            let earlier = read_earlier_secrets(self.admin, &mut fields)?;
            let row = self.row(fields);
            let found = known.get(&hash);
            let name = row.fields.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
            let has_removed_owner = self.refers_to_removed(&row.fields, "user", ScopeKind::User)
                || self.refers_to_removed(&row.fields, "team", ScopeKind::Team);
            if found.map_or(has_removed_owner, |key| key.disabled || has_removed_owner) {
                self.steps.push(RowOutcome::skipped(
                    "key",
                    at,
                    name,
                    "Its user or team was deleted from this gateway.",
                ));
                continue;
            }
            let mut step =
                RowOutcome { kind: "key", at: Some(at), name, did: "same", changes: BTreeMap::new(), why: None };
            let place = self.steps.len();
            match self.key(&row, found).await {
                _ if found.is_some_and(|key| key.revoked_at.is_some()) => {
                    step.why = Some("It was revoked in this gateway.".to_owned());
                }
                Ok((change, changes)) => {
                    step.did = if found.is_none() {
                        "make"
                    } else if changes.is_empty() {
                        "same"
                    } else {
                        "change"
                    };
                    step.changes = changes;
                    if step.did != "same" {
                        let id = found.map_or_else(new_id, |key| Ok(key.caller.key_id))?;
                        let source = row.origin.map(|origin| Source { origin, said: row.said });
                        let secret = found.is_none().then_some((hash, prefix));
                        let key = ImportedKey { id, secret, change, earlier, source };
                        self.taken.push((place, ImportEntry::Key(Box::new(key))));
                    }
                }
                Err(error @ (AdminError::Invalid { .. } | AdminError::Forbidden(_))) => {
                    (step.did, step.why) = ("refuse", Some(error.to_string()));
                }
                Err(error) => return Err(error),
            }
            self.steps.push(step);
        }
        let met: HashSet<[u8; 16]> = known.values().map(|key| key.caller.key_id).collect();
        let missing = all_keys(self.admin).await?.into_iter();
        let missing =
            missing.filter(|key| self.is_same_source(key.source.as_ref()) && !met.contains(&key.caller.key_id));
        Ok(missing.map(|key| value!({ "id": hex::encode(key.caller.key_id), "name": &*key.caller.key_name })).collect())
    }

    async fn key(
        &self,
        row: &Row,
        found: Option<&Key>,
    ) -> Result<(KeyChange, BTreeMap<String, [Value; 2]>), AdminError> {
        let now = found.map(|key| serde_json::to_value(KeyView::from(key)).unwrap_or_default()).unwrap_or_default();
        let (mut left, mut changes) =
            differences(row, found.and_then(|key| key.source.as_ref()), &now, self.admin.calendar());
        let team = self.take_id(&mut left, "team", ScopeKind::Team);
        let user = self.take_id(&mut left, "user", ScopeKind::User);
        let mut fields = Fields::from_object(left);
        let name = fields.text("name")?;
        // The expiry time may already have passed.
        let ends_at = if fields.has("expires_at") {
            Some(instant(fields.text("expires_at")?.as_deref(), "expires_at", self.admin.calendar())?)
        } else {
            None
        };
        let mut change = keys::read_change(self.admin, self.who, found, &mut fields).await?;
        fields.finish()?;
        (change.name, change.expires_at) = (name, ends_at.or(change.expires_at));
        change.team = team.map(Some).or(change.team);
        change.user = user.map(Some).or(change.user);
        let is_so = |now: Option<[u8; 16]>, asked: Option<[u8; 16]>| found.is_some() && asked.is_some() && now == asked;
        if is_so(found.and_then(|key| key.own_team), team) {
            changes.remove("team");
        }
        if is_so(found.and_then(|key| key.caller.user), user) {
            changes.remove("user");
        }
        Ok((change, changes))
    }
}

/// Reads the hashes of a rotated key's earlier secrets, each with its expiry time.
fn read_earlier_secrets(admin: &Admin, fields: &mut Fields) -> Result<Vec<(KeyHash, u64)>, AdminError> {
    let mut earlier = Vec::new();
    for mut one in fields.objects("earlier")? {
        let text = one.text("sha256")?.unwrap_or_default();
        let mut hash = [0; 32];
        if hex::decode_to_slice(text, &mut hash).is_ok() {
            earlier.extend(
                instant(one.text("until")?.as_deref(), "until", admin.calendar())?.map(|until| (KeyHash(hash), until)),
            );
        }
    }
    Ok(earlier)
}

/// Returns whether a row matched a user only by a name that the user's team lead or the user can choose.
fn is_name_only_match(user: &Owner, email: &str) -> bool {
    user.is_linked && !email.is_empty() && user.email.as_deref() != Some(email)
}

/// Returns the fields that have changed in the source since the last import and that differ from the current values.
fn differences(
    row: &Row,
    source: Option<&Source>,
    now: &Value,
    calendar: &Calendar,
) -> (Map<String, Value>, BTreeMap<String, [Value; 2]>) {
    let said: Map<String, Value> =
        source.and_then(|source| serde_json::from_str(&source.said).ok()).unwrap_or_default();
    let money = |field: &str| field.replace("_nano_usd", "_usd");
    let raw: Map<String, Value> = serde_json::from_str(&row.said).unwrap_or_default();
    let is_new = |field: &String| {
        let was = said.get(field).or_else(|| said.get(&money(field)));
        was.is_none() || was != raw.get(field).or_else(|| raw.get(&money(field)))
    };
    let mut left = Map::new();
    let mut changes = BTreeMap::new();
    for (field, value) in row.fields.iter().filter(|(field, _)| is_new(field)) {
        let was = if field == "suspended" { value!(!now["suspended_at"].is_null()) } else { now[field].clone() };
        let asked = match (field.as_str(), value) {
            ("email", Value::String(email)) => email.to_lowercase().into(),
            ("expires_at", Value::String(_)) => {
                let mut one = Fields::from_object([(field.clone(), value.clone())].into_iter().collect());
                instant(one.text(field).ok().flatten().as_deref(), field, calendar).ok().flatten().map(rfc3339).into()
            }
            _ => value.clone(),
        };
        if is_unset(&was) && is_unset(&asked) || was == asked {
            continue;
        }
        left.insert(field.clone(), value.clone());
        changes.insert(field.clone(), [was, asked]);
    }
    (left, changes)
}

fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    }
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
            .list_keys(false, ListPage::starting_after(all.last().map(|last| last.caller.key_id)))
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
