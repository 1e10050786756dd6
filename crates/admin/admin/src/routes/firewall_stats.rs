//! `/api/v1/admin/firewall/stats`: the match counts of each guardrail rule across all nodes, by mode, with masked
//! examples.

use super::Admin;
use super::fields::Fields;
use super::period::bound;
use crate::error::{AdminError, json};
use crate::peers::{self, PeerCall};
use axum::extract::{Request, State};
use axum::response::Response;
use engine::screening::counts::{HOUR_US, RuleCount, counts_by_rule};
use engine::screening::examples::{EACH, Example};
use engine::screening::match_report::{MatchGrouping, counts_by_group};
use firewall::rules::Mode;
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json as value};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use store::format::rfc3339;
use store::identity::ReportSize;

/// The default length of the period, in hours.
const DEFAULT_HOURS: u64 = 7 * 24;
/// The maximum time that another node can take to return its examples. The exchange adds the measured round trip.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn stats(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let calendar = &admin.quotas.calendar;
    let since = bound(fields.text("since")?.as_deref(), "since", calendar)?;
    let until = bound(fields.text("until")?.as_deref(), "until", calendar)?;
    let by = match fields.text("by")?.as_deref() {
        None => None,
        Some("key") => Some(MatchGrouping::Key),
        Some("team") => Some(MatchGrouping::Team),
        Some(_) => return Err(AdminError::invalid("by", "must be `key` or `team`")),
    };
    fields.finish()?;
    // Counts are stored per hour, so a partially requested hour is included in full.
    let until = until.map_or_else(base::clock::wall_us, |until| until.wall_us).div_ceil(HOUR_US);
    let since = since.map_or(until.saturating_sub(DEFAULT_HOURS), |since| since.wall_us / HOUR_US);
    let (examples, silent) = examples(&admin, since..until, by).await;
    if let Some(by) = by {
        let found = admin.identity.report(ReportSize::Sum, move |database| async move {
            Ok(counts_by_group(&database, since..until, by).await?)
        });
        let mut rules = Vec::new();
        let mut of: BTreeMap<Option<String>, Vec<RuleCount>> = BTreeMap::new();
        found.await?.into_iter().for_each(|(name, count)| of.entry(name).or_default().push(count));
        for (name, counts) in of {
            rules.extend(group_by_rule(counts).into_iter().map(|mut rule| {
                rule["of"] = name.as_deref().into();
                rule
            }));
        }
        let shown = value!({ "since": rfc3339(since * HOUR_US), "until": rfc3339(until * HOUR_US), "rules": rules,
            "examples": examples, "silent_nodes": silent });
        return Ok(json(StatusCode::OK, &shown));
    }
    let found = admin
        .identity
        .report(ReportSize::Sum, move |database| async move { Ok(counts_by_rule(&database, since..until).await?) });
    let shown = value!({
        "since": rfc3339(since * HOUR_US), "until": rfc3339(until * HOUR_US), "rules": group_by_rule(found.await?),
        "examples": examples, "silent_nodes": silent,
    });
    Ok(json(StatusCode::OK, &shown))
}

/// Returns the latest examples from all nodes for each rule, grouped by key or team if `by` is set. Also returns the
/// nodes that did not respond.
async fn examples(admin: &Admin, hours: Range<u64>, by: Option<MatchGrouping>) -> (Vec<Value>, Vec<u64>) {
    let mut all = admin.app.firewall.examples.all();
    let mut silent = Vec::new();
    for (node, said) in
        peers::query_all::<Vec<Example>>(admin.capacity.leader(), PeerCall::GuardrailExamples, PEER_TIMEOUT).await
    {
        silent.extend(said.is_none().then_some(node));
        all.extend(said.into_iter().flatten());
    }
    all.retain(|example| hours.contains(&(example.at_us / HOUR_US)));
    all.sort_by_key(|example| std::cmp::Reverse(example.at_us));
    let key = |example: &Example| Some(Scope { kind: ScopeKind::Key, id: example.key });
    let team = |example: &Example| example.team.map(|id| Scope { kind: ScopeKind::Team, id });
    let mut groups: BTreeMap<_, Vec<&Example>> = BTreeMap::new();
    for example in &all {
        let of = by.and_then(|by| if by == MatchGrouping::Key { key(example) } else { team(example) });
        let group = groups.entry((of, &example.rule)).or_default();
        if group.len() < EACH && group.iter().all(|other| other.text != example.text) {
            group.push(example);
        }
    }
    let shown: Vec<&Example> = groups.into_values().flatten().collect();
    let mut scopes: Vec<Scope> = shown.iter().flat_map(|example| [key(example), team(example)]).flatten().collect();
    scopes.sort_unstable();
    scopes.dedup();
    let names = if scopes.is_empty() { BTreeMap::new() } else { admin.identity.names(&scopes).await };
    let name = |scope: Option<Scope>| scope.and_then(|scope| names.get(&scope));
    let shown = shown.into_iter().map(|one| {
        value!({ "rule": one.rule, "key": name(key(one)), "team": name(team(one)), "text": one.text, "at": rfc3339(one.at_us) })
    });
    (shown.collect(), silent)
}

fn group_by_rule(found: Vec<RuleCount>) -> Vec<Value> {
    let mut rules: BTreeMap<String, Value> = BTreeMap::new();
    for RuleCount { rule, mode, requests, found } in found {
        let shown = rules.entry(rule).or_insert_with_key(|rule| {
            let mut shown = value!({ "rule": rule });
            for mode in Mode::ALL.into_iter().filter(|mode| *mode != Mode::Disabled) {
                shown[mode.as_str()] = value!({ "requests": 0, "found": 0 });
            }
            shown
        });
        shown[mode] = value!({ "requests": requests, "found": found });
    }
    rules.into_values().collect()
}
