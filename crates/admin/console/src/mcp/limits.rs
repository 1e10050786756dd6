//! Shows and edits the price and the limits of an MCP server or of one of its tools.

use crate::form_action::FormAction;
use crate::formatting::{count, text};
use crate::ui::{Dialog, Field};
use crate::view::View;
use admin_api::Dollars;
use admin_api::mcp::servers;
use admin_api::mcp::settings::McpLimits;
use maud::html;

/// One limit: the label and the name of its field, the unit after its value, and its value.
type Limit = (&'static str, &'static str, &'static str, Option<Amount>);

enum Amount {
    Calls(u64),
    Usd(String),
}

fn list(limits: &McpLimits) -> [Limit; 9] {
    let calls = |value: Option<u64>| value.filter(|value| *value > 0).map(Amount::Calls);
    let usd = |value: &Option<Dollars>| value.as_ref().map(|dollars| Amount::Usd(text(&dollars.0)));
    [
        ("Concurrent calls", "limits.concurrency:count", "concurrent", calls(limits.concurrency)),
        ("Calls per minute", "limits.rpm:count", "per minute", calls(limits.rpm)),
        ("Calls per second", "limits.rps:count", "per second", calls(limits.rps)),
        ("Burst size", "limits.burst_requests:count", "in a burst", calls(limits.burst_requests)),
        ("Calls per hour", "limits.requests_per_hour:count", "per hour", calls(limits.requests_per_hour)),
        ("Calls per day", "limits.requests_per_day:count", "per day", calls(limits.requests_per_day)),
        ("Calls per month", "limits.requests_per_month:count", "per month", calls(limits.requests_per_month)),
        ("Daily budget ($)", "limits.budget_day_usd", "per day", usd(&limits.budget_day_usd)),
        ("Monthly budget ($)", "limits.budget_usd", "per month", usd(&limits.budget_usd)),
    ]
}

/// Describes the limits that are set, e.g. `60 per minute, $5 per day`.
pub(super) fn describe(limits: Option<&McpLimits>) -> Option<String> {
    let parts = list(limits?).into_iter().filter_map(|(_, _, unit, amount)| match amount? {
        Amount::Calls(calls) => Some(format!("{} {unit}", count(calls))),
        Amount::Usd(dollars) => Some(format!("${dollars} {unit}")),
    });
    Some(parts.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}

pub(super) fn price(limits: Option<&McpLimits>) -> Option<String> {
    Some(format!("${}", text(&limits?.price_usd.value()?.0)))
}

/// Builds the dialog for the limits of `tool`, or of the whole `server`.
pub(super) fn dialog<'a>(view: &'a View, server: &str, tool: Option<&str>, limits: Option<&McpLimits>) -> Dialog<'a> {
    let limits = limits.cloned().unwrap_or_default();
    let price = Field::input("Price per call ($)", "limits.price_usd")
        .current(limits.price_usd.value().map(|dollars| text(&dollars.0)))
        .placeholder(if tool.is_some() { "Same as server" } else { "Free" });
    let field = |(label, name, _, amount): Limit| {
        let value = amount.map(|amount| match amount {
            Amount::Calls(calls) => calls.to_string(),
            Amount::Usd(dollars) => dollars,
        });
        Field::input(label, name).current(value).placeholder("No limit")
    };
    let all: Vec<Field> = [price].into_iter().chain(list(&limits).map(field)).collect();
    let fields = html! {
        @if let Some(tool) = tool { input type="hidden" name="tool" value=(tool); }
        @for pair in all.chunks(2) { div.field-row { @for field in pair { (field) } } }
    };
    Dialog::new(
        view,
        &format!("Edit limits of {}", tool.unwrap_or(server)),
        &FormAction::at(&servers::UPDATE, server),
        fields,
    )
    .description("The limits apply to all callers and all nodes combined.")
}
