//! Warns when a command succeeds although its arguments specify a model or a region that the gateway does not have.
//!
//! Such names are valid, because a model can be added later or may have been deleted. The check covers every command
//! with a `model`, `models`, `member_models` or `regions` argument, unless the command is listed here.

use super::client::{Client, Endpoints};
use super::output::sanitize;
use super::{Format, GlobalArgs, help, login};
use admin_api::models::definitions::{self, ModelList};
use clap::ArgMatches;
use gateway_config::nearest;
use std::collections::BTreeSet;
use std::io::Write;
use store::model_patterns::ModelPatterns;

/// The commands that are not checked. They call the gateway with an API key, refer to models outside the gateway, or
/// look up the model themselves. `model explain` is checked nevertheless.
const UNCHECKED_COMMANDS: [&str; 6] = ["batch", "bench", "marketplace", "me", "model", "provider"];

/// The commands that print the gateway's own notes about unknown models, except with `--output json`.
const COMMANDS_WITH_NOTES: [&str; 2] = ["key", "budget"];

/// Prints a warning to standard error for each unknown model or region in the arguments `given`.
///
/// The command has already succeeded, so nothing is printed if the caller's role cannot list the models.
pub(super) async fn warn(given: &ArgMatches, global: &GlobalArgs) {
    let mut path = String::new();
    let mut arguments = given;
    while let Some((name, below)) = arguments.subcommand() {
        path = help::child_path(&path, name);
        arguments = below;
    }
    let mut models = values(arguments, &["models", "member_models"]);
    // Logs and reports also filter by the names of MCP servers and tools.
    let is_tool_filter = |name: &&str| store::tool_limits::is_mcp_name(name) && !help::is_within(&path, "model");
    models.extend(values(arguments, &["model"]).into_iter().filter(|name| !is_tool_filter(name)));
    let regions = values(arguments, &["regions"]);
    if models.is_empty() && regions.is_empty() || !is_checked(&path, global.output) {
        return;
    }
    let Some(list) = fetch_models(global).await else { return };
    let models = models.into_iter().filter_map(|model| model_warning(model, &list));
    for warning in models.chain(regions.into_iter().filter_map(|region| region_warning(region, &list))) {
        // If standard error is closed, there is nowhere to report the warning.
        let _ = writeln!(std::io::stderr(), "Warning: {}", sanitize(&warning));
    }
}

fn is_checked(path: &str, format: Format) -> bool {
    let is_listed = |commands: &[&str]| commands.iter().any(|command| help::is_within(path, command));
    let has_notes = format == Format::Table && is_listed(&COMMANDS_WITH_NOTES);
    path == "model explain" || !is_listed(&UNCHECKED_COMMANDS) && !has_notes
}

/// Returns the values of the arguments `ids`, without the empty value that clears a list.
fn values<'a>(arguments: &'a ArgMatches, ids: &[&str]) -> BTreeSet<&'a str> {
    let present = arguments.ids().map(clap::Id::as_str).filter(|id| ids.contains(id));
    let values = present.filter_map(|id| arguments.get_raw(id)).flatten();
    values.filter_map(|value| value.to_str()).map(str::trim).filter(|value| !value.is_empty()).collect()
}

async fn fetch_models(global: &GlobalArgs) -> Option<ModelList> {
    let endpoints = Endpoints::parse(&global.endpoint).ok()?;
    let key = global.admin_key.clone().or_else(|| login::stored_key(&endpoints));
    let key = key.or_else(|| endpoints.read_dev_key("admin-key"));
    let client = Client::new(endpoints, key, global.timeout).ok()?;
    Some(client.call(definitions::LIST.request()).await.ok()?.into_inner())
}

fn model_warning(name: &str, list: &ModelList) -> Option<String> {
    let models = list.models.iter().map(|model| model.summary.name.as_str());
    let known = models.chain(list.aliases.iter().map(|alias| alias.alias.as_str()));
    let pattern = ModelPatterns::new([name]);
    if known.clone().any(|model| pattern.allows(model) || ModelPatterns::new([model]).allows(name)) {
        return None;
    }
    Some(match nearest(name, known) {
        Some(near) => format!("Model \"{name}\" was not found. Did you mean \"{near}\"?"),
        None => format!("Model \"{name}\" was not found. Run `gateway model list` to see all models."),
    })
}

fn region_warning(name: &str, list: &ModelList) -> Option<String> {
    let targets = list.models.iter().flat_map(|model| &model.summary.targets);
    let known: BTreeSet<&str> = targets.flat_map(|target| &target.computes_in).map(String::as_str).collect();
    if known.contains(name) {
        return None;
    }
    let advice = match nearest(name, known.iter().copied()) {
        Some(near) => format!("Did you mean \"{near}\"?"),
        None if known.is_empty() => "Set `region` on the targets that process requests there.".to_owned(),
        None => format!("The available regions are: {}.", Vec::from_iter(known).join(", ")),
    };
    Some(format!("No target is in region \"{name}\". {advice}"))
}
