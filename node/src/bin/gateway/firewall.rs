//! `gateway firewall`: rules on what may pass to models and back, and what they have found.

mod set;
mod shown;
mod word_list;

use super::Context;
use super::client::Call;
use super::failure::Failure;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::io::Read;

#[derive(Debug, Subcommand)]
pub(super) enum FirewallCommand {
    /// List the rules, with those that are built in.
    List,
    /// Set what a rule does, or make a rule; what is not named stays. `all` stands for all rules.
    ///
    /// `gateway firewall set all monitor` counts what would be found and changes no request.
    Set(Box<set::SetArgs>),
    /// Remove a rule, or what was set of a built-in one; `all` removes everything.
    Remove {
        /// The rule.
        rule: String,
    },
    /// Go back to the rules before the last change; once more, and that change holds again.
    Undo,
    /// Show what the rules find in a text. Nothing of it is kept.
    Test(Box<TestArgs>),
    /// Show how much the rules have found, with masked examples.
    Stats {
        /// From this day or moment on, as 2026-11-23 or 2026-11-23T10:00:00Z.
        #[arg(long)]
        since: Option<String>,
        /// Up to this day or moment.
        #[arg(long)]
        until: Option<String>,
        /// Whose texts it was: of each key, or each team. Refused requests are in `gateway refusals`.
        #[arg(long, value_parser = ["key", "team"])]
        by: Option<String>,
    },
    /// Say whose requests are those of coding agents, so that the files that they write are right.
    ///
    /// Their requests are looked at as all others. What the model makes up itself stays as it is, and their own keys, cards and ids come back
    /// in the arguments of every tool.
    CodingAgent {
        #[command(flatten)]
        scope: Scope,
        /// Take it back.
        #[arg(long)]
        off: bool,
    },
    /// Set what concerns all rules.
    Settings {
        /// What becomes of requests with pictures, PDFs and files that nobody can read, where a rule in `enforce` covers them.
        #[arg(long, value_parser = ["pass", "refuse"])]
        unreadable: Option<String>,
        /// Tools that get secrets, cards and national ids back in their arguments; those of before are forgotten.
        #[arg(long = "trust-tool", value_name = "TOOL")]
        trusted_tools: Vec<String>,
        /// Trust no tool.
        #[arg(long, conflicts_with = "trusted_tools")]
        trust_none: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct TestArgs {
    /// The text; `-` reads it from standard input.
    text: String,
    #[command(flatten)]
    scope: Scope,
    /// Try a rule with this pattern, too, before it is made.
    #[arg(long)]
    pattern: Option<String>,
}

/// Whose requests.
#[derive(Clone, Debug, Default, Args)]
#[group(multiple = false)]
pub(super) struct Scope {
    /// Those of a team.
    #[arg(long)]
    team: Option<String>,
    /// Those of a key.
    #[arg(long)]
    key: Option<String>,
    /// Those for a model.
    #[arg(long)]
    model: Option<String>,
}

impl Scope {
    fn text(&self) -> Option<String> {
        let kinds = [("team", &self.team), ("key", &self.key), ("model", &self.model)];
        kinds.into_iter().find_map(|(kind, name)| name.as_ref().map(|name| format!("{kind}:{name}")))
    }
}

impl FirewallCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = &context.client;
        match self {
            FirewallCommand::List => {
                let rules: Value = client.json(Call::get(&["firewall"])).await?;
                context.output.show(&rules, shown::listed)
            }
            FirewallCommand::Set(args) => set::run(context, *args).await,
            FirewallCommand::Remove { rule } => {
                if rule == set::ALL {
                    context.confirm("This removes all rules of the firewall", set::ALL)?;
                }
                let left: Value = client.json(Call::delete(&["firewall", "rules", &rule])).await?;
                context.output.show(&left, |left| shown::removed(&rule, left))
            }
            FirewallCommand::Undo => {
                let rules: Value = client.json(Call::post(&["firewall", "undo"], &json!({}))).await?;
                context.output.show(&rules, shown::listed)
            }
            FirewallCommand::Test(args) => {
                let TestArgs { text, scope, pattern } = *args;
                let text = if text == "-" { standard_input()? } else { text };
                let tried: Vec<Value> =
                    pattern.iter().map(|pattern| json!({ "name": "tried", "pattern": pattern })).collect();
                let body = json!({ "text": text, "as": scope.text(), "rules": tried });
                let found: Value = client.json(Call::post(&["firewall", "test"], &body)).await?;
                context.output.show(&found, shown::found)
            }
            FirewallCommand::Stats { since, until, by } => {
                let call =
                    Call::get(&["firewall", "stats"]).query("since", since).query("until", until).query("by", by);
                let stats: Value = client.json(call).await?;
                context.output.show(&stats, shown::stats)
            }
            FirewallCommand::CodingAgent { scope, off } => {
                let unnamed = || {
                    Failure::Usage("say whose requests they are: --key NAME, --team NAME or --model NAME".to_owned())
                };
                let body =
                    json!({ if off { "no_coding_agent" } else { "coding_agent" }: scope.text().ok_or_else(unnamed)? });
                let set: Value = client.json(Call::put(&["firewall", "settings"], &body)).await?;
                context.output.show(&set, shown::settings)
            }
            FirewallCommand::Settings { unreadable, trusted_tools, trust_none } => {
                let tools = (trust_none || !trusted_tools.is_empty()).then_some(trusted_tools);
                let mut body = json!({ "unreadable": unreadable });
                if let Some(tools) = tools {
                    body["trusted_tools"] = json!(tools);
                }
                let set: Value = client.json(Call::put(&["firewall", "settings"], &body)).await?;
                context.output.show(&set, shown::settings)
            }
        }
    }
}

fn standard_input() -> Result<String, Failure> {
    let mut text = String::new();
    std::io::stdin().lock().read_to_string(&mut text).map_err(Failure::io)?;
    // The line break with which a terminal or a file ends.
    Ok(text.strip_suffix('\n').map(str::to_owned).unwrap_or(text))
}
