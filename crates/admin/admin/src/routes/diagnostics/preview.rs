//! `POST /api/v1/admin/preview`: shows how limit changes would have affected the recorded requests.
//!
//! The requests are replayed twice: under the current limits and under the changed limits. Comparing the first replay
//! with what actually happened shows how reliable the second replay is.

mod changes;
pub(crate) mod comparison;

use crate::auth::principal::AdminPrincipal;
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::format::{join_list, several};
use crate::input::handler::{self, BodyInput, Reply};
use crate::input::relative_time;
use crate::reports::replays::{CurrentLimits, Outcome, Scenario, stream_owners};
use crate::state::Admin;
use admin_api::diagnostics::preview::{KeyPreview, Preview, PreviewChange, PreviewRequest};
use axum::extract::State;
use changes::ScenarioBuilder;
use comparison::{ReplayComparison, group_by_key, summary};
use ledger::model::{KeyId, Scope};
use replay::{EstimateBias, Stream};
use std::collections::{BTreeMap, BTreeSet};
use store::format::rfc3339;
use store::team_tree::TeamLinks;

/// The default number of days of recorded requests that a preview or an advice report replays.
pub(crate) const DEFAULT_DAYS: u64 = 7;
const CHANGES_MAX: usize = 100;
/// The maximum number of API keys that get their own row in a preview.
const KEYS_MAX: usize = 500;

pub(crate) async fn preview(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<PreviewRequest>,
) -> handler::Outcome<Preview> {
    let PreviewRequest { changes: requested, requests_max, time } = input.body().await?;
    let requests_max = requests_max.unwrap_or(u64::MAX);
    let time = relative_time::read_range(&admin, &time, Some(DEFAULT_DAYS))?;
    if !(1..=CHANGES_MAX).contains(&requested.len()) {
        return Err(AdminError::invalid(
            "changes",
            format!(
                "`changes` must list 1 to {CHANGES_MAX} admin API requests to preview, each with a `method`, a `path` \
                 and a `body`."
            ),
        ));
    }
    let current = admin.replays.current_limits();
    let viewer = Viewer::with_role(&principal)?;
    let mut changes = ScenarioBuilder {
        admin: &admin,
        principal: &principal,
        current_limits: &current,
        scenario: Scenario::default(),
        ignored_fields: Vec::new(),
    };
    for PreviewChange { method, path, body } in requested {
        changes.add(&method, &path, body.unwrap_or_default()).await?;
    }
    let scenarios = [Scenario::default(), changes.scenario];
    let ignored_fields = changes.ignored_fields;
    let tree = viewer.replay_tree(&admin).await?;
    let outcome = admin.replays.run((&current, &tree), &scenarios, (time.clone(), requests_max)).await?;
    let mut keys = compare_runs(&outcome, viewer);
    // A replay that runs in steps takes too long to repeat.
    if outcome.step_us == 0 && keys.iter().any(|(_, key)| key.depends_on_estimates()) {
        let extremes = [EstimateBias::Shorter, EstimateBias::Longer]
            .map(|estimate_bias| Scenario { estimate_bias, ..scenarios[1].clone() });
        let again = admin.replays.run((&current, &tree), &extremes, (time, requests_max)).await?;
        let mut again: BTreeMap<_, _> = compare_runs(&again, viewer).into_iter().collect();
        for (id, key) in &mut keys {
            key.at_extremes = again.remove(id).map(|both| [both.baseline, both.changed]);
        }
    }
    let names = key_names(&admin, keys.iter().map(|(id, _)| *id)).await;
    let named: Vec<(String, &ReplayComparison)> = names.into_iter().zip(keys.iter().map(|(_, key)| key)).collect();
    let all = ReplayComparison::sum(keys.iter().map(|(_, key)| key));
    let rows = keys.iter().zip(&named).take(KEYS_MAX).map(|((id, key), (name, _))| KeyPreview {
        key_id: hex::encode(id),
        key: name.clone(),
        comparison: key.view(),
    });
    let touched = count_touched(viewer, &tree, &scenarios[1], &outcome);
    let mut notes = uncertainty_notes(&named, &ignored_fields);
    notes.extend(
        matches!(viewer, Viewer::Admin)
            .then(|| assumption_notes(&outcome, &current, &scenarios[1]))
            .into_iter()
            .flatten(),
    );
    Ok(Reply::ok(&Preview {
        from: rfc3339(outcome.time.start),
        to: rfc3339(outcome.time.end),
        summary: summary(&all, &named),
        notes,
        is_confirmed: named.iter().all(|(_, key)| key.is_confirmed()),
        is_close: named.iter().all(|(_, key)| key.is_precise()),
        requests_touched: touched,
        all: all.view(),
        keys: rows.collect(),
        more_keys: keys.len().saturating_sub(KEYS_MAX) as u64,
    }))
}

/// Returns the warnings to show with a preview: which keys have unreliable or approximate results, and which changed
/// fields could not be simulated.
fn uncertainty_notes(keys: &[(String, &ReplayComparison)], ignored_fields: &[String]) -> Vec<String> {
    let mut notes = mismatch_notes(keys);
    if !ignored_fields.is_empty() {
        notes.push(format!(
            "The preview ignores changes to {}, because it cannot simulate them.",
            join_list(ignored_fields, 10)
        ));
    }
    let approximate: Vec<String> =
        keys.iter().filter(|(_, key)| !key.is_precise()).map(|(name, _)| name.clone()).collect();
    if !approximate.is_empty() {
        notes.push(format!(
            "The results for {} are approximate. They depend heavily on estimated response sizes, on exact timing, or \
             on a few requests with long waits.",
            join_list(&approximate, 5)
        ));
    }
    notes
}

fn compare_runs(outcome: &Outcome, viewer: Viewer<'_>) -> Vec<(KeyId, ReplayComparison)> {
    group_by_key(outcome, [0, 1].map(|run| &outcome.replayed[run].tallies[..]), viewer)
}

/// Returns the names of keys in the given order. A deleted key is represented by its ID.
pub(crate) async fn key_names(admin: &Admin, ids: impl Iterator<Item = KeyId>) -> Vec<String> {
    let scopes: Vec<Scope> = ids.map(|id| id.scope()).collect();
    let names = admin.identity.names(&scopes).await;
    scopes.iter().map(|scope| names.get(scope).cloned().unwrap_or_else(|| hex::encode(scope.id))).collect()
}

/// Returns the number of visible requests to which a limit that `scenario` may change applies directly.
fn count_touched(viewer: Viewer<'_>, tree: &TeamLinks, scenario: &Scenario, outcome: &Outcome) -> u64 {
    let streams = outcome.recorded.streams.iter().zip(&outcome.recorded.tallies);
    let visible = streams.filter(|(stream, _)| viewer.can_view(stream.caller, stream.since_us));
    let touched = visible.filter(|(stream, _)| affects_stream(scenario, stream, &stream_owners(stream, tree)));
    touched.map(|(_, tally)| tally.requests).sum()
}

/// A stream consists of one caller's requests to one model. `owners` are that caller's tenants.
fn affects_stream(scenario: &Scenario, stream: &Stream, owners: &[Scope]) -> bool {
    let is_of_pool =
        |label: &str| label.strip_prefix(&*stream.pool).is_some_and(|rest| rest.is_empty() || rest.starts_with('@'));
    !scenario.rules.is_empty()
        || !scenario.profiles.is_empty()
        || scenario.pools.keys().any(|label| is_of_pool(label))
        || owners.iter().any(|scope| scenario.tenants.contains_key(scope))
}

/// Returns a warning that names the API keys whose preview results may be unreliable, because a replay under the
/// current limits does not match what actually happened. Returns an empty list if there are no such keys.
pub(crate) fn mismatch_notes(keys: &[(String, &ReplayComparison)]) -> Vec<String> {
    let unconfirmed: Vec<String> =
        keys.iter().filter(|(_, key)| !key.is_confirmed()).map(|(name, _)| name.clone()).collect();
    let warning = format!(
        "The results for {} may be unreliable, because a replay with the current limits does not match what actually \
         happened. The limits may have been different at the time, or a node or provider may have failed.",
        join_list(&unconfirmed, 5)
    );
    (!unconfirmed.is_empty()).then_some(warning).into_iter().collect()
}

/// Returns the notes for a preview or advice report that explain what the replay had to assume or exclude, e.g.
/// estimated response sizes for requests that got no response.
pub(crate) fn assumption_notes(outcome: &Outcome, current: &CurrentLimits, scenario: &Scenario) -> Vec<String> {
    let recorded = &outcome.recorded;
    let mut notes = Vec::new();
    for (count, template) in [
        (
            recorded.estimated,
            "For {} that got no response, the response size is estimated from other requests with the same key and \
             model. Each retry counts as a separate request.",
        ),
        (
            recorded.estimated_without_samples,
            "For {}, the model had no earlier responses to estimate from. The preview assumes that each one uses all \
             of its reserved tokens and takes one second.",
        ),
        (
            recorded.other_rejections,
            "The preview excludes {} rejected for other reasons, such as invalid input, a session limit, a guardrail \
             or an error.",
        ),
        (recorded.unpriced, "Costs exclude {} to models that had no price."),
    ] {
        notes.extend((count > 0).then(|| template.replace("{}", &several(count, "request"))));
    }
    let pools: BTreeSet<&str> = recorded.streams.iter().map(|stream| &*stream.pool).collect();
    let with_replicas: Vec<String> =
        pools.iter().filter(|pool| current.with_replicas.contains(**pool)).map(|pool| (*pool).to_owned()).collect();
    if !with_replicas.is_empty() {
        notes.push(format!(
            "The preview assumes that the replicas of {} always have free capacity, so it does not include time spent \
             waiting for a replica.",
            join_list(&with_replicas, 5)
        ));
    }
    let summed: Vec<String> =
        pools.into_iter().filter(|pool| current.has_limited_targets(scenario, pool)).map(str::to_owned).collect();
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
    if !current.has_limits {
        notes.push("No limits apply, because `scheduling.enabled` is false.".to_owned());
    }
    notes
}
