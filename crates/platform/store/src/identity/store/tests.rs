//! Runs one test suite against both databases: a real SQLite file and a real PostgreSQL server.

mod many;
mod sign_ins;

use super::*;
use crate::audit::Actor;
use crate::db::sql::sql;
use crate::db::{Database, query_plans};
use crate::role::Role;
use gateway_config::prices::{Price, Rate};
use ledger::model::{KeyId, QuotaWindow, ScopeKind};
use std::collections::BTreeMap;
use support::PostgresServer;
use tenants::key::{KeyPatch, KeyRef, KeySettings};
use tenants::limits::{Limits, LimitsChange};
use tenants::owner::{OwnerPatch, OwnerRef, OwnerSettings};
use tenants::scopes::Scopes;

impl Store {
    async fn find(&self, hash: &KeyHash) -> Result<Option<KeyMatch>, StoreError> {
        Ok(self.find_keys(&[*hash]).await?.remove(0))
    }
}

async fn suite(store: Store) {
    a_key_lives(&store).await;
    a_rotated_key_has_two_secrets(&store).await;
    limits_of_user_and_team_come_with_the_key(&store).await;
    what_clashes_is_named(&store).await;
    a_stale_change_is_refused(&store).await;
    text_is_only_ever_a_value(&store).await;
    a_request_is_done_once(&store).await;
    lists_come_in_the_order_of_making(&store).await;
    secrets_are_found_together(&store).await;
    names_of_all_kinds_are_found(&store).await;
    sign_ins::unexpired_sign_ins_have_a_limit(&store).await;
    prices_keep_all_their_parts(&store).await;
    what_keys_have_used_is_written_where_it_changed(&store).await;
    many::who_is_suspended_is_refused_until_it_is_resumed(&store).await;
    many::a_profile_sets_the_limits_of_all_who_have_it(&store).await;
    many::what_another_gateway_has_is_taken_over_whole_or_not_at_all(&store).await;
    query_plans::assert_no_scans(store.database()).await;
    store.database().close().await;
}

#[tokio::test]
async fn the_suite_passes_on_sqlite() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", dir.path().join("new/identity.db").display());
    suite(opened(&url).await).await;
}

#[tokio::test]
async fn the_suite_passes_on_postgres() {
    let server = PostgresServer::start().unwrap();
    // Without this option, PostgreSQL would use sequential scans for small tables.
    let url = format!("{}?options[enable_seqscan]=off", server.create_database("suite").unwrap());
    suite(opened(&url).await).await;
}

#[tokio::test]
async fn concurrent_starts_migrate_once_and_both_schemas_have_the_same_columns() {
    let server = PostgresServer::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let postgres = server.create_database("many").unwrap();
    let sqlite = format!("sqlite:{}", dir.path().join("identity.db").display());
    for url in [&postgres, &sqlite] {
        let nodes: Vec<_> = (0..5)
            .map(|_| {
                tokio::spawn({
                    let url = url.clone();
                    async move { opened(&url).await }
                })
            })
            .collect();
        for node in nodes {
            node.await.unwrap().database().prepare().await.unwrap();
        }
    }
    let of_postgres = opened(&postgres).await;
    let query = "SELECT table_name || '.' || column_name AS place FROM information_schema.columns \
                 WHERE table_schema = 'public' AND table_name NOT LIKE '\\_sqlx%' ORDER BY 1";
    let of_sqlite = opened(&sqlite).await;
    let mut columns = Vec::new();
    // SQLite also has views that PostgreSQL does not need, and a flag on the rows that the gateway aggregates.
    for (store, query) in [
        (of_postgres, query),
        (
            of_sqlite,
            "SELECT m.name || '.' || c.name AS place FROM sqlite_master AS m JOIN pragma_table_info(m.name) AS c \
                     WHERE m.type IN ('table', 'view') AND m.name NOT LIKE 'sqlite%' AND m.name NOT LIKE '\\_sqlx%' \
                     ESCAPE '\\' AND m.name <> 'usage_added' AND c.name <> 'summed' \
                     ORDER BY 1",
        ),
    ] {
        let rows = store.fetch_all(sql(query)).await.unwrap();
        let mut places: Vec<String> = rows.iter().map(|row| row.text("place").unwrap()).collect();
        places.sort();
        columns.push(places);
    }
    assert!(columns[0].len() > 80);
    assert_eq!(columns[0], columns[1]);
}

async fn opened(url: &str) -> Store {
    let database = Database::open(url).await.unwrap();
    assert!(database.is_prepared());
    Store::new(database)
}

fn actor() -> Actor {
    Actor::user("ann", "tok_12345678")
}

async fn made(store: &Store, name: &str) -> (Key, Secret) {
    store.create_key(&KeySettings::named(name), None, &actor()).await.unwrap()
}

use crate::identity::secret::{KeyHash, Secret};
use tenants::resolve::Key;

async fn a_key_lives(store: &Store) {
    let limits = Limits { rps: 5, ..Limits::default() }
        .with_quota(QuotaWindow::Day.tokens(), 100)
        .with_quota(QuotaWindow::Month.budget(), 7);
    let new = KeySettings {
        limits,
        models: vec!["a*".into()],
        scopes: Scopes::parse(["chat"]).unwrap(),
        ..KeySettings::named("lives")
    };
    let (key, secret) = store.create_key(&new, None, &actor()).await.unwrap();
    assert_eq!((key.limits, key.version, key.caller.scopes), (limits, 1, new.scopes));
    let found = store.find(&secret.hash()).await.unwrap().unwrap();
    assert!(!found.revoked && found.record.models == ["a*"]);
    let id = KeyRef::Id(key.caller.key_id());
    let mut change = KeyPatch::default();
    change.limits.set("rpm", Some(60));
    let (changed, hashes) = store.update_key_settings(&id, &change, &actor()).await.unwrap();
    assert_eq!(
        (changed.limits.rps, changed.limits.rpm, changed.limits.quota(QuotaWindow::Day.tokens()), changed.version),
        (0, 60, 100, 2)
    );
    assert_eq!(hashes, [secret.hash()]);
    let revoked = store.revoke_key(key.caller.key_id(), &actor()).await.unwrap();
    assert_eq!(store.revoke_key(key.caller.key_id(), &actor()).await.unwrap().revoked_at, revoked.revoked_at);
    assert!(store.find(&secret.hash()).await.unwrap().unwrap().revoked);
    assert!(
        store.active_secrets(KeyId([0; 16]), 100, 0).await.unwrap().0.iter().all(|(hash, ..)| *hash != secret.hash())
    );
    let (events, _) = store.audit_events(&Default::default(), None, 10).await.unwrap();
    let filter = crate::audit_log::AuditFilter {
        actor: Some("ANN (".to_owned()),
        action: Some("key.update".to_owned()),
        target: Some("another name".to_owned()),
        target_ids: [Some(key.caller.key_id().0), None, None],
        ..Default::default()
    };
    assert_eq!(store.audit_events(&filter, None, 10).await.unwrap(), (vec![events[1].clone()], None));
    let actions: Vec<_> = events.into_iter().map(|event| (event.action, event.actor)).collect();
    let by = "ann (tok_12345678)".to_owned();
    let expected = ["key.revoke", "key.update", "key.create"].map(|action| (action.to_owned(), by.clone()));
    assert_eq!(actions, expected);
    let told: Vec<_> = store.outbox_rows().await.unwrap();
    // The limits of a new key create no outbox entry.
    assert_eq!(told.len(), 1);
    for row in told {
        store.remove_outbox_row(row.id).await.unwrap();
    }
    assert!(store.outbox_rows().await.unwrap().is_empty());
}

async fn a_rotated_key_has_two_secrets(store: &Store) {
    let (key, first) = made(store, "rotated").await;
    let id = KeyRef::Id(key.caller.key_id());
    let until = base::clock::wall_us() + 60_000_000;
    let (rotated, second, _) = store.rotate_key(&id, until, None, &actor()).await.unwrap();
    assert_eq!((rotated.caller.key_id(), rotated.previous_until), (key.caller.key_id(), Some(until)));
    assert_eq!(store.find(&first.hash()).await.unwrap().unwrap().record.expires_at, Some(until));
    assert_eq!(store.find(&second.hash()).await.unwrap().unwrap().record.expires_at, None);
    let (_, third, hashes) = store.rotate_key(&id, until, None, &actor()).await.unwrap();
    assert_eq!(hashes, [second.hash(), first.hash()]);
    // A user who lost the second secret rotates again. The first secret is still in use and keeps its expiration time.
    for old in [&first, &second] {
        assert_eq!(store.find(&old.hash()).await.unwrap().unwrap().record.expires_at, Some(until));
    }
    assert!(store.find(&third.hash()).await.unwrap().is_some());
    let (_, _, hashes) = store.rotate_key(&id, 0, None, &actor()).await.unwrap();
    assert_eq!(hashes, [third.hash(), second.hash(), first.hash()]);
    assert!(store.find(&first.hash()).await.unwrap().is_none() && store.find(&second.hash()).await.unwrap().is_none());
    // An immediate revocation is due for the ledger now, but a later revocation is not due yet.
    let ended = store
        .outbox_rows()
        .await
        .unwrap()
        .into_iter()
        .filter(|row| row.change == outbox::LedgerChange::SecretRevoked(first.hash()));
    assert_eq!(ended.count(), 1);
}

fn owner(kind: ScopeKind, name: &str, email: &str) -> OwnerSettings {
    OwnerSettings { email: Some(email.into()), ..OwnerSettings::named(kind, name) }
}

async fn limits_of_user_and_team_come_with_the_key(store: &Store) {
    let limits = |rps| Limits { rps, ..Limits::default() };
    let new = OwnerSettings { limits: limits(100), email: None, ..owner(ScopeKind::Team, "core", "") };
    let team = store.create_owner(new, None, &actor()).await.unwrap();
    let new = OwnerSettings {
        role: Role::GatewayAdmin,
        team: Some(TeamId(team.scope.id)),
        limits: limits(10),
        ..owner(ScopeKind::User, "bob", "Bob@X.org")
    };
    let user = store.create_owner(new, None, &actor()).await.unwrap();
    assert_eq!(user.email.as_deref(), Some("bob@x.org"));
    let new = KeySettings { user: Some(UserId(user.scope.id)), ..KeySettings::named("of bob") };
    let (key, secret) = store.create_key(&new, None, &actor()).await.unwrap();
    assert_eq!((key.user_name().as_deref(), key.team_name().as_deref()), (Some("bob"), Some("core")));
    let rates: Vec<_> = key.caller.tenants.iter().map(|tenant| tenant.requests.unwrap().burst).collect();
    assert_eq!((rates, key.caller.role), (vec![10, 100], Some(Role::GatewayAdmin)));
    let mut faster = LimitsChange::default();
    faster.set("rps", Some(20));
    let change = OwnerPatch { limits: faster, team: Some(None), ..Default::default() };
    store.update_owner(ScopeKind::User, &OwnerRef::Email("bob@x.org".into()), &change, &actor()).await.unwrap();
    let record = store.find(&secret.hash()).await.unwrap().unwrap().record;
    assert_eq!((record.user.unwrap().limits.rps, record.team), (20, None));
    let scope = user.scope;
    assert_eq!(store.tenant_limits(scope).await.unwrap().unwrap().version, 2);
    store.remove_owner(scope, "bob", &actor()).await.unwrap();
    assert!(store.find(&secret.hash()).await.unwrap().unwrap().revoked);
}

async fn what_clashes_is_named(store: &Store) {
    made(store, "taken").await;
    let clash = store.create_key(&KeySettings::named("taken"), None, &actor()).await.unwrap_err();
    assert!(matches!(clash, StoreError::Conflict { field: "name", .. }), "{clash}");
    assert_eq!(clash.to_string(), "An API key named \"taken\" already exists.");
    let user = |name, email| owner(ScopeKind::User, name, email);
    store.create_owner(user("u1", "a@b.c"), None, &actor()).await.unwrap();
    let clash = store.create_owner(user("u2", "A@B.c"), None, &actor()).await.unwrap_err();
    assert!(matches!(clash, StoreError::Conflict { field: "email", .. }), "{clash}");
    assert_eq!(clash.to_string(), "A user with this email address already exists.");
    let clash = store.create_owner(user("u1", "x@b.c"), None, &actor()).await.unwrap_err();
    assert!(matches!(clash, StoreError::Conflict { field: "name", .. }), "{clash}");
    assert_eq!(clash.to_string(), "A user named \"u1\" already exists.");
    let missing = KeySettings { user: Some(UserId([9; 16])), ..KeySettings::named("orphan") };
    let missing = store.create_key(&missing, None, &actor()).await.unwrap_err();
    assert!(matches!(missing, StoreError::Invalid { field: "user", .. }), "{missing}");
    assert!(matches!(
        store.owner(ScopeKind::User, &OwnerRef::Name("nobody".into())).await,
        Err(StoreError::NotFound("user"))
    ));
}

async fn a_stale_change_is_refused(store: &Store) {
    let (key, _) = made(store, "stale").await;
    let id = KeyRef::Id(key.caller.key_id());
    let change = KeyPatch { version: Some(1), ..Default::default() };
    store.update_key_settings(&id, &change, &actor()).await.unwrap();
    assert!(matches!(store.update_key_settings(&id, &change, &actor()).await, Err(StoreError::Stale { now: 2 })));
}

async fn text_is_only_ever_a_value(store: &Store) {
    for evil in ["'; DROP TABLE users; --", "%", "_", "\u{0}", "$1", "\" OR \"\"=\""] {
        assert!(
            matches!(store.get_key(&KeyRef::Name(evil.into())).await, Err(StoreError::NotFound("key"))),
            "{evil:?}"
        );
        assert!(
            matches!(
                store.owner(ScopeKind::Team, &OwnerRef::Name(evil.into())).await,
                Err(StoreError::NotFound("team"))
            ),
            "{evil:?}"
        );
    }
    assert!(store.owners(ScopeKind::User, &ListPage::default()).await.is_ok());
}

async fn a_request_is_done_once(store: &Store) {
    let once = IdempotentRequest::new("root", "k-1", b"{}");
    assert_eq!(store.find_idempotent_result(&once).await.unwrap(), None);
    let (key, _) = store.create_key(&KeySettings::named("once"), Some(&once), &actor()).await.unwrap();
    assert_eq!(store.find_idempotent_result(&once).await.unwrap(), Some(hex::encode(key.caller.key_id())));
    assert_eq!(store.find_idempotent_result(&IdempotentRequest::new("other", "k-1", b"{}")).await.unwrap(), None);
    let other = store.find_idempotent_result(&IdempotentRequest::new("root", "k-1", b"{1}")).await.unwrap_err();
    assert!(matches!(other, StoreError::Conflict { field: "Idempotency-Key", .. }));
    let again = store.create_key(&KeySettings::named("twice"), Some(&once), &actor()).await.unwrap_err();
    assert!(matches!(again, StoreError::Conflict { field: "Idempotency-Key", .. }));
    assert!(matches!(store.get_key(&KeyRef::Name("twice".into())).await, Err(StoreError::NotFound(_))));
}

async fn lists_come_in_the_order_of_making(store: &Store) {
    let all = store.list_keys(true, &ListPage::default()).await.unwrap();
    let names: Vec<_> = all.iter().map(|key| key.caller.key_name.to_string()).collect();
    assert_eq!(names, ["lives", "rotated", "of bob", "taken", "stale", "once"]);
    let rest = store.list_keys(false, &ListPage::starting_after(Some((all[2].caller.key_id()).0))).await.unwrap();
    assert_eq!(rest.len(), 3);
    for (part, expected) in [("OF b", 1), ("e", 5), ("%", 0), ("_", 0), ("!", 0)] {
        let found =
            store.list_keys(true, &ListPage { name_contains: part.into(), ..ListPage::default() }).await.unwrap();
        assert_eq!(
            found.len(),
            expected,
            "{part}: {:?}",
            found.iter().map(|key| &key.caller.key_name).collect::<Vec<_>>()
        );
    }
    let mut after = Some(KeyId([0; 16]));
    let mut ids = Vec::new();
    while let Some(cursor) = after {
        let (secrets, last) = store.active_secrets(cursor, 2, u64::MAX).await.unwrap();
        ids.extend(secrets.iter().map(|(_, policy)| policy.id));
        after = last;
    }
    let active = store.list_keys(false, &ListPage::default()).await.unwrap();
    assert_eq!(ids.len(), active.len());
    assert!(ids.len() > 2 && active.iter().all(|key| ids.contains(&key.id)));
}

async fn secrets_are_found_together(store: &Store) {
    let (key, first) = made(store, "together").await;
    let id = KeyRef::Id(key.caller.key_id());
    let until = base::clock::wall_us() + 60_000_000;
    let (_, second, _) = store.rotate_key(&id, until, None, &actor()).await.unwrap();
    let (_, third, _) = store.rotate_key(&id, until, None, &actor()).await.unwrap();
    let (_, other) = made(store, "other").await;
    let unknown = KeyHash([0; 32]);
    let hashes = [first.hash(), unknown, other.hash(), third.hash(), second.hash()];
    let found = store.find_keys(&hashes).await.unwrap();
    let ends =
        |found: &Option<KeyMatch>| found.as_ref().map(|found| (found.record.name.clone(), found.record.expires_at));
    let together = |ends_at| Some(("together".to_owned(), ends_at));
    let expected =
        [together(Some(until)), None, Some(("other".to_owned(), None)), together(None), together(Some(until))];
    assert_eq!(found.iter().map(ends).collect::<Vec<_>>(), expected);
}

async fn names_of_all_kinds_are_found(store: &Store) {
    let (first, _) = made(store, "again").await;
    let by_name = KeyRef::Name("again".into());
    store.revoke_key(first.caller.key_id(), &actor()).await.unwrap();
    assert_eq!(store.get_key(&by_name).await.unwrap().caller.key_id(), first.caller.key_id());
    let (second, _) = made(store, "again").await;
    assert_eq!(store.get_key(&by_name).await.unwrap().caller.key_id(), second.caller.key_id());
    store.revoke_key(second.caller.key_id(), &actor()).await.unwrap();
    assert_eq!(
        store.get_key(&by_name).await.unwrap().caller.key_id(),
        second.caller.key_id(),
        "the last one that had it"
    );
    let key = first.caller.key_id().scope();
    assert_eq!(store.names(&[key]).await.unwrap()[&key], "again");
    let unknown = store.list_keys(true, &ListPage::starting_after(Some([9; 16]))).await.unwrap_err();
    assert!(matches!(unknown, StoreError::Invalid { field: "after", .. }), "{unknown}");
}

async fn prices_keep_all_their_parts(store: &Store) {
    let all = Price { input_nano_usd_per_1k: 7, free: false, ..Price::with_every_key() };
    let rate = Rate { above_tokens: 5, ..Rate::default() };
    let mut image = all.images[0].clone();
    image.quality = "hd".into();
    let all = Price { rates: [rate].into(), images: [image].into(), ..all };
    // Import more prices than fit in one statement. The second import overwrites the first.
    let catalogue: BTreeMap<String, Price> = (0..120).map(|number| (format!("m{number:03}"), all.clone())).collect();
    for _ in 0..2 {
        store.import_prices(&catalogue, 5, &Actor::node()).await.unwrap();
    }
    store.set_price("m000", Price::free(), 6, &Actor::node()).await.unwrap();
    let stored = store.prices().await.unwrap();
    let [first, set, rest @ ..] = &stored[..] else { panic!("{stored:?}") };
    assert_eq!((&first.price, first.is_imported, first.valid_from), (&all, true, 5));
    assert_eq!((&set.price, set.is_imported, &*set.model), (&Price::free(), false, "m000"));
    assert!(rest.len() == 119 && rest.iter().all(|row| row.price == all && row.is_imported));
}

async fn what_keys_have_used_is_written_where_it_changed(store: &Store) {
    let mut ids = Vec::new();
    for name in ["used a", "used b"] {
        ids.push(store.create_key(&KeySettings::named(name), None, &Actor::node()).await.unwrap().0.caller.key_id());
    }
    let note = async |used: [u64; 2], resets_at| {
        let uses = ids.iter().zip(used).map(|(&key, used)| DailyUsage { key, used, resets_at });
        let unknown = DailyUsage { key: KeyId([9; 16]), used: 1, resets_at };
        store.record_daily_usage(&uses.chain([unknown]).collect::<Vec<_>>()).await.unwrap()
    };
    assert_eq!(note([0, 0], 10).await, 0);
    assert_eq!(note([5, 0], 10).await, 1);
    assert_eq!(note([5, 0], 10).await, 0);
    // Updating the key recreates its row.
    store.update_key_settings(&KeyRef::Id(ids[0]), &KeyPatch::default(), &Actor::node()).await.unwrap();
    assert_eq!(note([5, 7], 10).await, 2);
    // Advance to the next day.
    assert_eq!(note([0, 7], 20).await, 2);
    assert_eq!(note([0, 7], 20).await, 0);
    let row = "SELECT current_usage, reset_at FROM token_metadata \
               WHERE token_hash = (SELECT key_hash FROM api_keys WHERE id = $1)";
    let row = store.fetch_all(sql(row).bind(ids[1])).await.unwrap().remove(0);
    assert_eq!((row.unsigned("current_usage").unwrap(), row.unsigned("reset_at").unwrap()), (7, 20));
}
