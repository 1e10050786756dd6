//! Carries the usage of a member's revoked keys over to a new key, so that recreating a key does not reset its quotas.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::limits::quotas::QuotaUse;
use crate::state::Admin;
use base::clock::wall_us;
use ledger::model::{KeyId, QuotaKind};
use serde_json::json;
use std::time::Duration;
use store::audit::ExternalChange;
use store::identity::{Key, quota_name};

/// The pause between checks for running requests of a revoked key.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of times to check whether the revoked keys still have running requests.
const POLLS_MAX: u32 = 50;

/// Copies quota usage from the user's revoked keys to the new `key`, so that replacing a key does not reset its quotas.
/// Only revoked keys with the same limit profile count.
///
/// Each quota starts at the highest usage among those keys rather than at their sum, because each key's usage already
/// includes what was copied from its predecessors.
pub(super) async fn carry_over(admin: &Admin, principal: &AdminPrincipal, key: &Key) -> Result<(), AdminError> {
    let kinds: Vec<QuotaKind> = QuotaKind::ALL.into_iter().filter(|kind| key.limits.quota(*kind) > 0).collect();
    let Some((user, profile)) =
        key.caller.user().zip(tenants::fields::non_empty(&key.profile)).filter(|_| !kinds.is_empty())
    else {
        return Ok(());
    };
    let revoked = admin.identity.revoked_keys(user, profile).await?;
    if revoked.is_empty() {
        return Ok(());
    }
    let usage = settled_usage(admin, &revoked).await?;
    let scope = key.caller.key_id().scope();
    let limits = key.limits.to_tenant_limits(scope, key.version, wall_us());
    let highest = |kind| usage.iter().filter(|quota| quota.kind == kind).map(|quota| quota.used).max().unwrap_or(0);
    let adjustments = kinds.into_iter().map(|kind| (limits, kind, i64::try_from(highest(kind)).unwrap_or(i64::MAX)));
    let adjustments: Vec<_> = adjustments.filter(|(_, _, used)| *used > 0).collect();
    if adjustments.is_empty() {
        return Ok(());
    }
    admin.quotas.adjust_all(&adjustments, &principal.actor.to_string()).await?;
    for (_, kind, delta) in adjustments {
        let event = ExternalChange {
            actor: principal.actor.clone(),
            action: "quota.adjust".to_owned(),
            target_kind: "quota",
            target_name: store::format::scope(scope),
            detail: json!({ "quota": quota_name(kind), "delta": delta, "reason": "carried over from a revoked key" }),
        };
        admin.identity.record_audit(event).await;
    }
    Ok(())
}

/// Waits until the revoked `keys` have no running requests on any node, then returns their quota usage. Fails if the
/// requests do not complete in time.
async fn settled_usage(admin: &Admin, keys: &[KeyId]) -> Result<Vec<QuotaUse>, AdminError> {
    for _ in 0..POLLS_MAX {
        if !admin.capacity.leader().catch_up().await {
            return Err(AdminError::Unavailable("the cluster's leader".to_owned()));
        }
        let usage = keys.iter().flat_map(|id| admin.quotas.usage(id.scope()));
        let usage: Vec<QuotaUse> = usage.collect();
        if usage.iter().all(|quota| quota.pending == 0) {
            return Ok(usage);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let problem = "A key that you revoked still has requests in progress. Try again when they complete.".to_owned();
    Err(AdminError::Conflict { field: "name".to_owned(), problem })
}
