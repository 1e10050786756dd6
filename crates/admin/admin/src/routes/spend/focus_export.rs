//! Usage as a cost and usage file in the FOCUS 1.2 format.

use crate::reports::to_store_error;
use crate::state::Admin;
use base::csv::CsvWriter;
use dialects::endpoints::Unit;
use engine::routing::price_lookup::first_target_price;
use gateway_config::calendar::Calendar;
use jiff::ToSpan;
use jiff::civil::Date;
use ledger::model::Scope;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use store::error::StoreError;
use store::identity::ReportSize;
use store::usage::{Period, ReportFilter, ReportRow, usage_charges};

/// The header row of a billing export in the FOCUS (FinOps) format. It has all mandatory and recommended columns, and
/// the optional columns for which the gateway has data.
///
/// Source: FinOps Open Cost and Usage Specification 1.2, "Columns"; units as in "Unit Format".
const CSV_HEADER: &str = "BilledCost,BillingAccountId,BillingAccountName,BillingCurrency,BillingPeriodEnd,BillingPeriodStart,ChargeCategory,\
                    ChargeClass,ChargeDescription,ChargeFrequency,ChargePeriodEnd,ChargePeriodStart,ConsumedQuantity,ConsumedUnit,\
                    ContractedCost,EffectiveCost,InvoiceIssuerName,ListCost,PricingQuantity,PricingUnit,ProviderName,PublisherName,\
                    ResourceId,ResourceName,ResourceType,ServiceCategory,ServiceName,ServiceSubcategory,SkuId,SkuPriceId,SubAccountId,\
                    SubAccountName,SubAccountType,Tags,InvoiceId";

/// Returns the usage in `period` as a CSV file in the FOCUS billing format, with one row for each combination of day,
/// team, key, model, target and tag.
pub(crate) async fn export(admin: &Admin, only: ReportFilter, period: Period) -> Result<String, StoreError> {
    let calendar = admin.quotas.calendar.clone();
    let rows = admin.identity.run_report(ReportSize::Aggregation, move |database| async move {
        usage_charges(&database, &only, period, &calendar).await.map_err(to_store_error)
    });
    let rows = rows.await?;
    let cluster = admin.capacity.leader().group().cluster_id().map(hex::encode).unwrap_or_default();
    let is_priced_by_tokens = |model: &str, unit: Unit| {
        let served =
            admin.app.pools.find(model).and_then(|found| first_target_price(&*admin.app.prices, model, &found));
        let price = served.or_else(|| admin.app.prices.get(model));
        price.is_some_and(|price| price.has_token_price() && !price.has_unit_price(unit))
    };
    let teams: BTreeSet<Scope> = rows.iter().flat_map(|row| &row.team_path).map(|team| team.scope()).collect();
    let names = admin.identity.try_names(&Vec::from_iter(teams)).await?;
    Ok(as_csv(&rows, &names, &admin.quotas.calendar, &cluster, is_priced_by_tokens))
}

fn as_csv(
    rows: &[ReportRow],
    team_names: &BTreeMap<Scope, String>,
    calendar: &Calendar,
    cluster: &str,
    is_priced_by_tokens: impl Fn(&str, Unit) -> bool,
) -> String {
    let mut csv = CsvWriter::default();
    csv.write_row(CSV_HEADER.split(','));
    let mut periods: HashMap<&str, [String; 4]> = HashMap::new();
    for row in rows.iter().filter(|row| row.sum.has_usage()) {
        let [day, team, key, model, provider, tag] = &row.group[..] else { continue };
        let name = |index: usize| row.names[index].as_deref().unwrap_or_default();
        let [day, day_end, month, month_end] = &*periods.entry(day).or_insert_with(|| period_bounds(day, calendar));
        let cost = format_e_notation(row.sum.cost_nano_usd.into(), 9);
        let tags = format_tags(tag, row, team_names);
        let calls = row.sum.calls;
        let corrected = model.rsplit_once(store::usage::CORRECTION_LABEL).filter(|_| calls == 0);
        let description = if corrected.is_some() { model.clone() } else { format!("{calls} calls to {model}") };
        let model = corrected.map_or(model.as_str(), |(model, _)| model);
        let tokens = (Unit::Token, row.sum.charged_tokens);
        // A tool call has no tokens, and its price is per call.
        let tool_calls = store::tool_limits::is_mcp_name(model).then_some((Unit::Request, calls));
        let measured = tool_calls.or_else(|| row.quantities.single_unit_total(row.sum.ok));
        let (consumed, consumed_unit) = format_quantity(measured.unwrap_or(tokens));
        let (priced, priced_unit) =
            format_quantity(measured.filter(|(unit, _)| !is_priced_by_tokens(model, *unit)).unwrap_or(tokens));
        let cells: [&str; 35] = [
            &cost,
            cluster,
            "Tokligence Gateway",
            "USD",
            month_end,
            month,
            "Usage",
            if corrected.is_some() { "Correction" } else { "" },
            &description,
            "Usage-Based",
            day_end,
            day,
            &consumed,
            consumed_unit,
            &cost,
            &cost,
            provider,
            &cost,
            &priced,
            priced_unit,
            provider,
            provider,
            key,
            name(2),
            "API key",
            "AI and Machine Learning",
            model,
            "Generative AI",
            model,
            model,
            team,
            name(1),
            if team.is_empty() { "" } else { "Team" },
            &tags,
            // The gateway does not know the provider's invoices, so InvoiceId is null.
            "",
        ];
        csv.write_row(cells);
    }
    csv.finish()
}

/// Returns the `Tags` column. FOCUS has only one level of subaccounts, so the levels of teams are tags.
fn format_tags(tag: &str, row: &ReportRow, team_names: &BTreeMap<Scope, String>) -> String {
    let levels = (1..)
        .zip(&row.team_path)
        .map(|(level, team)| (format!("team_level_{level}"), json!(team_names.get(&team.scope()))));
    let tag = (!tag.is_empty()).then(|| ("tag".to_owned(), json!(tag)));
    tag.into_iter().chain(levels).collect::<serde_json::Value>().to_string()
}

/// Returns `[day start, day end, month start, month end]` for `day` in the calendar's time zone, as RFC 3339 timestamps
/// in UTC.
fn period_bounds(day: &str, calendar: &Calendar) -> [String; 4] {
    let day: Option<Date> = day.parse().ok();
    let month = day.map(Date::first_of_month);
    let month_end = month.and_then(|month| month.checked_add(1.month()).ok());
    [day, day.and_then(|day| day.tomorrow().ok()), month, month_end].map(|date| {
        let wall_us = date.and_then(|date| calendar.wall_us(date.at(0, 0, 0, 0)));
        wall_us.map(store::format::rfc3339).unwrap_or_default()
    })
}

fn format_quantity((unit, amount): (Unit, u64)) -> (String, &'static str) {
    let (places, name) = match unit {
        Unit::Token => (0, "Tokens"),
        Unit::Image => (0, "Images"),
        Unit::Second => (3, "Seconds"),
        Unit::Character => (0, "Characters"),
        Unit::Page => (0, "Pages"),
        Unit::Request => (0, "Requests"),
    };
    (format_e_notation(amount.into(), places), name)
}

/// Formats `digits` × 10^-`places` exactly, in E notation, e.g. `12345E-3`. A spreadsheet with a German locale would
/// misread `12.345` as 12,345. Whole numbers also get an exponent, so that tools infer a decimal type for the column.
///
/// Source: FOCUS 1.2, "Numeric Format", which allows E notation.
fn format_e_notation(mut digits: i128, mut places: u32) -> String {
    while places > 0 && digits % 10 == 0 {
        digits /= 10;
        places -= 1;
    }
    if places == 0 { format!("{digits}E0") } else { format!("{digits}E-{places}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::usage::{Quantities, UsageSum};

    fn row() -> ReportRow {
        ReportRow {
            group: ["2026-12-31", "0a", "0b", "gpt-5", "azure", "center, 7"].map(str::to_owned).to_vec(),
            names: vec![None, Some("Süd".to_owned()), Some("=app".to_owned()), None, None, None],
            sum: UsageSum { calls: 2, ok: 2, charged_tokens: 30, cost_nano_usd: 1_500_000, ..UsageSum::default() },
            ..ReportRow::default()
        }
    }

    #[test]
    fn a_teams_daily_usage_is_a_charge_in_its_billing_month() {
        let text = as_csv(&[row()], &BTreeMap::new(), &Calendar::for_zone("Europe/Berlin").unwrap(), "c1", |_, _| true);
        let (head, line) = text.trim_end().split_once('\n').unwrap();
        assert_eq!(head.split(',').count(), 35);
        let start = "15E-4,c1,Tokligence Gateway,USD,2026-12-31T23:00:00Z,2026-11-30T23:00:00Z,Usage,,2 calls to gpt-5,Usage-Based,\
                     2026-12-31T23:00:00Z,2026-12-30T23:00:00Z,30E0,Tokens,15E-4,15E-4,azure,";
        assert!(line.starts_with(start), "{line}");
        assert!(line.contains(",'=app,") && line.ends_with(r#"0a,Süd,Team,"{""tag"":""center, 7""}","#), "{line}");
        let dollars = [0, 250_000_000_000, -12_345_000_000, 1].map(|nano| format_e_notation(nano, 9));
        assert_eq!(dollars, ["0E0", "250E0", "-12345E-3", "1E-9"]);
    }

    #[test]
    fn tool_calls_are_measured_in_requests() {
        let mut row = row();
        row.group[3] = "mcp:wiki/search".to_owned();
        row.sum.charged_tokens = 0;
        let text = as_csv(&[row], &BTreeMap::new(), &Calendar::utc(), "c1", |_, _| false);
        assert!(text.contains("Z,2E0,Requests,15E-4,15E-4,azure,15E-4,2E0,Requests,azure"), "{text}");
    }

    #[test]
    fn quantities_use_the_units_of_the_requests_and_the_price() {
        for (amounts, measured, by_tokens, consumed, priced) in [
            ([3, 0, 0, 0, 0], 2, false, "3E0,Images", "3E0,Images"),
            ([3, 0, 0, 0, 0], 2, true, "3E0,Images", "30E0,Tokens"),
            ([0, 12_500, 0, 0, 0], 2, false, "125E-1,Seconds", "125E-1,Seconds"),
            ([0, 0, 90, 0, 0], 2, false, "90E0,Characters", "90E0,Characters"),
            ([0, 0, 0, 7, 0], 2, false, "7E0,Pages", "7E0,Pages"),
            ([0, 0, 0, 0, 2], 2, false, "2E0,Requests", "2E0,Requests"),
            // No single unit other than tokens describes both calls.
            ([3, 0, 0, 0, 0], 1, false, "30E0,Tokens", "30E0,Tokens"),
            ([3, 0, 90, 0, 0], 2, false, "30E0,Tokens", "30E0,Tokens"),
        ] {
            let row = ReportRow { quantities: Quantities { amounts, measured }, ..row() };
            let text = as_csv(&[row], &BTreeMap::new(), &Calendar::utc(), "c1", |_, _| by_tokens);
            assert!(text.contains(&format!("Z,{consumed},15E-4,15E-4,azure,15E-4,{priced},azure")), "{text}");
        }
    }
}
