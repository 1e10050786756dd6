//! Replays the recorded cluster logs in `tests/golden`, which must always produce the same ledger.
//!
//! Each line has one of these formats:
//!
//! - `entry INDEX TERM HEX`: an entry as it was stored in the log.
//! - `digest HEX`: the digest of the ledger after the preceding lines.
//! - `holds ..`: a readable summary of the ledger's contents.
//!
//! Set `RECORD=DATA_DIR NAME=name` to record the log of a stopped node as a new file.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use openraft::EntryPayload;

use crate::fault::Fault;
use crate::replica::Replica;
use crate::state_machine::Machine;
use crate::store::Store;

const INSTRUCTION: &str = "
This build produces a different ledger from an existing log. In a cluster that runs both builds, nodes would report each
other as corrupt.
- If `holds` differs, the behavior of `apply` changed. Old entries must keep their meaning, so enable the new behavior
  with a feature level that the operator finalizes.
- If only `digest` differs, the row format changed. Mark the new fields as described in
  crates/core/ledger/src/state/storage_format.rs.
Never edit an entry.";

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/golden")
}

/// Replays the entries in a golden file, and returns the file's text with the digests and summaries from this build.
fn replayed(text: &str) -> String {
    let mut ledger = Replica::new();
    let mut written = String::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["entry", index, term, payload] => {
                let payload = hex::decode(payload).unwrap();
                ledger.apply(term.parse().unwrap(), index.parse().unwrap(), &payload).unwrap();
                writeln!(written, "{line}").unwrap();
            }
            ["digest", ..] => writeln!(written, "digest {}", ledger.state().digest()).unwrap(),
            ["holds", ..] => writeln!(written, "holds {}", held(&ledger)).unwrap(),
            _ => writeln!(written, "{line}").unwrap(),
        }
    }
    written
}

/// Summarizes the available, outstanding and used capacity, in numbers that do not depend on the storage format.
fn held(ledger: &Replica) -> String {
    let state = ledger.state();
    let mut held = String::new();
    for pool in state.pools(state.stamp()) {
        let bucket = |bucket: Option<ledger::state::BucketView>| {
            bucket
                .map_or("none".to_owned(), |bucket| format!("{}+{}-{}", bucket.level, bucket.outstanding, bucket.debt))
        };
        let tokens = bucket(pool.tokens);
        let requests = bucket(pool.requests);
        write!(held, "{}: tokens {tokens} requests {requests} permits {}; ", pool.name, pool.permits_out).unwrap();
    }
    let quotas = state.quota_totals();
    let used: u64 = quotas.iter().map(|total| total.used).sum();
    let circuits = state.circuits().count();
    write!(held, "{} quotas, {used} used; {circuits} circuits; {} revoked", quotas.len(), state.revoked_count())
        .unwrap();
    held
}

/// Converts the log in a node's data directory into a golden file, with a digest at regular intervals and at the end.
fn record(data_dir: &Path) -> String {
    let store = Store::open(&data_dir.join("raft"), Fault::new(), Default::default()).unwrap();
    let mut text =
        "# Written once by a group of nodes. Entries are never edited; see raft/src/tests/golden.rs.\n".to_owned();
    for entry in store.entries(0..u64::MAX, usize::MAX).unwrap() {
        let EntryPayload::Normal(payload) = entry.payload else { continue };
        let index = entry.log_id.index;
        let term = entry.log_id.leader_id.term;
        writeln!(text, "entry {index} {term} {}", hex::encode(&payload.0)).unwrap();
        if index.is_multiple_of(50) {
            text.push_str("digest\n");
        }
    }
    replayed(&format!("{text}digest\nholds\n"))
}

#[test]
fn a_recorded_log_still_produces_its_digests() {
    if let (Some(dir), Ok(name)) = (std::env::var_os("RECORD"), std::env::var("NAME")) {
        fs::write(folder().join(name).with_extension("txt"), record(Path::new(&dir))).unwrap();
    }
    let entries = fs::read_dir(folder()).unwrap().map(|file| file.unwrap().path());
    let files: Vec<PathBuf> = entries.filter(|path| path.extension().is_some_and(|end| end == "txt")).collect();
    assert!(!files.is_empty(), "the golden logs are gone");
    for path in files {
        let text = fs::read_to_string(&path).unwrap();
        let now = replayed(&text);
        let differs = text.lines().zip(now.lines()).enumerate().find(|(_, (before, now))| before != now);
        if let Some((line, (before, now))) = differs {
            let name = path.file_name().unwrap().to_string_lossy();
            panic!("{name}, line {}:\n  was: {before}\n  now: {now}\n{INSTRUCTION}", line + 1);
        }
    }
}
