//! The messages for requests that a rate limit, budget, quota or queue rejected.

use super::{capitalize, truncate_input};
use crate::error::rejection::{FREE_TIER, LimitOwner, Oversize, Rejection, Shortfall};
use base::clock::{MINUTE_US, SECOND_US, wall_us};
use base::format::{self, money, plural};
use ledger::model::{BucketLimit, Dimension, QuotaKind, QuotaUnit, QuotaWindow, Scope, ScopeKind, TenantLimits};
use std::sync::Arc;
use std::time::Duration;

/// The first sentence of OpenAI's quota error message. Clients look for it to distinguish an exhausted quota from a
/// rate limit.
const QUOTA_EXCEEDED: &str = "You exceeded your current quota.";

/// The details of a request that an error message can show to its client: the names of the API key, user, team and
/// model, and the limits that apply.
#[derive(Debug, Default)]
pub struct Subject<'a> {
    pub(crate) key: Option<&'a str>,
    pub(crate) user: Option<&'a str>,
    pub(crate) team: Option<&'a str>,
    /// The teams above the caller's team, with their names.
    pub(crate) ancestors: &'a [(Scope, Arc<str>)],
    pub(crate) model: Option<&'a str>,
    /// The model whose missing price made the request reserve a fallback price.
    pub(crate) missing_price: Option<&'a str>,
    /// The limits of the key, user or team that caused the rejection.
    pub(crate) limits: Option<TenantLimits>,
    /// The gateway's URL, if the caller can request more budget there.
    pub(crate) base_url: Option<&'a str>,
    /// The sentences that name the fallbacks that the caller may not use.
    pub(crate) skipped: Option<&'a str>,
}

impl Subject<'_> {
    pub(super) fn model(&self) -> String {
        self.model.map_or_else(|| "this model".to_owned(), |name| format!("model \"{}\"", truncate_input(name)))
    }

    pub(super) fn team(&self) -> String {
        self.team.map_or_else(|| "your team".to_owned(), |name| format!("team \"{name}\""))
    }

    /// Describes the owner of a limit for an error message, e.g. `API key "ci"` or `team "research" (on model
    /// "gpt-5")`.
    pub(crate) fn owner(&self, scope: Scope) -> String {
        let owner = match (scope.kind, self.key) {
            _ if scope == FREE_TIER => "the marketplace free tier (`provider.marketplace.free_tier_limit`)".to_owned(),
            (ScopeKind::Key, Some(name)) => format!("API key \"{}\"", truncate_input(name)),
            (ScopeKind::Key, None) => "this API key".to_owned(),
            (ScopeKind::User, _) => {
                self.user.map_or_else(|| "your user account".to_owned(), |name| format!("user \"{name}\""))
            }
            (ScopeKind::Team, _) => match self.ancestors.iter().find(|(team, _)| team.owns(scope)) {
                Some((_, name)) => format!("parent team \"{name}\""),
                None => self.team(),
            },
            (ScopeKind::Session, _) => "this session".to_owned(),
        };
        if scope.is_per_model() { format!("{owner} (on {})", self.model()) } else { owner }
    }
}

/// Returns the message for a rejected request.
pub(super) fn rejection_message(rejection: &Rejection, subject: &Subject<'_>) -> String {
    let mut message = describe_rejection(rejection, subject);
    let (Rejection::Tenant { dimension, scope, .. }
    | Rejection::QuotaReserved { dimension, scope, .. }
    | Rejection::NeverFits { dimension, owner: LimitOwner::Caller(scope), .. }) = *rejection
    else {
        return message;
    };
    if !matches!(dimension, Dimension::Quota(kind) if kind.is_budget()) || scope.is_end_user() {
        return message;
    }
    if let Some(model) = subject.missing_price {
        message += &format!(
            " Model \"{}\" has no price, so the budget counts it at a high fallback price. Ask an administrator to run \
             `gateway model price set {} --input-price USD --output-price USD`, which also refunds the difference.",
            truncate_input(model),
            store::format::shell_quote(model)
        );
    }
    // Temporary increases apply only to the general budgets of keys, users and teams.
    let is_raisable =
        scope.kind != ScopeKind::Session && !scope.is_per_model() && !scope.is_mcp() && scope != FREE_TIER;
    match subject.base_url.filter(|_| is_raisable && !matches!(rejection, Rejection::QuotaReserved { .. })) {
        Some(base_url) => format!("{message} To request more, open {}", budget_form_url(base_url, scope)),
        None => message,
    }
}

fn describe_rejection(rejection: &Rejection, subject: &Subject<'_>) -> String {
    match *rejection {
        Rejection::QueueFull { retry_after, .. } => {
            format!(
                "{} is at capacity and its queue is full. {}",
                capitalize(&subject.model()),
                retry_hint(retry_after)
            )
        }
        Rejection::QueueTimeout { retry_after, .. } => format!(
            "{} is at capacity, and the request timed out in the queue. {}",
            capitalize(&subject.model()),
            retry_hint(retry_after)
        ),
        Rejection::QuotaReserved { scope, .. } if scope.is_end_user() => {
            "The rest of your usage limit is reserved for responses that are still being generated. Try again when \
             they finish."
                .to_owned()
        }
        Rejection::QuotaReserved { scope, dimension, retry_after } => {
            let limit = match dimension {
                Dimension::Quota(kind) => quota_noun(kind),
                _ => "capacity",
            };
            format!(
                "The remaining {limit} of {} is reserved for requests in progress. {}",
                subject.owner(scope),
                retry_hint(retry_after)
            )
        }
        Rejection::SessionEnded { ref name, reason: ref why } => format!("Session \"{}\" {why}", truncate_input(name)),
        Rejection::Tenant { dimension: Dimension::Quota(kind), scope, retry_after, limit: most, shortfall } => {
            let in_effect = subject.limits.as_ref().and_then(|limits| limits.quotas.get(kind));
            let quota =
                ExhaustedQuota { kind, limit: in_effect.map(|limit| limit.most).or(most), shortfall, retry_after };
            if scope.is_end_user() { quota.end_user_message() } else { quota.developer_message(&subject.owner(scope)) }
        }
        Rejection::Tenant { scope, retry_after, .. } if scope.is_end_user() => {
            format!("You are sending messages too quickly. Try again in {} s.", retry_after.as_secs() + 1)
        }
        Rejection::Tenant { scope, dimension, retry_after, .. } => format!(
            "Rate limit reached for {}: {}. {}",
            subject.owner(scope),
            describe_rate_limit(dimension, subject.limits.as_ref()),
            retry_hint(retry_after)
        ),
        Rejection::NeverFits { dimension, limit: most, owner: of, oversize } => {
            too_large_message(dimension, most, of, oversize, subject)
        }
        Rejection::Unavailable { .. } => {
            "This gateway node cannot check limits right now because it is starting or has no contact with the \
             cluster leader. Try again in 1 s."
                .to_owned()
        }
    }
}

/// Formats a retry hint such as `Try again in 1.2 s.` Long delays are also given in seconds, because clients parse only
/// milliseconds and seconds.
pub(crate) fn retry_hint(delay: Duration) -> String {
    match micros(delay) {
        us if us < 2 * MINUTE_US => format!("Try again in {}.", format::duration(us)),
        us => format!("Try again in {} s.", us.div_ceil(SECOND_US)),
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Describes the rate or concurrency limit that was reached, with its numbers if they are known.
pub(crate) fn describe_rate_limit(dimension: Dimension, limits: Option<&TenantLimits>) -> String {
    let (unit, bucket) = match dimension {
        Dimension::Requests => ("request", limits.and_then(|limits| limits.requests)),
        Dimension::Tokens => ("token", limits.and_then(|limits| limits.tokens)),
        Dimension::InputTokens => ("input token", limits.and_then(|limits| limits.input_tokens)),
        Dimension::OutputTokens => ("output token", limits.and_then(|limits| limits.output_tokens)),
        Dimension::Concurrent | Dimension::Quota(_) => {
            return limits.and_then(|limits| limits.concurrent).map_or_else(
                || "too many concurrent requests".to_owned(),
                |maximum| format!("the limit is {}", plural(maximum, "concurrent request")),
            );
        }
    };
    bucket.map_or_else(|| format!("too many {unit}s"), |bucket| describe_bucket_limit(bucket, unit))
}

/// Describes a token bucket rate limit for an error message. If the burst allowance is smaller than the rate, the text
/// also gives the burst, because the client is then rejected before it reaches the full rate.
fn describe_bucket_limit(BucketLimit { rate, burst }: BucketLimit, unit: &str) -> String {
    let period = match rate.per_us {
        SECOND_US => "second".to_owned(),
        MINUTE_US => "minute".to_owned(),
        other => format::duration(other),
    };
    let per_period = format!("{} per {period}", plural(rate.units, unit));
    if burst < rate.units {
        format!("the burst allowance of {} is exhausted, and it refills at {per_period}", plural(burst, unit))
    } else {
        format!("the limit is {per_period}")
    }
}

/// Returns the error message for a request that exceeds the full capacity of a limit and so can never be admitted.
fn too_large_message(
    dimension: Dimension,
    maximum: u64,
    limit_owner: LimitOwner,
    oversize: Option<Oversize>,
    subject: &Subject<'_>,
) -> String {
    let owner = match limit_owner {
        LimitOwner::Caller(scope) => subject.owner(scope),
        LimitOwner::Model => subject.model(),
        LimitOwner::UncheckedKeys => {
            return format!(
                "The request is too large. While the gateway cannot verify API keys, a request can use at most {}. \
                 Shorten the request, or try again later.",
                plural(maximum, "token")
            );
        }
    };
    let setting = setting_to_raise(dimension, limit_owner != LimitOwner::Model);
    let (unit, fix) = match dimension {
        Dimension::Tokens if oversize.is_some_and(|size| size.output == 0) => ("token", "Shorten the prompt"),
        Dimension::Tokens => ("token", "Shorten the prompt or lower `max_tokens`"),
        Dimension::InputTokens => ("input token", "Shorten the prompt"),
        Dimension::OutputTokens => ("output token", "Lower `max_tokens`"),
        Dimension::Requests | Dimension::Concurrent => {
            return format!("The limit for {owner} allows no requests. Ask an administrator to raise {setting}.");
        }
        Dimension::Quota(kind) => {
            return format!(
                "{QUOTA_EXCEEDED} {} has a {}, and this request alone needs more than that. Shorten the request, or \
                 ask an administrator to raise the {setting}.",
                capitalize(&owner),
                describe_quota(kind, Some(maximum))
            );
        }
    };
    format!(
        "The request is too large for the rate limit of {owner}. {} {fix}, or ask an administrator to raise {setting}.",
        compare_with_limit(oversize, maximum, unit)
    )
}

/// Returns a sentence for an error message that compares a request's token count with a token rate limit. `maximum` is
/// the largest number of tokens that the limit admits in one request.
fn compare_with_limit(oversize: Option<Oversize>, maximum: u64, unit: &str) -> String {
    let per_request = format!("at most {} in one request", plural(maximum, unit));
    let Some(Oversize { input, output, per_minute }) = oversize else {
        return format!("The limit allows {per_request}.");
    };
    let total = plural(input.saturating_add(output), unit);
    let needed = match (input, output) {
        (0, _) => total,
        (_, 0) => format!("about {total}"),
        _ => format!("about {total} ({} for input and {} for output)", format::count(input), format::count(output)),
    };
    let limit = match per_minute {
        Some(rate) if rate == maximum => format!("is {} per minute", plural(rate, unit)),
        Some(rate) => format!("is {} per minute, with {per_request}", plural(rate, unit)),
        None => format!("allows {per_request}"),
    };
    format!("The request needs {needed}, but the limit {limit}.")
}

/// Returns the name of the setting that an administrator must raise to admit larger requests. `is_caller_limit` is
/// `true` for a limit on a key, user or team, and `false` for a limit on a model.
fn setting_to_raise(dimension: Dimension, is_caller_limit: bool) -> &'static str {
    match (dimension, is_caller_limit) {
        (Dimension::Tokens, false) => "`max_tokens_per_min` or `burst_tokens`",
        (Dimension::Tokens, true) => "`tpm` or `burst_tokens`",
        (Dimension::InputTokens, false) => "`max_input_tokens_per_min`",
        (Dimension::InputTokens, true) => "`input_tpm`",
        (Dimension::OutputTokens, false) => "`max_output_tokens_per_min`",
        (Dimension::OutputTokens, true) => "`output_tpm`",
        (Dimension::Requests, _) => "`burst_requests`",
        (Dimension::Concurrent, false) => "`max_concurrent`",
        (Dimension::Concurrent, true) => "`concurrency`",
        (Dimension::Quota(kind), _) => quota_noun(kind),
    }
}

/// The details of a budget or quota that has too little left for a request, from which the error message is built.
struct ExhaustedQuota {
    kind: QuotaKind,
    limit: Option<u64>,
    shortfall: Option<Shortfall>,
    /// The time until the budget or quota resets.
    retry_after: Duration,
}

impl ExhaustedQuota {
    fn developer_message(&self, owner: &str) -> String {
        let owner = capitalize(owner);
        let allowance = describe_quota(self.kind, self.limit);
        let noun = quota_noun(self.kind);
        if let Some(needed) = self.needed_above_limit() {
            return format!(
                "{QUOTA_EXCEEDED} {owner} has a {allowance}, but this request alone needs {needed}. Shorten the \
                 request, or ask an administrator to raise the {noun}."
            );
        }
        let state = match self.remaining_and_needed() {
            Some((left, needed)) => format!("has {left} left of the {allowance}, but this request needs {needed}"),
            None => format!("has exhausted the {allowance}"),
        };
        let fix = match self.resets_at() {
            Some(time) => {
                format!("The {noun} resets at {time}. Wait until then, or ask an administrator to raise the {noun}.")
            }
            None => format!("To continue, ask an administrator to raise the {noun}."),
        };
        format!("{QUOTA_EXCEEDED} {owner} {state}. {fix}")
    }

    /// Returns the message for an end user. Chat applications show it to users who do not know about the gateway.
    fn end_user_message(&self) -> String {
        const CONTACT_ADMIN_HINT: &str = "If you need more, contact your administrator.";
        let allowance = describe_quota(self.kind, self.limit);
        if let Some(needed) = self.needed_above_limit() {
            return format!(
                "You have a {allowance}, but this conversation needs {needed}. Start a shorter conversation, or \
                 choose another model. {CONTACT_ADMIN_HINT}"
            );
        }
        let state = match self.remaining_and_needed() {
            Some((left, needed)) => format!("{left} left of your {allowance}, but this conversation needs {needed}"),
            None => format!("exhausted your {allowance}"),
        };
        match self.resets_at() {
            Some(time) => {
                format!("You have {state}. Your {} resets at {time}. {CONTACT_ADMIN_HINT}", quota_noun(self.kind))
            }
            None => format!("You have {state}. {CONTACT_ADMIN_HINT}"),
        }
    }

    /// Returns the formatted amount that the request needs if it exceeds the entire budget or quota, in which case
    /// waiting for the reset does not help. Returns `None` otherwise.
    fn needed_above_limit(&self) -> Option<String> {
        let (shortfall, maximum) = self.shortfall.zip(self.limit)?;
        (shortfall.needed > maximum).then(|| self.format_needed(shortfall.needed, maximum))
    }

    fn remaining_and_needed(&self) -> Option<(String, String)> {
        let Shortfall { remaining: left, needed } = self.shortfall.filter(|shortfall| shortfall.remaining > 0)?;
        Some((format_amount(self.kind, left), self.format_needed(needed, left)))
    }

    /// Formats the amount that a request needs, e.g. `at least $0.08`. Returns `slightly more` if `needed` and
    /// `available` round to the same amount, so that the message does not show two equal numbers.
    fn format_needed(&self, needed: u64, available: u64) -> String {
        let needed = format_amount(self.kind, needed);
        if needed == format_amount(self.kind, available) {
            "slightly more".to_owned()
        } else {
            format!("at least {needed}")
        }
    }

    /// Returns the formatted time at which the budget or quota resets, or `None` if it is a lifetime total.
    fn resets_at(&self) -> Option<String> {
        (!self.kind.is_lifetime()).then(|| format::time(reset_time_s(self.retry_after) * SECOND_US))
    }
}

/// Returns the time at which a quota that resets after `wait` does so, in seconds since the Unix epoch. Periods start on
/// a full minute, so the time is rounded to the nearest minute.
pub fn reset_time_s(wait: Duration) -> u64 {
    wall_us().saturating_add(micros(wait)).saturating_add(MINUTE_US / 2) / MINUTE_US * 60
}

/// Returns the address of the console's form that requests more budget for the key, user or team `scope`.
pub fn budget_form_url(base_url: &str, scope: Scope) -> String {
    format!("{base_url}/console/me?dialog=budget:{}", store::format::scope(scope))
}

fn quota_noun(kind: QuotaKind) -> &'static str {
    if kind.is_budget() { "budget" } else { "quota" }
}

/// Formats an amount in the unit of a budget or quota: `$3.00`, `1,000 tokens` or `12 requests`.
pub(crate) fn format_amount(kind: QuotaKind, amount: u64) -> String {
    match kind.unit() {
        QuotaUnit::Money => money(amount),
        QuotaUnit::Tokens => plural(amount, "token"),
        QuotaUnit::Requests => plural(amount, "request"),
    }
}

/// Names a budget or quota, e.g. `monthly budget of $3.00` or `daily quota of 1,000 tokens`.
pub(crate) fn describe_quota(kind: QuotaKind, maximum: Option<u64>) -> String {
    let window = match kind.window() {
        QuotaWindow::Hour => "per-hour",
        QuotaWindow::Day => "daily",
        QuotaWindow::Week => "weekly",
        QuotaWindow::Month => "monthly",
        QuotaWindow::Total => "total",
    };
    match maximum {
        Some(maximum) => format!("{window} {} of {}", quota_noun(kind), format_amount(kind, maximum)),
        None => format!("{window} {}", quota_noun(kind)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;
    use ledger::model::Rate;

    const KEY: Scope = Scope { kind: ScopeKind::Key, id: [0; 16] };

    fn over_budget(left: u64, needed: u64) -> String {
        let refusal = Rejection::Tenant {
            scope: KEY,
            dimension: Dimension::Quota(QuotaWindow::Total.budget()),
            retry_after: Duration::from_secs(1),
            limit: Some(3_000_000_000),
            shortfall: Some(Shortfall { remaining: left, needed }),
        };
        rejection_message(&refusal, &Subject { key: Some("ci"), ..Subject::default() })
    }

    #[test]
    fn a_budget_rejection_names_the_key_and_the_amounts() {
        assert_eq!(
            over_budget(69_219_500, 77_260_000),
            "You exceeded your current quota. API key \"ci\" has $0.07 left of the total budget of $3.00, but this \
             request needs at least $0.08. To continue, ask an administrator to raise the budget."
        );
        assert!(over_budget(69_219_500, 70_000_000).contains("this request needs slightly more."));
        assert!(over_budget(1, 4_000_000_000).contains("this request alone needs at least $4.00."));
    }

    #[test]
    fn a_user_or_team_is_named_if_its_name_is_known() {
        let named = Subject { user: Some("ann"), team: Some("research"), ..Subject::default() };
        for (kind, with_name, without_name) in [
            (ScopeKind::User, "user \"ann\"", "your user account"),
            (ScopeKind::Team, "team \"research\"", "your team"),
        ] {
            assert_eq!(named.owner(Scope { kind, ..KEY }), with_name);
            assert_eq!(Subject::default().owner(Scope { kind, ..KEY }), without_name);
        }
        assert!(!named.owner(FREE_TIER).contains("research"));
    }

    #[test]
    fn an_oversized_request_is_compared_with_the_per_minute_limit() {
        let compared =
            |input, output, per_minute| compare_with_limit(Some(Oversize { input, output, per_minute }), 300, "token");
        assert_eq!(
            compared(1_174, 500, Some(300)),
            "The request needs about 1,674 tokens (1,174 for input and 500 for output), but the limit is 300 tokens \
             per minute."
        );
        assert_eq!(
            compared(400, 0, Some(100)),
            "The request needs about 400 tokens, but the limit is 100 tokens per minute, with at most 300 tokens in \
             one request."
        );
        assert_eq!(
            compared(0, 400, None),
            "The request needs 400 tokens, but the limit allows at most 300 tokens in one request."
        );
    }

    #[test]
    fn a_burst_allowance_is_named_only_when_it_is_below_the_rate() {
        let described = |burst| describe_bucket_limit(BucketLimit { rate: Rate::per_min(60), burst }, "request");
        assert_eq!(described(60), "the limit is 60 requests per minute");
        assert_eq!(
            described(5),
            "the burst allowance of 5 requests is exhausted, and it refills at 60 requests per minute"
        );
    }

    #[test]
    fn provider_errors_name_the_model() {
        let error = Error::CircuitOpen { retry_after: Duration::from_millis(29_979) };
        assert_eq!(
            error.describe(&Subject { model: Some("acme"), ..Subject::default() }),
            "Model \"acme\" is unavailable after repeated provider errors (circuit breaker open). Try again in 30 s."
        );
    }
}
