//! Compares the usage records in each quota window with the amount that the ledger counted.
//!
//! The ledger counts usage for every key, user or team that has a quota, including quotas that only warn. Each record
//! lists the quotas and windows in which it was counted.

use super::{ANCESTOR_COLUMNS, zone_changes};
use crate::db::Database;
use crate::db::sql::{dynamic_sql, sql};
use ledger::model::{
    CountedQuotas, LocalClock, QuotaKind, QuotaUnit, QuotaWindow, Scope, ScopeKind, TeamQuotas, Windows,
};
use ledger::state::QuotaTotal;
use std::collections::BTreeMap;

/// The result of comparing the usage records in the database with the ledger's quota counters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComparisonResult {
    /// The number of quota windows that were compared.
    pub windows: usize,
    /// The quota windows in which the usage records and the ledger disagree.
    pub differences: Vec<Difference>,
}

/// A mismatch in one quota window between the sum of the usage records in the database and the ledger's quota counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The owner of the quota.
    pub scope: Scope,
    /// The type of quota.
    pub kind: QuotaKind,
    /// The index of the quota window, e.g. the number of the day for a daily quota.
    pub window: u64,
    /// The usage of completed requests according to the ledger, in the quota's unit (tokens, requests or nano-USD).
    /// `None` if the ledger has no such window.
    pub ledger: Option<u64>,
    /// The amount that the ledger has reserved for requests in flight.
    pub pending: u64,
    /// The usage according to the records in the database, in the same unit as `ledger`.
    pub rows: u64,
}

type WindowKey = (Scope, QuotaKind, u64);

/// The columns of a usage record that have one of its owners and that owner's quota bits.
#[derive(Clone, Copy)]
struct OwnerColumns {
    kind: ScopeKind,
    id: &'static str,
    counted: &'static str,
}

const COUNTED: &str = "counted";
const OWN_COLUMNS: [OwnerColumns; 3] = [
    OwnerColumns { kind: ScopeKind::Key, id: "key_id", counted: COUNTED },
    OwnerColumns { kind: ScopeKind::User, id: "user_id", counted: COUNTED },
    OwnerColumns { kind: ScopeKind::Team, id: "team_id", counted: COUNTED },
];

/// Compares the ledger's quota counters (`totals`) with the sums of the usage records in the database, for the current
/// and the previous window of each quota. The following are skipped:
///
/// - Lifetime quotas, because their earliest records may have been deleted.
/// - Windows that started before the tenant's UTC offset changed, or that can have started before its time zone was
///   set, replaced or removed.
/// - Per-model quotas, because records do not list them.
pub async fn compare(
    database: &Database,
    windows: Windows,
    totals: impl Fn() -> Vec<QuotaTotal>,
) -> Result<ComparisonResult, sqlx::Error> {
    let clocks: BTreeMap<Scope, LocalClock> =
        totals().iter().filter_map(|total| Some((total.scope, total.clock?))).collect();
    let mut rows = BTreeMap::new();
    let mut owners = OWN_COLUMNS.to_vec();
    if database.fetch_optional(sql("SELECT level FROM team_ancestors LIMIT 1")).await?.is_some() {
        owners.extend(ANCESTOR_COLUMNS.map(|(id, counted)| OwnerColumns { kind: ScopeKind::Team, id, counted }));
    }
    for owner in &owners {
        for (window, column) in DAY_BASED_WINDOWS {
            sum_day_windows(database, *owner, (window, column), windows, &mut rows).await?;
        }
    }
    rows.retain(|(scope, ..), _| !clocks.contains_key(scope));
    for owner in owners {
        sum_quarters(database, owner, windows, &clocks, &mut rows).await?;
    }
    // Read the ledger last, so that the usage in every record has either been reported to the ledger or is pending.
    let is_compared = |total: &QuotaTotal| {
        let is_of_clock = |clock: LocalClock| clock.next_window_start(total.kind, total.window - 1) >= clock.since;
        let has_records = !total.scope.is_per_model() && !total.scope.is_mcp();
        !total.kind.is_lifetime() && has_records && total.clock.is_none_or(is_of_clock)
    };
    let mut compared = differences(rows, totals().into_iter().filter(is_compared).collect());
    if !compared.differences.is_empty() {
        skip_zone_changes(&mut compared, &zone_changes::last_changes(database).await?);
    }
    Ok(compared)
}

/// Removes the differences in windows that can span a change of time zone. A record does not contain the time zone in
/// which it was counted, so it cannot be assigned to such a window.
fn skip_zone_changes(compared: &mut ComparisonResult, changes_us: &BTreeMap<[u8; 16], u64>) {
    let spans_change = |found: &mut Difference| {
        let start = EARLIEST_CLOCK.next_window_start(found.kind, found.window.saturating_sub(1));
        changes_us.get(&found.scope.id).is_some_and(|at_us| start <= at_us / QUARTER_US)
    };
    let skipped = compared.differences.extract_if(.., spans_change).filter(|found| found.ledger.is_some()).count();
    compared.windows -= skipped;
}

fn differences(mut rows: BTreeMap<WindowKey, u64>, totals: Vec<QuotaTotal>) -> ComparisonResult {
    let mut compared = ComparisonResult::default();
    for QuotaTotal { scope, kind, window, used, pending, clock: _ } in totals {
        compared.windows += 1;
        let rows = rows.remove(&(scope, kind, window)).unwrap_or(0);
        if rows != used || pending > 0 {
            compared.differences.push(Difference { scope, kind, window, ledger: Some(used), pending, rows });
        }
    }
    let unknown = rows.into_iter().filter(|&(_, sum)| sum > 0).map(|((scope, kind, window), rows)| Difference {
        scope,
        kind,
        window,
        ledger: None,
        pending: 0,
        rows,
    });
    compared.differences.extend(unknown);
    compared
}

/// The quota windows that start at midnight in the cluster's time zone, each with the SQL expression that gives a usage
/// record's window number.
const DAY_BASED_WINDOWS: [(QuotaWindow, &str); 3] =
    [(QuotaWindow::Day, "day"), (QuotaWindow::Week, "(day + 3) / 7"), (QuotaWindow::Month, "month")];

/// Sums the usage records of the current and the previous `window` (a day, week or month) and adds the results to
/// `sums`. There is one sum per quota (tokens, cost or requests) for each key, user or team, as selected by
/// `owner`.
async fn sum_day_windows(
    database: &Database,
    owner: OwnerColumns,
    (window, column): (QuotaWindow, &str),
    windows: Windows,
    sums: &mut BTreeMap<WindowKey, u64>,
) -> Result<(), sqlx::Error> {
    let kinds: Vec<QuotaKind> = QuotaKind::ALL.into_iter().filter(|kind| kind.window() == window).collect();
    let now = windows.number_for(kinds[0]);
    // The table is indexed only by day and by month.
    let (by, first, last) = match window {
        QuotaWindow::Month => ("month", now.saturating_sub(1), now),
        QuotaWindow::Week => ("day", windows.day.saturating_sub(13), windows.day),
        _ => ("day", now.saturating_sub(1), now),
    };
    let OwnerColumns { id, counted, .. } = owner;
    let text = format!(
        "SELECT {id} AS id, {column} AS number, {} FROM usage_entries \
         WHERE {counted} > 0 AND {by} >= $1 AND {by} <= $2 AND {id} IS NOT NULL GROUP BY 1, 2",
        amounts_sql(owner, &kinds)
    );
    for row in database.fetch_all(dynamic_sql(text).bind(first).bind(last)).await? {
        let scope = Scope { kind: owner.kind, id: row.bytes("id")? };
        let number = row.unsigned("number")?;
        for kind in kinds.iter().filter(|_| number + 1 >= now) {
            *sums.entry((scope, *kind, number)).or_default() += row.unsigned(&column_alias(*kind))?;
        }
    }
    Ok(())
}

/// Sums the usage records per quota window and adds the results to `sums`, for the quotas whose window must be computed
/// from each record's quarter hour. That applies to hourly quotas, and to all periodic quotas of a key, user or team
/// with a custom time zone.
async fn sum_quarters(
    database: &Database,
    owner: OwnerColumns,
    windows: Windows,
    clocks: &BTreeMap<Scope, LocalClock>,
    sums: &mut BTreeMap<WindowKey, u64>,
) -> Result<(), sqlx::Error> {
    let has_clocks = clocks.keys().any(|scope| scope.kind == owner.kind);
    let quarters = if has_clocks { QUARTERS_IN_TWO_MONTHS } else { QUARTERS_IN_TWO_HOURS };
    let first = windows.quarter.saturating_sub(quarters);
    let OwnerColumns { id, counted, .. } = owner;
    let text = format!(
        "SELECT {id} AS id, quarter, {} FROM usage_entries \
         WHERE started_at >= $1 AND {counted} > 0 AND quarter >= $2 AND {id} IS NOT NULL GROUP BY 1, 2",
        amounts_sql(owner, &QuotaKind::ALL)
    );
    // By the ledger's clocks, an attempt is counted soon after it starts.
    let start_us = first.saturating_sub(4) * QUARTER_US;
    for row in database.fetch_all(dynamic_sql(text).bind(start_us).bind(first.max(1))).await? {
        let scope = Scope { kind: owner.kind, id: row.bytes("id")? };
        let quarter = row.unsigned("quarter")?;
        let clock = clocks.get(&scope);
        let at = |quarter| {
            let windows = Windows { quarter, ..Windows::default() };
            clock.map_or(windows, |clock| windows.with_offset(clock.ahead))
        };
        let then = at(quarter);
        let now = at(windows.quarter);
        for kind in QuotaKind::ALL.into_iter().filter(|kind| !kind.is_lifetime()) {
            let is_counted = clock.is_some() || kind.window() == QuotaWindow::Hour;
            let is_of_clock =
                clock.is_none_or(|clock| clock.next_window_start(kind, then.number_for(kind) - 1) >= clock.since);
            if is_counted && is_of_clock && then.number_for(kind) + 1 >= now.number_for(kind) {
                *sums.entry((scope, kind, then.number_for(kind))).or_default() += row.unsigned(&column_alias(kind))?;
            }
        }
    }
    Ok(())
}

/// UTC+14, the time zone in which every window starts first.
const EARLIEST_CLOCK: LocalClock = LocalClock { ahead: 56, since: 0 };
const QUARTER_US: u64 = 900_000_000;
const QUARTERS_IN_TWO_HOURS: u64 = 8;
const QUARTERS_IN_TWO_MONTHS: u64 = 62 * 96;

fn column_alias(kind: QuotaKind) -> String {
    format!("quota_{}", kind.number())
}

/// Returns one SQL sum expression per quota in `kinds`. Each sums the tokens, cost or requests of the usage records
/// that counted against that quota.
fn amounts_sql(OwnerColumns { kind: scope_kind, counted, .. }: OwnerColumns, kinds: &[QuotaKind]) -> String {
    let sums = kinds.iter().map(|&kind| {
        let amount = match kind.unit() {
            QuotaUnit::Tokens => "charged_tokens",
            QuotaUnit::Money => "cost_nano_usd",
            QuotaUnit::Requests => "1",
        };
        let bit = if counted == COUNTED { CountedQuotas::bit(scope_kind, kind) } else { TeamQuotas::bit(kind).into() };
        let name = column_alias(kind);
        format!("CAST(coalesce(sum(CASE WHEN {counted} & {bit} > 0 THEN {amount} END), 0) AS BIGINT) AS {name}")
    });
    sums.collect::<Vec<_>>().join(", ")
}
