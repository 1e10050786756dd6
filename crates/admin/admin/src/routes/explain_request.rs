//! `GET /api/v1/admin/why` and, for a caller's own key, `GET /api/v1/me/why`: explains a request, limited to what the
//! viewer may see.
//!
//! Admins see all names, a team lead sees the names in the team, and other callers see nothing about anyone else.

use super::fields::Fields;
use super::principal::AdminPrincipal;
use super::{Admin, relative_time};
use crate::doctor::findings::scope_argument;
use crate::error::{AdminError, json};
use crate::format::{self, limit_json};
use crate::reports::explain::{Competitors, Names, NearbyStats, RequestHistory, Share, summarize};
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use ledger::model::{Dimension, Scope, ScopeKind};
use serde_json::{Value, json as value};
use std::collections::BTreeMap;
use store::format::rfc3339;
use store::identity::{KeyRef, ReportSize, parse_id};
use store::usage::decisions::{self, AttemptEnd, Entry, Head, ReachedLimit, ReachedLimitOwner};
use store::usage::{RequestId, request_attempts};

/// The maximum number of callers that a list shows individually.
const LINES_MAX: usize = 10;

/// The party that requests the explanation.
#[derive(Clone, Copy)]
enum Viewer {
    Admin,
    Lead([u8; 16]),
    /// A caller who uses their own key.
    Caller(decisions::CallerIds),
}

impl Viewer {
    fn can_view(self, who: decisions::CallerIds) -> bool {
        match self {
            Self::Admin => true,
            Self::Lead(team) => who.team == Some(team),
            // End users share a key, and see only their own requests.
            Self::Caller(own) if own.user.is_some_and(|id| Scope { kind: ScopeKind::User, id }.is_end_user()) => {
                who.user == own.user
            }
            Self::Caller(own) => who.key == own.key || who.user.is_some() && who.user == own.user,
        }
    }
}

pub(super) async fn explain_any(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    explain_for(&admin, who.team()?.map_or(Viewer::Admin, Viewer::Lead), Fields::from_query(request.uri())?).await
}

pub(super) async fn explain_own(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let (head, _) = request.into_parts();
    let mut caller = who.caller.ok_or(AdminError::Unauthorized)?;
    if let Some(name) = caller.end_user_source().and_then(|by| head.headers.get(by)) {
        let end_user = admin.identity.caller_for_end_user(&caller, &String::from_utf8_lossy(name.as_bytes())).await;
        caller = end_user.map_err(|error| AdminError::Forbidden(error.to_string()))?;
    }
    explain_for(&admin, Viewer::Caller(engine::decisions::caller_ids(&caller)), Fields::from_query(&head.uri)?).await
}

async fn explain_for(admin: &Admin, viewer: Viewer, mut fields: Fields) -> Result<Response, AdminError> {
    let id = fields.text("id")?;
    let key = fields.text("key")?;
    let at = relative_time::read_instant(admin, fields.text("at")?.as_deref(), "at")?;
    fields.finish()?;
    let (story, around) = match id {
        Some(_) if key.is_some() || at.is_some() => {
            return Err(AdminError::invalid("id", "Specify either a request ID, or a key and a time, but not both."));
        }
        Some(id) => (find_by_id(admin, viewer, &id).await?, None),
        None => {
            let (story, around) = find_near(admin, viewer, key, at.unwrap_or_else(base::clock::wall_us)).await?;
            (story, Some(around))
        }
    };
    let others = match story.limited_attempt() {
        Some(held_up) => Competitors::find(&admin.identity, &admin.quotas.calendar, held_up).await?,
        None => Competitors::default(),
    };
    let mut shown = to_json(admin, viewer, &story, &others).await;
    if let Some(NearbyStats { within_us, requests, refused, waited }) = around {
        shown["around"] =
            value!({ "within_s": within_us / 1_000_000, "requests": requests, "refused": refused, "waited": waited });
    }
    Ok(json(StatusCode::OK, &shown))
}

async fn find_by_id(admin: &Admin, viewer: Viewer, typed: &str) -> Result<RequestHistory, AdminError> {
    // Accept the ID as copied from a message or from a usage record.
    let digits = typed.trim().to_lowercase();
    let digits = digits.split_once("req_").map_or(&*digits, |(_, digits)| digits);
    let id =
        digits.get(..32).and_then(parse_id).filter(|_| !digits[32..].starts_with(|c: char| c.is_ascii_alphanumeric()));
    let id = id.ok_or_else(|| {
        AdminError::invalid(
            "id",
            "The request ID must be `req_` followed by 32 hexadecimal digits. You can find it in the `x-request-id` \
             response header.",
        )
    })?;
    let found = RequestHistory::find_by_id(&admin.identity, id).await?;
    if let Some(story) = found.filter(|story| viewer.can_view(story.tries[0].0.who)) {
        return Ok(story);
    }
    let id = RequestId(id).to_string();
    if matches!(viewer, Viewer::Admin) {
        let of = id.clone();
        if !admin
            .identity
            .report(ReportSize::Page, async move |database| Ok(request_attempts(&database, &of).await?))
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
    viewer: Viewer,
    key: Option<String>,
    at_us: u64,
) -> Result<(RequestHistory, NearbyStats), AdminError> {
    let key = match (key, viewer) {
        (None, Viewer::Caller(_)) => None,
        (Some(_), Viewer::Caller(_)) => {
            return Err(AdminError::invalid(
                "key",
                "Only team leads and admins can look up requests by key. To look up your own requests, specify only \
                 the time.",
            ));
        }
        (Some(key), _) => {
            Some(admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::with_name(&key))?.caller.key_id)
        }
        (None, _) => return Err(AdminError::invalid("id", "Specify a request ID, or a key and a time.")),
    };
    let found = RequestHistory::find_near(&admin.identity, at_us, |who| {
        viewer.can_view(who) && (key.is_none() || who.key == key)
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

fn owner_phrase(viewer: Viewer) -> &'static str {
    match viewer {
        Viewer::Admin => "",
        Viewer::Lead(_) => " in your team",
        Viewer::Caller(_) => " among your requests",
    }
}

fn not_found_error(admin: &Admin, said: &str) -> AdminError {
    if let Err(not_yet) = admin.require_upgrade("request history") {
        return not_yet;
    }
    AdminError::Unknown(match admin.app.pools.served_config().served.usage.decisions_days {
        0 => format!("{said}. Request history is turned off, because `usage.decisions_days` is 0."),
        days => format!("{said}. Request history is kept for {}.", format::several(days, "day")),
    })
}

async fn to_json(admin: &Admin, viewer: Viewer, story: &RequestHistory, others: &Competitors) -> Value {
    let (first, came) = &story.tries[0];
    let held_up = story.limited_attempt();
    let limit = held_up.and_then(|(head, _)| head.limit.as_deref());
    let is_caller = matches!(viewer, Viewer::Caller(_));
    let listed = [&others.held_by, &others.went_first]
        .map(|shares| shares.iter().filter(|share| !is_caller && viewer.can_view(share.who)).take(LINES_MAX));
    let scopes = listed.iter().cloned().flatten().flat_map(|share| share.who.scopes());
    let names = admin
        .identity
        .names(&scopes.chain(first.who.scopes()).chain(limit.and_then(ReachedLimit::scope)).collect::<Vec<_>>())
        .await;
    let name = |kind, id: Option<[u8; 16]>| id.and_then(|id| names.get(&Scope { kind, id })).map(String::as_str);
    let key = name(ScopeKind::Key, first.who.key);
    let zone = relative_time::zone(admin);
    let key = key.or(first.who.key.map(|_| "(deleted)"));
    let owner = limit.and_then(ReachedLimit::scope).and_then(|scope| names.get(&scope)).map(String::as_str);
    let mut shown = value!({
        "id": RequestId(came.request).to_string(), "at": rfc3339(came.arrival_us()), "node": came.node,
        "sentences": summarize(story, others, &Names { key, owner, zone: &zone }), "outcome": outcome(story.last()),
        "key_id": first.who.key.map(hex::encode), "key": key, "user": name(ScopeKind::User, first.who.user),
        "team": name(ScopeKind::Team, first.who.team), "model": first.terms.model.as_deref(), "wait_us": story.wait_us(),
        "equal_refusals": Some(story.equal).filter(|equal| *equal > 0), "is_of_flood": story.is_of_flood,
        "tries": story.tries.iter().map(attempt_json).collect::<Vec<_>>(),
    });
    let Some((limit, (_, entry))) = limit.zip(held_up) else { return shown };
    shown["limit"] = match (&limit.of, limit.scope()) {
        (ReachedLimitOwner::Pool(_), _) if is_caller => {
            value!({ "of": first.terms.model.as_deref(), "in_words": "the model was at capacity" })
        }
        (ReachedLimitOwner::Pool(label), _) => limit_json(limit, label),
        (_, scope) => {
            limit_json(limit, &scope.map(|scope| scope_argument(scope, names.get(&scope))).unwrap_or_default())
        }
    };
    if let (AttemptEnd::Refused(stood), Dimension::Quota(_)) = (entry.facts.end, limit.dimension()) {
        (shown["limit"]["used"], shown["limit"]["held"]) = (stood.used.into(), stood.held.into());
    }
    if !is_caller {
        let [held_by, went_first] = listed.map(Iterator::collect::<Vec<_>>);
        shown["held_by"] = shares(&others.held_by, &held_by, limit.dimension(), &names);
        shown["went_first"] = shares(&others.went_first, &went_first, limit.dimension(), &names);
        (shown["held_since"], shown["is_partial"]) =
            (others.since_us.filter(|us| *us > 0).map(rfc3339).into(), others.is_partial.into());
        if limit.dimension() == Dimension::Concurrent {
            // An attempt is recorded only when it completes, so attempts that are still running are unknown.
            shown["holders_unknown"] =
                limit.most.saturating_sub(others.held_by.iter().map(|share| share.requests).sum()).into();
        }
    }
    shown
}

/// Returns one row for each listed share, and a single unnamed row for all other shares.
fn shares(all: &[Share], listed: &[&Share], dimension: Dimension, names: &BTreeMap<Scope, String>) -> Value {
    let add = |(requests, amount): (u64, u64), share: &Share| {
        (requests + share.requests, amount.saturating_add(share.amount))
    };
    let whole = all.iter().fold((0, 0), add);
    let of_listed = listed.iter().copied().fold((0, 0), add);
    let rest =
        Share { who: decisions::CallerIds::default(), requests: whole.0 - of_listed.0, amount: whole.1 - of_listed.1 };
    let line = |share: &Share| {
        let name = |kind, id: Option<[u8; 16]>| {
            id.map(|id| names.get(&Scope { kind, id }).cloned().unwrap_or_else(|| hex::encode(id)))
        };
        value!({
            "key": name(ScopeKind::Key, share.who.key), "user": name(ScopeKind::User, share.who.user), "team": name(ScopeKind::Team, share.who.team),
            "requests": share.requests, "amount": share.amount, "in_words": format::amount(dimension, share.amount),
            "percent": u64::try_from(u128::from(share.amount) * 100 / u128::from(whole.1.max(1))).unwrap_or(100),
        })
    };
    listed.iter().copied().chain(Some(&rest).filter(|rest| rest.requests > 0)).map(line).collect()
}

fn outcome((_, entry): &(Head, Entry)) -> &'static str {
    match entry.facts.end {
        AttemptEnd::Left => "left",
        AttemptEnd::Unreached => "unreached",
        AttemptEnd::Refused(_) => "refused",
        AttemptEnd::Called(call) if call.is_cut => "cut",
        AttemptEnd::Called(call) if call.http_status >= 400 => "failed",
        AttemptEnd::Called(_) => "served",
    }
}

fn attempt_json(one: &(Head, Entry)) -> Value {
    let (Head { terms, refusal, .. }, Entry { facts, at_us, .. }) = one;
    let amounts = |of: decisions::Amounts| value!({ "tokens": of.tokens, "quota_tokens": of.tokens.saturating_add(of.extra_tokens), "cost_nano_usd": of.cost_nano_usd });
    let mut shown = value!({
        "at": rfc3339(*at_us), "outcome": outcome(one), "model": terms.model.as_deref(), "pool": terms.pool.as_deref(), "target": terms.target.as_deref(),
        "wait_us": facts.queued_us(), "queue_position": Some(facts.wait.position).filter(|position| *position > 0),
        "price": terms.price.map(|[input, output]| value!({ "input_nano_usd_per_1k": input, "output_nano_usd_per_1k": output })),
    });
    if let Some(size) = facts.size {
        (shown["priority"], shown["wait_ms_max"]) = (terms.priority.into(), terms.wait_ms_max.into());
        (shown["counted_prompt_tokens"], shown["reserved"]) = (size.prompt_tokens.into(), amounts(size.reserved));
    }
    if let AttemptEnd::Called(call) = facts.end {
        (shown["status"], shown["took_us"], shown["charged"]) =
            (call.http_status.into(), call.took_us.into(), amounts(call.charged));
        (shown["prompt_tokens"], shown["completion_tokens"]) =
            (call.prompt_tokens.into(), call.completion_tokens.into());
    }
    if let Some(refusal) = refusal {
        (shown["status"], shown["reason"], shown["message"]) =
            (refusal.status.into(), (*refusal.reason).into(), (*refusal.sentence).into());
    }
    shown
}
