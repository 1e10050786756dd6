//! Flattens one layer of configuration (a file, the environment or command-line flags) into individual settings.

use super::schema::Schema;
use super::{Fault, Layer, format_key, legacy_keys, syntax};
use gateway_config::nearest;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::Path;
use toml::{Table, Value};

/// One configuration key with its value and the source that set it: a file, an environment variable or a flag.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) path: Vec<String>,
    pub(super) value: Value,
    pub(super) layer: Layer,
}

/// The environment variables that start with `TOKLIGENCE_` but do not set a configuration key. They select the
/// configuration file, or configure the CLI, the example cluster or `tokligence-names`.
const RESERVED: [&str; 7] = [
    "TOKLIGENCE_ADMIN_KEY",
    "TOKLIGENCE_API_KEY",
    "TOKLIGENCE_CLUSTER_ADMIN_KEY",
    "TOKLIGENCE_ENDPOINT",
    "TOKLIGENCE_ENV",
    "TOKLIGENCE_NAMES_LISTEN",
    "TOKLIGENCE_NAMES_MODEL",
];

/// The placeholder for a model name in a key path, used when an environment variable sets a default for every model.
pub(super) const EVERY_POOL: &str = "*every*";

/// Parses `text`, the contents of the configuration file at `path`, into settings. Problems with individual keys are
/// appended to `faults`.
pub(super) fn read_file_settings(
    path: &Path,
    text: &str,
    schema: &Schema,
    faults: &mut Vec<Fault>,
) -> Result<Vec<Setting>, Fault> {
    let layer = Layer::File(path.to_owned());
    let mut settings = Vec::new();
    let mut table = text.parse::<Table>().map_err(|error| {
        let before = error.span().map_or("", |span| &text[..span.start.min(text.len())]);
        let line = before.matches('\n').count();
        let advice = syntax::suggest_fix(text.lines().nth(line).unwrap_or_default(), error.message());
        let advice = advice.map(|advice| format!("; {advice}")).unwrap_or_default();
        let message = format!("invalid TOML: {}{advice}", error.message());
        Fault { line: Some(line + 1), ..Fault::new(&layer, "", message) }
    })?;
    legacy_keys::migrate(&mut table);
    flatten(schema, &mut Vec::new(), table, &layer, &mut settings, faults);
    Ok(settings)
}

fn flatten(
    schema: &Schema,
    path: &mut Vec<String>,
    table: Table,
    layer: &Layer,
    settings: &mut Vec<Setting>,
    faults: &mut Vec<Fault>,
) {
    if table.is_empty() {
        settings.push(Setting { path: path.clone(), value: Value::Table(Table::new()), layer: layer.clone() });
    }
    for (key, value) in table {
        path.push(key.clone());
        match (schema.child(&key), value) {
            (None, Value::Table(table)) if is_in_named_table(path) && !is_typo(schema, &key) => {
                faults.push(unquoted_name_fault(path, &table, layer))
            }
            (None, _) => faults.push(unknown_key_fault(schema, path, layer)),
            (Some(Schema::Leaf(_)), Value::Table(table)) if path[0] == "aliases" => {
                faults.push(unquoted_name_fault(path, &table, layer));
            }
            (Some(child @ Schema::Table { .. }), Value::Table(table)) => {
                flatten(child, path, table, layer, settings, faults);
            }
            (Some(Schema::Table { .. }), value) if *path == legacy_keys::MODELS => {
                match legacy_keys::parse_model_names(&value) {
                    Some(models) => settings.extend(empty_model_tables(models, layer)),
                    None => faults.push(Fault::new(
                        layer,
                        format_key(path),
                        "must be a comma-separated list of model names, e.g. \"gpt-4.1,o3\"",
                    )),
                }
            }
            (Some(Schema::Table { .. }), value) => faults.push(not_a_table_fault(schema, path, &value, layer)),
            (Some(Schema::Tables(inner)), value) => {
                if check_table_array(inner, path, &value, layer, faults) {
                    settings.push(Setting { path: path.clone(), value, layer: layer.clone() });
                }
            }
            (Some(Schema::Strings), value @ (Value::String(_) | Value::Array(_))) => {
                settings.push(Setting { path: path.clone(), value, layer: layer.clone() });
            }
            (Some(Schema::Strings), _) => {
                let problem = "must be a string or an array of strings; put quotes around numbers and around claim names that \
                     contain dots";
                faults.push(Fault::new(layer, format_key(path), problem));
            }
            (Some(Schema::Leaf(default)), value) if value.same_type(default) => {
                settings.push(Setting { path: path.clone(), value, layer: layer.clone() });
            }
            (Some(Schema::Leaf(default)), value) => {
                faults.push(Fault::new(layer, format_key(path), type_mismatch(default, &value)));
            }
        }
        path.pop();
    }
}

/// Returns one empty `provider.local.NAME` table for each name in `models`. This gives the default settings to models
/// that the configuration lists only by name.
fn empty_model_tables(models: Vec<String>, layer: &Layer) -> impl Iterator<Item = Setting> {
    models.into_iter().map(|model| {
        let path = ["provider".to_owned(), "local".to_owned(), model].to_vec();
        Setting { path, value: Value::Table(Table::new()), layer: layer.clone() }
    })
}

fn unknown_key_fault(schema: &Schema, path: &[String], layer: &Layer) -> Fault {
    let key = path.last().map_or("", String::as_str);
    let message = match map_litellm_key(key).or_else(|| nearest(key, schema.keys())) {
        Some(known) => format!("unknown key; did you mean `{known}`?"),
        None => "unknown key".to_owned(),
    };
    Fault::new(layer, format_key(path), message)
}

/// Returns the gateway's configuration key for a LiteLLM configuration key, e.g. `base_url` for `api_base`, or `None`
/// if there is no known equivalent.
fn map_litellm_key(key: &str) -> Option<&'static str> {
    let names = [
        ("api_base", "base_url"),
        ("model", "upstream_model"),
        ("model_name", "upstream_model"),
        ("rpm", "max_rpm"),
        ("tpm", "max_tokens_per_min"),
        ("max_parallel_requests", "max_concurrent"),
        ("fallbacks", "fallback"),
        ("model_group_alias", "aliases"),
        ("timeout", "max_request_ms"),
        ("master_key", "admin_key"),
    ];
    names.into_iter().find(|(name, _)| *name == key).map(|(_, known)| known)
}

/// Returns whether `path` is a key directly inside a `provider.local.NAME` or `prices.NAME` table, where `NAME` is a
/// model name chosen by the user.
fn is_in_named_table(path: &[String]) -> bool {
    match path {
        [provider, local, _, _] => provider == "provider" && local == "local",
        [prices, _, _] => prices == "prices",
        _ => false,
    }
}

/// Returns whether `key` is probably a misspelling of `targets`, `rules` or `rates`.
fn is_typo(schema: &Schema, key: &str) -> bool {
    nearest(key, schema.keys()).is_some_and(|known| ["targets", "rules", "rates"].contains(&known))
}

/// Returns the error for a name, such as a model name, that contains a dot but is not quoted, so that TOML parses it as
/// nested tables. The message shows the quoted form.
fn unquoted_name_fault(path: &[String], mut table: &Table, layer: &Layer) -> Fault {
    let above = if path[0] == "provider" { 2 } else { 1 };
    let mut name = path[above..].join(".");
    while let Some((key, Value::Table(below))) = table.iter().next().filter(|_| table.len() == 1) {
        name = format!("{name}.{key}");
        table = below;
    }
    let line = if path[0] == "aliases" {
        let (rest, model) =
            table.iter().next().map_or(("", ""), |(key, model)| (key.as_str(), model.as_str().unwrap_or("..")));
        format!("\"{name}.{rest}\" = \"{model}\"")
    } else {
        format!("[{}.\"{name}\"]", path[..above].join("."))
    };
    Fault::new(layer, format_key(path), format!("a name that contains a dot must be quoted; write `{line}`"))
}

/// Returns the error for a configuration key that has a plain value where a table is expected. If the key resembles a
/// known key, the error suggests that spelling instead. A misspelled key ends up here in sections that treat any
/// unknown key as a table name.
fn not_a_table_fault(schema: &Schema, path: &[String], value: &Value, layer: &Layer) -> Fault {
    let key = path.last().map_or("", String::as_str);
    match nearest(key, schema.keys()).filter(|known| *known != key) {
        Some(_) => unknown_key_fault(schema, path, layer),
        None => Fault::new(layer, format_key(path), format!("must be a table, not {}", describe_type(value))),
    }
}

fn check_table_array(schema: &Schema, path: &[String], value: &Value, layer: &Layer, faults: &mut Vec<Fault>) -> bool {
    let before = faults.len();
    let Value::Array(tables) = value else {
        faults.push(Fault::new(
            layer,
            format_key(path),
            format!("must be an array of tables, not {}", describe_type(value)),
        ));
        return false;
    };
    for (at, table) in (1..).zip(tables) {
        for (key, value) in table.as_table().into_iter().flatten() {
            let full_key = format!("{}[{at}].{}", format_key(path), format_key(std::slice::from_ref(key)));
            match schema.child(key) {
                None => {
                    faults.push(Fault { key: full_key, ..unknown_key_fault(schema, std::slice::from_ref(key), layer) })
                }
                Some(Schema::Leaf(default)) if !value.same_type(default) => {
                    faults.push(Fault::new(layer, full_key, type_mismatch(default, value)));
                }
                Some(_) => {}
            }
        }
    }
    faults.len() == before
}

/// Returns the error message for a `value` whose type differs from the type of the setting's `default`. The message
/// suggests a fix if there is an obvious one.
fn type_mismatch(default: &Value, value: &Value) -> String {
    let unquoted = value.as_str().filter(|text| parse_env_value(text, default).is_ok_and(|value| !value.is_array()));
    let advice = match (default, value) {
        (Value::Array(_), Value::String(text)) => format!("; write `[\"{text}\"]`"),
        (Value::String(_), Value::Integer(_) | Value::Float(_) | Value::Boolean(_)) => format!("; write `\"{value}\"`"),
        _ => unquoted.map(|text| format!("; write `{}` without quotes", text.trim())).unwrap_or_default(),
    };
    format!("must be {}, not {}{advice}", describe_type(default), describe_type(value))
}

fn describe_type(value: &Value) -> &'static str {
    match value {
        Value::String(_) => "a string",
        Value::Integer(_) => "an integer",
        Value::Float(_) => "a decimal number",
        Value::Boolean(_) => "true or false",
        Value::Datetime(_) => "a date",
        Value::Array(_) => "an array",
        Value::Table(_) => "a table",
    }
}

/// Returns whether the environment variable is one that Kubernetes injects for a service named `tokligence` or
/// `tokligence-..`, such as `TOKLIGENCE_SERVICE_HOST`. Such variables must not be read as settings.
///
/// See <https://kubernetes.io/docs/concepts/services-networking/service/#environment-variables>.
fn is_service_link(name: &str, value: Option<&str>) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_number = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    match words.as_slice() {
        [.., "SERVICE", "HOST" | "PORT"] => true,
        [.., "PORT", number, "TCP" | "UDP" | "SCTP"]
        | [.., "PORT", number, "TCP" | "UDP" | "SCTP", "PROTO" | "PORT" | "ADDR"] => is_number(number),
        [.., "PORT"] => value.is_some_and(|value| ["tcp://", "udp://", "sctp://"].iter().any(|s| value.starts_with(s))),
        words => words.windows(2).any(|pair| pair == ["SERVICE", "PORT"]),
    }
}

/// Reads configuration settings from the `TOKLIGENCE_*` environment variables, and appends any errors to `faults`.
///
/// `lower_layers` contains the settings from sources with lower precedence, such as the file. They show which
/// user-chosen names (e.g. model names) exist, and which variables are referenced as secrets.
pub(super) fn read_env_settings(
    variables: &[(OsString, OsString)],
    lower_layers: &[Setting],
    schema: &Schema,
    faults: &mut Vec<Fault>,
) -> Vec<Setting> {
    let mut secrets = BTreeSet::new();
    lower_layers.iter().for_each(|setting| collect_secret_variables(&setting.value, &mut secrets));
    let ours = variables.iter().filter_map(|(name, value)| Some((name.to_str()?, value)));
    let ours = ours.filter(|(name, _)| name.starts_with("TOKLIGENCE_") && !RESERVED.contains(name));
    let ours: Vec<_> = ours.filter(|(name, _)| !secrets.contains(name)).collect();
    // With thousands of pools, generating every name would take hundreds of megabytes.
    let names = variable_names(lower_layers, schema, &|word| ours.iter().any(|(name, _)| name.contains(word)));
    let all_names = LazyCell::new(|| variable_names(lower_layers, schema, &|_| true));
    let mut settings: Vec<Setting> = Vec::new();
    for (name, value) in ours {
        if !names.contains_key(name) && is_service_link(name, value.to_str()) {
            continue;
        }
        let layer = Layer::Variable(name.to_owned());
        let Some(value) = value.to_str() else {
            faults.push(Fault::new(&layer, name, "the value is not valid UTF-8"));
            continue;
        };
        // Values that come from a file or from `echo` end with a line break.
        let value = value.trim_end_matches(['\r', '\n']);
        let Some(paths) = names.get(name) else {
            faults.push(unknown_variable_fault(&layer, name, all_names.keys()));
            continue;
        };
        if paths.iter().any(|path| *path == legacy_keys::MODELS) {
            settings.extend(
                legacy_keys::parse_model_names(&Value::from(value))
                    .into_iter()
                    .flat_map(|all| empty_model_tables(all, &layer)),
            );
            continue;
        }
        match parse_variable(name, value, &layer, paths, schema) {
            Ok(setting) => {
                if let Some(other) = settings.iter().find(|other| other.path == setting.path) {
                    let message = format!("conflicts with {}, which sets the same key", other.layer);
                    faults.push(Fault::new(&layer, format_key(&setting.path), message));
                } else {
                    settings.push(setting);
                }
            }
            Err(fault) => faults.push(fault),
        }
    }
    settings
}

/// Adds the name of every environment variable that `value` refers to as `env:NAME`, at any depth, to `names`.
fn collect_secret_variables<'a>(value: &'a Value, names: &mut BTreeSet<&'a str>) {
    match value {
        Value::String(text) => names.extend(text.strip_prefix("env:")),
        Value::Array(items) => items.iter().for_each(|item| collect_secret_variables(item, names)),
        Value::Table(table) => table.values().for_each(|item| collect_secret_variables(item, names)),
        _ => {}
    }
}

fn unknown_variable_fault<'a>(layer: &Layer, name: &str, names: impl Iterator<Item = &'a String>) -> Fault {
    let message = match nearest(name, names.map(String::as_str)) {
        Some(known) => format!("unknown variable; did you mean `{known}`?"),
        None => "unknown variable".to_owned(),
    };
    Fault::new(layer, name, message)
}

fn parse_variable(
    name: &str,
    value: &str,
    layer: &Layer,
    paths: &BTreeSet<Vec<String>>,
    schema: &Schema,
) -> Result<Setting, Fault> {
    let mut paths = paths.iter();
    let path = paths.next().expect("a name is listed with its first path");
    if let Some(other) = paths.next() {
        let message = format!("is ambiguous because it could refer to {} or {}", format_key(path), format_key(other));
        return Err(Fault::new(layer, name, message));
    }
    let default = path.iter().try_fold(schema, |schema, key| schema.child(key));
    let value = match default {
        Some(Schema::Leaf(default)) => parse_env_value(value, default),
        _ => parse_array(value),
    };
    let value = value.map_err(|message| Fault::new(layer, format_key(path), message))?;
    Ok(Setting { path: path.clone(), value, layer: layer.clone() })
}

/// Maps each possible environment variable name to the configuration key paths that it sets. A name that maps to
/// several paths is ambiguous.
///
/// A table with a user-chosen name, such as a model's table, is included only if `is_named` accepts that name in
/// environment variable case.
fn variable_names(
    lower_layers: &[Setting],
    schema: &Schema,
    is_named: &dyn Fn(&str) -> bool,
) -> BTreeMap<String, BTreeSet<Vec<String>>> {
    let free = |table: &[String]| -> Vec<String> {
        let names = lower_layers.iter().filter(|setting| setting.path.starts_with(table)).filter_map(|setting| {
            let name = setting.path.get(table.len())?;
            let free = table.first().is_some_and(|first| first == "aliases" || first == "secrets")
                || table == ["traces", "headers"]
                || setting.path.len() > table.len() + 1
                || setting.value.is_table();
            free.then_some(name)
        });
        let names = names.collect::<BTreeSet<_>>().into_iter();
        names.filter(|name| is_named(&to_env_case(name))).cloned().collect()
    };
    let mut names: BTreeMap<String, BTreeSet<Vec<String>>> = BTreeMap::new();
    let mut leaves = schema.leaf_paths(&free);
    let pool = schema.child("provider").and_then(|provider| provider.child("local")).and_then(|l| l.child(EVERY_POOL));
    for key in pool.iter().flat_map(|pool| pool.keys()).filter(|key| key.starts_with("max_")) {
        leaves.push(["provider", "local", EVERY_POOL, key].map(str::to_owned).to_vec());
    }
    leaves.push(legacy_keys::MODELS.map(str::to_owned).to_vec());
    for ([section, key], current_path) in legacy_keys::KEYS {
        let path: Vec<String> = current_path.iter().map(|&word| word.to_owned()).collect();
        for join in ["__", "_"] {
            let name = [section, key].map(to_env_case).join(join);
            names.entry(format!("TOKLIGENCE_{name}")).or_default().insert(path.clone());
        }
    }
    for path in leaves {
        let words = path.iter().filter(|word| *word != EVERY_POOL).map(|word| to_env_case(word)).collect::<Vec<_>>();
        let Some((key, sections)) = words.split_last() else { continue };
        let mut forms = vec![words.join("__"), format!("{}__{key}", sections.join("_")), words.join("_")];
        if path[0] == "scheduling" {
            forms.push(format!("SCHEDULER_{key}"));
        }
        for form in forms {
            names.entry(format!("TOKLIGENCE_{form}")).or_default().insert(path.clone());
        }
    }
    names
}

fn to_env_case(word: &str) -> String {
    word.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' }).collect()
}

fn parse_env_value(text: &str, default: &Value) -> Result<Value, String> {
    match default {
        Value::Integer(_) => {
            text.trim().parse().map(Value::Integer).map_err(|_| format!("must be an integer, not `{text}`"))
        }
        Value::Boolean(_) => match text.trim().to_ascii_lowercase().as_str() {
            "true" | "1" => Ok(Value::Boolean(true)),
            "false" | "0" => Ok(Value::Boolean(false)),
            _ => Err(format!("must be true or false, not `{text}`")),
        },
        Value::Array(_) => parse_array(text),
        _ => Ok(Value::String(text.to_owned())),
    }
}

/// Parses a TOML array or a comma-separated list of strings.
fn parse_array(text: &str) -> Result<Value, String> {
    if text.trim_start().starts_with('[') {
        let mut table: Table =
            format!("it = {text}").parse().map_err(|_| format!("must be a TOML array, not `{text}`"))?;
        return table.remove("it").ok_or_else(|| "must be an array".to_owned());
    }
    let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
    Ok(Value::Array(items.map(|item| Value::String(item.to_owned())).collect()))
}
