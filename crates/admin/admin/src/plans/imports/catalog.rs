//! Merges another gateway's models, aliases, prices and profiles into this gateway's, based on the last import.
//!
//! Nothing is deleted because it is missing from the source, which also happens if an environment variable is not set.

use crate::error::AdminError;
use crate::plans::entries::{Section, Settings, items, to_object};
use crate::plans::three_way::{Merge, merge, settle};
use crate::plans::{exported_models, is_secret_reference, prices};
use crate::settings::redacted_settings::redact_table;
use crate::state::Admin;
use admin_api::access::sync::{SyncChange, SyncStep};
use admin_api::models::config::ConfigExport;
use admin_api::models::settings_document::{FORMAT, SettingsDocument};
use admin_api::{JsonObject, Row};
use gateway_config::redact;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use store::error::StoreError;

/// The settings that were last imported, by name and without secrets. The CLI of 0.3.0 reads and writes this format.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Baseline {
    /// The `targets` of these models are a mapping by name.
    models: BTreeMap<String, JsonObject>,
    aliases: JsonObject,
    prices: JsonObject,
    profiles: BTreeMap<String, JsonObject>,
    /// A short checksum of each target's URL and provider API key, to detect changes that redaction hides.
    checksums: BTreeMap<String, u32>,
}

/// The result of the merge.
#[derive(Default)]
pub(super) struct CatalogImport {
    /// A complete entry for each model, alias, price and profile that the import changes.
    pub(super) document: SettingsDocument,
    /// The text to store for the next import.
    pub(super) baseline: String,
    pub(super) conflicts: Vec<SyncStep>,
    /// The objects that stay deleted. A step with `changes` is instead an object that the source no longer has.
    pub(super) skipped: Vec<SyncStep>,
}

struct Merger {
    baseline: Baseline,
    /// The imported models that were deleted in this gateway.
    deleted: BTreeSet<String>,
    result: CatalogImport,
}

/// Merges `imported` into the current settings. `stored` is the baseline of the last import. A profile that was deleted
/// here is created again only if it is in `needed_profiles`.
pub(super) async fn read(
    admin: &Admin,
    current: &Settings,
    stored: Option<&str>,
    imported: SettingsDocument,
    needed_profiles: &BTreeSet<String>,
) -> Result<CatalogImport, AdminError> {
    let sections = ["format", "models", "aliases", "prices", "profiles"];
    if let Some(other) = to_object(&imported).keys().find(|name| !sections.contains(&name.as_str())) {
        let problem = format!("An import cannot set `{other}`. Use only `models`, `aliases`, `prices` and `profiles`.");
        return Err(AdminError::invalid("settings", problem));
    }
    let baseline: Baseline =
        serde_json::from_str(stored.unwrap_or("{}")).map_err(|_| StoreError::Corrupt("import baseline".to_owned()))?;
    let config = exported_models(admin).await;
    let deleted = baseline.models.keys().filter(|name| !config.models.contains_key(*name)).cloned().collect();
    let mut merger = Merger { baseline, deleted, result: CatalogImport::default() };
    merger.report_missing(&imported, &config);
    for (name, table) in &imported.models {
        merger.add_model(name, check_model(name, table)?, config.models.get(name));
    }
    for (alias, model) in &imported.aliases {
        merger.add_alias(alias, model, config.aliases.get(alias));
    }
    for (model, price) in imported.prices.into_iter().flatten() {
        merger.add_price(&model, price.fields, current.fields(Section::Prices, &model));
    }
    for (name, profile) in imported.profiles.iter().flatten() {
        let local = current.fields(Section::Profiles, name);
        merger.add_profile(name, &profile.fields, local, needed_profiles.contains(name));
    }
    merger.result.document.format = Some(FORMAT);
    Ok(CatalogImport { baseline: json!(merger.baseline).to_string(), ..merger.result })
}

impl Merger {
    fn report_missing(&mut self, imported: &SettingsDocument, config: &ConfigExport) {
        let models = self.baseline.models.keys().filter(|name| !imported.models.contains_key(*name));
        let models = models.filter_map(|name| Some(("model", name, json!(config.models.get(name)?))));
        let aliases = self.baseline.aliases.keys().filter(|name| !imported.aliases.contains_key(*name));
        let aliases = aliases.filter_map(|name| Some(("alias", name, json!(config.aliases.get(name)?))));
        for (kind, name, was) in models.chain(aliases) {
            let why = format!("The {kind} is missing from this import, and was kept. Delete it if you do not need it");
            let changes = vec![SyncChange { was, ..SyncChange::default() }];
            self.result.skipped.push(SyncStep { changes, ..step(kind, name, Some(&why)) });
        }
    }

    fn add_model(&mut self, name: &str, source: &JsonObject, earlier: Option<&JsonObject>) {
        if self.deleted.contains(name) {
            let why = "Deleted from this gateway, so it is not created again";
            return self.result.skipped.push(step("model", name, Some(why)));
        }
        let incoming = comparable(source, &self.deleted);
        let local = earlier.map(|table| comparable(table, &self.deleted));
        let is_same_url = local.as_ref().is_some_and(|local| local.get("base_url") == incoming.get("base_url"));
        // Without a baseline, a model at another URL is an unrelated model.
        let base = self.baseline.models.get(name).map(with_target_list).or_else(|| is_same_url.then(JsonObject::new));
        let versions = [Some(&incoming), base.as_ref(), local.as_ref()];
        // A model with targets and one without have their limits in different places, so they cannot be combined.
        let is_mixed =
            local.as_ref().is_some_and(|local| local.contains_key("targets") != source.contains_key("targets"));
        let merged = match settle(versions) {
            None if is_mixed => Merge { entry: local.clone(), base: base.clone(), conflicts: vec![String::new()] },
            _ => merge(None, versions),
        };
        let [was, now] = [local.as_ref(), Some(&incoming)].map(|table| json!(table.map(with_target_map)));
        self.report_conflicts(("model", name), merged.conflicts, &was, &now);
        if let Some(base) = merged.base.filter(|base| !base.is_empty()) {
            self.baseline.models.insert(name.to_owned(), with_target_map(&base));
        }
        let Some(mut entry) = merged.entry else { return };
        if let Some(Value::Array(list)) = entry.get_mut("targets") {
            let mut by_name: BTreeMap<_, _> = list.drain(..).map(|one| (one["name"].to_string(), one)).collect();
            let originals = earlier.into_iter().chain([source]).flat_map(|table| items(table.get("targets")));
            list.extend(originals.filter_map(|target| by_name.remove(&target["name"].to_string())));
        }
        self.add_secrets(name, &mut entry, source, earlier);
        if Some(&entry) != earlier {
            self.result.document.models.insert(name.to_owned(), entry.into());
        }
    }

    /// Adds the secrets of the `source` model to the `merged` model, for each target that uses the source's URL. A
    /// secret that has not changed in the source is omitted, so that the gateway keeps the one that it has.
    fn add_secrets(&mut self, model: &str, merged: &mut JsonObject, source: &JsonObject, earlier: Option<&JsonObject>) {
        let sources = targets(source);
        let earlier = earlier.map(targets).unwrap_or_default();
        let mut add = |target: &mut JsonObject| {
            let name = target_name(target).to_owned();
            let Some(source) = sources.get(name.as_str()) else { return };
            let url = source.get("base_url").and_then(Value::as_str).map(|url| Value::from(redact::url(url)));
            if target.get("base_url") != url.as_ref() {
                return;
            }
            // The gateway discards the API key when the URL changes, so a new URL needs the key again.
            let mut has_changed = earlier.get(name.as_str()).is_none_or(|known| known.get("base_url") != url.as_ref());
            for field in ["base_url", "api_key"] {
                let Some(secret) = source.get(field) else { continue };
                let place = format!("{model}@{name} {field}");
                let digest = Sha256::digest(format!("{place} {secret}"));
                let checksum = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
                has_changed |= self.baseline.checksums.insert(place, checksum) != Some(checksum);
                if has_changed {
                    target.insert(field.to_owned(), secret.clone());
                }
            }
        };
        match merged.get_mut("targets").and_then(Value::as_array_mut) {
            Some(targets) => targets.iter_mut().filter_map(Value::as_object_mut).for_each(add),
            None => add(merged),
        }
    }

    fn add_alias(&mut self, alias: &str, model: &Value, local: Option<&String>) {
        if model.as_str().is_some_and(|model| self.deleted.contains(model)) {
            let why = "The alias's model was deleted from this gateway";
            self.result.skipped.push(step("alias", alias, Some(why)));
        } else if self.is_replaced(("alias", alias), model.clone(), &json!(local)) {
            self.result.document.aliases.insert(alias.to_owned(), model.clone());
        }
    }

    fn add_price(&mut self, model: &str, mut price: JsonObject, local: Option<&JsonObject>) {
        let mut local = local.cloned().unwrap_or_default();
        let later = local.remove("later");
        // The source's custom price takes precedence over a catalog's price.
        let is_own = !local.is_empty() && (!prices::is_imported(&local) || self.baseline.prices.contains_key(model));
        let local = json!(is_own.then(|| amounts(local)));
        if !self.deleted.contains(model) && self.is_replaced(("price", model), amounts(price.clone()), &local) {
            price.extend(later.map(|later| ("later".to_owned(), later)));
            self.result.document.prices.get_or_insert_default().insert(model.to_owned(), Row::from_fields(price));
        }
    }

    /// Merges an alias or a price as a whole, and returns whether `incoming` replaces the `local` value.
    fn is_replaced(&mut self, (kind, name): (&str, &str), incoming: Value, local: &Value) -> bool {
        let bases = if kind == "alias" { &mut self.baseline.aliases } else { &mut self.baseline.prices };
        let Some(merged) = settle([&incoming, bases.get(name).unwrap_or(&Value::Null), local]) else {
            self.report_conflicts((kind, name), vec![String::new()], local, &incoming);
            return false;
        };
        let is_replaced = merged != local;
        bases.insert(name.to_owned(), incoming);
        is_replaced
    }

    fn add_profile(&mut self, name: &str, incoming: &JsonObject, local: Option<&JsonObject>, is_needed: bool) {
        let base = self.baseline.profiles.insert(name.to_owned(), incoming.clone());
        if local.is_none() && base.is_some() && !is_needed {
            return;
        }
        let base = base.unwrap_or_default();
        let merged = merge(Some(Section::Profiles), [Some(incoming), local.map(|_| &base), local]);
        self.report_conflicts(("profile", name), merged.conflicts, &json!(local), &json!(incoming));
        self.baseline.profiles.insert(name.to_owned(), merged.base.unwrap_or_default());
        if let Some(entry) = merged.entry.filter(|entry| Some(entry) != local) {
            self.result.document.profiles.get_or_insert_default().insert(name.to_owned(), Row::from_fields(entry));
        }
    }

    fn report_conflicts(&mut self, (kind, name): (&str, &str), paths: Vec<String>, local: &Value, incoming: &Value) {
        let change = |field: String| {
            let at = |entry: &Value| field.split_terminator('.').fold(entry, |value, name| &value[name]).clone();
            SyncChange { was: at(local), now: at(incoming), field }
        };
        if !paths.is_empty() {
            let changes = paths.into_iter().map(change).collect();
            self.result.conflicts.push(SyncStep { changes, ..step(kind, name, None) });
        }
    }
}

fn step(kind: &str, name: &str, why: Option<&str>) -> SyncStep {
    let why = why.map(str::to_owned);
    SyncStep { kind: kind.to_owned(), name: name.to_owned(), did: "same".to_owned(), why, ..SyncStep::default() }
}

/// Rejects a model that would lose a target when its targets are merged by name.
fn check_model<'a>(name: &str, table: &'a Value) -> Result<&'a JsonObject, AdminError> {
    let is_valid = |table: &&JsonObject| {
        table.get("targets").is_none_or(|list| list.as_array().is_some_and(|list| list.len() == targets(table).len()))
    };
    table.as_object().filter(is_valid).ok_or_else(|| {
        let problem = format!("Model \"{name}\" must be an object, and each of its targets needs a unique name.");
        AdminError::invalid("settings", problem)
    })
}

/// Returns the numbers above 0 and the lists of rates in a price.
fn amounts(mut price: JsonObject) -> Value {
    price.retain(|_, value| value.as_u64() > Some(0) || value.get(0).is_some_and(Value::is_object));
    price.into()
}

/// Converts a model's settings to the form that is merged. It has no secrets and no references to `deleted` models,
/// and its targets are sorted by name.
fn comparable(table: &JsonObject, deleted: &BTreeSet<String>) -> JsonObject {
    let is_deleted = |model: &Value| model.as_str().is_some_and(|model| deleted.contains(model));
    let mut model = table.clone();
    model.retain(|name, value| match (name.as_str(), value) {
        ("api_key", key) => is_secret_reference(key),
        ("larger_model", model) => !is_deleted(model),
        ("fallback", Value::Array(models)) => {
            models.retain(|model| !is_deleted(model));
            !models.is_empty()
        }
        _ => true,
    });
    if let Some(list) = model.get_mut("targets") {
        *list = targets(table).into_values().map(|target| comparable(target, deleted)).collect();
    }
    redact_table(model)
}

fn with_target_map(table: &JsonObject) -> JsonObject {
    let mut model = table.clone();
    model.entry("targets").and_modify(|list| *list = json!(targets(table)));
    model
}

fn with_target_list(table: &JsonObject) -> JsonObject {
    let mut model = table.clone();
    model
        .entry("targets")
        .and_modify(|map| *map = map.as_object().into_iter().flat_map(JsonObject::values).cloned().collect());
    model
}

/// Returns a model's targets by name. A model without a list of targets is its own target, with an empty name.
fn targets(table: &JsonObject) -> BTreeMap<&str, &JsonObject> {
    match table.get("targets").and_then(Value::as_array) {
        Some(list) => list.iter().filter_map(Value::as_object).map(|target| (target_name(target), target)).collect(),
        None => BTreeMap::from([("", table)]),
    }
}

fn target_name(target: &JsonObject) -> &str {
    target.get("name").and_then(Value::as_str).unwrap_or_default()
}
