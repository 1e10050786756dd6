//! Converts a settings document to and from its TOML file.

use crate::failure::Failure;
use admin_api::JsonObject;
use admin_api::models::settings_document::SettingsDocument;
use serde_json::{Value, json};
use std::path::Path;

/// Reads the text of a settings file, or of standard input if `path` is `-`.
pub(super) fn read(path: &Path) -> Result<String, Failure> {
    let text = if path.as_os_str() == "-" { crate::read_stdin() } else { base::text_file::read(path) };
    text.map_err(|error| Failure::rejected(format!("Cannot read {}: {error}.", path.display())))
}

/// Parses a TOML file of cluster settings. Fails if the file has any section that is not cluster-wide, because such
/// sections belong in a node's own configuration file.
pub(super) fn parse(text: &str) -> Result<SettingsDocument, String> {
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
    serde_json::from_value(all.into()).map_err(|error| error.to_string())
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
        other => json!(other),
    }
}

/// Formats a settings document as TOML. Empty sections are included, because an omitted section is not applied.
pub(super) fn to_toml(document: &JsonObject) -> Result<String, Failure> {
    let mut file = document.clone();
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
        });
        let text = to_toml(document.as_object().unwrap()).unwrap();
        assert_eq!(json!(parse(&text).unwrap()), document, "{text}");
    }

    #[test]
    fn unknown_sections_are_reported() {
        for (text, section) in [("[node]\nid = 1", "node"), ("[models.a]", "models"), ("[provider.x]", "provider.x")] {
            assert!(parse(text).unwrap_err().starts_with(&format!("`{section}` is not a section")), "{text}");
        }
    }
}
