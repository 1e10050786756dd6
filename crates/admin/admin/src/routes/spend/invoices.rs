//! `/api/v1/admin/usage/reconcile`: compares the lines of a provider's invoice with the requests sent to that provider.

use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::reports::reconcile::{self, parse_item_name};
use crate::state::Admin;
use admin_api::spend::invoices::{InvoiceLine, InvoiceReconciliation, ReconcileInvoiceRequest};
use axum::extract::State;
use gateway_config::calendar::Calendar;
use jiff::ToSpan;
use jiff::civil::Date;
use std::collections::{BTreeMap, BTreeSet};
use store::identity::ReportSize;
use store::usage::load_provider_day;

const DAYS_MAX: i32 = 800;

/// The providers whose invoices can be reconciled. Each entry is the provider's name, the host suffix of its API
/// endpoints, and the time zone of its billing days.
const VENDORS: [(&str, &str, &str); 3] = [
    ("openai", "api.openai.com", "UTC"),
    ("anthropic", "api.anthropic.com", "UTC"),
    ("google", ".googleapis.com", "America/Los_Angeles"),
];

pub(crate) async fn compare(
    State(admin): State<Admin>,
    mut input: BodyInput<ReconcileInvoiceRequest>,
) -> Outcome<InvoiceReconciliation> {
    let ReconcileInvoiceRequest { vendor, providers, time_zone, lines } = input.body().await?;
    let days = group_by_day(lines)?;
    let known = VENDORS.into_iter().find(|(name, ..)| vendor == *name);
    let (_, host, own_zone) =
        known.ok_or_else(|| AdminError::invalid("vendor", "must be `openai`, `anthropic` or `google`"))?;
    let time_zone = time_zone.unwrap_or_else(|| own_zone.to_owned());
    let calendar =
        Calendar::for_zone(&time_zone).map_err(|problem| AdminError::invalid("time_zone", problem.to_string()))?;
    let span = days
        .keys()
        .next()
        .zip(days.keys().next_back())
        .filter(|(first, last)| (**last - **first).get_days() <= DAYS_MAX);
    let (first, last) = span.ok_or_else(|| {
        AdminError::invalid(
            "lines",
            format!(
                "`lines` must contain at least one invoice line. The earliest and latest dates must be at most \
                 {DAYS_MAX} days apart."
            ),
        )
    })?;
    let providers = if providers.is_empty() { targets_on_host(&admin, host) } else { providers };
    let billed: BTreeSet<String> = days.values().flatten().map(|line| parse_item_name(&line.item).0).collect();
    let mut rows = Vec::new();
    let mut called = BTreeSet::new();
    for day in first.series(1.day()).take_while(|day| day <= last) {
        let span = [day, day.saturating_add(1.day())].map(|day| calendar.wall_us(day.at(0, 0, 0, 0)).unwrap_or(0));
        let mut calls = admin
            .identity
            .run_report(ReportSize::Aggregation, move |database| async move {
                Ok(load_provider_day(&database, span).await?)
            })
            .await?;
        for call in &mut calls {
            if let Some(pool) = &call.legacy_pool {
                call.model = upstream_name(&admin, &call.model, pool, &call.provider);
            }
        }
        // Behind a proxy, the host does not identify a target's provider, so match on the billed models instead.
        calls.retain(|call| {
            if providers.is_empty() {
                billed.contains(&parse_item_name(&call.model).0)
            } else {
                providers.contains(&call.provider)
            }
        });
        called.extend(calls.iter().map(|call| call.provider.clone()));
        rows.extend(reconcile::compare(&day.to_string(), days.get(&day).map_or(&[], Vec::as_slice), &calls));
    }
    Ok(Reply::ok(&InvoiceReconciliation {
        from: first.to_string(),
        through: last.to_string(),
        time_zone,
        providers: called.into_iter().collect(),
        billed_nano_usd: rows.iter().map(|row| row.billed_nano_usd).fold(0, i64::saturating_add),
        booked_nano_usd: rows.iter().map(|row| row.booked_nano_usd).fold(0, i64::saturating_add),
        agree: rows.iter().all(|row| row.agrees),
        rows,
    }))
}

fn group_by_day(lines: Vec<InvoiceLine>) -> Result<BTreeMap<Date, Vec<InvoiceLine>>, AdminError> {
    let mut days: BTreeMap<Date, Vec<InvoiceLine>> = BTreeMap::new();
    for line in lines {
        let day = line.day.parse().map_err(|_| AdminError::invalid("day", "must be a date, e.g. 2026-11-23"))?;
        days.entry(day).or_default().push(line);
    }
    Ok(days)
}

/// Returns the names of the targets whose host ends with `host`.
fn targets_on_host(admin: &Admin, host: &str) -> Vec<String> {
    let configured = admin.app.pools.served_config();
    let targets = configured.served.pools().flat_map(|(label, pool)| pool.targets(label));
    let is_on_host = |url: &str| url.split('/').nth(2).is_some_and(|url_host| url_host.ends_with(host));
    targets.filter(|target| is_on_host(&target.base_url)).map(|target| target.name.clone()).collect()
}

/// Returns the provider's name for `model` in a record of an earlier release, from the current configuration of the
/// model `pool` that served it and of the target named `provider`.
fn upstream_name(admin: &Admin, model: &str, pool: &str, provider: &str) -> String {
    let served = if pool.contains('*') { model } else { pool };
    let Some(found) = admin.app.pools.find(served).filter(|found| *found.pool.label == *pool) else {
        return served.to_owned();
    };
    let target = found.pool.targets.iter().find(|target| *target.name == *provider);
    target.map_or_else(|| found.model.clone(), |target| target.upstream_model(&found.model)).to_string()
}
