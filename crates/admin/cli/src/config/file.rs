//! Converts a settings document to and from its TOML file.

use crate::failure::Failure;
use admin_api::JsonObject;
use admin_api::models::settings_document::SettingsDocument;
use admin_shared::dollars;
use serde_json::{Value, json};

/// The sections whose amounts are in nano-USD in the API, and in dollars in a file.
const MONEY_SECTIONS: [&str; 6] = ["profiles", "teams", "users", "keys", "prices", "time_rules"];

/// Parses a TOML file of cluster settings. Fails if the file has any section that is not cluster-wide, because such
/// sections belong in a node's own configuration file.
pub(super) fn parse(text: &str) -> Result<JsonObject, String> {
    let table: toml::Table = toml::from_str(text).map_err(|error| gateway_config::redact::text(&error.to_string()))?;
    let mut all = to_object(table);
    // Models have the same section as in a node's configuration file.
    let mut unknown = Vec::from_iter(all.remove("models").map(|_| "models".to_owned()));
    match all.remove("provider") {
        None => {}
        Some(Value::Object(mut provider)) => {
            all.extend(provider.remove("local").map(|models| ("models".to_owned(), models)));
            unknown.extend(provider.keys().map(|name| format!("provider.{name}")));
        }
        Some(_) => return Err("`provider` must be a table".to_owned()),
    }
    for (name, section) in &all {
        let Ok(document) = serde_json::from_value::<SettingsDocument>(json!({ name: section })) else {
            return Err(match name.as_str() {
                "format" => "`format` must be a number".to_owned(),
                "owner" => "`owner` must be a string".to_owned(),
                "models" => "`provider.local` must be a table".to_owned(),
                "aliases" => "`aliases` must be a table".to_owned(),
                _ => format!("each entry in `{name}` must be a table"),
            });
        };
        unknown.extend(json!(document).get(name).is_none().then(|| name.clone()));
    }
    if !unknown.is_empty() {
        return Err(format!(
            "`{}` is not a section that this command can apply. Only the cluster-wide sections that \
             `gateway config export` prints are supported. To change a node's own settings, edit that node's \
             configuration file",
            unknown.join("`, `")
        ));
    }
    for (section, entries) in all.iter_mut().filter(|(section, _)| MONEY_SECTIONS.contains(&section.as_str())) {
        for (name, entry) in entries.as_object_mut().into_iter().flatten() {
            let fields = entry.as_object().map(dollars::to_nano).transpose();
            *entry = fields.map_err(|error| format!("in {}, {error}", table_name(section, name)))?.into();
        }
    }
    for section in ["profiles", "teams", "users", "keys"] {
        let mut entries = all.get(section).and_then(Value::as_object).into_iter().flatten();
        if let Some((name, limit)) = entries.find_map(|(name, entry)| Some((name, find_zero_limit(entry)?))) {
            return Err(format!(
                "in {}, `{}` cannot be 0. For no limit, omit the line. To block requests, set `suspended = true` on \
                 the key, user or team",
                table_name(section, name),
                dollars::dollar_name(limit)
            ));
        }
    }
    Ok(all)
}

/// Returns a limit of an entry that is 0, which the API would read as unlimited.
fn find_zero_limit(entry: &Value) -> Option<&'static str> {
    let is_zero = |value: &Value| *value == 0 || value.as_str().is_some_and(|text| text.parse() == Ok(0_u64));
    let own = admin_api::Limits::NAMES.iter().copied().find(|name| is_zero(&entry[name]));
    own.or_else(|| entry["model_quotas"].as_array()?.iter().find_map(find_zero_limit))
}

/// Returns the header of an entry's table, e.g. `[teams.legal]`.
pub(super) fn table_name(section: &str, name: &str) -> String {
    let section = if section == "models" { "provider.local" } else { section };
    crate::output::sanitize(&format!("[{section}.{}]", gateway_config::quote_toml_key(name)))
}

fn to_object(table: toml::Table) -> JsonObject {
    table.into_iter().map(|(key, value)| (key, to_json(value))).collect()
}

/// Converts a TOML value to JSON. A date or time becomes the string that the admin API expects.
fn to_json(value: toml::Value) -> Value {
    match value {
        toml::Value::Table(table) => to_object(table).into(),
        toml::Value::Array(items) => items.into_iter().map(to_json).collect(),
        toml::Value::Datetime(time) => {
            let text = time.to_string();
            // The hours of a schedule have no seconds.
            let minutes = text.strip_suffix(":00").filter(|minutes| minutes.len() == "HH:MM".len());
            minutes.unwrap_or(&text).into()
        }
        // JSON would turn `nan` and `inf` into null, which means that the setting is omitted.
        toml::Value::Float(number) if !number.is_finite() => number.to_string().into(),
        other => json!(other),
    }
}

/// Formats a settings document as TOML, with amounts in dollars.
pub(super) fn to_toml(document: &JsonObject) -> Result<String, Failure> {
    let mut file = document.clone();
    for (_, entries) in file.iter_mut().filter(|(section, _)| MONEY_SECTIONS.contains(&section.as_str())) {
        *entries = dollars::to_dollars(entries);
    }
    let models = file.remove("models").filter(|models| models.as_object().is_some_and(|models| !models.is_empty()));
    file.extend(models.map(|models| ("provider".to_owned(), json!({ "local": models }))));
    toml::to_string_pretty(&file).map_err(|error| Failure::unexpected_response(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_round_trips_with_its_empty_sections() {
        let models = json!({ "gpt-5.1": { "base_url": "http://a/v1", "targets": [{ "name": "east", "weight": 2 }] } });
        let document = json!({
            "format": 2, "models": models, "aliases": { "best": "gpt-5.1" },
            "teams": { "search": { "rps": 5 }, "plain": {} }, "profiles": {},
            "keys": { "budget_usd": { "budget_nano_usd": 12_500_000_001_u64 } },
            "prices": { "m": { "input_nano_usd_per_1k": 75_000, "output_nano_usd_per_1k": 1 } },
            "mcp_servers": { "wiki": { "budget_usd": "5" } },
        });
        let text = to_toml(document.as_object().unwrap()).unwrap();
        assert!(text.contains("= 12.500000001\n") && text.contains("input_usd_per_million = 0.075\n"), "{text}");
        assert_eq!(json!(parse(&text).unwrap()), document, "{text}");
    }

    #[test]
    fn unknown_sections_are_reported() {
        for (text, section) in [("[node]\nid = 1", "node"), ("[models.a]", "models"), ("[provider.x]", "provider.x")] {
            assert!(parse(text).unwrap_err().starts_with(&format!("`{section}` is not a section")), "{text}");
        }
    }
}
