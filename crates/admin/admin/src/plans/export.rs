//! `GET /api/v1/admin/config/settings`: exports the settings of the cluster as one document.

use super::entries::{Place, Section, Settings, to_object};
use super::ownership::Ownership;
use super::references::{dependencies, referrers};
use super::{coverage, drift, snapshot};
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::models::config_plans::{ExportSettingsQuery, SettingsExport};
use admin_api::models::settings_document::FORMAT;
use axum::extract::State;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) async fn export_settings(
    State(admin): State<Admin>,
    input: Input<ExportSettingsQuery>,
) -> Outcome<SettingsExport> {
    let ExportSettingsQuery { people } = input.query()?;
    let models = super::exported_models(&admin).await;
    let current = snapshot::read(&admin).await?;
    let needed = needed_people(&current, &models.models, &Ownership::read(&admin).await?);
    let mut document = to_object(&json!({ "format": FORMAT, "models": models.models, "aliases": models.aliases }));
    for section in Section::ALL {
        let entries = current.entries(section).filter(|(name, entry)| {
            !entry.is_automatic && (people || !entry.is_personal || needed.contains(&(section, (*name).clone())))
        });
        let entries = entries.map(|(name, entry)| {
            let mut fields = snapshot::redacted(section, &entry.fields);
            // A file with these settings would undo the directory's later changes.
            fields.retain(|field, _| people || !entry.directory_fields.contains(&field.as_str()));
            (name.clone(), Value::from(fields))
        });
        document.insert(section.name().to_owned(), entries.collect());
    }
    let mut omitted_keys = drift::replaced_keys(&admin);
    omitted_keys.extend(super::omitted_keys(&admin.app.pools.served_config().added));
    let mut not_included = coverage::not_included();
    not_included.extend((!people).then(|| "personal API keys and users from SSO or SCIM (see `--people`)".to_owned()));
    Ok(Reply::ok(&SettingsExport {
        version: models.version,
        settings: serde_json::from_value(document.into()).map_err(|_| AdminError::Internal)?,
        omitted_keys: omitted_keys.into_iter().collect(),
        not_included,
    }))
}

/// Returns the users and keys that an export needs even if they are personal: other settings refer to them, applying
/// the export would prune them, or a diff would report them as unmanaged admins.
fn needed_people(current: &Settings, models: &BTreeMap<String, JsonObject>, ownership: &Ownership) -> BTreeSet<Place> {
    let mut needed: BTreeSet<Place> = referrers(current).into_iter().map(|(place, _)| place).collect();
    let rules = models.values().filter_map(|model| model.get("rules")?.as_array()).flatten();
    let keys = rules.filter_map(|rule| rule["keys"].as_array()).flatten().filter_map(Value::as_str);
    needed.extend(keys.map(|key| (Section::Keys, key.to_owned())));
    for section in [Section::Keys, Section::Users] {
        for (name, entry) in current.entries(section).filter(|(_, entry)| !entry.is_automatic) {
            let place = (section, name.clone());
            let is_admin =
                drift::admin_behind(current, section, entry).is_some() && !entry.directory_fields.contains(&"role");
            if is_admin || needed.contains(&place) || ownership.is_managed(section, name, entry) {
                needed.insert(place);
                needed.extend(dependencies(&entry.fields).map(|(section, name)| (section, name.to_owned())));
            }
        }
    }
    needed
}
