//! Matches the rows of a sync to existing teams, users and keys, and adds their entries to a document.
//!
//! An object from another gateway is identified by its ID there. Only the fields that changed there since the last
//! import are applied, so local changes are kept.

use super::report::{Report, RowReport, RowState};
use super::rows::{self, RowEntry, SourceRow};
use crate::error::AdminError;
use crate::plans::entries::{Entry, NAME, Place, Section, Settings, new_id, text};
use crate::plans::planner::Document;
use crate::plans::references::{Directory, TENANT_SECTIONS};
use crate::plans::{suspensions, tenants, three_way};
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::access::sync::MissingKey;
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use store::format::shell_quote;
use store::identity::{Key, KeyHash, Source, hashed_origin};

/// The fields that refer to another row.
const REFERENCES: [(&str, Section); 3] =
    [("parent", Section::Teams), ("team", Section::Teams), ("user", Section::Users)];

const DELETED: &str = "It was deleted from this gateway, so it is not created again.";
const OWNER_DELETED: &str = "The key's user or team was deleted from this gateway.";
const REVOKED: &str = "The key was revoked in this gateway.";

/// Reads the sections of a sync, each after those that it refers to.
pub(super) struct Reader<'a> {
    admin: &'a Admin,
    current: &'a Settings,
    /// The name of the source gateway, which is empty for a spreadsheet.
    from: &'a str,
    merges: bool,
    directory: Directory,
    /// The name of each object's entry, by its origin. It is `None` if the object was deleted from this gateway.
    origins: HashMap<Place, Option<String>>,
    /// The name of each row's entry, by the name in the row.
    row_names: HashMap<Place, String>,
    /// The entries that rows have matched or will create.
    matched: HashSet<Place>,
    document: Document,
    report: Report,
}

/// The facts that matching the rows of one section needs.
struct Lookups<'a> {
    /// The name of the user who has each email address.
    emails: HashMap<&'a str, &'a String>,
    /// The hashed origins of the deleted objects.
    deleted: HashSet<String>,
    keys: HashMap<KeyHash, Key>,
    /// The entries that a row matches by their origin. Such a row can rename its team, which frees the name.
    claimed: HashSet<String>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(admin: &'a Admin, current: &'a Settings, from: &'a str, merges: bool) -> Self {
        let mut origins = HashMap::new();
        for section in TENANT_SECTIONS {
            for (name, entry) in current.entries(section) {
                origins.extend(entry.source.as_ref().map(|it| ((section, it.origin.clone()), Some(name.clone()))));
            }
        }
        let (row_names, matched, document, report) = Default::default();
        Self {
            admin,
            current,
            from,
            merges,
            directory: Directory::new(current),
            origins,
            row_names,
            matched,
            document,
            report,
        }
    }

    pub(super) fn finish(self) -> (Document, Report) {
        (self.document, self.report)
    }

    /// Adds the rows of a section. An invalid row is reported instead of failing the request, so that the response can
    /// list all of them.
    pub(super) async fn read(&mut self, section: Section, rows: Vec<JsonObject>) -> Result<(), AdminError> {
        let rows = rows.into_iter().map(|row| SourceRow::new(self.admin, section, self.from, row));
        let rows = rows.collect::<Result<Vec<_>, _>>()?;
        let identity = &self.admin.identity;
        let hashes: Vec<KeyHash> = rows.iter().filter_map(|row| Some(row.secrets.as_ref()?.hash)).collect();
        let entries = self.current.entries(section);
        let lookups = Lookups {
            emails: entries.filter_map(|(name, entry)| Some((text(&entry.fields, "email")?, name))).collect(),
            deleted: identity.removed_origins(section.scope_kind().ok_or(AdminError::Internal)?).await?,
            keys: identity.keys_by_hash(&hashes).await?.into_iter().collect(),
            claimed: rows.iter().filter_map(|row| self.by_origin(section, row)).collect(),
        };
        // All rows are matched first, because a team's parent can be in a later row.
        let states = rows.iter().map(|row| self.match_row(section, row, &lookups)).collect::<Result<Vec<_>, _>>()?;
        for (at, (mut row, state)) in rows.into_iter().zip(states).enumerate() {
            // A key that was rotated in this gateway must not get its old secrets back.
            let is_existing = matches!(&state, RowState::Entry(name) if self.current.get(section, name).is_some());
            row.secrets.take_if(|secrets| is_existing && !lookups.keys.contains_key(&secrets.hash));
            let mut report = RowReport { section, at: Some(at), name: row.text(NAME).to_owned(), state };
            if let RowState::Entry(name) = &report.state
                && let Err(error) = self.add(&report, (section, name.clone()), row)
            {
                report.state = RowState::Rejected(error.to_string());
            }
            self.report.rows.push(report);
        }
        Ok(())
    }

    fn by_origin(&self, section: Section, row: &SourceRow) -> Option<String> {
        self.origins.get(&(section, row.origin.clone()?))?.clone()
    }

    /// Returns whether `field` of a row refers to a team or user that was deleted from this gateway.
    fn refers_to_deleted(&self, fields: &JsonObject, field: &str, section: Section) -> bool {
        let origin = text(fields, field).map(|id| (section, format!("{}:{id}", self.from)));
        origin.is_some_and(|origin| self.origins.get(&origin) == Some(&None))
    }

    /// Returns the existing entry of a row, or the reason why the row has no effect.
    fn find(&self, section: Section, row: &SourceRow, lookups: &Lookups<'_>) -> Result<Option<String>, RowState> {
        let by_origin = self.by_origin(section, row);
        let is_deleted = row.origin.as_deref().is_some_and(|origin| lookups.deleted.contains(&hashed_origin(origin)));
        if let Some(secrets) = &row.secrets {
            let has_no_owner = REFERENCES.iter().any(|(field, to)| self.refers_to_deleted(&row.fields, field, *to));
            return match lookups.keys.get(&secrets.hash) {
                key if has_no_owner || key.is_some_and(Key::is_disabled) => Err(RowState::Skipped(OWNER_DELETED)),
                Some(key) if key.revoked_at.is_some() => Err(RowState::Skipped(REVOKED)),
                Some(key) => Ok(Some(key.name.clone())),
                // A key that was rotated in this gateway has another hash.
                None if self.merges && by_origin.is_none() && is_deleted => Err(RowState::Skipped(REVOKED)),
                None => Ok(by_origin.filter(|_| self.merges)),
            };
        }
        let email = row.text("email").trim().to_lowercase();
        // An admin can create a deleted user again, with the same address.
        if let Some(name) = by_origin.or_else(|| lookups.emails.get(email.as_str()).map(|name| (*name).clone())) {
            return Ok(Some(name));
        }
        if is_deleted {
            return Err(RowState::Skipped(DELETED));
        }
        let name = row.text(NAME);
        match self.current.get(section, name) {
            Some(_) if section == Section::Teams && lookups.claimed.contains(name) => Ok(None),
            // Users and team leads can choose names, so a name alone must not give away an account.
            Some(user) if user.is_personal && !email.is_empty() => Err(RowState::Rejected(
                "This name belongs to a user who signs in with another email address. Use a different name, or update \
                 that user's address first."
                    .to_owned(),
            )),
            found => Ok(found.map(|_| name.to_owned())),
        }
    }

    /// Decides which entry a row becomes, and lets later rows refer to it.
    fn match_row(&mut self, section: Section, row: &SourceRow, lookups: &Lookups<'_>) -> Result<RowState, AdminError> {
        let given = row.text(NAME);
        let is_repeated = self.row_names.contains_key(&(section, given.to_owned()));
        let name = match self.find(section, row, lookups) {
            Ok(Some(name)) => name,
            Ok(None) if given.is_empty() => return Ok(RowState::Rejected("`name` is required.".to_owned())),
            // The planner rejects the name, unless the object that has it is renamed or deleted.
            Ok(None) if self.current.get(section, given).is_some() || is_repeated => hex::encode(new_id()?),
            Ok(None) => given.to_owned(),
            Err(state) => {
                if let (RowState::Skipped(_), Some(origin)) = (&state, &row.origin) {
                    self.origins.insert((section, origin.clone()), None);
                }
                return Ok(state);
            }
        };
        let is_new = self.current.get(section, &name).is_none();
        if !self.matched.insert((section, name.clone())) || is_new && is_repeated {
            return Ok(RowState::Rejected(format!("\"{given}\" appears in more than one row.")));
        }
        self.row_names.entry((section, given.to_owned())).or_insert_with(|| name.clone());
        self.origins.extend(row.origin.clone().map(|origin| ((section, origin), Some(name.clone()))));
        Ok(RowState::Entry(name))
    }

    /// Validates `fields` and replaces their references with the names of entries. A reference to a deleted object
    /// keeps the `local` value, and so does an unknown one if the fields are from the last import.
    fn resolve(
        &self,
        section: Section,
        fields: JsonObject,
        local: &JsonObject,
        is_last_import: bool,
    ) -> Result<JsonObject, AdminError> {
        let mut fields = rows::validate(section, fields)?;
        for (field, target) in REFERENCES {
            let Some(given) = text(&fields, field).filter(|given| !given.is_empty()) else { continue };
            let by_origin =
                self.origins.get(&(target, format!("{}:{given}", self.from))).filter(|_| !self.from.is_empty());
            let by_name = || {
                let existing =
                    || self.directory.name(target, given).or(self.directory.name(target, &given.to_lowercase()));
                self.row_names.get(&(target, given.to_owned())).or_else(existing).cloned()
            };
            let value = match by_origin.cloned().or_else(|| by_name().map(Some)) {
                Some(Some(name)) => name.into(),
                None if !is_last_import => {
                    let kind = target.tenant_kind().unwrap_or_default();
                    let problem = format!(
                        "There is no {kind} named \"{given}\". Check the name with `gateway {kind} list`, or create the \
                         {kind} with `gateway {kind} create {}`.",
                        shell_quote(given)
                    );
                    return Err(AdminError::invalid(kind, problem));
                }
                _ => local.get(field).cloned().unwrap_or_default(),
            };
            fields.insert(field.to_owned(), value);
        }
        Ok(fields)
    }

    /// Adds the entry of a row to the document.
    fn add(&mut self, report: &RowReport, place: Place, row: SourceRow) -> Result<(), AdminError> {
        let section = place.0;
        let name = &place.1;
        let existing = self.current.get(section, name);
        let mut local = existing.map(|entry| entry.fields.clone()).unwrap_or_default();
        local.insert(NAME.to_owned(), name.as_str().into());
        let stored =
            existing.and_then(|entry| entry.source.as_ref()).filter(|it| Some(&it.origin) == row.origin.as_ref());
        let last = stored.and_then(|source| serde_json::from_str(&source.imported_json).ok()).map(rows::in_nano_usd);
        let last: JsonObject = last.unwrap_or_default();
        let is_changed = |(field, value): &(String, Value)| last.get(field) != Some(value);
        let RowEntry { mut fields, conflicts } = if self.merges && stored.is_some() {
            // An unchanged lifetime must not extend the key again.
            let is_kept = |pair: &(String, Value)| pair.0 != "expires_in_s" || is_changed(pair);
            let [incoming, base] =
                [&row.fields, &last].map(|fields| fields.clone().into_iter().filter(is_kept).collect());
            let versions =
                [self.resolve(section, incoming, &local, false)?, self.resolve(section, base, &local, true)?];
            rows::merge(self.admin, section, versions, &local)?
        } else {
            let changed =
                self.resolve(section, row.fields.clone().into_iter().filter(is_changed).collect(), &local, false)?;
            RowEntry { fields: tenants::overlay(self.current, local.clone(), changed)?, conflicts: Vec::new() }
        };
        if existing.is_none() && REFERENCES.iter().any(|(field, to)| self.refers_to_deleted(&row.fields, field, *to)) {
            // Without its team or parent, the new object would be outside their limits.
            fields.insert(suspensions::FIELD.to_owned(), true.into());
        }
        if let Some(origin) = row.origin {
            let mut kept: Vec<String> = conflicts.iter().map(|conflict| conflict.field.clone()).collect();
            // A suspension that was made in this gateway must outlast the source's.
            let is_blocked_twice = suspensions::is_suspended(&local) && suspensions::is_suspended(&row.fields);
            kept.extend(is_blocked_twice.then(|| suspensions::FIELD.to_owned()));
            let imported_json = Value::from(three_way::next_base(&row.fields, &last, &kept)).to_string();
            self.document.sources.insert(place.clone(), Source { origin, imported_json });
        }
        if !conflicts.is_empty() {
            let why = "These fields changed in both gateways. The values in this gateway were kept.".to_owned();
            let step =
                admin_api::access::sync::SyncStep { name: name.clone(), ..report.step("same", conflicts, Some(why)) };
            self.report.result.conflicts.push(step);
        }
        let new_name = fields.remove(NAME).and_then(|new| Some(new.as_str()?.to_owned())).filter(|new| new != name);
        self.document.names.extend(new_name.map(|new| (place.clone(), new)));
        self.document.secrets.extend(row.secrets.map(|secrets| (place.clone(), secrets)));
        self.document.sections.entry(section).or_default().insert(place.1, fields);
        Ok(())
    }

    /// Returns the objects of the same source that no row has matched. For a spreadsheet, these are all such objects.
    fn missing(&self, section: Section) -> Vec<(&'a String, &'a Entry)> {
        let prefix = format!("{}:", self.from);
        let is_missing = |(name, entry): &(&String, &Entry)| {
            let is_same_source =
                self.from.is_empty() || entry.source.as_ref().is_some_and(|it| it.origin.starts_with(&prefix));
            // End users and sign-in keys never appear in a table.
            is_same_source && !entry.is_automatic && !self.matched.contains(&(section, (*name).clone()))
        };
        self.current.entries(section).filter(is_missing).collect()
    }

    /// Suspends the users without a role who have no row.
    pub(super) fn suspend_missing_users(&mut self) {
        for (name, Entry { fields, .. }) in self.missing(Section::Users) {
            if !fields.contains_key("role") && !suspensions::is_suspended(fields) {
                let mut fields = fields.clone();
                fields.insert(suspensions::FIELD.to_owned(), true.into());
                self.document.sections.entry(Section::Users).or_default().insert(name.clone(), fields);
                let state = RowState::Entry(name.clone());
                self.report.rows.push(RowReport { section: Section::Users, at: None, name: name.clone(), state });
            }
        }
    }

    /// Reports the imported keys that have no row, and deletes them if `revokes` is true.
    pub(super) fn find_missing_keys(&mut self, revokes: bool) {
        for (name, entry) in self.missing(Section::Keys) {
            let id = entry.id.map(hex::encode).unwrap_or_default();
            self.report.result.missing_keys.push(MissingKey { id, name: name.clone() });
            self.document.deleted.extend(revokes.then(|| (Section::Keys, name.clone())));
        }
    }
}
