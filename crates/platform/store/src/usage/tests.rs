//! Tests the journal's crash recovery, and its records in a real SQLite database.

use super::segment::{self, Position};
use super::*;
use crate::db::Database;
use ledger::model::{Epoch, Incarnation, KeyId, Priority};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Returns an intent whose fields are derived from `number`.
pub(crate) fn intent(number: u8) -> Intent {
    let mut id = [0; 16];
    id[15] = number;
    Intent {
        call: CallId::from(RequestId(id)),
        incarnation: Incarnation(4),
        pool: "pool".into(),
        model: "model".into(),
        target: "target".into(),
        key_id: KeyId([9; 16]),
        user: None,
        team: None,
        session: None,
        tag: None,
        priority: Priority(5),
        tokens_reserved: 1_000 + u64::from(number),
        cost_reserved_nano_usd: 0,
        counted: Default::default(),
        reservation: 0,
        epoch: Epoch::default(),
        spent: 0,
        served: None,
        started_wall_us: 1_000_000 + u64::from(number),
    }
}

/// Returns a successful outcome that charges `charged_tokens`.
pub(crate) fn settled(charged_tokens: u64) -> SettledAttempt {
    SettledAttempt {
        status: Status::Ok,
        prompt_tokens: 1,
        completion_tokens: 2,
        charged_tokens,
        cost_nano_usd: charged_tokens,
        incomplete: None,
        http_status: 200,
        streamed: false,
        latency_us: 3,
        wait_us: 4,
        guardrail_matches: None,
        provider_request_id: None,
        billing_details: None,
        reported_nano_usd: None,
    }
}

fn options(boot_id: &str) -> JournalOptions {
    JournalOptions { boot_id: boot_id.to_owned(), keep_bytes: 0, ..JournalOptions::default() }
}

fn open(dir: &Path) -> Journal {
    Journal::open(dir, &options("boot")).unwrap()
}

fn left(journal: &Journal) -> Vec<Intent> {
    journal.recover().open.into_iter().map(|left| left.intent).collect()
}

fn last_segment(dir: &Path) -> PathBuf {
    segment::path(dir, *segment::list(dir).unwrap().last().unwrap())
}

/// Drops the journal without settling the attempts, as `kill -9` would.
fn killed(journal: Journal, calls: Vec<OpenAttempt>) {
    calls.into_iter().for_each(OpenAttempt::abandon);
    drop(journal);
}

/// Copies a directory, to capture the state that a machine failure at this moment would leave.
fn copy(dir: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    for file in fs::read_dir(dir).unwrap() {
        let path = file.unwrap().path();
        fs::copy(&path, copy.path().join(path.file_name().unwrap())).unwrap();
    }
    copy
}

mod crashes;
mod outcomes;
mod restored;
mod shipping;
mod sums;
mod trends;
mod volume;

#[test]
fn request_ids_are_ordered_and_unique_and_attempts_are_numbered() {
    let ids = RequestIds::new().unwrap();
    let made: Vec<_> = (0..1_000).map(|_| ids.next()).collect();
    assert!(made.windows(2).all(|pair| pair[0] < pair[1]));
    let call = CallId::from(RequestId([0xab; 16]));
    assert_eq!(call.to_string(), format!("req_{}", "ab".repeat(16)));
    assert_eq!(CallId { attempt: 2, ..call }.to_string(), format!("{call}.2"));
}

/// Writes usage records in the same way as a node.
pub(crate) async fn write_rows(database: &crate::db::Database, calls: &[(Intent, SettledAttempt)]) {
    let mut calls = calls.to_vec();
    let (mut tx, duplicates) = rows::begin_and_insert(database, &mut calls).await.unwrap();
    stats::add_batch(&mut tx, &calls, &duplicates, &request_log::RequestLog::default()).await.unwrap();
    tx.commit().await.unwrap();
}
