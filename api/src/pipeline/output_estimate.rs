//! Lowers the gateway's own output estimate for a request without `max_tokens` when a token rate limit could never
//! admit that estimate.
//!
//! The response is not capped. As for every request, output beyond the reservation is charged when the request ends,
//! and later requests wait until the rate limit has refilled by that amount. The amounts that quotas and budgets
//! reserve are not lowered.

use super::RoutedRequest;
use engine::admission::{LimitOwner, Oversize, Rejection};
use engine::app::App;
use ledger::model::{BucketLimit, Dimension, Spend};

/// The divisor for lowering a request's output estimate to fit a token rate limit: the new estimate is at most `limit /
/// LIMIT_DIVISOR`. An estimate equal to the whole limit would need a full token bucket, so a caller could not send two
/// short requests in a row.
const LIMIT_DIVISOR: u64 = 8;

/// Returns a reservation with fewer estimated output tokens, to retry with after a token rate limit rejected `spend` as
/// too large. Returns `None` if the gateway's output estimate did not cause the rejection.
pub(super) fn lower_estimate(app: &App, routed: &RoutedRequest, spend: Spend, rejection: &Rejection) -> Option<Spend> {
    let Rejection::NeverFits { dimension, limit: most, owner: of, .. } = *rejection else { return None };
    if routed.request.outline.params.output_max.is_some() {
        return None;
    }
    fit_into_rate_limit(
        spend,
        dimension,
        most,
        rate_limit(app, routed, dimension, of).map_or(most, |limit| limit.burst),
    )
}

/// Adds details for the error message to a rejection of a request that is too large for a token rate limit: the
/// request's input and output tokens, and the per-minute limit. Other rejections are returned unchanged.
pub(super) fn explain_oversize(app: &App, routed: &RoutedRequest, spend: Spend, rejection: Rejection) -> Rejection {
    let Rejection::NeverFits { dimension, limit, owner, .. } = rejection else { return rejection };
    let input = spend.tokens.saturating_sub(spend.output_tokens);
    let (input, output) = match dimension {
        // Without `max_tokens`, the output estimate is lowered as needed, so only the input can be too large.
        Dimension::Tokens if routed.request.outline.params.output_max.is_some() => (input, spend.output_tokens),
        Dimension::Tokens | Dimension::InputTokens => (input, 0),
        Dimension::OutputTokens => (0, spend.output_tokens),
        _ => return rejection,
    };
    // The limit may have changed since the request read it.
    let bucket = rate_limit(app, routed, dimension, owner)
        .filter(|bucket| [bucket.request_max(), bucket.burst].contains(&limit));
    let per_minute = bucket.map(|bucket| BucketLimit { burst: 0, ..bucket }.request_max());
    let oversize = (input.saturating_add(output) > limit).then_some(Oversize { input, output, per_minute });
    Rejection::NeverFits { dimension, limit, owner, oversize }
}

/// Returns the rate limit that `owner` has for `dimension`, from this node's in-memory state. For a model, this is the
/// limit of the model or of its target, whichever has the smaller burst.
fn rate_limit(app: &App, routed: &RoutedRequest, dimension: Dimension, owner: LimitOwner) -> Option<BucketLimit> {
    let estimate = &routed.request.estimate;
    let rate = Dimension::RATES.iter().position(|rate| *rate == dimension)?;
    match owner {
        LimitOwner::Caller(scope) => estimate.tenants.iter().find(|limits| limits.scope == scope)?.rates()[rate],
        LimitOwner::Model | LimitOwner::UncheckedKeys => {
            let pools =
                [estimate.resolved.pool.label.clone()].into_iter().chain(routed.chosen.own_pool(&app.admission));
            pools.filter_map(|pool| app.limit_status.limits(&pool)?.rates()[rate]).min_by_key(|limit| limit.burst)
        }
    }
}

/// Returns `spend` with its output tokens lowered to at most `limit / LIMIT_DIVISOR`, or `None` if lowering the output
/// cannot make the request fit.
///
/// If possible, the result also fits into `burst`, the rate limit's bucket size, because tokens reserved beyond that
/// size are mostly not refunded.
fn fit_into_rate_limit(spend: Spend, dimension: Dimension, limit: u64, burst: u64) -> Option<Spend> {
    let input = match dimension {
        Dimension::Tokens => spend.tokens.saturating_sub(spend.output_tokens),
        Dimension::OutputTokens => 0,
        _ => return None,
    };
    let output = burst.saturating_sub(input).min(limit / LIMIT_DIVISOR).max(1).min(limit.checked_sub(input)?);
    let freed = spend.output_tokens.checked_sub(output).filter(|freed| *freed > 0)?;
    Some(Spend {
        tokens: spend.tokens.saturating_sub(freed),
        output_tokens: output,
        extra_tokens: spend.extra_tokens.saturating_add(freed),
        ..spend
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_output_estimate_shrinks_and_quotas_reserve_the_same() {
        let spend = Spend { tokens: 1_054, output_tokens: 1_024, extra_tokens: 7, cost_nano_usd: 9 };
        for (dimension, most, burst, output) in [
            (Dimension::Tokens, 1_000, 67, Some(37)),
            (Dimension::Tokens, 100, 7, Some(1)),
            (Dimension::Tokens, 30, 2, Some(0)),
            (Dimension::Tokens, 29, 2, None),
            (Dimension::Tokens, 1_000, 1_000, Some(125)),
            (Dimension::Tokens, 32, 5_000, Some(2)),
            (Dimension::OutputTokens, 50, 50, Some(6)),
            (Dimension::InputTokens, 20, 20, None),
        ] {
            let lowered = fit_into_rate_limit(spend, dimension, most, burst);
            assert_eq!(lowered.map(|lowered| lowered.output_tokens), output, "{dimension:?} {most}");
            let Some(lowered) = lowered else { continue };
            assert_eq!(lowered.tokens - lowered.output_tokens, 30);
            assert_eq!((lowered.quota_tokens(), lowered.cost_nano_usd), (spend.quota_tokens(), 9));
            assert_eq!(fit_into_rate_limit(lowered, dimension, most, burst), None, "a second rejection is final");
        }
    }
}
