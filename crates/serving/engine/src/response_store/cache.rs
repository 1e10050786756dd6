//! Answers of the cache: kept as those under idempotency keys are, under the hash of their request. The ledger says which node has one.

use super::{AnswerRight, AnswerStore, ClaimResult, KeyedRequest, StoredAnswer, remove};
use bytes::Bytes;
use dialects::chat::Usage;
use ledger::entry::Op;
use ledger::model::Scope;
use ledger::state::CLAIMS_MAX;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::cache_terms::CacheTerms;
use store::prices::Terms;
use store::usage::{Billed, RequestId};

/// The maximum time that a request waits for the cache, or for an identical request in flight, before it is served without the cache. A
/// decision by the leader and a fetch from another node take about 1 s at the largest supported distance (150 ms).
const WITHIN: Duration = Duration::from_secs(2);

/// Claims are counted at one of so many misses. Half of them stay for idempotency keys, which are refused without one.
const COUNT_EVERY: usize = 4_096;

/// Among the headers of a stored answer: what it used.
const USED: &str = "x-tokligence-used";

/// What the cache has for a request.
pub enum Cached {
    /// Its answer, and what that used, with what its vendor takes for writing a cache.
    Hit(StoredAnswer, Box<Usage>, [u64; 2]),
    /// Nothing: this request's answer is to be kept.
    Miss(AnswerRight),
}

impl AnswerStore {
    /// Looks for the answer with this name, unless a `new` one is wanted. Nothing where the cache cannot say, or is full.
    pub async fn cached(
        self: &Arc<Self>,
        terms: &CacheTerms,
        name: [u8; 32],
        id: RequestId,
        new: bool,
    ) -> Option<Cached> {
        let (key, asked) = (std::array::from_fn(|at| name[at]), std::array::from_fn(|at| name[16 + at]));
        let keyed = KeyedRequest { owner: owner(terms.scope), key, asked };
        let look = async {
            // Others may claim it between two steps.
            for _ in 0..3 {
                if let Some(claim) = self.standing(key) {
                    if claim.asked == asked
                        && !new
                        && let Ok(Some(stored)) = self.answer_of(claim.node, claim.request).await
                    {
                        return hit(stored);
                    }
                    // Its answer was none to keep, has made room, or is on a node that is gone.
                    self.leader.propose(vec![Op::Release { key, request: claim.request }]).await.ok()?;
                }
                if !self.has_claims_left() {
                    return None;
                }
                let ttl_us = terms.ttl_s.saturating_mul(1_000_000);
                if let ClaimResult::AnswerRight(right) = self.claim_for(keyed, id, ttl_us).await.ok()? {
                    return Some(Cached::Miss(right));
                }
            }
            None
        };
        tokio::time::timeout(WITHIN, look).await.ok()?
    }

    fn has_claims_left(&self) -> bool {
        if self.misses.fetch_add(1, Ordering::Relaxed).is_multiple_of(COUNT_EVERY) {
            let now = self.leader.stamp();
            let claims = self.leader.with_state(|state| state.claims().filter(|(_, claim)| claim.until > now).count());
            self.is_full.store(claims >= CLAIMS_MAX / 2, Ordering::Relaxed);
        }
        !self.is_full.load(Ordering::Relaxed)
    }

    /// The longest that an answer stays on the disk.
    pub fn lasts_s(&self) -> u64 {
        self.hours.saturating_mul(3_600)
    }

    /// How many answers of a cache this node has, and their bytes.
    pub fn cached_of(&self, scope: Scope) -> (u64, u64) {
        self.room.held_by(owner(scope))
    }

    /// Removes those from this node's disk.
    pub async fn remove_cached(&self, scope: Scope) {
        let paths: Vec<_> = self.room.forget(owner(scope)).into_iter().map(|name| self.path(name)).collect();
        // What stays is never read again, and goes with its hour.
        let _ = tokio::task::spawn_blocking(move || remove(&paths)).await;
    }
}

/// A cache has a share of the disk of its own, beside that of its key's retries.
fn owner(scope: Scope) -> [u8; 16] {
    scope.id.map(|byte| !byte)
}

fn hit(mut stored: StoredAnswer) -> Option<Cached> {
    let (_, used) = stored.headers.remove(stored.headers.iter().position(|(name, _)| name == USED)?);
    let mut parts = used.splitn(3, ' ');
    let (prompt, completion) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let (usage, terms) = Billed::parse(parts.next().unwrap_or_default())?.usage(prompt, completion)?;
    Some(Cached::Hit(stored, Box::new(usage), terms.cache_write_percent))
}

impl StoredAnswer {
    /// The same with what it used, by which it is priced when it is given again.
    #[must_use]
    pub fn having_used(mut self, usage: &Usage, cache_write_percent: [u64; 2]) -> Self {
        // A hit is charged at the requested model's price, whichever model produced the response.
        let usage = &Usage { served_by: None, ..usage.clone() };
        let billed = Billed::of(usage, Terms { cache_write_percent, ..Terms::default() }, false).written();
        self.headers.push((USED.to_owned(), format!("{} {} {billed}", usage.prompt, usage.completion)));
        self
    }

    /// Takes its body out.
    pub fn take_body(&mut self) -> Bytes {
        std::mem::take(&mut self.body).into()
    }
}
