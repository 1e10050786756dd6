//! This node's copy of the capture policies, and the choice of the requests to record.

use base::clock::cluster_wall_us;
use ledger::model::Scope;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::capture::CapturePolicy;
use store::identity::{Caller, Identity};
use store::setting_copy::SettingCopy;
use store::usage::RequestId;

/// The base timeout for reading the policies. An allowance for the measured network round-trip time is added to it.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The capture policies of all keys and teams.
pub struct Policies {
    identity: Identity,
    /// Whether `by_scope` has any entries. This is all that a request reads while capture is off.
    has_any: AtomicBool,
    by_scope: SettingCopy<HashMap<Scope, CapturePolicy>>,
}

impl Policies {
    pub(super) fn new(identity: Identity) -> Self {
        Self { identity, has_any: AtomicBool::new(false), by_scope: SettingCopy::default() }
    }

    /// Reloads the policies from the database, and deletes any that have expired.
    ///
    /// # Errors
    /// Returns an error if the database does not respond. The previous policies then stay in effect.
    pub async fn reload(&self) -> Result<(), sqlx::Error> {
        let reload = async {
            let mut reload = self.by_scope.start_reload().await;
            let database = self.identity.database();
            let all = self.identity.run_while_up(database.capture_policies()).await?;
            let now_us = cluster_wall_us();
            let (active, expired): (Vec<_>, Vec<_>) = all.into_iter().partition(|policy| policy.is_active(now_us));
            reload.publish(active.iter().map(|policy| (policy.scope, *policy)).collect());
            self.has_any.store(!active.is_empty(), Ordering::Relaxed);
            if !expired.is_empty() {
                self.identity.run_while_up(database.delete_expired_capture_policies(now_us)).await?;
            }
            Ok(())
        };
        let timeout = self.identity.add_latency_allowance(READ_TIMEOUT);
        tokio::time::timeout(timeout, reload).await.unwrap_or(Err(sqlx::Error::PoolTimedOut))
    }

    /// Returns whether any key or team has a policy.
    #[inline]
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Returns the policy that is in effect for the key or team `scope`.
    pub fn active(&self, scope: Scope) -> Option<CapturePolicy> {
        self.by_scope.get().get(&scope).copied().filter(|policy| policy.is_active(cluster_wall_us()))
    }

    /// Returns whether a request must be recorded. If both the key and its team have a policy, the higher sample rate
    /// applies.
    pub(super) fn selects(&self, caller: &Caller, request: RequestId) -> bool {
        let mut policies = caller.owners.scopes().filter_map(|scope| self.active(scope));
        policies.any(|policy| percentile(request) < u64::from(policy.sample_percent))
    }
}

/// Maps a request to an evenly distributed number below 100. All attempts of a request get the same number.
///
/// Source: the finalizer of `SplitMix64`, Steele et al. 2014.
fn percentile(request: RequestId) -> u64 {
    let mut mixed = request.0[8..].iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte));
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    (mixed ^ mixed >> 31) % 100
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_is_even_for_a_key_that_sends_every_nth_request() {
        for step in [1, 2, 10, 100] {
            let requests = (0..10_000_u128).map(|number| RequestId((0xabcd << 32 | (number * step)).to_be_bytes()));
            let selected = requests.filter(|request| percentile(*request) < 10).count();
            assert!((900..1_100).contains(&selected), "{selected} with step {step}");
        }
    }
}
