//! Finds the callers that exhausted the limit that a request hit, and the callers that were served while the request
//! waited. The data comes from the decision records of all nodes, or from usage totals if the limit is a quota.

use super::READ_MAX;
use crate::error::AdminError;
use crate::limits::quota_history::{quota_amount, totals_between, window_start_us};
use crate::limits::tenant_cache::TenantCache;
use crate::reports::decision_reader::DecisionReader;
use base::clock::wall_us;
use gateway_config::calendar::Calendar;
use ledger::model::{Dimension, KeyId, QuotaKind, Scope, Spend, TeamId, UserId};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use store::format::parse_id;
use store::identity::{Identity, ReportSize};
use store::team_history::TeamHistory;
use store::tool_limits::is_mcp_name;
use store::usage::request_log::{
    AttemptEnd, CallerIds, Entry, Head, ReachedLimit, ReachedLimitOwner, dimension_number,
};
use store::usage::{GroupBy, ReportFilter};

/// The period before a request's arrival in which other callers' usage of a rate limit is counted, in microseconds.
const RATE_WINDOW_US: u64 = 60_000_000;
/// The period before a request's arrival that is searched for other requests which were still running or queued when it
/// arrived, in microseconds.
const LOOKBACK_US: u64 = 600_000_000;

/// The callers that competed with a request for the limit that delayed or rejected it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Competitors {
    /// The callers that were using the limit when the request arrived, largest share first.
    pub(crate) holders: Vec<Share>,
    /// The start of the period whose usage `holders` counts, in Unix microseconds. It is `None` for a concurrency
    /// limit, where `holders` counts the requests that were running when the explained request arrived.
    pub(crate) since_us: Option<u64>,
    /// The callers that were served while the request waited.
    pub(crate) served_first: Vec<Share>,
    /// Whether the lists of callers may be incomplete, because too many requests arrived around the same time to read
    /// them all.
    pub(crate) is_partial: bool,
}

/// One caller's usage of a limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share {
    pub(crate) caller: CallerIds,
    /// Whether a viewer with a role can see these requests. A caller whose team was moved can have both kinds of share.
    pub(crate) is_visible: bool,
    pub(crate) requests: u64,
    /// The amount used, in the unit of the limit.
    pub(crate) amount: u64,
}

/// The number of requests and the amount, by caller and [`Share::is_visible`].
type Shares = BTreeMap<(CallerIds, bool), (u64, u64)>;

impl Competitors {
    /// Finds the callers that competed with the given attempt for the limit that it hit. The result is empty if the
    /// attempt hit no limit. `visible` has the requests that a team lead can see.
    pub(crate) async fn find(
        identity: &Identity,
        calendar: &Calendar,
        (head, entry): &(Head, Entry),
        visible: Option<&TeamHistory>,
    ) -> Result<Self, AdminError> {
        let Some(limit) = &head.limit else { return Ok(Self::default()) };
        let mut owner = limit.scope().and_then(|scope| head.caller.limit_owner(scope));
        let mut teams = None;
        if let Some(team) = owner.or(limit.scope()).and_then(Scope::team) {
            let history = identity.team_history(team).await?;
            owner = owner.or(limit.scope().filter(|_| history.teams().len() > 1));
            teams = Some(history);
        }
        match (limit.dimension(), limit.scope().map(|scope| (scope, owner))) {
            // The limit belongs to a session, or is one of the gateway's own allowances.
            // A quota without a scope belongs to an MCP server or tool.
            (_, Some((_, None))) | (Dimension::Quota(_), None) => Ok(Self::default()),
            (Dimension::Quota(kind), Some((scope, Some(owner)))) => {
                find_for_quota(identity, calendar, (scope, owner, kind), entry.decided_us(), (teams, visible)).await
            }
            _ => find_in_records(identity, head, (limit, teams.as_ref()), entry, visible).await,
        }
    }
}

async fn find_in_records(
    identity: &Identity,
    request_head: &Head,
    (limit, teams): (&ReachedLimit, Option<&TeamHistory>),
    entry: &Entry,
    visible: Option<&TeamHistory>,
) -> Result<Competitors, AdminError> {
    let at_us = entry.at_us;
    let decided_us = entry.decided_us();
    let dimension = limit.dimension();
    let since_us = (dimension != Dimension::Concurrent).then(|| at_us.saturating_sub(RATE_WINDOW_US));
    let mut records =
        DecisionReader::open(identity, at_us.saturating_sub(LOOKBACK_US)..decided_us.saturating_add(1)).await?;
    let is_partial = records.retain_nearest(at_us, READ_MAX);
    let is_under = |head: &Head, arrival_us: u64| match (&limit.owner, limit.scope()) {
        (ReachedLimitOwner::Pool(name), _) if is_mcp_name(name) && request_head.params.model.as_ref() == Some(name) => {
            head.params.model.as_ref() == Some(name)
        }
        (ReachedLimitOwner::Pool(_), _) => head.params.pool == request_head.params.pool,
        _ if teams.is_some_and(|teams| teams.contains(head.caller.team, arrival_us)) => true,
        (_, scope) => scope.is_some_and(|scope| head.caller.limit_owner(scope).is_some()),
    };
    let mut holders = Shares::new();
    let mut served_first = Shares::new();
    while let Some(slots) = records.next_batch().await? {
        for (head, other) in slots.iter().flat_map(|slot| slot.decisions()) {
            let (AttemptEnd::Sent(call), started_us) = (other.details.end, other.decided_us()) else { continue };
            if started_us > decided_us || other.request == entry.request || !is_under(head, other.arrival_us()) {
                continue;
            }
            let is_holder =
                since_us.map_or(started_us.saturating_add(call.duration_us) > at_us, |since_us| started_us >= since_us);
            let shares = match started_us > at_us && entry.details.queued_us() > 0 {
                true => &mut served_first,
                false if is_holder => &mut holders,
                false => continue,
            };
            let rates = Spend::from(call.charged).rates(1);
            let is_visible = visible.is_none_or(|visible| visible.contains(head.caller.team, other.arrival_us()));
            let (requests, amount) = shares.entry((head.caller, is_visible)).or_default();
            *requests += 1;
            *amount = amount.saturating_add(rates.get(usize::from(dimension_number(dimension))).copied().unwrap_or(1));
        }
    }
    Ok(Competitors { holders: largest_first(holders), since_us, served_first: largest_first(served_first), is_partial })
}

async fn find_for_quota(
    identity: &Identity,
    calendar: &Calendar,
    (scope, owner, kind): (Scope, Scope, QuotaKind),
    at_us: u64,
    (teams, visible): (Option<TeamHistory>, Option<&TeamHistory>),
) -> Result<Competitors, AdminError> {
    let tenant = TenantCache::new(identity).get(owner).await?;
    let clock = tenant.as_ref().and_then(|tenant| tenant.limits.to_tenant_limits(owner, 0, wall_us()).clock);
    let groups = tenant.iter().flat_map(|tenant| &tenant.groups).map(|(group, _)| group);
    let models = groups.into_iter().find(|group| group.scope(owner) == scope).map(|group| group.patterns());
    let since_us = window_start_us(calendar, clock, kind, at_us);
    let read = async |teams: Option<TeamHistory>| {
        let calendar = calendar.clone();
        let only = ReportFilter { key: owner.key(), user: owner.user(), teams, ..ReportFilter::default() };
        let rows = identity.run_report(ReportSize::Page, async move |database| {
            let by = [GroupBy::Key, GroupBy::User, GroupBy::Team, GroupBy::Model];
            totals_between(&database, &by, &only, since_us..at_us, &calendar).await
        });
        let rows = rows.await?;
        let mut shares = Shares::new();
        for row in rows.iter().filter(|row| models.as_ref().is_none_or(|models| models.allows(&row.group[3]))) {
            let [key, user, team] = [0, 1, 2].map(|at| parse_id(&row.group[at]));
            let caller = CallerIds { key: key.map(KeyId), user: user.map(UserId), team: team.map(TeamId) };
            let (requests, amount) = shares.entry((caller, true)).or_default();
            (*requests, *amount) = (*requests + row.sum.calls, amount.saturating_add(quota_amount(kind, &row.sum)));
        }
        Ok::<_, AdminError>(shares)
    };
    let mut shares = read(teams.clone()).await?;
    if let Some(visible) = visible {
        let shown = read(Some(teams.map_or_else(|| visible.clone(), |teams| teams.intersect(visible)))).await?;
        for ((caller, _), (requests, amount)) in std::mem::replace(&mut shares, shown) {
            let (shown_requests, shown_amount) = shares.get(&(caller, true)).copied().unwrap_or_default();
            let hidden = (requests.saturating_sub(shown_requests), amount.saturating_sub(shown_amount));
            shares.extend((hidden != (0, 0)).then_some(((caller, false), hidden)));
        }
    }
    Ok(Competitors { holders: largest_first(shares), since_us: Some(since_us), ..Competitors::default() })
}

fn largest_first(shares: Shares) -> Vec<Share> {
    let mut all: Vec<_> = shares
        .into_iter()
        .map(|((caller, is_visible), (requests, amount))| Share { caller, is_visible, requests, amount })
        .collect();
    all.sort_by_key(|share| Reverse((share.amount, share.requests)));
    all
}
