//! `gateway model rule`: manages a model's routing rules.

use crate::Context;
use crate::failure::Failure;
use crate::limits::count;
use crate::output::{sanitize, table};
use admin_api::models::routing_rules::{
    self, DeleteRoutingRuleQuery, RoutingRule, RoutingRuleList, SetRoutingRuleRequest,
};
use clap::{ArgGroup, Args, Subcommand};

const CONDITIONS_HEADING: &str = "Conditions";
const ACTION_HEADING: &str = "Action";

const SET_EXAMPLES: &str = "Examples:
  gateway model rule set gpt-6-sol save-budget --budget-percent 80 --use-model gpt-6-luna
  gateway model rule set gpt-6-sol provisioned-first --prefer-targets provisioned
  gateway model rule set gpt-6-sol nightly --teams research --tags nightly --use-model llama --position 1";

#[derive(Debug, Subcommand)]
pub(crate) enum RuleCommand {
    /// List a model's routing rules, in the order in which they are checked.
    List {
        /// Model name or wildcard pattern.
        model: String,
    },
    /// Create or replace a routing rule. The rule applies to the requests that meet all of its conditions, unless an
    /// earlier rule applies.
    #[command(after_help = SET_EXAMPLES)]
    Set(Box<SetArgs>),
    /// Delete a routing rule.
    Delete {
        /// Model name or wildcard pattern.
        model: String,
        /// Name of the rule.
        name: String,
        /// Allow changing a model that is defined in the configuration file. The file is not modified.
        #[arg(long)]
        over_file: bool,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true).args(["prefer_targets", "use_model"])))]
pub(crate) struct SetArgs {
    /// Model name or wildcard pattern.
    model: String,
    /// Name of the rule, which appears in the X-Tokligence-Rule header and in the request log.
    name: String,
    /// Position in the list of rules, starting at 1. By default, a new rule comes last.
    #[arg(long, value_name = "N")]
    position: Option<u32>,
    /// Allow changing a model that is defined in the configuration file. The file is not modified.
    #[arg(long)]
    over_file: bool,
    /// Comma-separated list of the teams whose requests match.
    #[arg(long, value_name = "TEAMS", value_delimiter = ',', help_heading = CONDITIONS_HEADING)]
    teams: Vec<String>,
    /// Comma-separated list of the names of the API keys whose requests match.
    #[arg(long, value_name = "KEYS", value_delimiter = ',', help_heading = CONDITIONS_HEADING)]
    keys: Vec<String>,
    /// Comma-separated list of the request tags that match.
    #[arg(long, value_name = "TAGS", value_delimiter = ',', help_heading = CONDITIONS_HEADING)]
    tags: Vec<String>,
    /// Comma-separated list of the endpoint types that match, e.g. chat,embeddings.
    #[arg(long, value_name = "TYPES", value_delimiter = ',', help_heading = CONDITIONS_HEADING)]
    endpoints: Vec<String>,
    /// Smallest prompt that matches, in tokens, e.g. 50k.
    #[arg(long, value_name = "N", value_parser = count, help_heading = CONDITIONS_HEADING)]
    min_input_tokens: Option<u64>,
    /// Largest prompt that matches, in tokens, e.g. 2k.
    #[arg(long, value_name = "N", value_parser = count, help_heading = CONDITIONS_HEADING)]
    max_input_tokens: Option<u64>,
    /// Budget threshold, from 1 to 100. A request matches if it could take spend past this percentage of a budget.
    #[arg(long, value_name = "PERCENT", help_heading = CONDITIONS_HEADING)]
    budget_percent: Option<u32>,
    /// Owner of the budgets that --budget-percent refers to. Defaults to team.
    #[arg(long, value_name = "OWNER", value_parser = ["team", "user", "key"], requires = "budget_percent")]
    #[arg(help_heading = CONDITIONS_HEADING)]
    budget_of: Option<String>,
    /// Comma-separated list of the targets to try first, in order. Requests spill over when a target is at its limits.
    #[arg(long, value_name = "TARGETS", value_delimiter = ',', help_heading = ACTION_HEADING)]
    prefer_targets: Vec<String>,
    /// Model that serves the matching requests instead.
    #[arg(long, value_name = "MODEL", help_heading = ACTION_HEADING)]
    use_model: Option<String>,
}

impl SetArgs {
    fn into_request(self) -> SetRoutingRuleRequest {
        let rule = RoutingRule {
            name: self.name,
            teams: self.teams,
            keys: self.keys,
            tags: self.tags,
            endpoints: self.endpoints,
            min_input_tokens: self.min_input_tokens,
            max_input_tokens: self.max_input_tokens,
            budget_percent: self.budget_percent,
            budget_of: self.budget_of,
            prefer_targets: self.prefer_targets,
            use_model: self.use_model,
        };
        SetRoutingRuleRequest { rule, position: self.position, over_file: self.over_file }
    }
}

impl RuleCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let request = match self {
            Self::List { model } => routing_rules::LIST.request().at(model),
            Self::Set(args) => {
                let model = args.model.clone();
                routing_rules::SET.with_body(&args.into_request()).at(model)
            }
            Self::Delete { model, name, over_file } => {
                routing_rules::DELETE.with_query(&DeleteRoutingRuleQuery { name, over_file }).at(model)
            }
        };
        let list = context.client.call(request).await?;
        context.output.show(&list, |list| render(list))?;
        context.output.print_notes(&list.notes)
    }
}

fn render(list: &RoutingRuleList) -> String {
    let rows = (1..).zip(&list.rules).map(|(position, rule): (u32, _)| {
        [position.to_string(), rule.name.clone(), rule.describe_conditions(), rule.describe_action()]
            .map(|text| sanitize(&text))
    });
    let rules = match list.rules.is_empty() {
        true => format!("Model \"{}\" has no routing rules.", sanitize(&list.model)),
        false => table(&["POSITION", "NAME", "CONDITIONS", "ACTION"], rows),
    };
    format!("{rules}\nTarget order: {}", sanitize(&list.target_order))
}
