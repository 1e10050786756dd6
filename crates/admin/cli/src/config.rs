//! `gateway config`: manages the settings that admins make outside the node files as one file for version control.

mod access;
mod omissions;
mod sections;

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use clap::Subcommand;
use sections::{Change, ConfigSection, Entries};
use serde_json::{Map, Value, json};
use std::io::Read;
use std::path::{Path, PathBuf};

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// List changes to models and aliases, newest first.
    History,
    /// Export models, aliases, limits, team access settings, prices, schedules and guardrail rules as TOML. Secrets are
    /// never exported. The output starts with a list of what is not included.
    Export,
    /// Show what `gateway config apply` would change. Exits with code 3 if there are differences.
    #[command(after_help = "Examples:\n  \
                            gateway config diff cluster.toml")]
    Diff {
        /// TOML file in the format of `gateway config export`. Use `-` to read from standard input.
        file: PathBuf,
    },
    /// Replace the cluster's settings with the contents of an exported configuration file. If any change fails, all
    /// changes are rolled back. API keys that are not listed in the file are not affected.
    #[command(after_help = "Examples:\n  \
                            gateway config apply cluster.toml --dry-run\n  \
                            gateway config apply cluster.toml")]
    Apply {
        /// TOML file in the format of `gateway config export`. Use `-` to read from standard input.
        file: PathBuf,
        /// Show what would change without applying it.
        #[arg(long)]
        dry_run: bool,
    },
    /// Restore models and aliases to an earlier version.
    #[command(after_help = "Examples:\n  \
                            gateway config rollback 7 --dry-run")]
    Rollback {
        /// Version to restore, as shown by `gateway config history`.
        version: u64,
        /// Show what would change without applying it.
        #[arg(long)]
        dry_run: bool,
    },
}

impl ConfigCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            ConfigCommand::History => {
                let all: Value = context.client.json(Call::get(&["config", "history"])).await?;
                context.output.show(&all, |all| {
                    let rows = all["history"].as_array().into_iter().flatten().map(|change| {
                        let what = change["changes"].as_array().into_iter().flatten().map(change_label);
                        [
                            cell(&change["version"]),
                            cell(&change["at"]),
                            cell(&change["by"]),
                            what.collect::<Vec<_>>().join(", "),
                        ]
                    });
                    table(&["VERSION", "TIME", "CHANGED BY", "CHANGES"], rows)
                })
            }
            ConfigCommand::Export => {
                let mut all: Value = context.client.json(omissions::request()).await?;
                for part in ConfigSection::ALL {
                    let mut entries = part.fetch_current(&context.client).await?;
                    if part == ConfigSection::Teams {
                        entries.values_mut().for_each(|team| access::add_empty_values(part, team));
                    }
                    all[part.section()] = json!(entries);
                }
                let pools = context.client.json(Call::get(&["pools"]).query("stale", Some("true"))).await?;
                all["limits_in_effect"] = omissions::limits_in_effect(&pools);
                all["not_included"] = json!(omissions::NOT_INCLUDED);
                context.output.show(&all, to_toml)
            }
            ConfigCommand::Diff { file } => {
                let changed = apply(context, &file, true).await?;
                match changed["changes"].as_array().is_some_and(Vec::is_empty) {
                    true => Ok(()),
                    false => Err(Failure::Unhealthy(format!("The cluster's settings differ from {}.", file.display()))),
                }
            }
            ConfigCommand::Apply { file, dry_run } => apply(context, &file, dry_run).await.map(drop),
            ConfigCommand::Rollback { version, dry_run } => {
                let body = json!({ "to": version, "dry_run": dry_run });
                let changed: Value = context.client.json(Call::post(&["config", "rollback"], &body)).await?;
                context.output.show(&changed, render_changes)
            }
        }
    }
}

async fn apply(context: &Context, file: &Path, dry_run: bool) -> Result<Value, Failure> {
    let unreadable = |why: String| Failure::Refused(format!("Cannot read {}: {why}.", file.display()));
    let bytes = if file.as_os_str() == "-" {
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes).map_err(Failure::io)?;
        bytes
    } else {
        std::fs::read(file).map_err(|error| unreadable(error.to_string()))?
    };
    let text = crate::sheet::decode(&bytes).map_err(unreadable)?;
    let invalid = |why: String| {
        Failure::Refused(format!("Invalid settings in {}: {}.", file.display(), why.trim_end().trim_end_matches('.')))
    };
    let wanted = read(&text).map_err(invalid)?;
    let client = &context.client;
    let mut changes = Vec::new();
    for (part, entries) in &wanted.parts {
        changes.extend(part.changes(&part.fetch_current(client).await?, Some(entries)));
    }
    changes.sort_by_key(Change::deletes_profile);
    let before: Value = client.json(Call::get(&["config"])).await?;
    let body = json!({ "models": wanted.models, "aliases": wanted.aliases, "dry_run": dry_run });
    let mut changed: Value = client.json(Call::put(&["config"], &body)).await?;
    if !dry_run {
        let has_models = changed["changes"].as_array().is_some_and(|changes| !changes.is_empty());
        apply_changes(context, &changes, before["version"].as_u64().filter(|_| has_models)).await?;
        // The changes are in effect, so a failure to look up this hint must not fail the command.
        if let Ok(after) = client.json::<Value>(omissions::request()).await {
            changed["missing_keys"] = omissions::missing_keys(&text, &after).into();
        }
    }
    let others = changes.iter().map(|change| {
        let kind = change.part.section().trim_end_matches('s').replace("time_rule", "rule by time");
        json!({ "kind": kind, "name": change.name, "before": change.before, "after": change.after })
    });
    if let Some(all) = changed["changes"].as_array_mut() {
        all.extend(others);
    }
    context.output.show(&changed, render_changes)?;
    Ok(changed)
}

/// Applies changes in order. If a change is rejected, rolls back the earlier changes, including the file's models.
async fn apply_changes(context: &Context, changes: &[Change], models_before: Option<u64>) -> Result<(), Failure> {
    for (place, change) in changes.iter().enumerate() {
        let Err(refused) = change.apply(&context.client).await else { continue };
        let mut left = Vec::new();
        // The rejected change may have been partially applied.
        for made in changes[..=place].iter().rev() {
            if made.clone().invert().apply(&context.client).await.is_err() && made.name != change.name {
                left.push(format!("{} {}", made.part.section(), made.name));
            }
        }
        if let Some(version) = models_before {
            let body = json!({ "to": version, "dry_run": false });
            let back: Result<Value, Failure> = context.client.json(Call::post(&["config", "rollback"], &body)).await;
            left.extend(back.err().map(|_| "models".to_owned()));
        }
        let what = format!(
            "Cannot apply \"{}\" in section `{}`. {}",
            change.name,
            change.part.section(),
            refused.to_string().trim_end_matches('.')
        );
        return Err(Failure::Refused(match left.is_empty() {
            true => format!("{what}. Nothing was changed."),
            false => format!("{what}. These changes could not be rolled back: {}.", left.join(", ")),
        }));
    }
    Ok(())
}

/// The desired state that a file describes.
#[derive(Debug, Default, PartialEq)]
struct DesiredState {
    models: Map<String, Value>,
    aliases: Map<String, Value>,
    /// The sections that are present in the file.
    parts: Vec<(ConfigSection, Entries)>,
}

/// Parses a file. Sections other than those read here are specific to one node.
fn read(text: &str) -> Result<DesiredState, String> {
    let mut all: Map<String, Value> = toml::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(|error| gateway_config::redact::text(&error.to_string()))?;
    let table = |value: Option<Value>, name: &str| match value {
        None => Ok(Map::new()),
        Some(Value::Object(table)) => Ok(table),
        Some(_) => Err(format!("`{name}` must be a table")),
    };
    let aliases = table(all.remove("aliases"), "aliases")?;
    let mut provider = table(all.remove("provider"), "provider")?;
    let models = table(provider.remove("local"), "provider.local")?;
    let mut parts = Vec::new();
    for part in ConfigSection::ALL {
        if let Some(section) = all.remove(part.section()) {
            let entries = serde_json::from_value(section);
            parts.push((part, entries.map_err(|_| format!("each entry in `{}` must be a table", part.section()))?));
        }
    }
    let others = all.keys().chain(provider.keys()).cloned().collect::<Vec<_>>();
    match others.is_empty() {
        true => Ok(DesiredState { models, aliases, parts }),
        false => Err(format!(
            "`{}` is not a section that this command can apply. Compare its spelling with the output of \
             `gateway config export`. Node settings belong in each node's configuration file",
            others.join("`, `")
        )),
    }
}

/// Formats all settings that admins added as a TOML file.
fn to_toml(all: &Value) -> String {
    let models = all["models"].as_object().cloned().unwrap_or_default();
    let aliases = all["aliases"].as_object().cloned().unwrap_or_default();
    let mut file = Map::new();
    if !models.is_empty() {
        file.insert("provider".to_owned(), json!({ "local": models }));
    }
    if !aliases.is_empty() {
        file.insert("aliases".to_owned(), aliases.into());
    }
    for part in ConfigSection::ALL {
        if let Some(entries) = all[part.section()].as_object().filter(|entries| !entries.is_empty()) {
            file.insert(part.section().to_owned(), entries.clone().into());
        }
    }
    let text = toml::to_string_pretty(&file).unwrap_or_default();
    format!(
        "# Cluster settings, with models as of version {}. This file contains no secrets.\n{}\n{text}",
        all["version"],
        omissions::comments(all)
    )
}

fn change_label(change: &Value) -> String {
    let (kind, name) = match (change.get("alias"), change["kind"].as_str()) {
        (Some(alias), _) => ("alias ".to_owned(), alias),
        // These types keep their former names in JSON.
        (None, Some("rule by time")) => ("schedule ".to_owned(), &change["name"]),
        (None, Some("firewall")) => ("guardrail ".to_owned(), &change["name"]),
        (None, Some(kind)) => (format!("{kind} "), &change["name"]),
        (None, None) => (String::new(), &change["model"]),
    };
    let how = match (change["before"].is_null(), change["after"].is_null()) {
        (true, _) => "added",
        (_, true) => "removed",
        _ => "changed",
    };
    format!("{kind}{} {how}", cell(name))
}

fn render_changes(changed: &Value) -> String {
    let changes = changed["changes"].as_array().cloned().unwrap_or_default();
    if changes.is_empty() {
        return "No changes.".to_owned();
    }
    let mut lines = Vec::new();
    for change in &changes {
        lines.push(change_label(change));
        let table = |side: &str| change[side].as_object().cloned().unwrap_or_default();
        let before = table("before");
        let after = table("after");
        for (key, value) in before.iter().filter(|(key, value)| after.get(*key) != Some(value)) {
            lines.push(format!("  - {key} = {}", cell(value)));
        }
        for (key, value) in after.iter().filter(|(key, value)| before.get(*key) != Some(value)) {
            lines.push(format!("  + {key} = {}", cell(value)));
        }
        if change["other_key"] == true {
            lines.push("  provider API key changed".to_owned());
        }
    }
    let end = match changed["dry_run"] == true {
        true => "Nothing was changed. This is a preview.".to_owned(),
        false => format!(
            "Applied as version {}. To restore earlier models and aliases, run `gateway config rollback VERSION`.",
            changed["version"]
        ),
    };
    for owner in changed["missing_keys"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        lines.push(format!(
            "Warning: the export omitted the provider API key for \"{owner}\", and this cluster has none for it. \
             Set it with `gateway model target key set {}`.",
            store::format::shell_quote(owner)
        ));
    }
    format!("{}\n\n{end}", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_round_trips_and_node_sections_are_reported() {
        let models = json!({ "gpt-5.1": { "base_url": "http://a/v1", "targets": [{ "name": "east", "weight": 2 }] } });
        let all = json!({ "version": 7, "models": models, "aliases": { "best": "gpt-5.1" }, "teams": { "search": { "rps": 5 } } });
        let text = to_toml(&all);
        let wanted = read(&text).unwrap();
        assert_eq!(
            (Value::Object(wanted.models), &wanted.aliases["best"]),
            (all["models"].clone(), &json!("gpt-5.1")),
            "{text}"
        );
        assert_eq!(wanted.parts[0].1["search"]["rps"], 5);
        assert_eq!(read(&to_toml(&json!({ "version": 0 }))).unwrap(), DesiredState::default());
        assert!(read("[node]\nid = 1\n").unwrap_err().contains("`node` is not a section that this command can apply"));
    }
}
