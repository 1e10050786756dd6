//! Validates a settings document without a gateway. Everything that depends on the cluster is left to a diff.

use super::file::table_name;
use super::source::Source;
use crate::output::sanitize;
use admin_api::JsonObject;
use admin_api::models::settings_document::SettingsDocument;
use admin_shared::dollars::dollar_name;
use admin_shared::validation::{check_object, request_schema};
use gateway_config::{AddedModel, AddedModels, AllowedIps, Config, Problem, quote_toml_key};
use serde_json::{Value, json};
use std::path::Path;
use store::identity::{Scopes, SoftQuotas, ZoneName};

/// Returns one message for each problem in the document that was read from `path`.
pub(super) fn find_problems(source: &Source, path: &Path) -> Vec<String> {
    let schema = request_schema::<SettingsDocument>();
    let document = json!(source.settings);
    let mut found = Vec::new();
    found.extend(source.settings.format.is_none().then(|| format!("{}: `format = 2` is required", path.display())));
    for ((section, name), file) in &source.origins {
        let problems = match (section.as_str(), &document[section][name]) {
            ("format" | "owner", _) => check_fields(&schema, [(section.clone(), document[section].clone())]),
            ("aliases", model) => Vec::from_iter((!model.is_string()).then(|| "must be a model name".to_owned())),
            ("models", Value::Object(fields)) => check_model(name, fields.clone()),
            (_, Value::Object(fields)) => {
                let schema = &schema["properties"][section]["additionalProperties"];
                let request = fields.clone().into_iter().filter_map(|field| request_field(section, field));
                let values = fields.iter().filter_map(|(field, value)| check_value(section, field, value));
                check_fields(schema, request).into_iter().chain(values).collect()
            }
            _ => vec!["must be a table".to_owned()],
        };
        let table = if name.is_empty() { String::new() } else { table_name(section, name) + " " };
        found.extend(problems.into_iter().map(|problem| format!("{}: {table}{problem}", file.display())));
    }
    found.iter().map(|problem| sanitize(problem)).collect()
}

/// Converts the spellings that only a document allows to the field of a request, if there is one.
fn request_field(section: &str, (name, value): (String, Value)) -> Option<(String, Value)> {
    match (section, name.as_str()) {
        ("teams" | "users" | "keys", "keep") => None,
        ("teams", "member_priority") if value == "" => None,
        ("model_limits", _) => Some((name.strip_prefix("max_").unwrap_or(&name).to_owned(), value)),
        _ => Some((name, value)),
    }
}

/// Returns the problem with a value whose syntax the schema does not describe.
fn check_value(section: &str, field: &str, value: &Value) -> Option<String> {
    let items: Vec<&str> = value.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let problem = match (section, field) {
        ("keys", "scopes") => Scopes::parse(items).err()?.to_string(),
        (_, "allowed_ips") => AllowedIps::parse(&items).err()?.to_string(),
        (_, "soft_quotas") => SoftQuotas::parse(items).err()?.to_string(),
        (_, "time_zone") => ZoneName::parse(value.as_str()?).err()?.to_string(),
        _ => return None,
    };
    Some(format!("`{field}`: {problem}"))
}

fn check_fields(schema: &Value, fields: impl IntoIterator<Item = (String, Value)>) -> Vec<String> {
    let Err(error) = check_object(schema, &mut fields.into_iter().collect()) else { return Vec::new() };
    vec![match &error.nearest {
        Some(near) => {
            format!("`{}` {}; did you mean `{}`?", dollar_name(&error.field), error.problem, dollar_name(near))
        }
        None => error.to_string(),
    }]
}

fn check_model(name: &str, mut fields: JsonObject) -> Vec<String> {
    let is_override = fields.remove("over_file").is_some_and(|flag| flag == true);
    // Only a node can resolve a provider API key.
    let remove_key = |table: &mut JsonObject| table.retain(|field, value| field != "api_key" || !value.is_string());
    remove_key(&mut fields);
    let targets = fields.get_mut("targets").and_then(Value::as_array_mut);
    targets.into_iter().flatten().filter_map(Value::as_object_mut).for_each(remove_key);
    let table = format!("provider.local.{}", quote_toml_key(name));
    let build = |fields: JsonObject| {
        let models = [(name.to_owned(), AddedModel { over_file: false, fields })].into();
        Config::default().with_added_models(&AddedModels { models, ..AddedModels::default() })
    };
    // A type error does not name its setting, so each setting is parsed separately.
    let mut found = Vec::new();
    for (field, value) in &fields {
        let (_, problems) = build(JsonObject::from_iter([(field.clone(), value.clone())]));
        found.extend(problems.iter().filter(|one| one.key == table).map(|one| format!("`{field}`: {}", one.message)));
    }
    // A node's file can supply other models, the URL, and all settings of a model that the entry overrides.
    let has_url = json!(fields).to_string().contains("\"base_url\":");
    let describe = |Problem { key, message }| {
        let setting = key.strip_prefix(&table)?.trim_start_matches('.');
        let needs_node =
            is_override || message.starts_with("refers to model") || setting.ends_with("base_url") && !has_url;
        (!needs_node).then(|| format!("`{}`: {message}", if setting.is_empty() { name } else { setting }))
    };
    found.extend(build(fields).0.validate().into_iter().filter_map(describe));
    found
}
