//! Tests the limit on a user's sign-ins.

use super::*;
use crate::error::SignInRejection;
use crate::identity::store::sign_ins::{SecretRecipient, new_secret};
use base::clock::cluster_wall_us;
use ledger::model::KeyId;

pub(super) async fn unexpired_sign_ins_have_a_limit(store: &Store) {
    let user =
        store.create_owner(OwnerSettings::named(ScopeKind::User, "busy"), None, &actor()).await.unwrap().scope.id;
    let ends_at = cluster_wall_us() + 3_600_000_000;
    let sign_in = async || {
        let mut tx = store.begin().await.unwrap();
        new_secret(&mut tx, UserId(user), SecretRecipient::User(None), ends_at, &actor()).await?;
        commit(tx).await
    };
    sign_in().await.unwrap();
    let key = store.fetch_all(sql("SELECT id FROM api_keys WHERE user_id = $1").bind(user)).await.unwrap();
    let key: KeyId = key[0].id("id").unwrap();
    let mut change = store.begin().await.unwrap();
    for earlier in 0..997 {
        let insert = sql("INSERT INTO earlier_secrets (key_hash, key_id, ends_at) VALUES ($1, $2, $3)");
        change
            .run(insert.bind(KeyHash::from_secret(&format!("earlier {earlier}")).0).bind(key).bind(ends_at))
            .await
            .unwrap();
    }
    commit(change).await.unwrap();
    for _ in 999..=1_000 {
        sign_in().await.unwrap();
    }
    assert!(matches!(sign_in().await, Err(StoreError::SignIn(SignInRejection::TooMany))));
    store.database().run(sql("UPDATE earlier_secrets SET ends_at = 1 WHERE key_id = $1").bind(key)).await.unwrap();
    sign_in().await.unwrap();
}
