//! `gateway impact`: shows which API keys were rejected or charged under a limit, and refunds their usage.

use super::Context;
use super::failure::Failure;
use super::output::{table, text_cell};
use super::time_range::{TimeRangeArgs, call_with_spinner, format_duration, format_range};
use admin_api::TimeRange;
use admin_api::diagnostics::impact::{self, ImpactReport, ImpactSelection, KeyImpact, QuotaRefund};
use base::format::{count, money, plural};
use clap::Args;

/// The maximum number of API keys that the table of `gateway impact` lists.
const LINES_MAX: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
                        gateway impact team:search --since 22:00 --until 23:30\n  \
                        gateway impact team:search --key looper --since 8h --refund")]
pub(super) struct ImpactArgs {
    /// Model, API key, user or team whose limits you want to analyze. Use the format MODEL, key:NAME, user:NAME or
    /// team:NAME. You must also set a time range with --since.
    scope: String,
    #[command(flatten)]
    time: TimeRangeArgs,
    /// With --refund, refund only the requests made with this API key. The report still lists all keys.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Credit the cost and tokens of the reported requests back to the budgets and quotas that they were charged to,
    /// e.g. after a retry loop. Budgets and quotas that have reset since then are skipped. Each request can be refunded
    /// only once. Usage reports do not change.
    #[arg(long)]
    refund: bool,
}

impl ImpactArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let scope = self.scope;
        let selection = ImpactSelection { limit: Some(scope.clone()), key: self.key, time: self.time.to_time_range() };
        let report =
            call_with_spinner(context, impact::GET.with_query(&selection), "Analyzing recorded requests").await?;
        if !self.refund || report.gives_back.is_empty() {
            return context.output.show(&report, |report| render(report));
        }
        context.output.progress(&render(&report))?;
        context.confirm("This refunds the amounts listed above", &scope)?;
        // Use exactly the time range that was shown.
        let time = TimeRange { last_s: None, from: Some(report.from.clone()), to: Some(report.to.clone()) };
        let request = impact::REFUND.with_body(&ImpactSelection { time, ..selection });
        let refund = call_with_spinner(context, request, "Refunding").await?;
        context.output.show(&refund, |refund| render_refunds(refund))
    }
}

fn render(report: &ImpactReport) -> String {
    let row = |key: &KeyImpact| {
        [
            text_cell(&*key.key),
            count(key.refused),
            format_duration(key.wait_total_ms.saturating_mul(1_000)),
            count(key.calls),
            count(key.tokens),
            money(key.cost_nano_usd),
        ]
    };
    let keys = table(
        &["KEY", "REJECTED", "QUEUE TIME", "REQUESTS", "TOKENS", "COST"],
        report.keys.iter().take(LINES_MAX).map(row),
    );
    let more = match report.keys.len().saturating_sub(LINES_MAX) as u64 + report.more_keys {
        0 => String::new(),
        more => format!("\n{} not shown. Use `--output json` for a longer list.", plural(more, "more key")),
    };
    let range = format_range(&report.from, &report.to);
    format!("{range}\n{}\n\n{keys}{more}\n\n{}", text_cell(&*report.summary), render_refunds(report))
}

fn render_refunds(report: &ImpactReport) -> String {
    if report.gives_back.is_empty() {
        return "There is nothing to refund. None of these requests count toward a current budget or quota.".to_owned();
    }
    let row = |refund: &QuotaRefund| [&*refund.limit.of, &refund.limit.in_words, &refund.in_words].map(text_cell);
    let title = if report.is_repaired { "Refunded:" } else { "Add `--refund` to refund these amounts:" };
    format!("{title}\n{}", table(&["SCOPE", "QUOTA", "AMOUNT"], report.gives_back.iter().map(row)))
}
