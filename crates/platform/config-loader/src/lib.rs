//! Loads a node's configuration. In increasing precedence, the layers are the defaults, `config/<env>/gateway.toml`,
//! the environment, and a few command-line flags.
//!
//! This is the only crate that reads configuration. Each crate's configuration struct is plain data. This crate
//! finds, merges and validates the values, and reports all problems together, each with its layer.

mod certificates;
mod file_args;
mod ignored_files;
mod layer;
mod legacy_keys;
mod line_index;
mod schema;
mod store_urls;
mod syntax;
mod unexpanded_values;

pub use certificates::check as check_certificates;
pub use file_args::FileArgs;
pub use store_urls::{database_address, redis_address};

use gateway_config::{CloudVariables, Secret};
use layer::Setting;
pub use line_index::LineIndex;
use schema::Schema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};
use toml::{Table, Value};
use tracing_subscriber::EnvFilter;

/// The commented default configuration file that `gatewayd config default` prints.
pub const DEFAULT_FILE: &str = include_str!("../config/default.toml");

/// The dev mode configuration, used when the working directory has no configuration file.
pub const DEV_FILE: &str = include_str!("../config/dev/gateway.toml");

/// The complete configuration of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// The settings of the node and its cluster.
    #[serde(flatten)]
    pub raft: raft::config::Config,
    /// The gateway settings.
    #[serde(flatten)]
    pub api: gateway_config::Config,
    /// The settings for logging to standard error.
    pub log: Log,
    /// The `[marketplace]` section, a shorter way to enable or disable `provider.marketplace`.
    pub marketplace: Marketplace,
}

/// The `[log]` section, which configures logging to standard error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// The format of log lines.
    pub format: LogFormat,
    /// The log filter, in `RUST_LOG` syntax. `RUST_LOG` takes precedence if it is set.
    pub level: String,
}

impl Default for Log {
    fn default() -> Self {
        Self { format: LogFormat::Json, level: "info,openraft=warn,sqlx=warn".into() }
    }
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// One JSON object per line.
    #[default]
    Json,
    /// Human-readable lines.
    Human,
}

/// The `[marketplace]` section, a shorthand for `provider.marketplace.enabled`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Marketplace {
    /// Whether this gateway participates in the marketplace.
    pub enabled: bool,
    /// Whether to enable the marketplace, provided that this gateway has a marketplace account. If there is no account,
    /// setting this key only causes a warning, whereas setting `enabled` prevents the node from starting.
    pub marketplace_enabled: bool,
    /// Whether this gateway may sell capacity on the marketplace. If `false`, nothing is sold, even for models that are
    /// published.
    pub enable_provider: bool,
}

impl Default for Marketplace {
    fn default() -> Self {
        Self { enabled: false, marketplace_enabled: false, enable_provider: true }
    }
}

/// The source of a configuration value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layer {
    /// The built-in default.
    Default,
    /// A configuration file.
    File(PathBuf),
    /// An environment variable.
    Variable(String),
    /// A command-line flag.
    Flag(&'static str),
}

impl fmt::Display for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Layer::Default => f.write_str("default"),
            Layer::File(path) => write!(f, "{}", path.display()),
            Layer::Variable(name) => write!(f, "environment variable {name}"),
            Layer::Flag(flag) => write!(f, "flag {flag}"),
        }
    }
}

/// An error or warning about the configuration, with the source (file, environment variable or flag) and the key that
/// caused it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The source of the value.
    pub layer: Layer,
    /// The line number, if the value comes from a file.
    pub line: Option<usize>,
    /// The key, including its section. Empty if the problem concerns the whole file.
    pub key: String,
    /// A description of the problem.
    pub message: String,
}

impl Fault {
    /// Creates a configuration error or warning without a line number. Secrets in `message` are redacted.
    pub fn new(layer: &Layer, key: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            layer: layer.clone(),
            line: None,
            key: key.into(),
            message: gateway_config::redact::text(&message.into()),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.layer)?;
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        match &self.layer {
            Layer::Variable(name) if *name == self.key => f.write_str(&self.message),
            _ if self.key.is_empty() => f.write_str(&self.message),
            _ => write!(f, "{}: {}", self.key, self.message),
        }
    }
}

/// The sources from which a configuration is loaded. Flags override environment variables, which override the file.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The configuration file as `(path, contents)`, if there is one. The path is used in error messages.
    pub file: Option<(PathBuf, String)>,
    /// The environment variables. Those that start with `TOKLIGENCE_` set configuration keys. The standard variables of
    /// providers and clouds, such as `AWS_REGION`, supply values that the configuration omits.
    pub environment: Vec<(OsString, OsString)>,
    /// The command-line flags, each as (flag name, key, value).
    pub flags: Vec<(&'static str, &'static str, String)>,
}

/// A validated configuration.
#[derive(Clone, Debug)]
pub struct LoadedConfig {
    /// The merged configuration values.
    pub config: Config,
    /// The source of each key that was set explicitly.
    pub origin: BTreeMap<String, Layer>,
    /// The line numbers of the keys in the file.
    pub lines: LineIndex,
    /// The warnings about files that are not read, and values that look like references but are not expanded.
    unused: Vec<Fault>,
}

impl LoadedConfig {
    /// Returns warnings about settings that are valid but probably unintended.
    pub fn warnings(&self) -> Vec<Fault> {
        let is_without_account =
            self.config.marketplace.marketplace_enabled && !self.config.api.provider.marketplace.enabled;
        let no_account = is_without_account.then(|| {
            let message =
                "the marketplace is inactive because this gateway has no account; run `gateway marketplace enable` to \
                 create one";
            base::Problem::new("marketplace.marketplace_enabled", message)
        });
        let advice = self.config.api.warnings().into_iter().chain(no_account);
        let mut warnings = add_line_numbers(advice.map(|problem| self.locate_problem(problem)).collect(), &self.lines);
        warnings.extend(self.ignored_settings());
        warnings
    }

    /// Returns the warnings about settings that do not take effect as written. Unlike the other warnings, they also
    /// hold for a running node, which can serve models that are not in the file.
    pub fn ignored_settings(&self) -> Vec<Fault> {
        let ignored = self.config.api.ignored_settings().into_iter().map(|problem| self.locate_problem(problem));
        add_line_numbers(ignored.chain(self.unused.iter().cloned()).collect(), &self.lines)
    }

    fn locate_problem(&self, problem: base::Problem) -> Fault {
        Fault::new(&source_layer(&self.origin, &problem.key), problem.key, problem.message)
    }
}

/// Merges the defaults, the file, the environment variables and the flags in `sources`, and validates the result.
///
/// # Errors
/// Returns an error if any source is invalid. The error lists every problem.
pub fn load(sources: &Sources) -> Result<LoadedConfig, Vec<Fault>> {
    load_with(sources, |_| Ok(()))
}

/// Merges the configuration `sources`, lets `prepare` fill in values that no source sets, and validates the result.
///
/// # Errors
/// Returns an error if any source is invalid or `prepare` fails. The error lists every problem.
pub fn load_with(
    sources: &Sources,
    prepare: impl FnOnce(&mut Config) -> Result<(), Fault>,
) -> Result<LoadedConfig, Vec<Fault>> {
    load_with_origin(sources, |config, _| prepare(config))
}

/// Loads the configuration like [`load_with`], but `prepare` also receives the source (file, environment variable or
/// flag) of every key that was set explicitly.
pub fn load_with_origin(
    sources: &Sources,
    prepare: impl FnOnce(&mut Config, &BTreeMap<String, Layer>) -> Result<(), Fault>,
) -> Result<LoadedConfig, Vec<Fault>> {
    let schema = Schema::for_config();
    let mut faults = Vec::new();
    let mut settings = Vec::new();
    if let Some((path, text)) = &sources.file {
        // If the file cannot be parsed, no further problems can be determined.
        settings = layer::read_file_settings(path, text, &schema, &mut faults).map_err(|fault| vec![fault])?;
    }
    let variables = layer::read_env_settings(&sources.environment, &settings, &schema, &mut faults);
    settings.extend(variables);
    for (flag, key, value) in &sources.flags {
        let path = key.split('.').map(str::to_owned).collect();
        settings.push(Setting { path, value: Value::String(value.clone()), layer: Layer::Flag(flag) });
    }
    settings.retain(|setting| match validate_setting(setting) {
        Ok(()) => true,
        Err(fault) => {
            faults.push(fault);
            false
        }
    });
    settings.iter().for_each(|setting| allow_secret_commands(&setting.value));
    let mut unused = unexpanded_values::find(&settings);
    unused.extend(sources.file.iter().flat_map(|(path, _)| ignored_files::find(path)));
    let explicit_targets = targets_with_dialect(&settings);
    let (mut config, origin) = merge(settings);
    faults.extend(prepare(&mut config, &origin).err());
    resolve_marketplace_enabled(&mut config, &origin);
    let has_explicit_dialect = |label: &str, target: Option<&str>| {
        let key = |name: &str| format_key(&["provider", "local", label, name].map(str::to_owned));
        match target {
            Some(name) => explicit_targets.get(&key("targets")).is_some_and(|all| all.iter().any(|one| one == name)),
            None => origin.contains_key(&key("dialect")),
        }
    };
    let variable = |name: &str| {
        let found = sources.environment.iter().find(|(known, value)| known == name && !value.is_empty());
        found.map(|(_, value)| value.to_string_lossy().into_owned())
    };
    config.api.provider.local.infer_vendors(has_explicit_dialect, variable);
    config.api.apply_cloud_variables(CloudVariables::from_env(&sources.environment));
    for problem in config.raft.validate().into_iter().chain(config.api.validate()).chain(node_problems(&config)) {
        faults.push(Fault::new(&source_layer(&origin, &problem.key), problem.key, problem.message));
    }
    let lines = sources.file.as_ref().map(|(_, text)| LineIndex::new(text)).unwrap_or_default();
    if faults.is_empty() {
        Ok(LoadedConfig { config, origin, lines, unused })
    } else {
        Err(add_line_numbers(faults, &lines))
    }
}

/// Returns the names of the targets that set `dialect`, by the key of their `targets` setting.
fn targets_with_dialect(settings: &[Setting]) -> BTreeMap<String, Vec<String>> {
    let lists = settings.iter().filter(|setting| setting.path.last().is_some_and(|key| key == "targets"));
    let names = lists.filter_map(|setting| {
        let explicit = setting.value.as_array()?.iter().filter(|target| target.get("dialect").is_some());
        let names = explicit.filter_map(|target| Some(target.get("name")?.as_str()?.to_owned()));
        Some((format_key(&setting.path), names.collect()))
    });
    names.collect()
}

/// Adds every secret command that appears in `value` to the allowlist of commands that may be run to obtain a secret.
/// Commands that are not in the configuration cannot be run.
fn allow_secret_commands(value: &Value) {
    match value {
        Value::String(text) => Secret::allow_command(text),
        Value::Array(all) => all.iter().for_each(allow_secret_commands),
        Value::Table(table) => table.iter().for_each(|(_, value)| allow_secret_commands(value)),
        _ => {}
    }
}

/// Sets `provider.marketplace.enabled` from whichever of the three keys that can enable the marketplace has the highest
/// precedence. A flag overrides an environment variable, which overrides the file. Within one source,
/// `provider.marketplace.enabled` itself wins.
fn resolve_marketplace_enabled(config: &mut Config, origin: &BTreeMap<String, Layer>) {
    let precedence = |key: &str| match origin.get(key) {
        None | Some(Layer::Default) => 0,
        Some(Layer::File(_)) => 1,
        Some(Layer::Variable(_)) => 2,
        Some(Layer::Flag(_)) => 3,
    };
    let short = &config.marketplace;
    let market = &mut config.api.provider.marketplace;
    let has_account = !market.api_key.is_empty() || !market.consent.is_empty();
    let switches = [
        ("provider.marketplace.enabled", market.enabled),
        ("marketplace.enabled", short.enabled),
        ("marketplace.marketplace_enabled", short.marketplace_enabled && has_account),
    ];
    // `max_by_key` returns the last maximum, so reverse the order to get the first.
    let winner = switches.into_iter().rev().max_by_key(|(key, _)| precedence(key));
    market.enabled = winner.is_some_and(|(_, is_on)| is_on);
    market.sells = short.enable_provider;
}

/// Adds line numbers to the faults that come from the file.
fn add_line_numbers(mut faults: Vec<Fault>, lines: &LineIndex) -> Vec<Fault> {
    if faults.iter().any(|fault| matches!(fault.layer, Layer::File(_))) {
        let lines = lines.key_lines();
        for fault in faults.iter_mut().filter(|fault| matches!(fault.layer, Layer::File(_))) {
            fault.line = line_index::find_line(&lines, &fault.key);
        }
    }
    faults
}

/// Finds and reads the configuration file. `--config` specifies the file or its directory, and the default is
/// `config/<env>/gateway.toml`.
pub fn find_file(config: Option<&Path>, env: &str) -> Result<(PathBuf, String), Fault> {
    let path = match config {
        None => config_path(&Path::new("config").join(env)),
        Some(dir) if dir.is_dir() => {
            let of_env = config_path(&dir.join(env));
            if of_env.exists() { of_env } else { config_path(dir) }
        }
        Some(file) => file.to_owned(),
    };
    let file_fault = |message: String| Fault::new(&Layer::File(path.clone()), "", message);
    let bytes = std::fs::read(&path).map_err(|cause| {
        let advice = if config.is_none() { "; use --config to specify the configuration file" } else { "" };
        file_fault(format!("failed to read the file: {cause}{advice}"))
    })?;
    let text = base::text_file::decode(&bytes).map_err(|cause| file_fault(cause.to_string()))?;
    Ok((path, text))
}

/// Returns the path of `gateway.toml` in `folder`, or of the legacy `gateway.ini` if only that file exists.
fn config_path(folder: &Path) -> PathBuf {
    let toml_path = folder.join("gateway.toml");
    let first = folder.join("gateway.ini");
    if !toml_path.exists() && first.exists() { first } else { toml_path }
}

/// Checks that a setting's value can be deserialized into the configuration.
///
/// A value of the right type can still be invalid, such as an unknown policy name. Each setting is therefore
/// deserialized alone on top of the defaults, so that every such problem is found and attributed to its key.
fn validate_setting(setting: &Setting) -> Result<(), Fault> {
    if let Value::Array(tables) = &setting.value {
        for (at, table) in (1..).zip(tables) {
            for (key, value) in table.as_table().into_iter().flatten() {
                let only = Value::Array(vec![Value::Table(Table::from_iter([(key.clone(), value.clone())]))]);
                let alone = Setting { value: only, ..setting.clone() };
                let full_key = format!("{}[{at}].{}", format_key(&setting.path), format_key(std::slice::from_ref(key)));
                try_deserialize(&alone).map_err(|message| Fault::new(&setting.layer, full_key, message))?;
            }
        }
    }
    try_deserialize(setting).map_err(|message| Fault::new(&setting.layer, format_key(&setting.path), message))
}

fn try_deserialize(setting: &Setting) -> Result<(), String> {
    let mut alone = Table::new();
    let mut setting = setting.clone();
    for name in setting.path.iter_mut().filter(|name| *name == layer::EVERY_POOL) {
        *name = "pool".to_owned();
    }
    insert_at_path(&mut alone, &setting.path, setting.value.clone());
    match alone.try_into::<Config>() {
        Ok(_) => Ok(()),
        Err(error) => Err(error.message().trim().to_owned()),
    }
}

fn merge(settings: Vec<Setting>) -> (Config, BTreeMap<String, Layer>) {
    let mut tree = Table::new();
    let mut origin = BTreeMap::new();
    let (of_every_pool, settings): (Vec<_>, Vec<_>) =
        settings.into_iter().partition(|setting| setting.path.get(2).is_some_and(|name| name == layer::EVERY_POOL));
    for setting in settings {
        origin.insert(format_key(&setting.path), setting.layer);
        insert_at_path(&mut tree, &setting.path, setting.value);
    }
    let pools = tree.get_mut("provider").and_then(|provider| provider.get_mut("local")).and_then(Value::as_table_mut);
    for (label, pool) in pools.into_iter().flatten() {
        let Value::Table(pool) = pool else { continue };
        for setting in &of_every_pool {
            let key = &setting.path[3];
            if !pool.contains_key(key) && !other_rate_key(key).is_some_and(|other| pool.contains_key(other)) {
                pool.insert(key.clone(), setting.value.clone());
                let path = ["provider", "local", label, key].map(str::to_owned);
                origin.insert(format_key(&path), setting.layer.clone());
            }
        }
    }
    (tree.try_into().expect("each setting was read alone before"), origin)
}

/// Returns the per-minute key for a per-second rate limit key and vice versa, e.g. `max_rpm` for `max_rps`. A model can
/// set only one key of each pair.
fn other_rate_key(key: &str) -> Option<&'static str> {
    match key {
        "max_rps" => Some("max_rpm"),
        "max_rpm" => Some("max_rps"),
        "max_tokens_per_sec" => Some("max_tokens_per_min"),
        "max_tokens_per_min" => Some("max_tokens_per_sec"),
        _ => None,
    }
}

fn node_problems(config: &Config) -> Vec<base::Problem> {
    let mut problems = store::time_rules::check(&config.api);
    if let Err(cause) = EnvFilter::builder().parse(&config.log.level) {
        let message = format!("`{}` is not a valid log filter (e.g. `info,api=debug`): {cause}", config.log.level);
        problems.push(base::Problem::new("log.level", message));
    }
    problems
}

fn insert_at_path(tree: &mut Table, path: &[String], value: Value) {
    match path {
        [] => {}
        [key] => match tree.get(key) {
            Some(Value::Table(_)) if value.as_table().is_some_and(Table::is_empty) => {}
            _ => {
                tree.insert(key.clone(), value);
            }
        },
        [key, rest @ ..] => {
            let below = tree.entry(key.clone()).or_insert_with(|| Value::Table(Table::new()));
            if let Value::Table(table) = below {
                insert_at_path(table, rest, value);
            }
        }
    }
}

/// Returns the source (file, environment variable or flag) that set the key `full`. For a table, returns the source of
/// the first key that is set in the table.
fn source_layer(origin: &BTreeMap<String, Layer>, full: &str) -> Layer {
    // An array of tables is set as a whole.
    let key = [".targets[", ".rules[", ".rates[", ".set[", ".publish["]
        .iter()
        .find_map(|array| full.find(array).map(|at| &full[..at + array.len() - 1]));
    let key = key.unwrap_or(full);
    let table = key.rsplit_once('.').map_or(key, |(table, _)| table);
    let within = |set: &str, table: &str| set.strip_prefix(table).is_some_and(|rest| rest.starts_with('.'));
    let is_named = ["provider.local.", "time_rules."].iter().any(|section| table.starts_with(section));
    let in_pool = |set: &str| is_named && (set == table || within(set, table));
    let found = origin.get(key).or_else(|| {
        let mut set = origin.iter();
        set.find(|(set, _)| within(set, key) || in_pool(set)).map(|(_, layer)| layer)
    });
    found.cloned().unwrap_or(Layer::Default)
}

/// Formats a path as a TOML key, with quotes where needed.
fn format_key(path: &[String]) -> String {
    let words = path.iter().map(|word| {
        let bare = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
        if bare { word.clone() } else { format!("\"{word}\"") }
    });
    words.collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests;
