//! Tests that cache invalidation is final, that concurrent lookups share one query, and that nothing leaks.

use super::*;
use crate::identity::Tier;
use ledger::model::Priority;
use std::sync::atomic::{AtomicUsize, Ordering};

fn caller(expires_at: Option<u64>) -> Arc<Caller> {
    Arc::new(Caller {
        owners: crate::identity::OwnerList::for_key(ledger::model::KeyId([1; 16]), 0),
        key_name: "app".into(),
        key_prefix: "tok_aaaaaaaa".into(),
        tier: Tier::Standard,
        priority: Priority(5),
        ceiling: Priority(5),
        tenants: Arc::default(),
        session: None,
        scopes: Default::default(),
        role: None,
        expires_at,
        details: Default::default(),
        request_tokens_max: None,
        degraded: None,
        pass: None,
    })
}

const LONG: u64 = 60_000_000;

const KEY: KeyHash = KeyHash([7; 32]);

#[test]
fn a_cached_key_is_found_until_it_is_invalidated_or_expires() {
    let cache = Cache::new(100);
    assert!(cache.get(&KEY).is_none());
    assert!(cache.insert(KEY, cache.epoch(), &Ok(caller(None)), LONG));
    assert!(cache.get(&KEY).unwrap().is_ok());
    cache.evict(&KEY);
    assert!(cache.get(&KEY).is_none());
    assert!(cache.insert(KEY, cache.epoch(), &Ok(caller(Some(1))), LONG));
    assert_eq!(cache.get(&KEY).unwrap().unwrap_err(), LookupError::Expired);
}

#[test]
fn a_stale_key_is_refetched_and_still_served_if_no_store_responds() {
    let cache = Cache::new(100);
    assert!(cache.insert(KEY, cache.epoch(), &Ok(caller(None)), 0));
    assert!(cache.get(&KEY).is_none());
    assert!(cache.extend_stale(&KEY, cache.epoch()).is_some());
    assert!(cache.get(&KEY).unwrap().is_ok());
    let since = cache.epoch();
    cache.invalidate_with(|_, _| CacheVerdict::MarkStale);
    assert!(cache.get(&KEY).is_none() && cache.extend_stale(&KEY, since).is_none());
    cache.invalidate_with(|_, _| CacheVerdict::Evict);
    assert!(cache.extend_stale(&KEY, cache.epoch()).is_none());
}

#[test]
fn a_result_from_before_a_revocation_is_not_cached() {
    let cache = Cache::new(100);
    let since = cache.epoch();
    cache.evict(&KEY);
    assert!(!cache.insert(KEY, since, &Ok(caller(None)), LONG));
    assert!(cache.get(&KEY).is_none());
}

#[test]
fn a_rejection_is_cached_but_a_store_outage_is_not() {
    let cache = Cache::new(100);
    assert!(cache.insert(KEY, cache.epoch(), &Err(LookupError::StoresDown), LONG));
    assert!(cache.get(&KEY).is_none());
    assert!(cache.insert(KEY, cache.epoch(), &Err(LookupError::Unknown), LONG));
    assert_eq!(cache.get(&KEY).unwrap().unwrap_err(), LookupError::Unknown);
    let past = RejectedKey { error: LookupError::Unknown, until_boot_us: base::clock::boot_us() };
    cache.state.lock().rejected.put(KEY, past);
    assert!(cache.get(&KEY).is_none());
}

#[test]
fn rejections_do_not_evict_valid_keys_and_both_are_bounded() {
    let cache = Cache::new(100);
    assert!(cache.insert(KEY, cache.epoch(), &Ok(caller(None)), LONG));
    for n in 0..20_000u32 {
        let mut other = [0u8; 32];
        other[..4].copy_from_slice(&n.to_le_bytes());
        assert!(cache.insert(KeyHash(other), cache.epoch(), &Err(LookupError::Unknown), LONG));
    }
    assert!(cache.get(&KEY).unwrap().is_ok());
    assert_eq!((cache.len(), cache.state.lock().rejected.len()), (1, REJECTED_MAX.get()));
}

#[tokio::test]
async fn concurrent_lookups_share_one_query() {
    let cache = Arc::new(Cache::new(100));
    let asked = Arc::new(AtomicUsize::new(0));
    let tasks: Vec<_> = (0..50)
        .map(|_| {
            let cache = Arc::clone(&cache);
            let asked = Arc::clone(&asked);
            tokio::spawn(async move {
                let ask = async {
                    asked.fetch_add(1, Ordering::SeqCst);
                    tokio::task::yield_now().await;
                    Ok(caller(None))
                };
                cache.join_lookup(KEY).run_or_wait(ask).await
            })
        })
        .collect();
    for task in tasks {
        assert!(task.await.unwrap().is_ok());
    }
    assert_eq!(asked.load(Ordering::SeqCst), 1);
    assert!(cache.state.lock().in_flight.is_empty());
}

#[tokio::test]
async fn a_cancelled_lookup_leaves_the_query_to_the_others_and_leaks_nothing() {
    let cache = Cache::new(100);
    let first = cache.join_lookup(KEY);
    let second = cache.join_lookup(KEY);
    let hanging = first.run_or_wait(std::future::pending());
    assert!(tokio::time::timeout(std::time::Duration::ZERO, hanging).await.is_err());
    drop(first);
    assert!(second.run_or_wait(async { Ok(caller(None)) }).await.is_ok());
    drop(second);
    assert!(cache.state.lock().in_flight.is_empty());
    drop(cache.join_lookup(KEY));
    assert!(cache.state.lock().in_flight.is_empty());
}

#[tokio::test]
async fn a_lookup_after_a_revocation_does_not_join_an_earlier_query() {
    let cache = Cache::new(100);
    let before = cache.join_lookup(KEY);
    cache.evict(&KEY);
    let after = cache.join_lookup(KEY);
    assert!(before.run_or_wait(async { Ok(caller(None)) }).await.is_ok());
    assert_eq!(after.run_or_wait(async { Err(LookupError::Revoked) }).await.unwrap_err(), LookupError::Revoked);
}
