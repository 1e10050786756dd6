//! `POST /api/v1/admin/preview`: shows how limit changes would have affected the recorded requests.
//!
//! The requests are replayed twice: under the current limits and under the changed limits. Comparing the first replay
//! with what actually happened shows how reliable the second replay is.

mod changes;
pub(super) mod comparison;

use super::fields::Fields;
use super::principal::AdminPrincipal;
use super::{Admin, relative_time};
use crate::error::{AdminError, json};
use crate::format::{join_list, several};
use crate::reports::replays::{CurrentLimits, Outcome, Scenario};
use axum::extract::{Request, State};
use axum::response::Response;
use changes::Changes;
use comparison::{ReplayComparison, group_by_key, summary};
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use replay::{EstimateBias, Stream};
use serde_json::{Value, json as value};
use std::collections::{BTreeMap, BTreeSet};
use store::format::rfc3339;

/// The default number of days to replay.
pub(super) const DEFAULT_DAYS: u64 = 7;
const CHANGES_MAX: usize = 100;
/// The maximum number of keys that are listed individually.
const KEYS_MAX: usize = 500;

pub(super) async fn preview(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let asked = fields.objects("changes")?;
    let most = fields.unsigned("requests_max", u64::MAX)?.unwrap_or(u64::MAX);
    let time = relative_time::read_range(&admin, &fields.time_range()?, Some(DEFAULT_DAYS))?;
    fields.finish()?;
    if !(1..=CHANGES_MAX).contains(&asked.len()) {
        return Err(AdminError::invalid(
            "changes",
            format!(
                "A preview needs between 1 and {CHANGES_MAX} changes, each with a `method`, a `path` and a `body`."
            ),
        ));
    }
    let today = admin.replays.current_limits();
    let team = who.team()?;
    let mut changes =
        Changes { admin: &admin, who: &who, today: &today, scenario: Scenario::default(), left_out: Vec::new() };
    for mut change in asked {
        let mut text = |field| change.text(field)?.ok_or_else(|| AdminError::invalid(field, "is required"));
        let method = text("method")?;
        let path = text("path")?;
        let body = change.table("body")?.unwrap_or_default();
        change.finish()?;
        changes.add(&method, &path, body).await?;
    }
    let scenarios = [Scenario::default(), changes.scenario];
    let left_out = changes.left_out;
    let outcome = admin.replays.run(&today, &scenarios, (time.clone(), most)).await?;
    let mut keys = compare_runs(&outcome, team);
    // A replay that runs in steps takes too long to repeat.
    if outcome.step_us == 0 && keys.iter().any(|(_, key)| key.depends_on_estimates()) {
        let extremes =
            [EstimateBias::Shorter, EstimateBias::Longer].map(|guesses| Scenario { guesses, ..scenarios[1].clone() });
        let again = admin.replays.run(&today, &extremes, (time, most)).await?;
        let mut again: BTreeMap<_, _> = compare_runs(&again, team).into_iter().collect();
        for (id, key) in &mut keys {
            key.at_extremes = again.remove(id).map(|both| [both.today, both.changed]);
        }
    }
    let names = key_names(&admin, keys.iter().map(|(id, _)| *id)).await;
    let named: Vec<(String, &ReplayComparison)> = names.into_iter().zip(keys.iter().map(|(_, key)| key)).collect();
    let all = ReplayComparison::sum(keys.iter().map(|(_, key)| key));
    let lines = keys.iter().zip(&named).take(KEYS_MAX).map(|((id, key), (name, _))| {
        let mut shown = key.to_json();
        (shown["key_id"], shown["key"]) = (hex::encode(id).into(), name.as_str().into());
        shown
    });
    let is_touched =
        |stream: &Stream| (team.is_none() || stream.who.team == team) && affects_stream(&scenarios[1], stream);
    let streams = outcome.recorded.streams.iter().zip(&outcome.recorded.tallies);
    let touched: u64 = streams.filter(|(stream, _)| is_touched(stream)).map(|(_, tally)| tally.requests).sum();
    let mut notes = mismatch_notes(&named);
    if !left_out.is_empty() {
        notes.push(format!(
            "The preview ignores changes to {}, because it cannot simulate them.",
            join_list(&left_out, 10)
        ));
    }
    let open: Vec<String> = named.iter().filter(|(_, key)| !key.is_precise()).map(|(name, _)| name.clone()).collect();
    if !open.is_empty() {
        notes.push(format!(
            "The results for {} are approximate. They depend heavily on estimated response sizes, on exact timing, or \
             on a few requests with long waits.",
            join_list(&open, 5)
        ));
    }
    notes.extend(team.is_none().then(|| assumption_notes(&outcome, &today, &scenarios[1])).into_iter().flatten());
    let shown = value!({
        "from": rfc3339(outcome.time.start), "to": rfc3339(outcome.time.end), "summary": summary(&all, &named), "notes": notes,
        "is_confirmed": named.iter().all(|(_, key)| key.is_confirmed()), "is_close": open.is_empty(),
        "requests_touched": touched, "all": all.to_json(),
        "keys": lines.collect::<Vec<Value>>(), "more_keys": keys.len().saturating_sub(KEYS_MAX),
    });
    Ok(json(StatusCode::OK, &shown))
}

fn compare_runs(outcome: &Outcome, team: Option<[u8; 16]>) -> Vec<([u8; 16], ReplayComparison)> {
    group_by_key(outcome, [0, 1].map(|run| &outcome.replayed[run].tallies[..]), team)
}

/// Returns the names of keys in the given order. A deleted key is represented by its ID.
pub(super) async fn key_names(admin: &Admin, ids: impl Iterator<Item = [u8; 16]>) -> Vec<String> {
    let scopes: Vec<Scope> = ids.map(|id| Scope { kind: ScopeKind::Key, id }).collect();
    let names = admin.identity.names(&scopes).await;
    scopes.iter().map(|scope| names.get(scope).cloned().unwrap_or_else(|| hex::encode(scope.id))).collect()
}

/// Returns whether a scenario may change the limits that apply to a stream's own requests.
fn affects_stream(scenario: &Scenario, stream: &Stream) -> bool {
    let is_of_pool =
        |label: &str| label.strip_prefix(&*stream.pool).is_some_and(|rest| rest.is_empty() || rest.starts_with('@'));
    !scenario.rules.is_empty()
        || !scenario.profiles.is_empty()
        || scenario.pools.keys().any(|label| is_of_pool(label))
        || stream.who.scopes().any(|scope| scenario.tenants.contains_key(&scope))
}

/// Returns a note that lists the keys for which the replay under the current limits does not match what happened.
pub(super) fn mismatch_notes(keys: &[(String, &ReplayComparison)]) -> Vec<String> {
    let unsure: Vec<String> =
        keys.iter().filter(|(_, key)| !key.is_confirmed()).map(|(name, _)| name.clone()).collect();
    let doubt = format!(
        "The results for {} may be unreliable, because a replay with the current limits does not match what actually \
         happened. The limits may have been different at the time, or a node or provider may have failed.",
        join_list(&unsure, 5)
    );
    (!unsure.is_empty()).then_some(doubt).into_iter().collect()
}

/// Returns notes about the assumptions that a replay makes.
pub(super) fn assumption_notes(outcome: &Outcome, today: &CurrentLimits, scenario: &Scenario) -> Vec<String> {
    let recorded = &outcome.recorded;
    let mut notes = Vec::new();
    for (count, said) in [
        (
            recorded.guessed,
            "For {} that got no response, the response size is estimated from other requests with the same key and \
             model. Each retry counts as a separate request.",
        ),
        (
            recorded.guessed_blindly,
            "For {}, the model had no earlier responses to estimate from. The preview assumes that each one uses all \
             of its reserved tokens and takes one second.",
        ),
        (
            recorded.refused_otherwise,
            "The preview excludes {} rejected for other reasons, such as invalid input, a session limit, a guardrail \
             or an error.",
        ),
        (recorded.unpriced, "Costs exclude {} to models that had no price."),
    ] {
        notes.extend((count > 0).then(|| said.replace("{}", &several(count, "request"))));
    }
    let pools: BTreeSet<&str> = recorded.streams.iter().map(|stream| &*stream.pool).collect();
    let of_replicas: Vec<String> =
        pools.iter().filter(|pool| today.with_replicas.contains(**pool)).map(|pool| (*pool).to_owned()).collect();
    if !of_replicas.is_empty() {
        notes.push(format!(
            "The preview assumes that the replicas of {} always have free capacity, so it does not include time spent \
             waiting for a replica.",
            join_list(&of_replicas, 5)
        ));
    }
    let summed: Vec<String> =
        pools.into_iter().filter(|pool| today.has_limited_targets(scenario, pool)).map(str::to_owned).collect();
    if !summed.is_empty() {
        notes.push(format!(
            "For {}, the preview adds up the limits of all targets and ignores their schedules.",
            join_list(&summed, 5)
        ));
    }
    if outcome.step_us > 0 {
        let step = crate::span(outcome.step_us);
        notes.push(format!(
            "Because of the large number of requests, the preview runs in steps of up to {step}. Queue times can be \
             off by that much."
        ));
    }
    if !today.has_limits {
        notes.push("No limits apply, because `scheduling.enabled` is false.".to_owned());
    }
    notes
}
