//! `GET /api/v1/admin/why` and, for a caller's own key, `GET /api/v1/me/why`: explains a request, limited to what the
//! viewer may see.
//!
//! Admins see all names, a team lead sees the names in the team, and other callers see nothing about anyone else.

use crate::auth::principal::AdminPrincipal;
use crate::auth::viewer::Viewer;
use crate::doctor::findings::scope_argument;
use crate::error::AdminError;
use crate::format::{self, describe_limit};
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::relative_time;
use crate::reports::explain::{Competitors, DisplayContext, NearbyStats, RequestHistory, Share, summarize};
use crate::state::Admin;
use admin_api::Patch;
use admin_api::diagnostics::explanations::{
    AttemptAmounts, AttemptExplanation, AttemptPrice, ExplainRequestQuery, LimitExplanation, LimitShare, NearbyTraffic,
    RequestExplanation,
};
use admin_api::diagnostics::limit_description::LimitDescription;
use axum::extract::State;
use ledger::model::{Dimension, KeyId, Scope, TeamId, UserId};
use std::collections::BTreeMap;
use store::format::{parse_id, rfc3339};
use store::identity::{KeyRef, ReportSize};
use store::usage::request_log::{self, AttemptEnd, Entry, Head, ReachedLimit, ReachedLimitOwner};
use store::usage::{RequestId, request_attempts};

/// The maximum number of competing callers that an explanation lists by name. The remaining callers are combined into
/// one row.
const LINES_MAX: usize = 10;

pub(crate) async fn explain_any(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<ExplainRequestQuery>,
) -> Outcome<RequestExplanation> {
    explain_for(&admin, Viewer::with_role(&principal)?, input.query()?).await
}

pub(crate) async fn explain_own(
    State(admin): State<Admin>,
    mut principal: AdminPrincipal,
    input: Input<ExplainRequestQuery>,
) -> Outcome<RequestExplanation> {
    explain_for(&admin, Viewer::caller(&admin, &mut principal, &input.head.headers).await?, input.query()?).await
}

async fn explain_for(admin: &Admin, viewer: Viewer<'_>, query: ExplainRequestQuery) -> Outcome<RequestExplanation> {
    let ExplainRequestQuery { id, key, at } = query;
    let at = relative_time::read_instant(admin, at.as_deref(), "at")?;
    let (history, nearby) = match id {
        Some(_) if key.is_some() || at.is_some() => {
            return Err(AdminError::invalid(
                "id",
                "`id` cannot be combined with `key` or `at`. Look up a request either \
                 by its ID, or by API key and time.",
            ));
        }
        Some(id) => (find_by_id(admin, viewer, &id).await?, None),
        None => {
            let (history, nearby) = find_near(admin, viewer, key, at.unwrap_or_else(base::clock::wall_us)).await?;
            (history, Some(nearby))
        }
    };
    let others = match history.limited_attempt() {
        Some(attempt) => Competitors::find(&admin.identity, &admin.quotas.calendar, attempt, viewer.history()).await?,
        None => Competitors::default(),
    };
    Ok(Reply::ok(&build_explanation(admin, viewer, &history, &others, nearby).await))
}

/// Parses a request ID, also as copied from a message or from a usage record.
pub(crate) fn parse_request_id(typed: &str) -> Result<[u8; 16], AdminError> {
    let digits = typed.trim().to_lowercase();
    let digits = digits.split_once("req_").map_or(&*digits, |(_, digits)| digits);
    let id =
        digits.get(..32).and_then(parse_id).filter(|_| !digits[32..].starts_with(|c: char| c.is_ascii_alphanumeric()));
    id.ok_or_else(|| {
        AdminError::invalid(
            "id",
            "The request ID must be `req_` followed by 32 hexadecimal digits. You can find it in the `x-request-id` \
             response header.",
        )
    })
}

async fn find_by_id(admin: &Admin, viewer: Viewer<'_>, typed: &str) -> Result<RequestHistory, AdminError> {
    let id = parse_request_id(typed)?;
    let found = RequestHistory::find_by_id(&admin.identity, id).await?;
    let is_visible = |(head, entry): &(Head, Entry)| viewer.can_view(head.caller, entry.arrival_us());
    if let Some(history) = found.filter(|history| is_visible(&history.attempts[0])) {
        return Ok(history);
    }
    let id = RequestId(id).to_string();
    if matches!(viewer, Viewer::Admin) {
        let request_id = id.clone();
        if !admin
            .identity
            .run_report(ReportSize::Page, async move |database| Ok(request_attempts(&database, &request_id).await?))
            .await?
            .is_empty()
        {
            return Err(not_found_error(
                admin,
                &format!(
                    "No explanation is stored for request {id}, but you can see its usage with `gateway usage show \
                     {id}`"
                ),
            ));
        }
    }
    Err(not_found_error(
        admin,
        &format!(
            "Request {id} was not found{}. It may still be running, or it may have been sent to a different gateway",
            owner_phrase(viewer)
        ),
    ))
}

async fn find_near(
    admin: &Admin,
    viewer: Viewer<'_>,
    key: Option<String>,
    at_us: u64,
) -> Result<(RequestHistory, NearbyStats), AdminError> {
    let key = match (key, viewer) {
        (None, Viewer::Caller(..)) => None,
        (Some(_), Viewer::Caller(..)) => {
            return Err(AdminError::invalid(
                "key",
                "Only team leads and admins can look up requests by key. To look up your own requests, omit `key` and \
                 specify a request ID (`id`) or a time (`at`).",
            ));
        }
        (Some(key), _) => Some(
            admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::from_lookup(&key))?.caller.key_id(),
        ),
        (None, _) => {
            return Err(AdminError::invalid(
                "id",
                "Specify which request to explain. Set `id` to a request ID, or set `key` to an API key name. \
                 If you use `key`, you can also set `at` to the time of the request.",
            ));
        }
    };
    let found = RequestHistory::find_near(&admin.identity, at_us, |caller, arrival_us| {
        viewer.can_view(caller, arrival_us) && (key.is_none() || caller.key == key)
    })
    .await?;
    found.ok_or_else(|| {
        not_found_error(
            admin,
            &format!(
                "No matching request was found{} within 15 minutes of {}",
                owner_phrase(viewer),
                base::format::time(at_us)
            ),
        )
    })
}

pub(crate) fn owner_phrase(viewer: Viewer<'_>) -> &'static str {
    match viewer {
        Viewer::Admin => "",
        Viewer::Lead(..) => " in your team",
        Viewer::Caller(..) => " among your requests",
    }
}

fn not_found_error(admin: &Admin, problem: &str) -> AdminError {
    AdminError::NotFoundWithMessage(match admin.app.pools.served_config().served.usage.decisions_days {
        0 => format!("{problem}. Request history is turned off, because `usage.decisions_days` is 0."),
        days => format!("{problem}. Request history is kept for {}.", format::several(days, "day")),
    })
}

async fn build_explanation(
    admin: &Admin,
    viewer: Viewer<'_>,
    history: &RequestHistory,
    others: &Competitors,
    nearby: Option<NearbyStats>,
) -> RequestExplanation {
    let (first, arrival) = &history.attempts[0];
    let limited_attempt = history.limited_attempt();
    let limit = limited_attempt.and_then(|(head, _)| head.limit.as_deref());
    let is_caller = matches!(viewer, Viewer::Caller(..));
    let [held_by, went_first] = [&others.holders, &others.served_first]
        .map(|shares| shares.iter().filter(|share| !is_caller && share.is_visible).take(LINES_MAX).collect::<Vec<_>>());
    let scopes = held_by.iter().chain(&went_first).flat_map(|share| share.caller.scopes());
    let scopes: Vec<Scope> = scopes.chain(first.caller.scopes()).chain(limit.and_then(ReachedLimit::scope)).collect();
    let names = admin.identity.names(&scopes).await;
    let name = |scope: Option<Scope>| names.get(&scope?).map(String::as_str);
    let key = name(first.caller.key.map(KeyId::scope)).or(first.caller.key.map(|_| "(deleted)"));
    let owner = limit.and_then(ReachedLimit::scope).and_then(|scope| names.get(&scope)).map(String::as_str);
    let model = first.params.model.as_deref().map(str::to_owned);
    // The fields about other callers are omitted unless the request reached a limit and the viewer has a role.
    let shared = limit.filter(|_| !is_caller);
    let held_since = others.since_us.filter(|us| *us > 0).map(rfc3339);
    let known_holders: u64 = others.holders.iter().map(|share| share.requests).sum();
    RequestExplanation {
        id: RequestId(arrival.request).to_string(),
        at: rfc3339(arrival.arrival_us()),
        node: arrival.node,
        sentences: summarize(
            history,
            others,
            &DisplayContext { key, owner, zone: &relative_time::default_zone(admin) },
        )
        .into(),
        outcome: outcome_name(history.last_attempt()).to_owned(),
        key_id: first.caller.key.map(hex::encode),
        key: key.map(str::to_owned),
        user: name(first.caller.user.map(UserId::scope)).map(str::to_owned),
        team: name(first.caller.team.map(TeamId::scope)).map(str::to_owned),
        model: model.clone(),
        wait_us: history.wait_us(),
        equal_refusals: Some(history.identical_rejections).filter(|equal| *equal > 0),
        is_of_flood: history.is_in_flood,
        tries: history.attempts.iter().map(explain_attempt).collect(),
        limit: limit.zip(limited_attempt).map(|(limit, attempt)| match limit.owner {
            ReachedLimitOwner::Pool(_) if is_caller => explain_hidden_limit(limit, attempt, model),
            _ => explain_limit(limit, &attempt.1, &names),
        }),
        held_by: shared.map(|limit| limit_shares(&others.holders, &held_by, limit.dimension(), &names)),
        went_first: shared.map(|limit| limit_shares(&others.served_first, &went_first, limit.dimension(), &names)),
        held_since: shared.map_or(Patch::Keep, |_| held_since.map_or(Patch::Clear, Patch::Set)),
        is_partial: shared.map(|_| others.is_partial),
        // An attempt is recorded only when it completes, so attempts that are still running are unknown.
        holders_unknown: shared
            .filter(|limit| limit.dimension() == Dimension::Concurrent)
            .map(|limit| limit.max.saturating_sub(known_holders)),
        around: nearby.map(|NearbyStats { window_us: within_us, requests, rejected: refused, waited }| NearbyTraffic {
            within_s: within_us / 1_000_000,
            requests,
            refused,
            waited,
        }),
    }
}

fn explain_limit(limit: &ReachedLimit, entry: &Entry, names: &BTreeMap<Scope, String>) -> LimitExplanation {
    let owner = match &limit.owner {
        ReachedLimitOwner::Pool(label) => label.to_string(),
        _ => limit.scope().map(|scope| scope_argument(scope, names.get(&scope))).unwrap_or_default(),
    };
    let LimitDescription { of, counts, most, per_s, is_providers, in_words } = describe_limit(limit, &owner);
    let (used, reserved) = quota_usage(limit, entry).unzip();
    LimitExplanation {
        of: Some(of),
        in_words,
        counts: Some(counts),
        most: most.map_or(Patch::Clear, Patch::Set),
        per_s: per_s.map_or(Patch::Clear, Patch::Set),
        is_providers: Some(is_providers),
        used,
        held: reserved,
    }
}

/// Describes a model's limit without its value, which ordinary callers are not allowed to see.
fn explain_hidden_limit(
    limit: &ReachedLimit,
    (head, entry): &(Head, Entry),
    model: Option<String>,
) -> LimitExplanation {
    let is_too_large = head.rejection.as_ref().is_some_and(|rejection| rejection.status == 400);
    let cause =
        if is_too_large { "the request was too large for the model's limits" } else { "the model was at capacity" };
    let (used, reserved) = quota_usage(limit, entry).unzip();
    LimitExplanation {
        of: model,
        in_words: cause.to_owned(),
        counts: None,
        most: Patch::Keep,
        per_s: Patch::Keep,
        is_providers: None,
        used,
        held: reserved,
    }
}

/// Returns the `(used, reserved)` amounts of the quota that rejected an attempt, or `None` if the attempt was not
/// rejected by a quota.
fn quota_usage(limit: &ReachedLimit, entry: &Entry) -> Option<(u64, u64)> {
    match (entry.details.end, limit.dimension()) {
        (AttemptEnd::Rejected(details), Dimension::Quota(_)) => Some((details.used, details.reserved)),
        _ => None,
    }
}

/// Builds the table that shows how much of a limit each caller used. Each caller in `listed` gets a named row, and the
/// remaining callers in `all` are combined into one unnamed row.
fn limit_shares(
    all: &[Share],
    listed: &[&Share],
    dimension: Dimension,
    names: &BTreeMap<Scope, String>,
) -> Vec<LimitShare> {
    let add = |(requests, amount): (u64, u64), share: &Share| {
        (requests + share.requests, amount.saturating_add(share.amount))
    };
    let (total_requests, total_amount) = all.iter().fold((0, 0), add);
    let (listed_requests, listed_amount) = listed.iter().copied().fold((0, 0), add);
    let rest = Share {
        caller: request_log::CallerIds::default(),
        is_visible: false,
        requests: total_requests - listed_requests,
        amount: total_amount - listed_amount,
    };
    let name =
        |scope: Option<Scope>| scope.map(|scope| names.get(&scope).cloned().unwrap_or_else(|| hex::encode(scope.id)));
    let row = |share: &Share| LimitShare {
        key: name(share.caller.key.map(KeyId::scope)),
        user: name(share.caller.user.map(UserId::scope)),
        team: name(share.caller.team.map(TeamId::scope)),
        requests: share.requests,
        amount: share.amount,
        in_words: format::amount(dimension, share.amount),
        percent: u64::try_from(u128::from(share.amount) * 100 / u128::from(total_amount.max(1))).unwrap_or(100),
    };
    listed.iter().copied().chain(Some(&rest).filter(|rest| rest.requests > 0)).map(row).collect()
}

fn outcome_name((_, entry): &(Head, Entry)) -> &'static str {
    match entry.details.end {
        AttemptEnd::ClientDisconnected => "left",
        AttemptEnd::ConnectFailed => "unreached",
        AttemptEnd::Rejected(_) => "refused",
        AttemptEnd::Sent(call) if call.is_interrupted => "cut",
        AttemptEnd::Sent(call) if call.http_status >= 400 => "failed",
        AttemptEnd::Sent(_) => "served",
    }
}

fn explain_attempt(attempt: &(Head, Entry)) -> AttemptExplanation {
    let (Head { params: terms, rejection: refusal, .. }, Entry { details: facts, at_us, .. }) = attempt;
    let amounts = |amounts: request_log::Amounts| AttemptAmounts {
        tokens: amounts.tokens,
        quota_tokens: amounts.tokens.saturating_add(amounts.extra_tokens),
        cost_nano_usd: amounts.cost_nano_usd,
    };
    let call = if let AttemptEnd::Sent(call) = facts.end { Some(call) } else { None };
    let error = refusal.as_deref();
    AttemptExplanation {
        at: rfc3339(*at_us),
        outcome: outcome_name(attempt).to_owned(),
        model: terms.model.as_deref().map(str::to_owned),
        pool: terms.pool.as_deref().map(str::to_owned),
        target: terms.target.as_deref().map(str::to_owned),
        wait_us: facts.queued_us(),
        queue_position: Some(facts.wait.position).filter(|position| *position > 0),
        price: terms
            .price
            .map(|[input, output]| AttemptPrice { input_nano_usd_per_1k: input, output_nano_usd_per_1k: output }),
        priority: facts.size.map(|_| terms.priority),
        wait_ms_max: facts.size.map(|_| terms.wait_ms_max),
        counted_prompt_tokens: facts.size.map(|size| size.prompt_tokens),
        reserved: facts.size.map(|size| amounts(size.reserved)),
        status: error.map(|error| error.status).or(call.map(|call| call.http_status)),
        took_us: call.map(|call| call.duration_us),
        charged: call.map(|call| amounts(call.charged)),
        prompt_tokens: call.map(|call| call.prompt_tokens),
        completion_tokens: call.map(|call| call.completion_tokens),
        reason: error.map(|error| error.reason.to_string()),
        message: error.map(|error| error.message.to_string()),
    }
}
