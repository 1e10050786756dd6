//! Tests moves between databases: copying, resuming, following changes, and rejecting a move that would mix two
//! databases.

use super::*;
use crate::audit::Actor;
use crate::identity::{Identity, KeyPatch, KeyRef, KeySettings, Limits, LimitsChange, OwnerRef, OwnerSettings};
use crate::usage::{Rejections, UnsentReason, UnsentRequest};
use ledger::model::{QuotaWindow, ScopeKind, TeamId, UserId};
use support::PostgresServer;

async fn opened(url: &str) -> Identity {
    let identity = Identity::open(url).await.unwrap();
    identity.database().prepare().await.unwrap();
    identity
}

async fn usage(database: &Database, from: u64, rows: u64) {
    for n in from..from + rows {
        let insert = sql(
            "INSERT INTO usage_entries (request_id, status, incarnation, key_id, pool, model, provider, priority, \
             reserved_tokens, prompt_tokens, completion_tokens, charged_tokens, http_status, streamed, latency_us, queue_wait_us, started_at, \
             cost_nano_usd) VALUES ($1, 'ok', 1, $2, 'm', 'm', 'p', 5, 1, 2, 3, 5, 200, 0, 1, 1, $3, 7)",
        );
        let insert = insert.bind(format!("r{n}").as_str()).bind([7; 16]).bind(n * HOUR_US / 10);
        database.run(insert).await.unwrap();
    }
}

async fn sums(database: &Database) -> Vec<(u64, u64)> {
    let text = "SELECT utc_day, CAST(sum(calls) AS BIGINT) AS calls FROM usage_days GROUP BY 1 ORDER BY 1";
    let rows = database.fetch_all(sql(text)).await.unwrap();
    rows.iter().map(|row| (row.unsigned("utc_day").unwrap(), row.unsigned("calls").unwrap())).collect()
}

async fn reject(database: &Database) {
    let rejections = Rejections::default();
    rejections.count(UnsentRequest::default(), UnsentReason::Rejected, 0);
    let jobs = jobs::Jobs::default();
    rejections.start(&jobs, database.clone());
    jobs.stop().await;
}

async fn rejected(database: &Database) -> u64 {
    let rows = database.fetch_all(sql("SELECT rejected FROM usage_years")).await.unwrap();
    rows.iter().map(|row| row.unsigned("rejected").unwrap()).sum()
}

/// Moves from SQLite to PostgreSQL and back, with changes during each move.
#[tokio::test]
#[ignore = "long"]
async fn all_rows_and_later_changes_move_between_both_database_types() {
    let server = PostgresServer::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| format!("sqlite:{}", dir.path().join(name).display());
    let first = opened(&file("first.db")).await;
    let actor = Actor::node();
    let user = first.create_owner(OwnerSettings::named(ScopeKind::User, "O'Neil Łódź"), None, &actor).await.unwrap();
    let (key, secret) = first
        .create_key(&KeySettings { user: Some(UserId(user.scope.id)), ..KeySettings::named("app") }, None, &actor)
        .await
        .unwrap();
    usage(first.database(), 0, 40).await;
    // A total is copied even if its usage records have been deleted.
    first.database().run(sql("DELETE FROM usage_entries WHERE started_at = 0")).await.unwrap();
    reject(first.database()).await;
    let mut from = first.clone();
    for (round, url) in [server.create_database("second").unwrap(), file("third.db")].into_iter().enumerate() {
        let to = opened(&url).await;
        let mover = DatabaseTransfer::start(from.database().clone(), to.database().clone()).await.unwrap();
        assert!(to.database().is_transfer_pending().await.unwrap(), "nobody is to use it yet");
        let mut told = Vec::new();
        let mut moved = mover.copy(|progress| told.push(progress)).await.unwrap();
        assert!(!to.database().is_transfer_pending().await.unwrap());
        assert_eq!((moved.rows["usage_entries"], moved.rows["users"]), (39, 1));
        assert_eq!(moved.rows["api_keys"], 1 + round as u64);
        assert!(told.iter().any(|progress| progress.done == 39 && progress.total == 39), "{told:?}");
        assert_eq!(sums(to.database()).await, sums(from.database()).await);
        to.lookup(secret.expose()).await.unwrap();
        // Simulate the writes that nodes make during the move.
        let id = KeyRef::Id(key.caller.key_id());
        let mut limits = LimitsChange::default();
        limits.set("rpm", Some(from.key(&id).await.unwrap().limits.rpm + 9));
        let change = KeyPatch { limits, ..KeyPatch::default() };
        let changed = from.update_key(&id, &change, &actor).await.unwrap();
        let (_, late) = from.create_key(&KeySettings::named(&format!("late {round}")), None, &actor).await.unwrap();
        let limits = Limits::default().with_quota(QuotaWindow::Day.tokens(), 100);
        let team = OwnerSettings { limits, ..OwnerSettings::named(ScopeKind::Team, &format!("team {round}")) };
        let team = from.create_owner(team, None, &actor).await.unwrap().scope;
        let quota = QuotaWindow::Day.tokens();
        let soon = base::clock::wall_us() + 60_000_000;
        from.grant_increase(team, quota, 50, soon, &actor).await.unwrap();
        reject(from.database()).await;
        assert_eq!(mover.sync_changes(&mut moved.cursor).await.unwrap(), 4);
        assert_eq!(to.quota_increases(team).await.unwrap(), from.quota_increases(team).await.unwrap());
        assert_eq!(to.owner(ScopeKind::Team, &OwnerRef::Id(team.id)).await.unwrap().limits.quota(quota), 150);
        assert_eq!(mover.sync_changes(&mut moved.cursor).await.unwrap(), 0);
        assert_eq!(rejected(to.database()).await, 2 + round as u64, "each count arrives once");
        assert_eq!(to.key(&id).await.unwrap().limits, changed.limits);
        to.lookup(late.expose()).await.unwrap();
        // Both databases now receive writes. The newer version in the destination is kept.
        to.update_key(&id, &KeyPatch { tag: Some("new".into()), ..KeyPatch::default() }, &actor).await.unwrap();
        to.update_key(&id, &KeyPatch { tag: Some("newer".into()), ..KeyPatch::default() }, &actor).await.unwrap();
        from.update_key(&id, &KeyPatch { tag: Some("old".into()), ..KeyPatch::default() }, &actor).await.unwrap();
        assert_eq!(mover.sync_changes(&mut moved.cursor).await.unwrap(), 1);
        assert_eq!(to.key(&id).await.unwrap().tag, "newer");
        // The destination updates its totals automatically.
        usage(to.database(), 1_000, 1).await;
        assert_eq!(sums(to.database()).await.len(), sums(from.database()).await.len() + 1);
        to.database().run(sql("DELETE FROM usage_entries WHERE request_id = 'r1000'")).await.unwrap();
        to.database().run(sql("DELETE FROM usage_days WHERE utc_day = 4")).await.unwrap();
        let again = DatabaseTransfer::start(to.database().clone(), to.database().clone()).await.unwrap_err();
        assert!(matches!(again, TransferError::SameDatabase));
        let in_use =
            DatabaseTransfer::start(opened(&file("other.db")).await.database().clone(), to.database().clone()).await;
        assert!(in_use.unwrap_err().to_string().contains("already contains"));
        from = to;
    }
}

#[tokio::test]
async fn an_interrupted_move_resumes_and_skips_no_table() {
    let server = PostgresServer::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let from = opened(&format!("sqlite:{}", dir.path().join("first.db").display())).await;
    let to = opened(&server.create_database("second").unwrap()).await;
    usage(from.database(), 0, 30).await;
    drop(DatabaseTransfer::start(from.database().clone(), to.database().clone()).await.unwrap());
    // Simulate an interrupted move that copied one hour completely and the next in part.
    usage(to.database(), 0, 15).await;
    // A price correction then changes a record in the hour that was copied completely.
    from.database().run(sql("UPDATE usage_entries SET cost_nano_usd = 9 WHERE request_id = 'r3'")).await.unwrap();
    let mover = DatabaseTransfer::start(from.database().clone(), to.database().clone()).await.unwrap();
    let moved = mover.copy(|_| ()).await.unwrap();
    assert_eq!(moved.rows[USAGE], 30);
    let corrected = to.database().fetch_all(sql("SELECT request_id FROM usage_entries WHERE cost_nano_usd = 9")).await;
    assert_eq!(corrected.unwrap()[0].text("request_id").unwrap(), "r3");
    assert_eq!(sums(to.database()).await, sums(from.database()).await);
    // Triggers fill the monthly totals.
    let months = to.database().fetch_all(sql("SELECT calls FROM usage_months")).await.unwrap();
    assert_eq!(months.iter().map(|row| row.unsigned("calls").unwrap()).sum::<u64>(), 30);
    let tables = sql(
        "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%' AND name NOT LIKE '\\_sqlx%' ESCAPE '\\'",
    );
    for row in from.database().fetch_all(tables).await.unwrap() {
        let name = row.text("name").unwrap();
        let is_own = ["roles", "database_id", "database_moves", "usage_months", "usage_years"].contains(&name.as_str());
        assert!(is_own || moved.rows.contains_key(name.as_str()), "{name} is not moved");
    }
}

/// Tags a team and records the audit event, in a transaction that has not committed yet.
async fn begin_tagging(database: &Database, team: TeamId) -> DbTransaction {
    let mut tx = database.begin().await.unwrap();
    tx.run(sql("UPDATE teams SET tag = 'late', version = version + 1 WHERE id = $1").bind(team)).await.unwrap();
    let event = sql("INSERT INTO audit_events (at, actor, action, target_kind, target_id, target_name, detail) \
                     VALUES (1, 'node', 'team.update', 'team', $1, '', '{}')");
    tx.run(event.bind(hex::encode(team).as_str())).await.unwrap();
    tx
}

#[tokio::test]
#[ignore = "long"]
async fn a_change_that_commits_after_later_changes_is_copied() {
    let server = PostgresServer::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let from = opened(&server.create_database("first").unwrap()).await;
    let to = opened(&format!("sqlite:{}", dir.path().join("second.db").display())).await;
    let actor = Actor::node();
    let create =
        async |name| from.create_owner(OwnerSettings::named(ScopeKind::Team, name), None, &actor).await.unwrap();
    let teams = [create("red").await.scope.id, create("blue").await.scope.id];
    let mover = DatabaseTransfer::start(from.database().clone(), to.database().clone()).await.unwrap();
    let before_copy = begin_tagging(from.database(), TeamId(teams[0])).await;
    create("green").await;
    let mut moved = mover.copy(|_| ()).await.unwrap();
    before_copy.commit().await.unwrap();
    let before_sync = begin_tagging(from.database(), TeamId(teams[1])).await;
    // These events leave a gap after every ID.
    let many = sql("INSERT INTO audit_events (id, at, actor, action, target_kind, target_id, target_name, detail) \
                    SELECT 100 + 2 * n, 1, 'node', 'pool.set', 'pool', 'm', 'm', '{}' FROM generate_series(1, 1500) AS n");
    from.database().run(many).await.unwrap();
    assert_eq!(mover.sync_changes(&mut moved.cursor).await.unwrap(), 1_501);
    before_sync.commit().await.unwrap();
    assert_eq!(mover.sync_changes(&mut moved.cursor).await.unwrap(), 1);
    assert_eq!(mover.sync_changes(&mut moved.cursor).await.unwrap(), 0);
    for team in teams {
        assert_eq!(to.owner(ScopeKind::Team, &OwnerRef::Id(team)).await.unwrap().tag, "late");
    }
    let count = sql("SELECT count(*) AS n FROM audit_events");
    assert_eq!(to.database().fetch_all(count).await.unwrap()[0].unsigned("n").unwrap(), 1_505);
}
