//! `gateway budget`: manages daily and monthly token quotas and budgets.

mod budget_requests;

use super::Context;
use super::describe::{format_value, label, scope_cell};
use super::failure::Failure;
use super::limits::{Quotas, nano_usd, quota_parser};
use super::output::{list_cell, table, text_cell};
use super::scope::ScopeArgs;
use admin_api::Request;
use admin_api::limits::budget_requests::{APPROVE, DECLINE};
use admin_api::limits::quotas::{
    self, AdjustQuotaRequest, IncreaseQuotaRequest, ListQuotasQuery, QuotaListEntry, QuotaStatus, ScopeQuotas,
    SetQuotasRequest,
};
use clap::Subcommand;
use store::identity::LimitRow;

#[derive(Debug, Subcommand)]
pub(super) enum QuotaCommand {
    /// List the budgets and quotas that have been used in their current period.
    #[command(after_help = "Examples:\n  gateway budget list --near 80")]
    List {
        /// Show only API keys, users and teams that have used at least this percentage of a budget or quota.
        #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..=100))]
        near: Option<u8>,
    },
    /// Show the budgets and quotas of an API key, user or team, and how much of each has been used.
    #[command(after_help = "Examples:\n  gateway budget show --team search")]
    #[command(mut_group("owner", |group| group.required(false)))]
    Show {
        #[command(flatten)]
        scope: Option<ScopeArgs<true>>,
    },
    /// Set budgets and quotas for an API key, user or team. Only the limits that you specify are changed.
    #[command(after_help = "Examples:\n  \
                            gateway budget set --team search --budget-usd 500\n  \
                            gateway budget set --key support-bot --tokens-per-day 2M --soft tokens-per-day\n  \
                            gateway budget set --user ann --models gpt-6-sol --budget-usd-per-day 10")]
    Set {
        #[command(flatten)]
        scope: ScopeArgs<true>,
        #[command(flatten)]
        quotas: Quotas,
        /// Apply the budget or quota only to the combined usage of these models. Each name can contain one `*`
        /// wildcard. Other budgets and quotas still apply.
        #[arg(long, value_name = "PATTERN,..", value_delimiter = ',', conflicts_with = "keep")]
        models: Vec<String>,
        /// Prevent schedules (see `gateway schedule`) from overriding these quotas. The values that you set stay in
        /// effect until you update them again. Without this option, a schedule can override your values the next time
        /// it starts or ends.
        #[arg(long)]
        keep: bool,
    },
    /// Temporarily raise a budget or quota. The increase expires automatically.
    #[command(after_help = "Examples:\n  \
                            gateway budget extra --team search --extra-usd 50 --until monday\n  \
                            gateway budget extra --key support-bot --quota tokens-per-day --extra-tokens 500000")]
    Extra {
        #[command(flatten)]
        scope: ScopeArgs<true>,
        /// Amount to add to the budget in US dollars, e.g. 50 or 0.5. Use `none` to cancel an existing increase.
        #[arg(long = "extra-usd", value_name = "USD", value_parser = nano_usd, required_unless_present = "tokens")]
        usd: Option<u64>,
        /// Number of tokens to add temporarily to a token quota. Choose the quota with --quota. Use 0 to cancel an
        /// existing increase.
        #[arg(long = "extra-tokens", value_name = "N", conflicts_with = "usd", requires = "quota")]
        tokens: Option<u64>,
        /// When the increase expires, e.g. monday, 2026-12-28 or 2026-12-28T12:00. A day without a time means the start
        /// of that day. Required unless you are canceling an increase.
        #[arg(long, value_name = "DAY")]
        until: Option<String>,
        /// Budget or quota to raise, e.g. `budget-usd` for the monthly budget. With --extra-usd, you can omit this
        /// option if the API key, user or team has only one budget.
        #[arg(long, value_parser = quota_parser())]
        quota: Option<&'static LimitRow>,
    },
    /// List the requests for more budget, with the recent spend and a forecast for each pending request.
    Requests,
    /// Approve a budget request. The increase lasts until the budget resets.
    Approve {
        /// ID of the request, from `gateway budget requests`.
        request: String,
    },
    /// Decline a budget request.
    Decline {
        /// ID of the request, from `gateway budget requests`.
        request: String,
    },
    /// Manually adjust the usage counted against a budget or quota in the current period.
    #[command(after_help = "Examples:\n  \
                            gateway budget adjust --team search --quota budget-usd --by -12.50")]
    Adjust {
        #[command(flatten)]
        scope: ScopeArgs<true>,
        /// Budget or quota to adjust, e.g. `budget-usd` for the monthly budget.
        #[arg(long, value_parser = quota_parser())]
        quota: &'static LimitRow,
        /// Amount to add to the recorded usage of the current period, in the unit of the budget or quota (US dollars,
        /// tokens or requests). Use a negative number to refund usage.
        #[arg(long, value_name = "N", allow_hyphen_values = true)]
        by: String,
    },
}

impl QuotaCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            QuotaCommand::List { near } => list(context, near).await,
            QuotaCommand::Show { scope: None } => list(context, None).await,
            QuotaCommand::Show { scope: Some(scope) } => show(context, quotas::GET.request().at(scope.text())).await,
            QuotaCommand::Set { scope, quotas: limits, models, keep } => {
                let body = SetQuotasRequest { limits: (&limits).into(), models, version: None, keep };
                show(context, quotas::SET.with_body(&body).at(scope.text())).await
            }
            QuotaCommand::Extra { scope, usd, tokens, until, quota } => {
                let quota = quota.map(|row| row.name.to_owned());
                let body = IncreaseQuotaRequest { quota, amount: usd.or(tokens), until, on_top: false };
                show(context, quotas::INCREASE.with_body(&body).at(scope.text())).await
            }
            QuotaCommand::Requests => budget_requests::list(context).await,
            QuotaCommand::Approve { request } => budget_requests::decide(context, APPROVE.request().at(request)).await,
            QuotaCommand::Decline { request } => budget_requests::decide(context, DECLINE.request().at(request)).await,
            QuotaCommand::Adjust { scope, quota, by } => {
                let body = AdjustQuotaRequest { quota: quota.name.to_owned(), delta: parse_delta(quota, &by)? };
                show(context, quotas::ADJUST.with_body(&body).at(scope.text())).await
            }
        }
    }
}

async fn list(context: &Context, near: Option<u8>) -> Result<(), Failure> {
    let entries = context.client.list(quotas::LIST.with_query(&ListQuotasQuery { after: None, near })).await?;
    context.output.show(&entries, |entries| render_rows(entries.iter().flat_map(|entry| entry_rows(entry))))
}

/// Parses the signed amount of `--by` into the unit of `quota`: nano-USD for a budget, otherwise tokens or requests.
fn parse_delta(quota: &LimitRow, by: &str) -> Result<i64, Failure> {
    let (sign, size) = by.strip_prefix('-').map_or((1, by), |size| (-1, size));
    let size = if quota.is_money() { nano_usd(size).ok().filter(|size| *size > 0) } else { size.parse().ok() };
    let size = size.and_then(|size| i64::try_from(size).ok());
    let expected =
        if quota.is_money() { "an amount in US dollars, e.g. 5 or -0.5" } else { "a whole number, e.g. 500 or -500" };
    let invalid = || Failure::Usage(format!("Invalid value \"{by}\" for `--by`. Enter {expected}."));
    size.map(|size| sign * size).ok_or_else(invalid)
}

async fn show(context: &Context, request: Request<ScopeQuotas>) -> Result<(), Failure> {
    let response = context.client.call(request).await?;
    context.output.show(&response, |response| {
        let statuses = response.quotas.iter().chain(&response.model_quotas);
        render_rows(statuses.map(|status| row(&response.scope, Some(&response.name), status)))
    })?;
    context.output.print_notes(response.notes.as_deref().unwrap_or_default())
}

fn entry_rows(entry: &QuotaListEntry) -> impl Iterator<Item = [String; 7]> {
    let statuses = entry.quotas.iter().chain(entry.model_quotas.iter().flatten());
    statuses.map(|status| row(&entry.scope, entry.name.as_deref(), status))
}

/// Formats the status of one quota as a table row. The row identifies the quota's owner by `name`, or by `scope` (e.g.
/// `key:ID`) if the name is unknown.
fn row(scope: &str, name: Option<&str>, status: &QuotaStatus) -> [String; 7] {
    let format_amount = |value: u64| format_value(&status.quota, &value.into());
    let models = status.models.as_ref().map(|models| format!(" for {}", list_cell(models)));
    let extra = status.extra.as_ref().map(|extra| {
        format!(" (includes {} extra until {})", format_amount(extra.amount), text_cell(extra.until.as_str()))
    });
    let reserved = (status.pending > 0).then(|| format!(" + {} reserved", format_amount(status.pending)));
    [
        scope_cell(scope, name),
        label(&text_cell(status.quota.as_str())) + &models.unwrap_or_default(),
        format_amount(status.limit) + &extra.unwrap_or_default() + if status.soft { " (warn only)" } else { "" },
        format_amount(status.used) + &reserved.unwrap_or_default(),
        format_amount(status.left),
        text_cell(status.resets_at.as_deref()),
        text_cell(status.spent_at_this_pace.as_deref()),
    ]
}

fn render_rows(rows: impl Iterator<Item = [String; 7]>) -> String {
    table(&["SCOPE", "QUOTA", "LIMIT", "USED", "REMAINING", "RESETS", "RUNS OUT"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use store::identity::quota_rows;

    #[test]
    fn an_adjustment_is_in_tokens_or_in_dollars() {
        let row = |option: &str| quota_rows().find(|row| row.option == option).unwrap();
        let tokens = row("tokens-per-day");
        let money = row("budget-usd");
        assert_eq!(parse_delta(tokens, "-500").unwrap(), -500);
        assert_eq!(parse_delta(money, "-0.5").unwrap(), -500_000_000);
        for (quota, invalid) in [(tokens, "0.5"), (money, "none"), (money, "x")] {
            assert_eq!(parse_delta(quota, invalid).unwrap_err().exit_code(), 2, "{invalid}");
        }
    }

    #[test]
    fn budgets_are_shown_in_dollars() {
        let scope = json!({ "scope": "key:0a", "quotas": [{ "quota": "budget_nano_usd", "limit": 1_500_000_000,
            "used": 20_000_000, "pending": 0, "left": 1_480_000_000, "soft": true, "resets_at": "later" }] });
        let text = render_rows(entry_rows(&serde_json::from_value(scope).unwrap()));
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains("key:0a budget_usd $1.50 (warn only) $0.02 $1.48 later"), "{text}");
    }
}
