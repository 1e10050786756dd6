//! What is left of quotas, by this node's copy of the ledger.

use super::{Admission, Refusal, Shortfall};
use ledger::entry::Retry;
use ledger::model::{Dimension, QuotaKind, Scope, TenantLimits};
use ledger::state::QuotaRoom;
use std::time::Duration;

impl Admission {
    /// What is left of a quota. Nothing where nobody has it, and of a session that is not known here yet.
    pub fn quota_room(&self, limits: &TenantLimits, kind: QuotaKind) -> Option<QuotaRoom> {
        self.shared.as_ref()?.leader()?.with_state(|state| state.quota_room(limits, kind))
    }

    /// The refusal of a quota that has too little left until it begins anew.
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
