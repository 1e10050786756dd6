//! Claims a key in the ledger for one request. Idempotency keys, cache entries and the request IDs of marketplace
//! buyers all use claims, so that only one request in the cluster gets each key.

use base::clock;
use ledger::entry::{Op, Outcome};
use raft::{Leader, ProposeError};
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The time for which a request keeps trying to claim a key while the cluster has no leader. It is long enough for a
/// leader election at the highest supported round-trip time between nodes (150 ms).
///
/// The timeout only stops further retries, and never cancels an attempt that is in progress.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(6);

/// The ledger's decision on a claim.
pub(crate) enum ClaimOutcome {
    Acquired,
    /// Another request holds the key.
    Taken,
    /// The cluster has no leader, or the ledger has no room for another claim.
    Unavailable,
}

/// The result of [`propose_claim`].
pub(crate) struct ProposedClaim {
    pub(crate) outcome: ClaimOutcome,
    /// Whether an attempt got no response, so that the ledger might still give the key to this request.
    pub(crate) may_apply_later: bool,
}

/// Proposes `claim`, which is an [`Op::Claim`], and waits for a new leader if there is none. Retries are safe, because
/// the ledger recognizes a request's own earlier claim.
pub(crate) async fn propose_claim(leader: &Leader, claim: Op) -> ProposedClaim {
    let deadline = clock::boot() + CLAIM_TIMEOUT;
    let mut may_apply_later = false;
    let outcome = loop {
        let cause = match leader.propose(vec![claim.clone()]).await.as_deref() {
            Ok([Outcome::Done]) => break ClaimOutcome::Acquired,
            Ok([Outcome::Nothing]) => break ClaimOutcome::Taken,
            Ok(_) => {
                tracing::error!("the cluster has reached its limit on active idempotency keys");
                break ClaimOutcome::Unavailable;
            }
            Err(cause) => cause.clone(),
        };
        may_apply_later |= cause == ProposeError::Indeterminate;
        if matches!(cause, ProposeError::Stopped(_)) || clock::boot() >= deadline {
            break ClaimOutcome::Unavailable;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    };
    ProposedClaim { outcome, may_apply_later }
}
