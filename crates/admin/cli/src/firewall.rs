//! `gateway guardrail`: manages and tests the rules that scan requests and responses, and shows their matches.

mod display;
mod set;
mod word_list;

use super::Context;
use super::failure::Failure;
use admin_api::Patch;
use admin_api::guardrails::changes::{
    self, GuardrailUpdate, UndoGuardrailChangeRequest, UpdateGuardrailSettingsRequest,
};
use admin_api::guardrails::dry_run::{self, TestGuardrailsRequest, TrialGuardrail};
use admin_api::guardrails::rules;
use admin_api::guardrails::stats::{self, GuardrailStatsQuery};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(super) enum FirewallCommand {
    /// List guardrail rules, including the built-in ones.
    List,
    /// Create or update a guardrail rule. Only the settings that you specify are changed.
    ///
    /// To try guardrails safely, run `gateway guardrail set all monitor`. Monitor mode counts matches without modifying
    /// requests.
    #[command(after_help = "Examples:\n  \
                            gateway guardrail set all monitor\n  \
                            gateway guardrail set email redact --team support\n  \
                            gateway guardrail set codenames enforce --words codenames.txt")]
    Set(Box<set::SetArgs>),
    /// Delete a custom rule, or reset a built-in rule to its default (disabled).
    Delete {
        /// Rule name, or `all` for every rule.
        rule: String,
    },
    /// Undo the last change to the guardrail rules. Run the command again to redo the change.
    Undo,
    /// Test the guardrail rules against sample text. The text is not stored.
    #[command(after_help = "Examples:\n  \
                            gateway guardrail test ann@example.com --team support")]
    Test(Box<TestArgs>),
    /// Show match counts for each rule, with masked examples.
    Stats {
        /// Start of the period, e.g. 24h, 2026-11-23 or 2026-11-23T10:00:00Z. Defaults to 7 days before the end.
        #[arg(long, value_parser = crate::time_range::parse_absolute, value_name = "TIME")]
        since: Option<String>,
        /// End of the period, as a date or time. Defaults to now.
        #[arg(long, value_parser = crate::time_range::parse_absolute, value_name = "TIME")]
        until: Option<String>,
        /// Group the counts by API key or by team. To list blocked requests, run `gateway logs --errors`.
        #[arg(long, value_parser = ["key", "team"])]
        by: Option<String>,
    },
    /// Enable coding agent mode for an API key, team or model. This mode prevents redaction from corrupting the files
    /// that an agent writes.
    ///
    /// Requests are still scanned and redacted as usual, but the model's output is not redacted. In the model's tool
    /// calls, the gateway also replaces placeholders for secrets, card numbers and national IDs with the original
    /// values.
    CodingAgent {
        #[command(flatten)]
        scope: Scope,
        /// Disable coding agent mode for this API key, team or model. Without this mode, redaction can corrupt the
        /// files that an agent writes.
        #[arg(long)]
        off: bool,
    },
    /// Change settings that apply to all guardrail rules.
    Settings {
        /// Policy for content that cannot be scanned, for rules without their own policy. `default` allows images and
        /// audio, but not documents such as PDFs. `pass` also allows documents. `refuse` also rejects images and audio
        /// in `enforce` mode.
        #[arg(long, value_parser = ["pass", "refuse", "default"])]
        unreadable: Option<String>,
        /// Name of a tool (a function that the model can call) that may receive the original values of redacted
        /// secrets, card numbers and national IDs. When the model calls this tool, the gateway replaces the
        /// placeholders in the arguments with those values. Can be repeated. Replaces the existing list of trusted
        /// tools.
        #[arg(long = "trust-tool", value_name = "TOOL")]
        trusted_tools: Vec<String>,
        /// Clear the list of trusted tools (see --trust-tool), so that redacted secrets are not restored in any tool
        /// call.
        #[arg(long, conflicts_with = "trusted_tools")]
        trust_none: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct TestArgs {
    /// Text to scan. Use `-` to read from standard input.
    text: String,
    #[command(flatten)]
    scope: Scope,
    /// Also test this regular expression, without creating a rule for it.
    #[arg(long)]
    pattern: Option<String>,
}

/// The options that limit a guardrail command to one team, API key or model.
#[derive(Clone, Debug, Default, Args)]
#[group(multiple = false)]
pub(super) struct Scope {
    /// Apply to requests from this team.
    #[arg(long)]
    team: Option<String>,
    /// Apply to requests made with this API key.
    #[arg(long)]
    key: Option<String>,
    /// Apply to requests for this model.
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
                let list = client.call(rules::LIST.request()).await?;
                context.output.show(&list, |list| display::render_list(list))
            }
            FirewallCommand::Set(args) => set::run(context, *args).await,
            FirewallCommand::Delete { rule } => {
                if rule == set::ALL_RULES {
                    context.confirm(
                        "This deletes all custom guardrail rules and disables the built-in ones",
                        set::ALL_RULES,
                    )?;
                }
                let remaining = client.call(changes::DELETE.request().at(&rule)).await?;
                context.output.show(&remaining, |remaining| display::render_removal(&rule, remaining))
            }
            FirewallCommand::Undo => {
                let list = client.call(changes::UNDO.with_body(&UndoGuardrailChangeRequest { version: None })).await?;
                context.output.show(&list, |list| display::render_list(list))
            }
            FirewallCommand::Test(args) => {
                let TestArgs { text, scope, pattern } = *args;
                let text = if text == "-" { read_stdin()? } else { text };
                let trial = pattern.map(|pattern| TrialGuardrail {
                    name: Some("tried".to_owned()),
                    rule: GuardrailUpdate { pattern: Some(pattern), ..GuardrailUpdate::default() },
                });
                let body = TestGuardrailsRequest { text, r#as: scope.text(), rules: trial.into_iter().collect() };
                let test = client.call(dry_run::TEST.with_body(&body)).await?;
                context.output.show(&test, |test| display::render_matches(test))
            }
            FirewallCommand::Stats { since, until, by } => {
                let note = if by.is_some() { display::GROUPED_STATS_NOTE } else { "" };
                let stats = client.call(stats::GET.with_query(&GuardrailStatsQuery { since, until, by })).await?;
                context.output.show(&stats, |stats| display::render_stats(stats) + note)
            }
            FirewallCommand::CodingAgent { scope, off } => {
                let unnamed = || {
                    Failure::Usage(
                        "Specify the API key, team or model to mark as a coding agent, with `--key NAME`, `--team \
                         NAME` or `--model NAME`."
                            .to_owned(),
                    )
                };
                let scope = scope.text().ok_or_else(unnamed)?;
                let (coding_agent, no_coding_agent) = if off { (None, Some(scope)) } else { (Some(scope), None) };
                let body = UpdateGuardrailSettingsRequest { coding_agent, no_coding_agent, ..Default::default() };
                update_settings(context, &body).await
            }
            FirewallCommand::Settings { unreadable, trusted_tools, trust_none } => {
                let tools = (trust_none || !trusted_tools.is_empty()).then_some(trusted_tools);
                let body = UpdateGuardrailSettingsRequest {
                    version: None,
                    unreadable,
                    trusted_tools: Patch::set_if_some(tools),
                    coding_agent: None,
                    no_coding_agent: None,
                };
                update_settings(context, &body).await
            }
        }
    }
}

async fn update_settings(context: &Context, body: &UpdateGuardrailSettingsRequest) -> Result<(), Failure> {
    let list = context.client.call(changes::UPDATE_SETTINGS.with_body(body)).await?;
    context.output.show(&list, |list| display::render_global_settings(list))
}

fn read_stdin() -> Result<String, Failure> {
    let text = crate::read_stdin().map_err(Failure::io)?;
    // Remove the trailing line break that a terminal or file adds.
    Ok(text.strip_suffix('\n').map(str::to_owned).unwrap_or(text))
}
