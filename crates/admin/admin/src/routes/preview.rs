//! `POST /api/v1/admin/preview`: what changes of limits would have done to the requests that are recorded. They are replayed twice, under
//! today's limits and under the changed ones; the first replay, held against what happened, says how far the second can be believed.

mod changes;
pub(super) mod compared;

use super::fields::Fields;
use super::who::Who;
use super::{Admin, when};
use crate::error::{AdminError, json};
use crate::in_words::{listed, several};
use crate::replays::{Outcome, Scenario, Today};
use axum::extract::{Request, State};
use axum::response::Response;
use changes::Changes;
use compared::{Compared, by_key, summary};
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use replay::{Guesses, Stream};
use serde_json::{Value, json as value};
use std::collections::{BTreeMap, BTreeSet};
use store::written::moment;

/// Days that are replayed where nobody says.
pub(super) const DAYS: u64 = 7;
const CHANGES_MAX: usize = 100;
/// Keys that have a line of their own.
const KEYS_MAX: usize = 500;

pub(super) async fn preview(State(admin): State<Admin>, who: Who, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::of_body(request.into_body()).await?;
    let (asked, most) = (fields.objects("changes")?, fields.whole("requests_max", u64::MAX)?.unwrap_or(u64::MAX));
    let time = when::time(&admin, &mut fields, Some(DAYS))?;
    fields.done()?;
    if !(1..=CHANGES_MAX).contains(&asked.len()) {
        return Err(AdminError::invalid(
            "changes",
            format!("must be 1 to {CHANGES_MAX}, each with method, path and body"),
        ));
    }
    let (today, team) = (admin.replays.today(), who.team()?);
    let mut changes =
        Changes { admin: &admin, who: &who, today: &today, scenario: Scenario::default(), left_out: Vec::new() };
    for change in asked {
        changes.add(change).await?;
    }
    let (scenarios, left_out) = ([Scenario::default(), changes.scenario], changes.left_out);
    let outcome = admin.replays.run(&today, &scenarios, (time.clone(), most)).await?;
    let mut keys = of_two_runs(&outcome, team);
    // A replay in steps takes too long to be made twice.
    if outcome.step_us == 0 && keys.iter().any(|(_, key)| key.leans_on_guesses()) {
        let extremes = [Guesses::Shorter, Guesses::Longer].map(|guesses| Scenario { guesses, ..scenarios[1].clone() });
        let again = admin.replays.run(&today, &extremes, (time, most)).await?;
        let mut again: BTreeMap<_, _> = of_two_runs(&again, team).into_iter().collect();
        for (id, key) in &mut keys {
            key.at_extremes = again.remove(id).map(|both| [both.today, both.changed]);
        }
    }
    let names = key_names(&admin, keys.iter().map(|(id, _)| *id)).await;
    let named: Vec<(String, &Compared)> = names.into_iter().zip(keys.iter().map(|(_, key)| key)).collect();
    let all = Compared::sum(keys.iter().map(|(_, key)| key));
    let lines = keys.iter().zip(&named).take(KEYS_MAX).map(|((id, key), (name, _))| {
        let mut shown = key.shown();
        (shown["key_id"], shown["key"]) = (hex::encode(id).into(), name.as_str().into());
        shown
    });
    let is_touched = |stream: &Stream| (team.is_none() || stream.who.team == team) && touches(&scenarios[1], stream);
    let streams = outcome.recorded.streams.iter().zip(&outcome.recorded.tallies);
    let touched: u64 = streams.filter(|(stream, _)| is_touched(stream)).map(|(_, tally)| tally.requests).sum();
    let mut notes = doubts(&named);
    if !left_out.is_empty() {
        notes.push(format!("It cannot tell what {} would do, and leaves that out.", listed(&left_out, 10)));
    }
    let open: Vec<String> = named.iter().filter(|(_, key)| !key.is_close()).map(|(name, _)| name.clone()).collect();
    if !open.is_empty() {
        notes.push(format!(
            "For {} it cannot tell closely: much depends on answers that are guessed, on how soon a free place is taken again, or on a few requests more or less that wait long.",
            listed(&open, 5)
        ));
    }
    notes.extend(team.is_none().then(|| guesses(&outcome, &today, &scenarios[1])).into_iter().flatten());
    let shown = value!({
        "from": moment(outcome.time.start), "to": moment(outcome.time.end), "summary": summary(&all, &named), "notes": notes,
        "is_confirmed": named.iter().all(|(_, key)| key.is_confirmed()), "is_close": open.is_empty(),
        "requests_touched": touched, "all": all.shown(),
        "keys": lines.collect::<Vec<Value>>(), "more_keys": keys.len().saturating_sub(KEYS_MAX),
    });
    Ok(json(StatusCode::OK, &shown))
}

fn of_two_runs(outcome: &Outcome, team: Option<[u8; 16]>) -> Vec<([u8; 16], Compared)> {
    by_key(outcome, [0, 1].map(|run| &outcome.replayed[run].tallies[..]), team)
}

/// The names of keys, in their order; the id of one that is gone.
pub(super) async fn key_names(admin: &Admin, ids: impl Iterator<Item = [u8; 16]>) -> Vec<String> {
    let scopes: Vec<Scope> = ids.map(|id| Scope { kind: ScopeKind::Key, id }).collect();
    let names = admin.identity.names(&scopes).await;
    scopes.iter().map(|scope| names.get(scope).cloned().unwrap_or_else(|| hex::encode(scope.id))).collect()
}

/// Whether a change may concern the requests of a stream by their own limits.
fn touches(scenario: &Scenario, stream: &Stream) -> bool {
    let is_of_pool =
        |label: &str| label.strip_prefix(&*stream.pool).is_some_and(|rest| rest.is_empty() || rest.starts_with('@'));
    !scenario.rules.is_empty()
        || !scenario.profiles.is_empty()
        || scenario.pools.keys().any(|label| is_of_pool(label))
        || stream.who.scopes().any(|scope| scenario.tenants.contains_key(&scope))
}

/// For whom the replay under today's limits is not what happened.
pub(super) fn doubts(keys: &[(String, &Compared)]) -> Vec<String> {
    let unsure: Vec<String> =
        keys.iter().filter(|(_, key)| !key.is_confirmed()).map(|(name, _)| name.clone()).collect();
    let doubt = format!(
        "For {} it is not confirmed: under today's limits the replay does not come to what happened. Limits were others then, or a node or a provider failed.",
        listed(&unsure, 5)
    );
    (!unsure.is_empty()).then_some(doubt).into_iter().collect()
}

/// What a replay takes for granted.
pub(super) fn guesses(outcome: &Outcome, today: &Today, scenario: &Scenario) -> Vec<String> {
    let (recorded, mut notes) = (&outcome.recorded, Vec::new());
    for (count, said) in [
        (
            recorded.guessed,
            "For {} that went unserved, answers are guessed from those of their key and model. A retry counts as a request.",
        ),
        (
            recorded.guessed_blindly,
            "For {} no answer of the model had been seen: each is taken to use all that it asked for, for a second.",
        ),
        (
            recorded.refused_otherwise,
            "It leaves out {} that something else refused: a wrong request, a session, the firewall, a failure.",
        ),
        (recorded.unpriced, "Costs are without {} whose model had no price."),
    ] {
        notes.extend((count > 0).then(|| said.replace("{}", &several(count, "request"))));
    }
    let pools: BTreeSet<&str> = recorded.streams.iter().map(|stream| &*stream.pool).collect();
    let of_replicas: Vec<String> =
        pools.iter().filter(|pool| today.with_replicas.contains(**pool)).map(|pool| (*pool).to_owned()).collect();
    if !of_replicas.is_empty() {
        notes.push(format!(
            "It cannot tell who would wait for the replicas of {}: they count as having room for all.",
            listed(&of_replicas, 5)
        ));
    }
    let summed: Vec<String> =
        pools.into_iter().filter(|pool| today.has_limited_targets(scenario, pool)).map(str::to_owned).collect();
    if !summed.is_empty() {
        notes.push(format!(
            "The limits of the targets of {} count as their sum, without their rules by time.",
            listed(&summed, 5)
        ));
    }
    if outcome.step_us > 0 {
        let step = crate::span(outcome.step_us);
        notes.push(format!("So many requests are decided in steps of up to {step}: a wait may be off by that much."));
    }
    if !today.has_limits {
        notes.push("No limit counts, since scheduling.enabled is false.".to_owned());
    }
    notes
}
