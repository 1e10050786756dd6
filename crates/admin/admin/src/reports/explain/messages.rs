//! Explains a request in three sentences that can be sent to its caller: what happened, why, and what to do.
//!
//! The sentences never name other callers, and reveal nothing about a model except that it was at capacity.

use super::{Competitors, RequestHistory};
use crate::format::{self, amount, capitalize, ensure_period, money, several, span};
use engine::admission::Admission;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ledger::model::{Dimension, Scope, ScopeKind, Spend};
use store::tool_limits::{MCP_PREFIX, is_mcp_name};
use store::usage::request_log::{Amounts, AttemptEnd, Entry, Head, ReachedLimit, ReachedLimitOwner, RejectionDetails};

/// The display names and the time zone that appear in the explanation of a request.
pub(crate) struct DisplayContext<'a> {
    /// The name of the request's API key.
    pub(crate) key: Option<&'a str>,
    /// The name of the owner of the limit that the request hit.
    pub(crate) owner: Option<&'a str>,
    pub(crate) zone: &'a TimeZone,
}

/// Returns three sentences that explain a request to its caller: what happened, why, and what to do next.
pub(crate) fn summarize(history: &RequestHistory, others: &Competitors, names: &DisplayContext<'_>) -> [String; 3] {
    let [reason, next] = match history.limited_attempt() {
        Some((head, entry)) if head.rejection.is_some() || history.last_attempt().0.rejection.is_none() => {
            let limit = head.limit.as_deref().expect("only a try that met a limit is held up");
            match limit.scope() {
                None if head.params.pool.as_deref().is_some_and(is_mcp_name) => {
                    explain_mcp_limit((head, entry), limit, names)
                }
                None => explain_model_limit(history, (head, entry), others),
                Some(_) => explain_caller_limit((head, entry), limit, others, names),
            }
        }
        _ => explain_without_limit(history),
    };
    [describe_outcome(history, names), reason, next]
}

fn format_time(wall_us: u64, zone: &TimeZone, form: &str) -> String {
    let at = i64::try_from(wall_us).ok().and_then(|us| Timestamp::from_microsecond(us).ok());
    at.unwrap_or_default().to_zoned(zone.clone()).strftime(form).to_string()
}

/// Describes a model, or an MCP server or tool, by the name under which it is recorded.
fn describe_subject(name: &str) -> String {
    match name.strip_prefix(MCP_PREFIX).map(|name| name.split_once('/').ok_or(name)) {
        Some(Ok((server, tool))) => format!("tool \"{tool}\" of MCP server \"{server}\""),
        Some(Err(server)) => format!("MCP server \"{server}\""),
        None => format!("model \"{name}\""),
    }
}

fn describe_outcome(history: &RequestHistory, names: &DisplayContext<'_>) -> String {
    let (first, first_entry) = &history.attempts[0];
    let (head, last) = history.last_attempt();
    let sender = names.key.map_or_else(|| "without a valid API key".to_owned(), |key| format!("from key \"{key}\""));
    let model = first.params.model.as_ref().map(|model| format!(" to {}", describe_subject(model))).unwrap_or_default();
    let wait =
        Some(history.wait_us()).filter(|us| *us > 0).map(|us| format!(" after waiting {} in the queue", span(us)));
    let end = match (last.details.end, &head.rejection) {
        (_, Some(rejection)) if history.attempts.len() > 1 => format!("failed with status {}", rejection.status),
        (_, Some(rejection)) => {
            format!("was rejected with status {}{}", rejection.status, wait.unwrap_or_default())
        }
        (AttemptEnd::Sent(call), _) if call.is_interrupted => {
            format!("was interrupted after {}", span(call.duration_us))
        }
        (AttemptEnd::Sent(call), _) if call.http_status >= 400 => {
            format!("failed with an upstream error (status {})", call.http_status)
        }
        (AttemptEnd::Sent(_), _) => describe_success(history.attempts.len(), wait),
        (AttemptEnd::ConnectFailed, _) => "could not reach any provider".to_owned(),
        _ => format!("was canceled by the client{}", wait.unwrap_or_default()),
    };
    format!(
        "On {}, the request {sender}{model} {end}.",
        format_time(first_entry.arrival_us(), names.zone, "%Y-%m-%d at %H:%M:%S %Z")
    )
}

/// Returns the end of a sentence about a successful request, e.g. "succeeded on attempt 2". Only a first attempt is
/// described as "without waiting", because retries delay a request too.
fn describe_success(attempts: usize, queue_wait: Option<String>) -> String {
    match (attempts, queue_wait) {
        (1, None) => "succeeded without waiting in the queue".to_owned(),
        (1, Some(wait)) => format!("succeeded{wait}"),
        (_, wait) => format!("succeeded on attempt {attempts}{}", wait.unwrap_or_default()),
    }
}

/// Returns a clause that explains why a rate limit was reached. `used` is the usage in the preceding minute, and
/// `own_share` is optional text with the caller's percentage of that usage.
fn explain_rate_limit(limit: &ReachedLimit, used: u64, own_share: &str) -> String {
    if used == 0 {
        return "the limit was exhausted".to_owned();
    }
    let usage = format!("{} had been used in the preceding minute{own_share}", amount(limit.dimension(), used));
    if limit.per_us == 60_000_000 && used < limit.max {
        format!(
            "its burst allowance was exhausted. Only {usage}, but the limit refills evenly over the minute and cannot \
             all be used in one burst"
        )
    } else {
        format!("the limit was exhausted, because {usage}")
    }
}

fn explain_model_limit(history: &RequestHistory, (head, entry): (&Head, &Entry), others: &Competitors) -> [String; 2] {
    let first: u64 = others.served_first.iter().map(|share| share.requests).sum();
    let same_key: u64 =
        others.served_first.iter().filter(|share| share.caller == head.caller).map(|share| share.requests).sum();
    let same_key =
        if same_key > 0 { format!(" ({} from the same key)", format::number(same_key)) } else { String::new() };
    let first = (first > 0).then(|| format!("{} ahead of it{same_key}", several(first, "request")));
    let urgent = match head.params.priority {
        0 => String::new(),
        priority => {
            format!(" This request had priority {priority}. Requests with a lower priority number are served sooner.")
        }
    };
    match &head.rejection {
        Some(rejection) if rejection.status == 400 => [
            format!(
                "The request needed {}, which is more than the model's limits allow for a single request.",
                describe_size(entry)
            ),
            "Shorten the request, or ask an admin to raise the model's limits.".to_owned(),
        ],
        Some(rejection) => [
            format!(
                "The model was at capacity{}. The gateway returned: {}",
                first.map(|first| format!(", with {first}")).unwrap_or_default(),
                ensure_period(&rejection.message)
            ),
            format!(
                "You did not reach any of your own limits, and the request was not charged. Try again later.{urgent}"
            ),
        ],
        None => [
            format!("The model was at capacity{}.", first.map(|first| format!(", with {first}")).unwrap_or_default()),
            format!(
                "You did not reach any of your own limits{}.{urgent}",
                describe_charge(history).map(|cost| format!(", and {cost}")).unwrap_or_default()
            ),
        ],
    }
}

fn explain_mcp_limit((head, entry): (&Head, &Entry), limit: &ReachedLimit, names: &DisplayContext<'_>) -> [String; 2] {
    let owner = match &limit.owner {
        ReachedLimitOwner::Pool(name) => capitalize(&describe_subject(name)),
        ReachedLimitOwner::Tenant(..) => "The MCP server".to_owned(),
    };
    let next = match (entry.details.end, limit.dimension()) {
        _ if head.rejection.is_none() => "You did not reach any of your own limits".to_owned(),
        (AttemptEnd::Rejected(details), Dimension::Quota(_)) if details.retry_ms > 1_000 => {
            format!("The call was not charged. {}", describe_reset(entry, details, names))
        }
        _ => "The call was not charged. Try again later".to_owned(),
    };
    [
        format!(
            "{owner} has a limit of {}, which all callers share. The limit had been reached.",
            format::limit(limit)
        ),
        format!("{next}. To raise the limit, ask an admin."),
    ]
}

fn describe_reset(entry: &Entry, details: RejectionDetails, names: &DisplayContext<'_>) -> String {
    // Windows start on a whole minute, so round to the nearest minute.
    let resets_at_us =
        entry.decided_us().saturating_add(details.retry_ms.saturating_mul(1_000)).saturating_add(30_000_000);
    format!("The limit resets on {}", format_time(resets_at_us, names.zone, "%Y-%m-%d at %H:%M %Z"))
}

fn explain_caller_limit(
    (head, entry): (&Head, &Entry),
    limit: &ReachedLimit,
    others: &Competitors,
    names: &DisplayContext<'_>,
) -> [String; 2] {
    let details =
        if let AttemptEnd::Rejected(details) = entry.details.end { details } else { RejectionDetails::default() };
    let dimension = limit.dimension();
    let is_own = |scope: &Scope| head.caller.limit_owner(*scope).is_some();
    // The gateway's own allowances also have the kind of a team, but no name.
    let is_parent = |scope: &Scope| !is_own(scope) && scope.kind == ScopeKind::Team && names.owner.is_some();
    let scope = limit.scope().filter(|scope| is_own(scope) || is_parent(scope));
    let name = names.owner.map(|name| format!(" \"{name}\"")).unwrap_or_default();
    let (owner_label, contact) = match (scope.map(|scope| scope.kind), limit.scope().map(|scope| scope.kind)) {
        (Some(ScopeKind::Key), _) => (format!("API key{name}"), "your team lead or an admin"),
        (Some(ScopeKind::User), _) => (format!("User{name}"), "your team lead or an admin"),
        _ if scope.as_ref().is_some_and(is_parent) => (format!("Parent team{name}"), "an admin"),
        (Some(_), _) => (format!("Team{name}"), "an admin"),
        (None, Some(ScopeKind::Session)) => ("The session".to_owned(), "an admin"),
        (None, _) => ("This type of request".to_owned(), "an admin"),
    };
    // Parallel requests that started while this one was queued used the same rate limit.
    let is_rate = !matches!(dimension, Dimension::Concurrent | Dimension::Quota(_));
    let shares = || others.holders.iter().chain(others.served_first.iter().filter(|_| is_rate));
    let all = shares().map(|share| share.amount).fold(0, u64::saturating_add);
    let own_share =
        shares().filter(|share| share.caller == head.caller).map(|share| share.amount).fold(0, u64::saturating_add);
    let is_shared = scope.is_some_and(|scope| scope.kind != ScopeKind::Key) && all > 0;
    let own_share = if is_shared {
        format!(" ({}% by this caller)", u128::from(own_share) * 100 / u128::from(all))
    } else {
        String::new()
    };
    let is_too_large = head.rejection.as_ref().is_some_and(|rejection| rejection.status == 400);
    let usage_text = match dimension {
        _ if is_too_large => format!(
            "this request alone needed {}, which is more than the limit allows for a single request",
            describe_size(entry)
        ),
        Dimension::Quota(kind) => {
            let reserved = (details.reserved > 0)
                .then(|| format!(", {} was reserved for running requests", amount(dimension, details.reserved)));
            let needed = entry.details.size.map_or(0, |size| {
                kind.units_for_request(Spend { cost_nano_usd: size.min_nano_usd, ..Spend::tokens(size.min_tokens) })
            });
            let used = amount(dimension, details.used);
            let needed = amount(dimension, needed);
            format!(
                "{used} had already been used{own_share}{}, and this request needed {needed}",
                reserved.unwrap_or_default()
            )
        }
        Dimension::Concurrent => format!("that many requests were already running{own_share}"),
        _ => explain_rate_limit(limit, all, &own_share),
    };
    let again = match dimension {
        _ if is_too_large => "Shorten the request".to_owned(),
        Dimension::Quota(kind) if kind.is_lifetime() && details.reserved == 0 => "This limit does not reset".to_owned(),
        Dimension::Quota(_) if details.retry_ms > 1_000 => describe_reset(entry, details, names),
        Dimension::Quota(_) | Dimension::Concurrent => {
            "Capacity becomes available when a running request completes".to_owned()
        }
        _ => format!("Capacity was available again {} later", span(details.retry_ms.max(1).saturating_mul(1_000))),
    };
    [
        format!("{owner_label} has a limit of {}. At that time, {usage_text}.", format::limit(limit)),
        format!("{again}. To raise the limit, ask {contact}."),
    ]
}

fn explain_without_limit(history: &RequestHistory) -> [String; 2] {
    let (head, _) = history.last_attempt();
    let attempts: Vec<String> = history.attempts.iter().filter_map(describe_attempt).collect();
    let cost = describe_charge(history).unwrap_or_else(|| "the request was not charged".to_owned());
    let limits =
        if history.wait_us() > 0 { "The request had to wait for capacity" } else { "No limit delayed the request" };
    let calls =
        if attempts.is_empty() { String::new() } else { format!(" {}.", capitalize(&attempts.join("; then "))) };
    match &head.rejection {
        Some(rejection) if &*rejection.reason == "session_budget_spent" => [
            format!("The request's session had been stopped, or had reached one of its limits.{calls}"),
            format!("{}. Start a new session, or ask an admin to run `gateway session extend`.", capitalize(&cost)),
        ],
        Some(rejection) => {
            let next = if rejection.status < 500 && rejection.status != 429 {
                "Retrying will not help until the cause is fixed"
            } else {
                "Try again later"
            };
            [
                format!(
                    "The error was not caused by a limit. The gateway returned `{}`: {}{calls}",
                    rejection.reason,
                    ensure_period(&rejection.message)
                ),
                format!("{}. {next}.", capitalize(&cost)),
            ]
        }
        None => [format!("{limits}.{calls}"), format!("{}.", capitalize(&cost))],
    }
}

/// Returns a clause that describes the result of one attempt, e.g. that the target returned an upstream error. Returns
/// `None` if there is nothing to describe, e.g. because no target was chosen.
fn describe_attempt((head, entry): &(Head, Entry)) -> Option<String> {
    let target = head.params.target.as_ref()?;
    Some(match entry.details.end {
        AttemptEnd::Sent(call) if call.is_interrupted => {
            format!("the response from target \"{target}\" was interrupted")
        }
        AttemptEnd::Sent(call) if call.http_status >= 400 => {
            format!("target \"{target}\" returned an upstream error (status {})", call.http_status)
        }
        // The processing time at the provider is unknown.
        AttemptEnd::Sent(_) if head.params.pool.as_deref().is_some_and(Admission::is_service_pool) => {
            format!("the batch API of target \"{target}\" responded")
        }
        AttemptEnd::Sent(call) => format!("target \"{target}\" responded in {}", span(call.duration_us)),
        AttemptEnd::ConnectFailed => format!("target \"{target}\" could not be reached"),
        AttemptEnd::ClientDisconnected | AttemptEnd::Rejected(_) => return None,
    })
}

/// Describes the total charge for all of a request's attempts, if there was any.
fn describe_charge(history: &RequestHistory) -> Option<String> {
    let calls = history.attempts.iter().filter_map(|(_, entry)| {
        if let AttemptEnd::Sent(call) = entry.details.end { Some(call.charged) } else { None }
    });
    let add = |(tokens, cost): (u64, u64), used: Amounts| {
        (tokens.saturating_add(used.tokens).saturating_add(used.extra_tokens), cost.saturating_add(used.cost_nano_usd))
    };
    match calls.fold((0, 0), add) {
        (0, 0) => None,
        (0, cost) => Some(format!("the request was charged {}", money(cost))),
        (tokens, 0) => Some(format!("the request was charged for {}", several(tokens, "token"))),
        (tokens, cost) => Some(format!("the request was charged for {} ({})", several(tokens, "token"), money(cost))),
    }
}

fn describe_size(entry: &Entry) -> String {
    several(entry.details.size.map_or(0, |size| size.reserved.tokens), "token")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_below_the_rate_limit_is_explained_by_the_burst_allowance() {
        let mut limit = ReachedLimit::unknown(ReachedLimitOwner::Pool("m".into()), Dimension::Requests);
        limit.max = 60;
        limit.per_us = 60_000_000;
        let burst = explain_rate_limit(&limit, 5, "");
        assert!(burst.starts_with("its burst allowance was exhausted. Only 5 requests had been used"), "{burst}");
        assert_eq!(
            explain_rate_limit(&limit, 60, ""),
            "the limit was exhausted, because 60 requests had been used in the preceding minute"
        );
    }

    #[test]
    fn a_request_that_a_fallback_served_is_not_described_as_undelayed() {
        assert_eq!(describe_success(1, None), "succeeded without waiting in the queue");
        assert_eq!(describe_success(2, None), "succeeded on attempt 2");
    }
}
