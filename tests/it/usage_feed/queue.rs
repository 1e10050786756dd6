//! Tests the feed's queue on real databases, in orders of events that running nodes cannot be made to follow.

use super::{insert_records, open, open_sqlite};
use crate::rig::wait_until;
use std::collections::BTreeSet;
use store::db::sql::sql;
use store::db::{Database, DatabaseTransfer};
use store::usage::feed::{self, Batch, FeedState};
use support::PostgresServer;

/// A clock that never advances, so that no test depends on the clock for the order of revisions.
const NOW_US: u64 = 1_000;

async fn state(database: &Database) -> FeedState {
    FeedState::load(database).await.unwrap().unwrap()
}

async fn next_batch(database: &Database) -> Batch {
    state(database).await.next_batch(database, NOW_US).await.unwrap().unwrap()
}

/// Delivers all waiting records, and returns their IDs.
async fn drain(database: &Database) -> Vec<String> {
    let mut ids = Vec::new();
    loop {
        let batch = next_batch(database).await;
        ids.extend(batch.records.into_iter().map(|record| record.request_id));
        if !batch.receipt.commit(database).await.unwrap() {
            return ids;
        }
    }
}

#[tokio::test]
async fn writes_that_commit_late_in_postgres_are_delivered() {
    let server = PostgresServer::start().unwrap();
    let database = open(&server.create_database("gateway").unwrap()).await;
    let mut open_write = database.begin().await.unwrap();
    open_write.run(insert_records("before", 1, 1)).await.unwrap();
    let commit = async {
        let waiting = sql("SELECT 1 FROM pg_locks WHERE NOT granted");
        wait_until(async || database.fetch_optional(waiting.clone()).await.unwrap().is_some()).await;
        open_write.commit().await
    };
    tokio::try_join!(feed::start(&database, "a", NOW_US), commit).unwrap();
    assert_eq!(drain(&database).await, ["before1"]);

    // The update's queue ID is between those of two records that commit before it.
    database.run(insert_records("lower", 1, 2)).await.unwrap();
    let mut open_write = database.begin().await.unwrap();
    open_write.run(sql("UPDATE usage_entries SET tag = 'new' WHERE request_id = 'before1'")).await.unwrap();
    database.run(insert_records("higher", 1, 3)).await.unwrap();
    let batch = next_batch(&database).await;
    assert_eq!(batch.records.len(), 2);
    open_write.commit().await.unwrap();
    batch.receipt.commit(&database).await.unwrap();
    assert_eq!(drain(&database).await, ["before1"]);
}

#[tokio::test]
async fn of_two_delivering_nodes_the_later_reader_has_the_higher_revision() {
    let dir = tempfile::tempdir().unwrap();
    let database = open_sqlite(dir.path()).await;
    feed::start(&database, "a", NOW_US).await.unwrap();
    database.run(insert_records("req_", 1, 1)).await.unwrap();
    let outdated = state(&database).await;
    let earlier = next_batch(&database).await;
    assert!(outdated.next_batch(&database, 2 * NOW_US).await.unwrap().is_none());
    database.run(sql("UPDATE usage_entries SET cost_nano_usd = 5")).await.unwrap();
    let later = next_batch(&database).await;
    assert!(later.revision > earlier.revision);
    assert_eq!(later.records.iter().map(|record| record.cost_nano_usd).collect::<Vec<_>>(), [Some(5)]);
    assert_eq!(drain(&database).await, ["req_1"]);

    // An upload to the previous destination does not count for the new destination.
    feed::start(&database, "b", NOW_US).await.unwrap();
    later.receipt.commit(&database).await.unwrap();
    assert_eq!(drain(&database).await, ["req_1"]);

    database.run(insert_records("abandoned", 1, 1)).await.unwrap();
    feed::stop_if_unused(&database, NOW_US + 1).await.unwrap();
    database.run(insert_records("disabled", 1, 1)).await.unwrap();
    assert!(database.fetch_all(sql("SELECT id FROM usage_feed_queue")).await.unwrap().is_empty());
}

#[tokio::test]
async fn a_history_and_a_backlog_larger_than_a_file_are_delivered_once() {
    let dir = tempfile::tempdir().unwrap();
    let database = open_sqlite(dir.path()).await;
    database.run(insert_records("history", 5_001, 1)).await.unwrap();
    feed::start(&database, "a", NOW_US).await.unwrap();
    database.run(insert_records("queued", 5_001, 2)).await.unwrap();
    assert_eq!(state(&database).await.oldest_undelivered_us, Some(1));
    let ids = drain(&database).await;
    assert_eq!((ids.len(), ids.iter().collect::<BTreeSet<_>>().len()), (10_002, 10_002));
    assert_eq!(state(&database).await.oldest_undelivered_us, None);
}

#[tokio::test]
async fn a_database_move_keeps_the_backlog() {
    let dir = tempfile::tempdir().unwrap();
    let from = open_sqlite(dir.path()).await;
    from.run(insert_records("delivered", 1, 1)).await.unwrap();
    feed::start(&from, "a", NOW_US).await.unwrap();
    drain(&from).await;
    from.run(insert_records("moved", 1, 2)).await.unwrap();
    let server = PostgresServer::start().unwrap();
    let to = open(&server.create_database("gateway").unwrap()).await;
    DatabaseTransfer::start(from, to.clone()).await.unwrap().copy(|_| {}).await.unwrap();
    to.run(insert_records("new", 1, 3)).await.unwrap();
    assert_eq!(drain(&to).await, ["moved1", "new1"]);
}
