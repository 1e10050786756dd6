//! Parses a row of a sync, and computes the entry that it leads to.

use crate::error::AdminError;
use crate::input::period::parse_instant;
use crate::input::validation::parse;
use crate::plans::entries::{NAME, Section, Settings, text, to_object};
use crate::plans::target::ImportedSecrets;
use crate::plans::{suspensions, tenants, three_way};
use crate::routes::shared::limit_fields::parse_dollars;
use crate::state::Admin;
use admin_api::access::sync::{PreviousSecret, SyncChange, SyncKey, SyncKeySecrets, SyncTeam, SyncUser};
use admin_api::{Dollars, JsonObject};
use base::clock::cluster_wall_us;
use serde_json::Value;
use store::format::rfc3339;
use store::identity::KeyHash;

/// The maximum length of a key's masked form as the source gateway shows it, e.g. `sk-...abcd`.
const DISPLAY_CHARS_MAX: usize = 24;

/// A row of a sync.
pub(super) struct SourceRow {
    /// The row's identity in its gateway, as `SOURCE:ID`. A row of a spreadsheet has none.
    pub(super) origin: Option<String>,
    /// The row's settings, in the form that is stored for the next import: with the source's IDs, and in nano-USD.
    pub(super) fields: JsonObject,
    pub(super) secrets: Option<ImportedSecrets>,
}

impl SourceRow {
    pub(super) fn new(admin: &Admin, section: Section, from: &str, mut fields: JsonObject) -> Result<Self, AdminError> {
        let id = fields.remove("id").filter(|_| !from.is_empty());
        let origin = id.as_ref().and_then(Value::as_str).map(|id| format!("{from}:{id}"));
        let secrets = (section == Section::Keys).then(|| take_secrets(admin, &mut fields)).transpose()?;
        Ok(Self { origin, fields: in_nano_usd(fields), secrets })
    }

    pub(super) fn text(&self, field: &str) -> &str {
        text(&self.fields, field).unwrap_or_default()
    }
}

fn take_secrets(admin: &Admin, fields: &mut JsonObject) -> Result<ImportedSecrets, AdminError> {
    let parse_hash = |text: Option<String>| {
        let mut hash = [0; 32];
        hex::decode_to_slice(text?, &mut hash).ok().map(|()| KeyHash(hash))
    };
    let secrets = ["sha256", "shown", "earlier"].into_iter().filter_map(|name| fields.remove_entry(name));
    let SyncKeySecrets { sha256, shown, earlier: previous } = parse(secrets.collect())?;
    let hash = parse_hash(sha256).ok_or_else(|| AdminError::invalid("sha256", "must be 64 hexadecimal digits"))?;
    let mut earlier = Vec::new();
    for PreviousSecret { sha256, until } in previous {
        earlier.extend(parse_hash(sha256).zip(parse_instant(until.as_deref(), "until", admin.calendar())?));
    }
    Ok(ImportedSecrets { hash, prefix: shown.unwrap_or_default().chars().take(DISPLAY_CHARS_MAX).collect(), earlier })
}

pub(super) fn in_nano_usd(mut fields: JsonObject) -> JsonObject {
    let dollars = fields.keys().filter(|name| name.ends_with("_usd") && !name.ends_with("_nano_usd"));
    for name in Vec::from_iter(dollars.cloned()) {
        if let Ok(nano) = parse_dollars(&name, &Dollars(fields[&name].clone())) {
            fields.remove(&name);
            fields.insert(name.replace("_usd", "_nano_usd"), nano.into());
        }
    }
    fields
}

/// Validates the fields of a row, and converts them to the types of an entry.
pub(super) fn validate(section: Section, fields: JsonObject) -> Result<JsonObject, AdminError> {
    let mut fields = match section {
        Section::Teams => to_object(&parse::<SyncTeam>(fields)?),
        Section::Users => to_object(&parse::<SyncUser>(fields)?),
        _ => to_object(&parse::<SyncKey>(fields)?),
    };
    if let Some(seconds) = fields.remove("expires_in_s") {
        let at = seconds.as_u64().map(|seconds| rfc3339(cluster_wall_us() + seconds * 1_000_000));
        fields.insert("expires_at".to_owned(), at.into());
    }
    Ok(fields)
}

/// The entry that a row leads to.
pub(super) struct RowEntry {
    /// The settings, which include the name if the row has one.
    pub(super) fields: JsonObject,
    /// The fields that changed in both gateways, each with the value that is kept and the source's.
    pub(super) conflicts: Vec<SyncChange>,
}

/// Applies the changes between the last import and this one to `local`, except where they conflict with local edits.
/// The rows must be valid and refer to entries by name, and `local` must have its name.
pub(super) fn merge(
    admin: &Admin,
    section: Section,
    [incoming, base]: [JsonObject; 2],
    local: &JsonObject,
) -> Result<RowEntry, AdminError> {
    let normalize = |mut fields: JsonObject| {
        let name = fields.remove(NAME).or_else(|| local.get(NAME).cloned());
        let mut fields = tenants::normalize(admin, &Settings::default(), (section, ""), fields)?;
        fields.extend(name.map(|name| (NAME.to_owned(), name)));
        Ok::<_, AdminError>(fields)
    };
    let [incoming, base] = [normalize(incoming)?, normalize(base)?];
    let merge = three_way::merge(Some(section), [Some(&incoming), Some(&base), Some(local)]);
    let mut fields = merge.entry.unwrap_or_default();
    // Only an explicit value lifts a suspension.
    if suspensions::is_suspended(local) {
        fields.entry(suspensions::FIELD).or_insert(false.into());
    }
    let conflict = |field: String| {
        let [was, now] = [local, &incoming].map(|it| it.get(&field).cloned().unwrap_or(tenants::default_value(&field)));
        SyncChange { field, was, now }
    };
    Ok(RowEntry { fields, conflicts: merge.conflicts.into_iter().map(conflict).collect() })
}
