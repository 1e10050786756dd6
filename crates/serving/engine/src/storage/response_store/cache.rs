//! The response cache. Cached responses are stored like idempotent responses, keyed by the hash of the request. The
//! ledger records which node has each response.

use super::{ClaimResult, KeyedRequest, ResponseClaim, ResponseStore, SavedResponse, remove};
use bytes::Bytes;
use dialects::chat::Usage;
use gateway_config::prices::BillingTerms;
use ledger::entry::Op;
use ledger::model::Scope;
use ledger::state::CLAIMS_MAX;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::cache_settings::TenantCacheSettings;
use store::usage::{BillingDetails, RequestId};

/// The maximum time that a request waits for the response cache, or for an identical request in flight, before it is
/// served without the cache.
///
/// A lookup needs a decision by the leader and a fetch from another node. Together they take about 1 s at the highest
/// supported round-trip time between nodes (150 ms).
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of cache misses between two checks of whether the response cache is full. Each cache entry uses one claim
/// (a reserved key in the replicated ledger), and the cache is full once the active claims reach half of the ledger's
/// claim limit.
///
/// Half of the claim limit is kept for idempotency keys, because a request with an idempotency key is rejected if it
/// cannot get a claim.
const MISSES_PER_RECOUNT: usize = 4_096;

/// The internal header in which a cached response stores its token usage, so that cache hits can be priced.
const USAGE_HEADER: &str = "x-tokligence-used";

/// The result of a cache lookup.
pub enum CacheLookup {
    /// A cached response was found. The values are the response, its token usage, and the provider's prompt cache write
    /// prices as `[short-lived, long-lived]` percentages of the input price.
    Hit(SavedResponse, Box<Usage>, [u64; 2]),
    /// No response is cached. The value is the claim with which this request stores its response in the cache.
    Miss(ResponseClaim),
}

impl ResponseStore {
    /// Looks up the cached response for the request whose hash is `name`. If `new` is `true`, any cached response is
    /// discarded and the lookup is a miss. Returns `None` if the cache is unavailable or full.
    pub async fn lookup_cache(
        self: &Arc<Self>,
        terms: &TenantCacheSettings,
        name: [u8; 32],
        id: RequestId,
        new: bool,
    ) -> Option<CacheLookup> {
        let key = std::array::from_fn(|at| name[at]);
        let request_hash = std::array::from_fn(|at| name[16 + at]);
        let keyed = KeyedRequest { owner: cache_owner_id(terms.scope), key, request_hash };
        let lookup = async {
            // Another request can claim the key between two steps, so try several times.
            for _ in 0..3 {
                if let Some(claim) = self.current_claim(key) {
                    if claim.asked == request_hash
                        && !new
                        && let Ok(Some(stored)) = self.fetch_response(claim.node, claim.request).await
                    {
                        return to_cache_hit(stored);
                    }
                    // The response was not cacheable, was evicted or is on a node that is gone.
                    self.leader.propose(vec![Op::Release { key, request: claim.request }]).await.ok()?;
                }
                if !self.has_claims_left() {
                    return None;
                }
                let ttl_us = terms.ttl_s.saturating_mul(1_000_000);
                if let ClaimResult::Acquired(acquired) = self.claim_with_ttl(keyed, id, ttl_us).await.ok()? {
                    return Some(CacheLookup::Miss(acquired));
                }
            }
            None
        };
        tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()?
    }

    fn has_claims_left(&self) -> bool {
        if self.misses.fetch_add(1, Ordering::Relaxed).is_multiple_of(MISSES_PER_RECOUNT) {
            let now = self.leader.ledger_time();
            let claims = self.leader.with_state(|state| state.claims().filter(|(_, claim)| claim.until > now).count());
            self.is_full.store(claims >= CLAIMS_MAX / 2, Ordering::Relaxed);
        }
        !self.is_full.load(Ordering::Relaxed)
    }

    /// Returns the maximum time that a response stays on disk, in seconds.
    pub fn retention_s(&self) -> u64 {
        self.retention_hours.saturating_mul(3_600)
    }

    /// Returns the number of responses that this node has cached for the tenant `scope`, and their total size in bytes.
    pub fn cache_size(&self, scope: Scope) -> (u64, u64) {
        self.disk_space.owner_usage(cache_owner_id(scope))
    }

    /// Deletes all cached responses of the tenant `scope` from this node's disk.
    pub async fn remove_cached(&self, scope: Scope) {
        let paths: Vec<_> =
            self.disk_space.remove_owner(cache_owner_id(scope)).into_iter().map(|name| self.path(name)).collect();
        // A file that cannot be deleted is never read again, and is removed with its hour's directory.
        let _ = jobs::blocking::try_run(move || remove(&paths)).await;
    }
}

/// Returns the ID under which the disk usage of a tenant's response cache is tracked. It differs from the tenant's own
/// ID, so that cached responses and an API key's idempotent responses get separate shares of the disk.
fn cache_owner_id(scope: Scope) -> [u8; 16] {
    scope.id.map(|byte| !byte)
}

fn to_cache_hit(mut stored: SavedResponse) -> Option<CacheLookup> {
    let (_, used) = stored.headers.remove(stored.headers.iter().position(|(name, _)| name == USAGE_HEADER)?);
    let mut parts = used.splitn(3, ' ');
    let prompt = parts.next()?.parse().ok()?;
    let completion = parts.next()?.parse().ok()?;
    let (usage, terms) = BillingDetails::parse(parts.next().unwrap_or_default())?.to_usage(prompt, completion)?;
    Some(CacheLookup::Hit(stored, Box::new(usage), terms.cache_write_percent))
}

impl SavedResponse {
    /// Stores the token usage in a header of the response, so that later cache hits can be priced.
    /// `cache_write_percent` holds the provider's prompt cache write prices as `[short-lived, long-lived]` percentages
    /// of the input price.
    #[must_use]
    pub fn with_usage(mut self, usage: &Usage, cache_write_percent: [u64; 2]) -> Self {
        // A hit is charged at the requested model's price, whichever model produced the response.
        let usage = &Usage { served_by: None, ..usage.clone() };
        let billed =
            BillingDetails::from_usage(usage, BillingTerms { cache_write_percent, ..BillingTerms::default() }, false)
                .encode();
        self.headers.push((USAGE_HEADER.to_owned(), format!("{} {} {billed}", usage.prompt, usage.completion)));
        self
    }

    /// Takes the body out of the stored response, leaving it empty.
    pub fn take_body(&mut self) -> Bytes {
        std::mem::take(&mut self.body).into()
    }
}
