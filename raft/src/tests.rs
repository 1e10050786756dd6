//! Integration tests for the crate. They are inside the crate because the switch that skips `sync_data` is only
//! available here.

mod cluster;
mod connections;
mod disks;
mod fulldisk;
mod golden;
mod group;
mod long;
mod non_members;
mod past;
mod powerloss;
mod simulated_disk;
mod stored;
mod suite;
mod upgrade;
mod workload;

use crate::group::{Group, Settings, StartError};
use crate::state_machine::{ApplyResult, FatalError, Machine};
use ledger::entry::LogPos;
use std::time::Duration;

/// A test state machine that records every payload and rejects nothing. It stops on the payload `stop`, and panics on
/// `panic`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Tape {
    pub(crate) entries: Vec<(u64, Vec<u8>)>,
}

impl Machine for Tape {
    fn apply(&mut self, term: u64, index: u64, payload: &[u8]) -> Result<ApplyResult, FatalError> {
        match payload {
            b"stop" => return Err(FatalError::new("an unknown event")),
            b"panic" => panic!("a broken invariant"),
            _ => self.entries.push((index, payload.to_vec())),
        }
        Ok(ApplyResult {
            position: LogPos { term, index },
            is_void: payload == b"void",
            outcomes: Vec::new(),
            effects: Vec::new(),
        })
    }

    fn snapshot(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (index, payload) in &self.entries {
            bytes.extend_from_slice(&index.to_le_bytes());
            bytes.extend_from_slice(&(payload.len() as u64).to_le_bytes());
            bytes.extend_from_slice(payload);
        }
        bytes
    }

    fn digest(&self) -> (u64, u128) {
        (self.entries.last().map_or(0, |&(index, _)| index), self.entries.len() as u128)
    }

    fn levels(&self) -> (u32, u32) {
        (1, 1)
    }

    fn is_known_node(&self, _node: u64) -> bool {
        false
    }

    fn restore(&mut self, mut bytes: &[u8]) -> Result<(), FatalError> {
        self.entries.clear();
        let cut = || FatalError::new("cut short");
        while !bytes.is_empty() {
            let (index, rest) = bytes.split_first_chunk().ok_or_else(cut)?;
            let (length, rest) = rest.split_first_chunk().ok_or_else(cut)?;
            let (payload, rest) = rest.split_at_checked(u64::from_le_bytes(*length) as usize).ok_or_else(cut)?;
            self.entries.push((u64::from_le_bytes(*index), payload.to_vec()));
            bytes = rest;
        }
        Ok(())
    }
}

/// Returns settings with the shortest practical timeouts.
pub(crate) fn quick(dir: &std::path::Path) -> Settings {
    Settings { heartbeat_ms: 20, election_ms: (100, 150), start_ms_max: 10_000, ..Settings::new(dir, 1) }
}

/// Starts a cluster member, retrying while the data directory is locked.
///
/// Other tests fork child processes concurrently. Until such a child calls `exec`, it holds directory locks that its
/// parent has already released.
pub(crate) async fn start(settings: Settings) -> Result<Group<Tape>, StartError> {
    for _ in 0..250 {
        match Group::start(settings.clone(), Tape::default()).await {
            Err(StartError::AlreadyRunning { .. }) => tokio::time::sleep(Duration::from_millis(20)).await,
            started => return started,
        }
    }
    panic!("the directory is still locked after five seconds");
}
