//! The messages for rejected tool calls. A model reads them, so each one states whether and when to retry.

use super::{Target, ToolCall, ToolRejection};
use crate::error::rejection::{Rejection, Shortfall};
use crate::error::{
    Error, Subject, capitalize, describe_quota, describe_rate_limit, envelope, format_amount, retry_hint,
};
use base::clock::{MINUTE_US, wall_us};
use base::format::{self, money};
use ledger::model::{Dimension, QuotaKind, Scope, TenantLimits};
use std::time::Duration;
use store::identity::TAG_CHARS_MAX;
use store::tool_limits::server_scope;

impl ToolCall {
    /// Converts `error` into the rejection that the agent receives.
    pub(super) fn describe(&self, error: &Error) -> ToolRejection {
        let (status, code) = envelope::status_and_reason(error);
        let mut subject = self.context.error_subject(&self.app.admission, error);
        // The ledger receives a server's or tool's changed limits only with the next admitted call.
        if let (Error::Rejected(Rejection::Tenant { scope, .. }), Some(target)) = (error, &self.target)
            && let Some(defined) = target.limits(*scope)
        {
            subject.limits = self.app.admission.active_limits(*scope, Some(&defined));
        }
        let specific = self.target.as_ref().and_then(|target| target.message(error, &subject));
        let is_final = matches!(error, Error::Rejected(Rejection::Tenant { dimension: Dimension::Quota(_), .. }));
        ToolRejection {
            code,
            status,
            message: specific.unwrap_or_else(|| error.describe(&subject)),
            retry_after: error.retry_after().filter(|_| !is_final),
        }
    }
}

impl Target {
    /// Returns the message for `error`, or `None` if the message for a model request also fits a tool call.
    fn message(&self, error: &Error, subject: &Subject<'_>) -> Option<String> {
        let server = format!("MCP server \"{}\"", self.server.name);
        let rate_limited = |owner: &str, dimension, limits: Option<&TenantLimits>, retry_after| {
            let limit = describe_rate_limit(dimension, limits);
            format!("Rate limit reached for {owner}: {limit}. {}", retry_hint(retry_after))
        };
        Some(match *error {
            Error::CircuitOpen { retry_after } => format!(
                "{server} is unavailable after repeated errors (circuit breaker open). {}",
                retry_hint(retry_after)
            ),
            Error::Rejected(
                Rejection::QueueFull { dimension, retry_after } | Rejection::QueueTimeout { dimension, retry_after },
            ) => rate_limited(&server, dimension, self.limits(server_scope(self.server.id)).as_ref(), retry_after),
            Error::Rejected(Rejection::Tenant { scope, dimension, retry_after, limit, shortfall }) => {
                let owner = self.owner(scope).unwrap_or_else(|| subject.owner(scope));
                match dimension {
                    Dimension::Quota(kind) => {
                        let in_effect = subject.limits.and_then(|limits| limits.quotas.get(kind));
                        let limit = in_effect.map(|limit| limit.most).or(limit);
                        quota_exhausted(&owner, (kind, limit), shortfall, retry_after)
                    }
                    _ => rate_limited(&owner, dimension, self.limits(scope).or(subject.limits).as_ref(), retry_after),
                }
            }
            Error::Rejected(Rejection::QuotaReserved { scope, retry_after, .. }) => format!(
                "The remaining budget of {} is reserved for calls in progress. {}",
                self.owner(scope)?,
                retry_hint(retry_after)
            ),
            _ => return None,
        })
    }

    /// Names the server or the tool that `scope` belongs to. Returns `None` for the scope of a caller.
    fn owner(&self, scope: Scope) -> Option<String> {
        let server = format!("MCP server \"{}\"", self.server.name);
        match &self.tool {
            Some(tool) if scope.is_mcp_tool() => Some(format!("tool \"{tool}\" of {server}")),
            _ => scope.is_mcp().then_some(server),
        }
    }

    fn limits(&self, scope: Scope) -> Option<TenantLimits> {
        let limits = match &self.tool {
            Some(tool) if scope.is_mcp_tool() => self.server.tool_limits.get(&**tool),
            _ => scope.is_mcp().then_some(&self.server.limits),
        };
        Some(limits?.to_tenant_limits(scope, self.server.settings_version))
    }
}

fn quota_exhausted(
    owner: &str,
    (kind, limit): (QuotaKind, Option<u64>),
    shortfall: Option<Shortfall>,
    resets_in: Duration,
) -> String {
    let quota = describe_quota(kind, limit);
    let state = match shortfall.filter(|shortfall| (1..shortfall.needed).contains(&shortfall.remaining)) {
        Some(Shortfall { remaining, needed }) => format!(
            "has {} left of the {quota}, but this call costs {}",
            format_amount(kind, remaining),
            format_amount(kind, needed)
        ),
        None => format!("has exhausted the {quota}"),
    };
    let fix = if kind.is_lifetime() {
        "Do not retry. To continue, ask an administrator to raise the limit.".to_owned()
    } else {
        // Quota windows start on a full minute.
        let at_us = wall_us().saturating_add(u64::try_from(resets_in.as_micros()).unwrap_or(u64::MAX));
        let time = format::time(at_us.saturating_add(MINUTE_US / 2) / MINUTE_US * MINUTE_US);
        format!("Do not retry before the limit resets at {time}, unless an administrator raises the limit.")
    };
    format!("{} {state}. {fix}", capitalize(owner))
}

/// Completes the sentence that starts with the name of a stopped session, whose ID is `id`.
pub(super) fn session_stopped(id: &str) -> String {
    session_ended("was stopped", id, "")
}

/// Completes the sentence that starts with the name of a session that may make no more tool calls.
pub(super) fn session_out_of_calls(id: &str) -> String {
    session_ended("has reached its `session_tool_calls` limit", id, " --tool-calls 100")
}

/// Completes the sentence that starts with the name of a session that cannot pay a call's price.
pub(super) fn session_out_of_budget(id: &str, remaining_nano_usd: u64, price_nano_usd: u64) -> String {
    let cause = format!(
        "has {} left of its `session_budget_usd` limit, but this call costs {}",
        money(remaining_nano_usd),
        money(price_nano_usd)
    );
    session_ended(&cause, id, " --budget-usd 5")
}

fn session_ended(cause: &str, id: &str, options: &str) -> String {
    format!("{cause}. Do not retry. To continue, ask an administrator to run `gateway session extend {id}{options}`.")
}

pub(super) fn invalid_tag() -> Error {
    let message =
        format!("The X-Tokligence-Tag header must be printable UTF-8 text of at most {TAG_CHARS_MAX} characters.");
    Error::invalid("X-Tokligence-Tag", message)
}
