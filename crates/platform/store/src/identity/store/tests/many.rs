//! Tests of suspension, profiles and imports.

use super::*;
use crate::identity::{SoftQuotas, Source};
use base::clock::wall_us;
use ledger::model::KeyId;

async fn ends_at(store: &Store, hash: &KeyHash) -> Option<u64> {
    store.find(hash).await.unwrap().unwrap().record.expires_at
}

pub(super) async fn who_is_suspended_is_refused_until_it_is_resumed(store: &Store) {
    let user = store.create_owner(OwnerSettings::named(ScopeKind::User, "away"), None, &actor()).await.unwrap();
    let new = KeySettings { user: Some(UserId(user.scope.id)), ..KeySettings::named("of away") };
    let (key, secret) = store.create_key(&new, None, &actor()).await.unwrap();
    let hash = secret.hash();
    let id = KeyRef::Id(key.caller.key_id());
    let key_is = |on| KeyPatch { suspended: Some(on), ..KeyPatch::default() };
    let owner_is = |on| OwnerPatch { suspended: Some(on), ..OwnerPatch::default() };
    assert_eq!(ends_at(store, &hash).await, None);
    let (key, _) = store.update_key_settings(&id, &key_is(true), &actor()).await.unwrap();
    assert!(key.suspended_at.is_some() && key.expires_at.is_none());
    assert!(ends_at(store, &hash).await.unwrap() <= wall_us());
    store.update_key_settings(&id, &key_is(false), &actor()).await.unwrap();
    assert_eq!(ends_at(store, &hash).await, None);
    let by = OwnerRef::Id(user.scope.id);
    store.update_owner(ScopeKind::User, &by, &owner_is(true), &actor()).await.unwrap();
    assert!(ends_at(store, &hash).await.unwrap() <= wall_us());
    let key = store.get_key(&id).await.unwrap();
    assert!(key.suspended_at.is_none() && key.is_suspended(), "it is its user's");
    store.update_owner(ScopeKind::User, &by, &owner_is(false), &actor()).await.unwrap();
    assert_eq!(ends_at(store, &hash).await, None);
}

pub(super) async fn a_profile_sets_the_limits_of_all_who_have_it(store: &Store) {
    let limits = |named: &[(&str, u64)]| {
        let mut change = LimitsChange::default();
        named.iter().for_each(|(name, value)| change.set(name, Some(*value)));
        change
    };
    store.set_profile("basic", &limits(&[("rpm", 60), ("tokens_per_day", 1_000)]), None, &actor()).await.unwrap();
    let with = Some("basic".to_owned());
    let new = KeySettings {
        profile: "basic".into(),
        limits: Limits { concurrency: 4, ..Limits::default() },
        ..KeySettings::named("p")
    };
    let (key, _) = store.create_key(&new, None, &actor()).await.unwrap();
    let id = KeyRef::Id(key.caller.key_id());
    assert_eq!((key.limits.rpm, key.limits.concurrency), (60, 4));
    let user = store.create_owner(OwnerSettings::named(ScopeKind::User, "q"), None, &actor()).await.unwrap();
    let change = OwnerPatch { profile: with.clone(), ..OwnerPatch::default() };
    store.update_owner(ScopeKind::User, &OwnerRef::Id(user.scope.id), &change, &actor()).await.unwrap();
    // A quota with any window can be soft.
    let soft = SoftQuotas::parse(["budget_total_nano_usd", "tokens_per_day"]).unwrap();
    let mut total = limits(&[("budget_total_nano_usd", 5)]);
    total.soft_quotas = Some(soft);
    let (key, _) =
        store.update_key_settings(&id, &KeyPatch { limits: total, ..KeyPatch::default() }, &actor()).await.unwrap();
    assert!(key.limits.soft_quotas.has(QuotaWindow::Total.budget()));
    assert!(!key.limits.soft_quotas.has(QuotaWindow::Day.tokens()), "that is the profile's to say");
    // A limit that the profile sets can be changed only in the profile.
    let other = KeyPatch { limits: limits(&[("rps", 5)]), ..KeyPatch::default() };
    let clash = store.update_key_settings(&id, &other, &actor()).await.unwrap_err().to_string();
    assert!(clash.contains("set by profile \"basic\""), "{clash}");
    store
        .set_profile("basic", &limits(&[("rps", 2), ("tokens_per_day", 0), ("budget_nano_usd", 7)]), None, &actor())
        .await
        .unwrap();
    let key = store.get_key(&id).await.unwrap();
    let user = store.owner(ScopeKind::User, &OwnerRef::Id(user.scope.id)).await.unwrap();
    for limits in [key.limits, user.limits] {
        assert_eq!((limits.rps, limits.rpm, limits.quota(QuotaWindow::Day.tokens())), (2, 0, 0));
        assert_eq!(limits.quota(QuotaWindow::Month.budget()), 7);
    }
    assert_eq!((key.limits.concurrency, key.version), (4, 3));
    assert!(key.limits.soft_quotas.has(QuotaWindow::Total.budget()));
    let scopes: Vec<_> = store.outbox_rows().await.unwrap().into_iter().map(|row| row.change).collect();
    for scope in [key.caller.key_id().scope(), user.scope] {
        assert!(scopes.contains(&LedgerChange::Limits(scope)), "the ledger hears of it");
    }
    assert_eq!(store.profiles().await.unwrap()[0].use_counts, [1, 1, 0]);
    assert!(matches!(store.remove_profile("basic", &actor()).await, Err(StoreError::Conflict { .. })));
    let without = KeyPatch { profile: Some(String::new()), ..KeyPatch::default() };
    let (key, _) = store.update_key_settings(&id, &without, &actor()).await.unwrap();
    assert_eq!((key.limits.rps, key.limits.concurrency), (0, 4), "its own stay");
    let missing = KeySettings { profile: "none such".into(), ..KeySettings::named("r") };
    assert!(matches!(
        store.create_key(&missing, None, &actor()).await,
        Err(StoreError::Invalid { field: "profile", .. })
    ));
}

pub(super) async fn what_another_gateway_has_is_taken_over_whole_or_not_at_all(store: &Store) {
    let team = |id, name| ImportEntry::NewOwner([id; 16], Box::new(OwnerSettings::named(ScopeKind::Team, name)));
    let hash = KeyHash::from_secret("sk-custom-harbour-2026-lantern");
    let id = KeyId([42; 16]);
    let key = KeyPatch { team: Some(Some(TeamId([41; 16]))), ..KeyPatch::default() }.create("old app", wall_us());
    let all = [
        team(41, "taken over"),
        ImportEntry::NewKey(id, hash, "sk-...tern".to_owned(), Box::new(key)),
        ImportEntry::EarlierSecret(id, KeyHash::from_secret("sk-before"), wall_us() + 1_000_000_000),
        ImportEntry::Source(id.scope(), Some(Source { origin: "litellm:k".into(), imported_json: "{}".into() })),
        team(43, "taken over"),
    ];
    let mut position = 0;
    assert!(matches!(store.import(&all, &mut position, &actor()).await, Err(StoreError::Conflict { .. })));
    assert_eq!(position, 4);
    assert!(store.find(&hash).await.unwrap().is_none(), "a rejected entry undoes the others");
    store.import(&all[..4], &mut position, &actor()).await.unwrap();
    for secret in ["sk-custom-harbour-2026-lantern", "sk-before"] {
        let record = store.find(&KeyHash::from_secret(secret)).await.unwrap().unwrap().record;
        assert_eq!((&*record.name, record.team.unwrap().id), ("old app", [41; 16]));
    }
    let found = store.keys_by_hash(&[hash, KeyHash::from_secret("sk-other")]).await.unwrap();
    assert_eq!((found.len(), found[0].1.source.as_ref().unwrap().origin.as_str()), (1, "litellm:k"));
    let change = KeyPatch { tag: Some("x".into()), ..KeyPatch::default() };
    let again = [ImportEntry::Key(id, Box::new(change)), ImportEntry::ReleaseSecrets(id)];
    store.import(&again, &mut position, &actor()).await.unwrap();
    for secret in ["sk-custom-harbour-2026-lantern", "sk-before"] {
        assert!(store.find(&KeyHash::from_secret(secret)).await.unwrap().is_none());
    }
    assert_eq!(store.get_key(&KeyRef::Id(KeyId([42; 16]))).await.unwrap().tag, "x");
}
