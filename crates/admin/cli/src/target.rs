//! `gateway model target`: manages a model's targets and their provider API keys while the gateway is running.

use super::failure::Failure;
use super::model::{self, UpstreamArgs};
use super::output::{table, text_cell};
use super::{Context, circuit};
use admin_api::models::definitions::{self, ModelTarget, SetModelRequest};
use admin_api::models::target_keys::{self, SetTargetKeyRequest, TargetKey, TargetKeyOptions};
use admin_api::{JsonObject, Patch};
use base::text_file;
use clap::{Args, Subcommand};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use serde::Serialize;
use std::io::{IsTerminal, Write, stderr, stdin};
use std::path::{Path, PathBuf};

const CREATE_EXAMPLES: &str = r"Examples:
  gateway model target create gpt-6-sol second-account --base-url https://api.openai.com/v1 \
    --key-file second.key
  gateway model target create llama gpu-2 --base-url http://gpu-2:8000/v1 --set weight=2";

const KEY_EXAMPLES: &str = "Examples:
  gateway model target key set gpt-6-sol --key-file new.key
  gateway model target key set gpt-6-sol@east --only < new.key";

#[derive(Debug, Subcommand)]
pub(super) enum TargetCommand {
    /// List targets (provider endpoints) with their base URL and circuit breaker state.
    List {
        /// Show only the targets (provider endpoints) of this model. By default, all models are included.
        model: Option<String>,
    },
    /// Add a target (provider endpoint) to a model. The gateway tests the connection first. Requests are load balanced
    /// across the model's targets in proportion to their weights, which you set with `--set weight=N`.
    #[command(visible_alias = "add", after_help = CREATE_EXAMPLES)]
    Create {
        /// Model name.
        model: String,
        /// Name of the new target (provider endpoint), used in response headers and metrics.
        target: String,
        #[command(flatten)]
        settings: UpstreamArgs,
        /// Save the change without first sending a test request to the provider.
        #[arg(long = "skip-test")]
        untested: bool,
        /// Allow adding a target to a model that is defined in the configuration file. The file is not modified, but
        /// the new settings take precedence over it.
        #[arg(long)]
        over_file: bool,
    },
    /// Update a target (provider endpoint). Only the settings that you specify are changed.
    #[command(after_help = "Examples:\n  gateway model target update llama gpu-2 --concurrency 32")]
    Update {
        /// Model name.
        model: String,
        /// Target name.
        target: String,
        #[command(flatten)]
        settings: UpstreamArgs,
        /// Save the change without first sending a test request to the provider.
        #[arg(long = "skip-test")]
        untested: bool,
    },
    /// Delete a target (provider endpoint). Requests that are already in progress are not interrupted.
    Delete {
        /// Model name.
        model: String,
        /// Target name.
        target: String,
    },
    /// Rotate provider API keys without a restart.
    Key {
        #[command(subcommand)]
        run: TargetKeyCommand,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum TargetKeyCommand {
    /// List targets (provider endpoints) whose provider API key has been replaced at runtime. The keys themselves are
    /// never shown.
    List,
    /// Replace the provider API key for a target (provider endpoint) on all nodes. The gateway first tests the new key
    /// with the provider.
    #[command(after_help = KEY_EXAMPLES)]
    Set {
        #[command(flatten)]
        selector: TargetSelector,
        /// File that contains the new provider API key. Defaults to standard input.
        #[arg(long, value_name = "PATH")]
        key_file: Option<PathBuf>,
    },
    /// Undo `gateway model target key set`. The target (provider endpoint) reverts to the provider API key in the
    /// configuration.
    Unset {
        #[command(flatten)]
        selector: TargetSelector,
    },
}

#[derive(Debug, Args)]
pub(super) struct TargetSelector {
    /// Target name, as shown by `gateway model target list`. Use MODEL@TARGET if several targets have the same name.
    target: String,
    /// Change the key of only this target (provider endpoint). By default, the command also changes every other target
    /// that uses the same provider and API key.
    #[arg(long)]
    only: bool,
    /// Skip testing the key with the provider.
    #[arg(long = "skip-test")]
    untested: bool,
}

/// One row of `gateway model target list`: a target (provider endpoint), the model that it serves, and its circuit
/// breaker state.
#[derive(Serialize)]
struct TargetRow {
    #[serde(flatten)]
    target: ModelTarget,
    model: String,
    circuit: Option<String>,
}

/// Runs `gateway model target list`, which prints the targets (provider endpoints) of `model`, or of all models if
/// `model` is `None`.
async fn list(context: &Context, model: Option<&str>) -> Result<(), Failure> {
    let models = match model {
        Some(model) => vec![context.client.call(definitions::GET.request().at(model)).await?.into_inner().summary],
        None => {
            let list = context.client.call(definitions::LIST.request()).await?.into_inner();
            list.models.into_iter().map(|entry| entry.summary).collect()
        }
    };
    let circuits = circuit::fetch_all(context).await?;
    let mut rows = Vec::new();
    for model in models {
        for target in model.targets {
            let found = circuits.iter().find(|circuit| circuit.target == target.name);
            let circuit = found.map(|circuit| circuit.state.clone());
            rows.push(TargetRow { target, model: model.name.clone(), circuit });
        }
    }
    context.output.show(&rows, |rows| {
        let rows = rows.iter().map(|TargetRow { target, model, circuit }| {
            let circuit = circuit.as_deref().unwrap_or_default();
            [model.as_str(), &target.name, &target.dialect, &target.base_url, circuit].map(text_cell)
        });
        table(&["MODEL", "TARGET", "API FORMAT", "BASE URL", "CIRCUIT BREAKER"], rows)
    })
}

/// Builds the admin API request body that creates or updates the model target (provider endpoint) `name` with the given
/// CLI options.
fn set_request(
    name: String,
    settings: UpstreamArgs,
    untested: bool,
    over_file: bool,
) -> Result<SetModelRequest, Failure> {
    let mut target = settings.into_settings(&name)?;
    target.insert("name".to_owned(), name.into());
    Ok(SetModelRequest {
        new: Patch::Keep,
        key_from: None,
        over_file,
        untested,
        set: JsonObject::new(),
        target: Some(target),
        without_target: None,
        version: None,
    })
}

impl TargetCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            TargetCommand::Key { run } => run.run(context).await,
            TargetCommand::List { model } => list(context, model.as_deref()).await,
            TargetCommand::Create { model, target, settings, untested, over_file } => {
                model::save_and_print(context, &model, &set_request(target, settings, untested, over_file)?).await
            }
            TargetCommand::Update { model, target, settings, untested } => {
                model::save_and_print(context, &model, &set_request(target, settings, untested, false)?).await
            }
            TargetCommand::Delete { model, target } => {
                context.confirm(&format!("This deletes target \"{target}\" from model \"{model}\""), &target)?;
                let body =
                    SetModelRequest { without_target: Some(target), untested: true, ..SetModelRequest::default() };
                model::save_and_print(context, &model, &body).await
            }
        }
    }
}

impl TargetKeyCommand {
    async fn run(self, context: &Context) -> Result<(), Failure> {
        let request = match self {
            TargetKeyCommand::List => {
                let list = context.client.call(target_keys::LIST.request()).await?;
                return context.output.show(&list, |list| render_keys(&list.target_keys));
            }
            TargetKeyCommand::Set { selector: TargetSelector { target, only, untested }, key_file } => {
                let key = Some(read_key(key_file.as_deref(), &target)?);
                let body = SetTargetKeyRequest { key, options: TargetKeyOptions { only, untested } };
                target_keys::SET.with_body(&body).at(target)
            }
            TargetKeyCommand::Unset { selector: TargetSelector { target, only, untested } } => {
                target_keys::UNSET.with_query(&TargetKeyOptions { only, untested }).at(target)
            }
        };
        let changed = context.client.call(request).await?;
        context.output.show(&changed, |changed| {
            let tested = match &changed.untested_because {
                None => "The provider accepted the key.".to_owned(),
                Some(reason) => format!("The key was not tested: {reason}"),
            };
            format!("{tested}\n{}", render_keys(&changed.target_keys))
        })
    }
}

/// Reads the provider API key for `target` from `file`, or from standard input if `file` is `None`.
pub(super) fn read_key(file: Option<&Path>, target: &str) -> Result<String, Failure> {
    read_secret(file, &format!("Provider API key for \"{target}\""), "provider API key")
}

/// Reads a secret from `file`, or from standard input if `file` is `None` or `-`. A secret is not accepted as an
/// argument, because other users of the machine can see a process's arguments. `noun` identifies it in an error.
pub(super) fn read_secret(file: Option<&Path>, prompt: &str, noun: &str) -> Result<String, Failure> {
    let mut text = String::new();
    match file.filter(|path| *path != Path::new("-")) {
        Some(path) => text = text_file::read(path).map_err(|error| Failure::file("read", path, &error))?,
        None if stdin().is_terminal() => {
            let prompted = write!(stderr(), "{prompt}: ").and_then(|()| stderr().flush());
            let _silence = EchoGuard::disable_echo();
            prompted.and_then(|()| stdin().read_line(&mut text)).map_err(Failure::io)?;
        }
        None => text = crate::read_stdin().map_err(Failure::io)?,
    }
    let key = text.trim();
    if key.is_empty() {
        return Err(Failure::rejected(format!("The {noun} is empty. Nothing was changed.")));
    }
    Ok(key.to_owned())
}

/// A guard that disables terminal echo until it is dropped.
struct EchoGuard(Option<Termios>);

impl EchoGuard {
    fn disable_echo() -> Self {
        let before = tcgetattr(stdin()).ok();
        if let Some(mut modes) = before.clone() {
            modes.local_modes.remove(LocalModes::ECHO);
            // If echo cannot be disabled, the input appears only on the user's own terminal.
            let _ = tcsetattr(stdin(), OptionalActions::Flush, &modes);
        }
        Self(before)
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        if let Some(before) = &self.0 {
            let _ = tcsetattr(stdin(), OptionalActions::Now, before);
            // The line break was not echoed either.
            let _ = writeln!(stderr());
        }
    }
}

fn render_keys(keys: &[TargetKey]) -> String {
    let rows = keys.iter().map(|key| {
        let nodes_with_key: Vec<String> =
            key.nodes.iter().filter(|node| node.has_it).map(|node| node.id.to_string()).collect();
        let others = key.nodes.iter().filter_map(|node| Some(format!("{}: {}", node.id, node.why.as_ref()?)));
        let others: Vec<String> = others.collect();
        [
            key.pool.clone(),
            key.target.clone(),
            key.source.clone(),
            text_cell(key.set_at.as_str()),
            text_cell(key.by.as_str()),
            text_cell(key.fallback_until.as_deref()),
            text_cell(nodes_with_key.join(",").as_str()),
            text_cell(others.join("; ").as_str()),
        ]
    });
    table(&["MODEL", "TARGET", "KEY SOURCE", "SET AT", "SET BY", "OLD KEY KEPT UNTIL", "NODES", "MISSING ON"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::models::target_keys::TargetKeyNode;

    #[test]
    fn a_key_is_one_line_that_lists_the_nodes_missing_it() {
        let why = Some("it does not answer in time".to_owned());
        let nodes = vec![
            TargetKeyNode { id: 1, has_it: true, why: None },
            TargetKeyNode { id: 2, has_it: true, why: None },
            TargetKeyNode { id: 3, has_it: false, why },
        ];
        let key = TargetKey {
            pool: "gpt-4".into(),
            target: "east".into(),
            source: "command".into(),
            set_at: "2026-12-20T12:00:00.5Z".into(),
            by: "root".into(),
            fallback_until: None,
            nodes,
        };
        let text = render_keys(&[key]);
        let line = text.lines().nth(1).unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(line, "gpt-4 east command 2026-12-20 12:00:00 UTC root - 1,2 3: it does not answer in time");
    }

    #[test]
    fn a_key_file_is_trimmed_and_an_empty_file_has_no_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        std::fs::write(&path, "sk-1\n").unwrap();
        assert_eq!(read_key(Some(&path), "east"), Ok("sk-1".to_owned()));
        std::fs::write(&path, "\n").unwrap();
        assert!(read_key(Some(&path), "east").is_err());
    }
}
