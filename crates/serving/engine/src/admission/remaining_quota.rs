//! Reads remaining quotas from this node's copy of the ledger.

use super::{Admission, Rejection, Shortfall};
use ledger::entry::Retry;
use ledger::model::{Dimension, QuotaKind, Scope, TenantLimits};
use ledger::state::QuotaHeadroom;
use std::time::Duration;

impl Admission {
    /// Returns the remaining capacity of a quota. Returns `None` if there is no such quota, or if it belongs to a
    /// session that this node does not have yet.
    pub fn quota_headroom(&self, limits: &TenantLimits, kind: QuotaKind) -> Option<QuotaHeadroom> {
        self.shared.as_ref()?.leader()?.with_state(|state| state.quota_headroom(limits, kind))
    }

    /// Builds the rejection for a request that needs more than remains of a quota. `scope` is the quota's owner and
    /// `kind` is its type. `renewed` is when the quota resets, and `lacking` holds the remaining and needed amounts.
    pub fn quota_rejection(&self, scope: Scope, kind: QuotaKind, renewed: Retry, lacking: Shortfall) -> Rejection {
        let dimension = Dimension::Quota(kind);
        let mut rejection = match &self.shared {
            Some(shared) => shared.rejection(scope, dimension, renewed, Duration::ZERO),
            None => Rejection::Tenant {
                scope,
                dimension,
                retry_after: Duration::from_secs(1),
                limit: None,
                shortfall: None,
            },
        };
        if let Rejection::Tenant { shortfall, .. } = &mut rejection {
            *shortfall = Some(lacking);
        }
        rejection
    }
}
