//! `GET /api/v1/admin/advice`: evaluates the current limits with a replay, and uses further replays to estimate the
//! effect of more capacity and higher tiers.

use super::preview::comparison::{ReplayComparison, group_by_key};
use super::preview::{DEFAULT_DAYS, assumption_notes, key_names, mismatch_notes};
use crate::auth::viewer::Viewer;
use crate::doctor::findings::scope_argument;
use crate::error::AdminError;
use crate::format::{self, describe_limit, join_list, number, several, span};
use crate::input::handler::{self, Input, Reply};
use crate::input::relative_time;
use crate::limits::tenant_cache::{Tenant, TenantCache};
use crate::reports::replays::{CurrentLimits, Outcome, Scenario};
use crate::state::Admin;
use admin_api::diagnostics::advice::{
    Advice, AdviceQuery, LimitAdvice, QueueAdvice, QueueShare, Recommendation, RecommendationOutcome,
};
use axum::extract::State;
use ledger::model::{KeyId, Scope};
use replay::{KeyPriority, LimitEffects, LimitStats, Tally};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::format::{rfc3339, shell_quote};
use store::identity::Tier;
use store::team_history::CallerFilter;
use store::usage::request_log::ReachedLimitOwner;

/// The maximum number of rows in each list of the advice report.
const LINES_MAX: usize = 25;
/// The maximum number of models for which more capacity is simulated, and of keys for which a higher tier is simulated.
/// Each simulation costs a full replay.
const CANDIDATES_MAX: usize = 2;
/// The threshold for reporting a limit as "reached daily", in tenths. A value of 8 means that the limit was reached on
/// at least 80% of the days with usage.
const DAILY_THRESHOLD_TENTHS: u64 = 8;

pub(crate) async fn advice(State(admin): State<Admin>, input: Input<AdviceQuery>) -> handler::Outcome<Advice> {
    let AdviceQuery { requests_max, time } = input.query()?;
    let requests_max = requests_max.unwrap_or(u64::MAX);
    let time = relative_time::read_range(&admin, &time, Some(DEFAULT_DAYS))?;
    let cache_misses = super::cache_misses::load(&admin, time.clone(), CallerFilter::default(), None).await?;
    let current = admin.replays.current_limits();
    let tree = Viewer::Admin.replay_tree(&admin).await?;
    let baseline = [Scenario { records_limit_effects: true, ..Scenario::default() }];
    let mut outcome = admin.replays.run((&current, &tree), &baseline, (time.clone(), requests_max)).await?;
    let bindings = outcome.replayed[0].limit_effects.take().unwrap_or_default();
    let keys = group_by_key(&outcome, [&outcome.replayed[0].tallies[..]; 2], Viewer::Admin);
    let names = key_names(&admin, keys.iter().map(|(id, _)| *id)).await;
    let named: Vec<(String, &ReplayComparison)> = names.into_iter().zip(keys.iter().map(|(_, key)| key)).collect();
    let by_key = keys.iter().zip(&named).map(|((id, _), (name, key))| (id.scope(), (&**name, &key.baseline)));
    let by_key: BTreeMap<Scope, (&str, &Tally)> = by_key.collect();
    let [never_reached, reached_daily, reached_sometimes] = classify_limits(&admin, &bindings).await;
    let candidates = candidate_changes(&admin, &current, &bindings, &by_key).await?;
    let mut would_save = Vec::new();
    if !candidates.is_empty() {
        let scenarios: Vec<Scenario> = candidates.iter().map(|candidate| candidate.scenario.clone()).collect();
        let again = admin.replays.run((&current, &tree), &scenarios, (time, requests_max)).await?;
        would_save.extend(candidates.iter().zip(&again.replayed).map(|(candidate, run)| {
            candidate.recommendation([(&outcome, &outcome.replayed[0].tallies), (&again, &run.tallies)])
        }));
    }
    let notes: Vec<String> =
        mismatch_notes(&named).into_iter().chain(assumption_notes(&outcome, &current, &baseline[0])).collect();
    Ok(Reply::ok(&Advice {
        from: rfc3339(outcome.time.start),
        to: rfc3339(outcome.time.end),
        notes,
        requests: keys.iter().map(|(_, key)| key.actual.requests).sum(),
        binds_daily: reached_daily,
        binds_sometimes: reached_sometimes,
        never_binds: never_reached,
        waits_behind: contention_rows(&bindings, &by_key),
        would_save,
        cache_misses: Some(cache_misses).filter(|report| report.turns > 0),
    }))
}

/// Groups the replayed limits into `[never reached, reached daily, reached sometimes]`. The first list starts with the
/// least used limit, and the other two start with the limit that rejected the most requests.
async fn classify_limits(admin: &Admin, bindings: &LimitEffects) -> [Vec<LimitAdvice>; 3] {
    let mut lists: [Vec<&LimitStats>; 3] = Default::default();
    for usage in bindings.limits.iter().filter(|usage| usage.days_used > 0) {
        let is_daily = usage.days_hit * 10 >= usage.days_used * DAILY_THRESHOLD_TENTHS;
        lists[if usage.days_hit == 0 {
            0
        } else if is_daily {
            1
        } else {
            2
        }]
        .push(usage);
    }
    for list in &mut lists {
        list.sort_by_key(|usage| (Reverse((usage.rejected, usage.wait_us)), usage.peak_percent()));
        list.truncate(LINES_MAX);
    }
    let scopes: Vec<Scope> = lists.iter().flatten().filter_map(|usage| usage.limit.scope()).collect();
    let names = admin.identity.names(&scopes).await;
    let row = |usage: &LimitStats| {
        let owner = match (&usage.limit.owner, usage.limit.scope()) {
            (ReachedLimitOwner::Pool(label), _) => label.to_string(),
            (_, scope) => scope.map(|scope| scope_argument(scope, names.get(&scope))).unwrap_or_default(),
        };
        let subject = format!("The limit of {} for {owner}", format::limit(&usage.limit));
        let days = several(usage.days_used, "day");
        let rejected = (usage.rejected > 0).then(|| format!("rejected {}", several(usage.rejected, "request")));
        let waited = (usage.waited > 0)
            .then(|| format!("delayed {} by a total of {}", several(usage.waited, "request"), span(usage.wait_us)));
        let message = match usage.days_hit {
            0 => format!("{subject}: never reached. Peak usage was {}% over {days}.", usage.peak_percent()),
            bound => format!(
                "{subject}: reached on {bound} of {days}. It {}.",
                join_list(&[rejected, waited].into_iter().flatten().collect::<Vec<_>>(), 2)
            ),
        };
        LimitAdvice {
            sentence: message,
            limit: describe_limit(&usage.limit, &owner),
            days_used: usage.days_used,
            days_bound: usage.days_hit,
            refused: usage.rejected,
            waited: usage.waited,
            wait_total_ms: usage.wait_us / 1_000,
            peak_percent: usage.peak_percent(),
        }
    };
    lists.map(|list| list.into_iter().map(row).collect())
}

/// Builds the queue section of the advice report. Lists the API keys that waited longest, each with the keys whose
/// requests were served while it waited.
fn contention_rows(bindings: &LimitEffects, keys: &BTreeMap<Scope, (&str, &Tally)>) -> Vec<QueueAdvice> {
    let mut ahead: BTreeMap<Scope, Vec<(u64, Scope)>> = BTreeMap::new();
    bindings
        .waited_behind
        .iter()
        .for_each(|((waiter, key), count)| ahead.entry(*waiter).or_default().push((*count, *key)));
    let rows = queued_keys(keys).into_iter().take(LINES_MAX).filter_map(|(key, name, tally)| {
        let mut others = ahead.remove(&key)?;
        let total: u64 = others.iter().map(|(count, _)| count).sum();
        others.sort_unstable_by_key(|other| Reverse(*other));
        let shares = others.iter().take(3).filter_map(|(count, other)| {
            Some((QueueShare { key: keys.get(other)?.0.to_owned(), percent: count * 100 / total }, *other == key))
        });
        let shares: Vec<_> = shares.filter(|(share, _)| share.percent > 0).collect();
        let labels = shares.iter().map(|(share, is_own)| {
            format!("{} ({}%)", if *is_own { "its own requests" } else { &share.key }, share.percent)
        });
        let labels = join_list(&labels.collect::<Vec<_>>(), 3);
        let message = format!(
            "Key \"{name}\" spent a total of {} in the queue across {}. It waited behind {}.",
            span(tally.wait_us),
            several(tally.waited, "request"),
            if labels.is_empty() { "many other keys (each under 1%)" } else { &labels }
        );
        Some(QueueAdvice {
            sentence: message,
            key: name.to_owned(),
            waited: tally.waited,
            wait_total_ms: tally.wait_us / 1_000,
            behind: shares.into_iter().map(|(share, _)| share).collect(),
        })
    });
    rows.collect()
}

/// Returns the scope, name and request statistics of each key whose requests were queued, longest total wait first.
fn queued_keys<'a>(keys: &BTreeMap<Scope, (&'a str, &'a Tally)>) -> Vec<(Scope, &'a str, &'a Tally)> {
    let mut all: Vec<_> = keys
        .iter()
        .filter(|(_, (_, tally))| tally.waited > 0)
        .map(|(key, (name, tally))| (*key, *name, *tally))
        .collect();
    all.sort_by_key(|(.., tally)| Reverse(tally.wait_us));
    all
}

/// A possible change, such as more capacity for a model or a higher tier for a key, whose benefit is estimated with a
/// replay.
struct CandidateChange {
    /// A description of the change, worded as the start of a sentence.
    description: String,
    scenario: Scenario,
    /// The model whose requests the change is meant to help, or `None` if the change is meant to help the API key in
    /// the `key` field.
    pool: Option<Arc<str>>,
    key: Option<KeyId>,
    command: Option<String>,
}

/// Returns the changes to simulate: more capacity for the models that delay or reject the most requests, and the next
/// tier for the keys that wait longest.
async fn candidate_changes(
    admin: &Admin,
    current: &CurrentLimits,
    bindings: &LimitEffects,
    keys: &BTreeMap<Scope, (&str, &Tally)>,
) -> Result<Vec<CandidateChange>, AdminError> {
    let mut pools: BTreeMap<Arc<str>, u64> = BTreeMap::new();
    for usage in bindings.limits.iter().filter(|usage| usage.days_hit > 0) {
        if let ReachedLimitOwner::Pool(label) = &usage.limit.owner {
            *pools.entry(label.clone()).or_default() += usage.rejected + usage.waited;
        }
    }
    let mut pools: Vec<_> = pools.into_iter().collect();
    pools.sort_by_key(|(_, affected)| Reverse(*affected));
    let more = pools.into_iter().take(CANDIDATES_MAX).map(|(label, _)| {
        let targets = current.target_count(&label).max(1);
        let description = match targets {
            _ if store::tool_limits::is_mcp_name(&label) => {
                format!("If you doubled the limits of the MCP server \"{label}\"")
            }
            1 => {
                format!("If you doubled the limits of model \"{label}\" (with a second GPU or a higher provider tier)")
            }
            _ => format!("If you added another target to model \"{label}\", similar to its current {targets} targets"),
        };
        let scenario =
            Scenario { scale_percents: [(label.clone(), 100 + 100 / targets)].into(), ..Scenario::default() };
        CandidateChange { description, scenario, pool: Some(label), key: None, command: None }
    });
    let mut candidates: Vec<CandidateChange> = more.collect();
    let mut tenants = TenantCache::new(&admin.identity);
    for (key, name, _) in queued_keys(keys).into_iter().filter(|_| current.has_priorities).take(CANDIDATES_MAX) {
        let Some(tenant) = tenants.get(key).await? else { continue };
        let higher = |now: KeyPriority| {
            Tier::ALL.into_iter().rev().find(|tier| tier.priority().0 < now.default).map(|tier| (now, tier))
        };
        let Some((now, tier)) = tenant.priority.and_then(higher) else { continue };
        let priority = Some(KeyPriority { default: tier.priority().0, tier, ..now });
        candidates.push(CandidateChange {
            description: format!("If you moved key \"{name}\" to the {} tier", tier.as_str()),
            scenario: Scenario {
                tenants: [(key, Tenant { priority, ..Tenant::clone(&tenant) })].into(),
                ..Scenario::default()
            },
            pool: None,
            key: Some(KeyId(key.id)),
            command: Some(format!("gateway key update {} --tier {}", shell_quote(name), tier.as_str())),
        });
    }
    Ok(candidates)
}

impl CandidateChange {
    /// Builds a recommendation that describes how this change affects the requests that it is meant to help, and all
    /// other requests. `runs` contains the replay without the change, then the replay with it.
    fn recommendation(&self, runs: [(&Outcome, &[Tally]); 2]) -> Recommendation {
        let [[own, others], [own_then, others_then]] = runs.map(|(outcome, tallies)| {
            let mut sums = [Tally::default(), Tally::default()];
            for (stream, tally) in outcome.recorded.streams.iter().zip(tallies) {
                sums[usize::from(self.pool.as_ref() != Some(&stream.pool) && self.key != stream.caller.key)].add(tally);
            }
            sums
        });
        let instead = |then: &Tally, now: &Tally| {
            let waits = [then, now].map(|tally| span(tally.wait_us));
            let rejected = [then, now].map(|tally| number(tally.rejected));
            format!(
                "spend {} in the queue instead of {}, with {} rejected instead of {}",
                waits[0], waits[1], rejected[0], rejected[1]
            )
        };
        let mut message = format!("{}, its requests would {}.", self.description, instead(&own_then, &own));
        if self.key.is_some() {
            message.push_str(&format!(" All other requests would {}.", instead(&others_then, &others)));
        }
        let outcome = |tally: &Tally| RecommendationOutcome {
            refused: tally.rejected,
            wait_total_ms: tally.wait_us / 1_000,
            cost_nano_usd: tally.cost_nano_usd,
        };
        Recommendation {
            sentence: message,
            model: self.pool.as_deref().map(str::to_owned),
            key_id: self.key.map(hex::encode),
            command: self.command.clone(),
            today: outcome(&own),
            changed: outcome(&own_then),
            others_today: outcome(&others),
            others_changed: outcome(&others_then),
        }
    }
}
