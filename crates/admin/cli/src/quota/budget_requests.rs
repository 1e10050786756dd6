//! `gateway budget requests`, `approve` and `decline`.

use crate::Context;
use crate::describe::{label, scope_cell};
use crate::failure::Failure;
use crate::output::{sanitize, table, text_cell};
use admin_api::Request;
use admin_api::limits::budget_requests::{self as api, BudgetRequest};
use base::format::money;

const HEAD: [&str; 10] =
    ["ID", "STATUS", "REQUESTER", "AMOUNT", "SCOPE", "BUDGET", "USED", "LAST 7 DAYS", "FORECAST", "REASON"];

pub(super) async fn list(context: &Context) -> Result<(), Failure> {
    let list = context.client.call(api::LIST.request()).await?;
    context.output.show(&list, |list| table(&HEAD, list.requests.iter().map(row)))
}

pub(super) async fn decide(context: &Context, decision: Request<BudgetRequest>) -> Result<(), Failure> {
    context.output.show(&context.client.call(decision).await?, |request| {
        let subject = format!("The request of {} for {}", sanitize(&request.requester), money(request.amount_nano_usd));
        match request.status.as_str() {
            "approved" => format!("{subject} is approved until {}.", text_cell(request.expires_at.as_str())),
            status => format!("{subject} is {status}."),
        }
    })
}

fn row(request: &BudgetRequest) -> [String; 10] {
    let spend = request.spend.as_ref();
    let used = spend.map(|spend| format!("{} of {}", money(spend.budget.used), money(spend.budget.limit)));
    let amount = |nano_usd: Option<u64>| text_cell(nano_usd.map(money).as_deref());
    let needs_admin = request.status == "pending" && request.approver != "team_lead";
    [
        request.id.clone(),
        if needs_admin { "pending (admin)".to_owned() } else { request.status.clone() },
        sanitize(&request.requester),
        money(request.amount_nano_usd),
        scope_cell(&request.scope, Some(&request.name)),
        label(&request.quota),
        text_cell(used.as_deref()),
        amount(spend.map(|spend| spend.last_7_days_nano_usd)),
        amount(spend.and_then(|spend| spend.forecast_nano_usd)),
        sanitize(&request.reason),
    ]
}
