//! Reads remaining quotas from this node's copy of the ledger.

use super::{Admission, Refusal, Shortfall};
use ledger::entry::Retry;
use ledger::model::{Dimension, QuotaKind, Scope, TenantLimits};
use ledger::state::QuotaRoom;
use std::time::Duration;

impl Admission {
    /// Returns the remaining capacity of a quota. Returns `None` if there is no such quota, or if it belongs to a
    /// session that this node does not have yet.
    pub fn quota_room(&self, limits: &TenantLimits, kind: QuotaKind) -> Option<QuotaRoom> {
        self.shared.as_ref()?.leader()?.with_state(|state| state.quota_room(limits, kind))
    }

    /// Builds the rejection for a quota that has too little left until it resets.
    pub fn spent(&self, scope: Scope, kind: QuotaKind, renewed: Retry, lacking: Shortfall) -> Refusal {
        let dimension = Dimension::Quota(kind);
        let mut refusal = match &self.shared {
            Some(shared) => shared.refusal(scope, dimension, renewed, Duration::ZERO),
            None => {
                Refusal::Tenant { scope, dimension, retry_after: Duration::from_secs(1), most: None, shortfall: None }
            }
        };
        if let Refusal::Tenant { shortfall, .. } = &mut refusal {
            *shortfall = Some(lacking);
        }
        refusal
    }
}
