//! Reserves capacity for a request whose target has been chosen, and waits if none is available. This is part of
//! pipeline step 4.

use super::{RoutedRequest, decision_record, output_estimate};
use engine::admission::{AdmissionPermit, AdmissionRequest, Rejection};
use engine::app::App;
use engine::upstream::attempts::{ResendReason, TargetRequirements, Targets};
use ledger::holder::Request;
use ledger::model::{PoolId, Priority, Scope, ScopeKind, Spend};
use std::time::Duration;
use tokio::time::Instant;

/// Reserves the capacity that the request needs, and returns the admission permit. If the gateway's output estimate
/// alone makes the request too large for a token rate limit, retries with a lower estimate.
pub(super) async fn request_capacity(app: &App, routed: &mut RoutedRequest) -> Result<Box<AdmissionPermit>, Rejection> {
    let mut spend = decision_record::spend_to_reserve(app, &routed.read);
    loop {
        match reserve(app, routed, spend).await {
            Ok(admitted) => return Ok(admitted),
            Err(rejection) => match output_estimate::lower_estimate(app, routed, spend, &rejection) {
                Some(lowered) => spend = lowered,
                None => return Err(output_estimate::with_request_size(app, routed, spend, rejection)),
            },
        }
    }
}

async fn reserve(app: &App, routed: &mut RoutedRequest, spend: Spend) -> Result<Box<AdmissionPermit>, Rejection> {
    let read = &mut routed.read;
    let caller = &read.caller;
    let now = Instant::now();
    let wait_until = *read.wait_until.get_or_insert(now + read.max_wait);
    let renewal = read.renewal.as_deref();
    let request = Request {
        pool: PoolId::default(),
        tenant: Some(Scope { kind: ScopeKind::Key, id: caller.key_id }),
        tenants: match (&read.session, routed.chosen.target.supplier.as_ref().and_then(|_| app.marketplace.free_tier()))
        {
            (None, None) => read.estimate.tenants.clone(),
            (session, free_tier) => {
                let of_session = session.iter().flat_map(|session| &session.tenants).copied();
                read.estimate.tenants.iter().copied().chain(of_session).chain(free_tier).collect()
            }
        },
        // A renewal has already had its turn, so it goes first. Batch lines still use only spare capacity.
        priority: if renewal.is_some() && !read.origin.is_batch() { Priority(0) } else { read.priority },
        spend,
        replica: read.attempts.replicas.need.clone(),
        weight: read
            .estimate
            .spend
            .tokens
            .saturating_add(read.estimate.spend.tokens.saturating_sub(read.estimate.prompt_tokens)),
    };
    let max_wait = renewal.map_or(wait_until, |renewal| renewal.until).saturating_duration_since(now);
    let waited = match renewal {
        Some(renewal) => renewal.age,
        None if read.attempts.resends.has_resent(ResendReason::NewAdmission) => read.max_wait.saturating_sub(max_wait),
        None => Duration::ZERO,
    };
    let renews = renewal.map(|renewal| renewal.expired.clone());
    let ask = AdmissionRequest { pool: read.estimate.resolved.pool.label.clone(), max_wait, waited, request, renews };
    if read.uses_batch_service() {
        return Box::pin(app.admission.admit_to_batch_service(ask)).await.map(Box::new);
    }
    match routed.chosen.own_pool(&app.admission) {
        None => app.admission.admit(ask).await.map(Box::new),
        Some(_) => {
            let needs = TargetRequirements {
                wire: read.outline.wire,
                tokens: spend.tokens,
                max_gateway_wait: None,
                supplier_denial: None,
            };
            let attempts = &mut read.attempts;
            let pool = &*read.estimate.resolved.pool;
            let mut targets = Targets {
                admission: &app.admission,
                attempts,
                pool,
                routing_policy: &app.routing_policy,
                requirements: needs,
                chosen: &mut routed.chosen,
            };
            Box::pin(app.admission.admit_with_target(ask, &mut targets)).await.map(Box::new)
        }
    }
}
