//! `/api/v1/admin/firewall/stats`: the match counts of each guardrail rule across all nodes, by mode, with masked
//! examples.

use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::period::parse_bound_field;
use crate::peers::{self, GuardrailExamplesCall};
use crate::state::Admin;
use admin_api::Patch;
use admin_api::guardrails::stats::{
    GuardrailCounts, GuardrailExample, GuardrailModeCount, GuardrailStats, GuardrailStatsQuery,
};
use axum::extract::State;
use base::clock::HOUR_US;
use engine::screening::counts::{RuleCount, counts_by_rule};
use engine::screening::examples::{EACH, Example};
use engine::screening::match_report::{MatchGrouping, counts_by_group};
use firewall::rules::Mode;
use ledger::model::Scope;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use store::format::rfc3339;
use store::identity::ReportSize;

/// The number of hours that the guardrail statistics cover if the query has no `since` parameter.
const DEFAULT_HOURS: u64 = 7 * 24;
/// The maximum time that another node can take to return its examples of guardrail matches. The measured network
/// round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn stats(State(admin): State<Admin>, input: Input<GuardrailStatsQuery>) -> Outcome<GuardrailStats> {
    let GuardrailStatsQuery { since, until, by } = input.query()?;
    let calendar = &admin.quotas.calendar;
    let since = parse_bound_field(since.as_deref(), "since", calendar)?;
    let until = parse_bound_field(until.as_deref(), "until", calendar)?;
    let by = match by.as_deref() {
        None => None,
        Some("key") => Some(MatchGrouping::Key),
        Some("team") => Some(MatchGrouping::Team),
        Some(_) => return Err(AdminError::invalid("by", "must be `key` or `team`")),
    };
    // Counts are stored per hour, so a partially requested hour is included in full.
    let until = until.map_or_else(base::clock::wall_us, |until| until.wall_us).div_ceil(HOUR_US);
    let since = since.map_or(until.saturating_sub(DEFAULT_HOURS), |since| since.wall_us / HOUR_US);
    let (examples, silent_nodes) = examples(&admin, since..until, by).await;
    let rules = if let Some(by) = by {
        let counts = admin.identity.run_report(ReportSize::Aggregation, move |database| async move {
            Ok(counts_by_group(&database, since..until, by).await?)
        });
        let mut groups: BTreeMap<Option<String>, Vec<RuleCount>> = BTreeMap::new();
        counts.await?.into_iter().for_each(|(name, count)| groups.entry(name).or_default().push(count));
        groups
            .into_iter()
            .flat_map(|(name, counts)| group_by_rule(counts, &name.map_or(Patch::Clear, Patch::Set)))
            .collect()
    } else {
        let counts = admin.identity.run_report(ReportSize::Aggregation, move |database| async move {
            Ok(counts_by_rule(&database, since..until).await?)
        });
        group_by_rule(counts.await?, &Patch::Keep)
    };
    let [since, until] = [since, until].map(|hour| rfc3339(hour * HOUR_US));
    Ok(Reply::ok(&GuardrailStats { since, until, rules, examples, silent_nodes }))
}

/// Collects the latest examples of each guardrail rule's matches from all nodes, grouped by key or team if `by` is set.
/// Returns the examples and the IDs of the nodes that did not respond.
async fn examples(admin: &Admin, hours: Range<u64>, by: Option<MatchGrouping>) -> (Vec<GuardrailExample>, Vec<u64>) {
    let mut all = admin.app.firewall.examples.all();
    let mut unresponsive = Vec::new();
    for (node, examples) in peers::query_all(admin.capacity.leader(), GuardrailExamplesCall, PEER_TIMEOUT).await {
        unresponsive.extend(examples.is_none().then_some(node));
        all.extend(examples.into_iter().flatten());
    }
    all.retain(|example| hours.contains(&(example.at_us / HOUR_US)));
    all.sort_by_key(|example| std::cmp::Reverse(example.at_us));
    let key = |example: &Example| Some(example.key.scope());
    let team = |example: &Example| example.team.map(|id| id.scope());
    let mut groups: BTreeMap<_, Vec<&Example>> = BTreeMap::new();
    for example in &all {
        let owner = by.and_then(|by| if by == MatchGrouping::Key { key(example) } else { team(example) });
        let group = groups.entry((owner, &example.rule)).or_default();
        if group.len() < EACH && group.iter().all(|other| other.text != example.text) {
            group.push(example);
        }
    }
    let selected: Vec<&Example> = groups.into_values().flatten().collect();
    let mut scopes: Vec<Scope> = selected.iter().flat_map(|example| [key(example), team(example)]).flatten().collect();
    scopes.sort_unstable();
    scopes.dedup();
    let names = if scopes.is_empty() { BTreeMap::new() } else { admin.identity.names(&scopes).await };
    let name = |scope: Option<Scope>| scope.and_then(|scope| names.get(&scope)).cloned();
    let examples = selected.into_iter().map(|example| GuardrailExample {
        rule: example.rule.to_string(),
        key: name(key(example)),
        team: name(team(example)),
        text: example.text.clone(),
        at: rfc3339(example.at_us),
    });
    (examples.collect(), unresponsive)
}

/// Merges match counts, which are stored per rule and mode, into one row per rule. `owner` is the name of the key or
/// team that the counts belong to.
fn group_by_rule(counts: Vec<RuleCount>, owner: &Patch<String>) -> Vec<GuardrailCounts> {
    let mut rules: BTreeMap<String, BTreeMap<String, GuardrailModeCount>> = BTreeMap::new();
    for RuleCount { rule, mode, requests, matches: found } in counts {
        rules.entry(rule).or_default().insert(mode, GuardrailModeCount { requests, found });
    }
    let rows = rules.into_iter().map(|(rule, mut modes)| {
        let [monitor, redact, enforce] =
            [Mode::Monitor, Mode::Redact, Mode::Enforce].map(|mode| modes.remove(mode.as_str()).unwrap_or_default());
        GuardrailCounts { rule, of: owner.clone(), monitor, redact, enforce }
    });
    rows.collect()
}
