//! Cluster backups. A backup is a single file that contains one member's state at one log position.
//!
//! File layout, with sizes in bytes: magic (8), version (4), cluster ID (16), CRC-32 of the version and cluster ID (4),
//! then a snapshot in the format of `snapshot.rs`, which has its own checksums. Numbers are little-endian. The state
//! machine's digest is part of the encoded state.
//!
//! Version 2 stores additional files before the snapshot. The file count (4) comes first. Each file consists of the
//! name length (4), the content length (8), the name, the content, and the CRC-32 of these four fields (4).

use crate::snapshot;
use crate::state_machine::{FatalError, Machine};
use crate::types::{NodeId, Snapshot};
use std::collections::BTreeMap;

/// File contents, keyed by file name.
type Files = BTreeMap<String, Vec<u8>>;

const MAGIC: &[u8; 8] = b"TKGWBACK";
const VERSION: u32 = 1;
const VERSION_WITH_FILES: u32 = 2;

/// A backup of the cluster's replicated state, held in memory.
#[derive(Clone, Debug)]
pub struct Backup {
    pub(crate) cluster_id: [u8; 16],
    pub(crate) snapshot: Snapshot,
    /// Additional files to back up, keyed by name, for data that the cluster needs but that is not in the Raft log.
    /// This crate does not interpret the names or the contents.
    pub files: Files,
}

/// The reason that a backup file could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The file ends early.
    #[error("the file is too short to be a backup")]
    Truncated,
    /// The file does not start with the magic bytes.
    #[error("the file is not a cluster backup")]
    NotABackup,
    /// The header is corrupt.
    #[error("the backup header does not match its checksum")]
    CorruptHeader,
    /// This release does not support the backup's format version. The value is the version that was found.
    #[error("the backup has format version {0}, but this release supports only versions up to {VERSION_WITH_FILES}")]
    UnsupportedVersion(u32),
    /// One of the additional files in the backup (see `Backup::files`) does not match its checksum.
    #[error("a file in the backup does not match its checksum")]
    CorruptFile,
    /// The snapshot cannot be decoded.
    #[error("the snapshot in the backup {0}")]
    InvalidSnapshot(String),
}

impl Backup {
    /// Returns this backup with its additional files replaced by `files`.
    #[must_use]
    pub fn with_files(self, files: Files) -> Self {
        Self { files, ..self }
    }

    /// Encodes the backup as the contents of a backup file.
    pub fn encode(&self) -> Vec<u8> {
        let version = if self.files.is_empty() { VERSION } else { VERSION_WITH_FILES };
        let mut version_and_id = version.to_le_bytes().to_vec();
        version_and_id.extend_from_slice(&self.cluster_id);
        let crc = crc32fast::hash(&version_and_id).to_le_bytes();
        let [fixed, header, body] = snapshot::encode(&self.snapshot.meta, &self.snapshot.snapshot);
        let files = if self.files.is_empty() { Vec::new() } else { encode_files(&self.files) };
        [MAGIC, &version_and_id[..], &crc, &files, &fixed, &header, &body].concat()
    }

    /// Decodes the contents of a backup file.
    ///
    /// # Errors
    /// Returns an error if the file is not a backup, is truncated or corrupt, or has an unsupported format version.
    pub fn decode(bytes: &[u8]) -> Result<Self, BackupError> {
        let (magic, rest) = bytes.split_first_chunk::<8>().ok_or(BackupError::Truncated)?;
        if magic != MAGIC {
            return Err(BackupError::NotABackup);
        }
        let (version_and_id, rest) = rest.split_first_chunk::<20>().ok_or(BackupError::Truncated)?;
        let (crc, rest) = rest.split_first_chunk::<4>().ok_or(BackupError::Truncated)?;
        if u32::from_le_bytes(*crc) != crc32fast::hash(version_and_id) {
            return Err(BackupError::CorruptHeader);
        }
        let (version, cluster_id) = version_and_id.split_first_chunk::<4>().ok_or(BackupError::Truncated)?;
        let version = u32::from_le_bytes(*version);
        let (files, rest) = match version {
            VERSION => (BTreeMap::new(), rest),
            VERSION_WITH_FILES => decode_files(rest)?,
            _ => return Err(BackupError::UnsupportedVersion(version)),
        };
        let cluster_id = cluster_id.try_into().map_err(|_| BackupError::Truncated)?;
        let snapshot = snapshot::decode(rest).map_err(BackupError::InvalidSnapshot)?;
        Ok(Self { cluster_id, snapshot, files })
    }

    /// Returns the ID of the cluster that was backed up.
    pub fn cluster_id(&self) -> [u8; 16] {
        self.cluster_id
    }

    /// Returns the `(term, index)` of the last log entry that the backup covers, or `(0, 0)` if it covers no entry.
    pub fn last_position(&self) -> (u64, u64) {
        self.snapshot.meta.last_log_id.map_or((0, 0), |id| (id.leader_id.term, id.index))
    }

    /// Returns the ID and address of each cluster member at the time of the backup.
    pub fn members(&self) -> Vec<(NodeId, String)> {
        let nodes = self.snapshot.meta.last_membership.membership().nodes();
        nodes.map(|(&id, node)| (id, node.addr.clone())).collect()
    }

    /// Restores the backed-up state into `machine`.
    pub fn restore_into<M: Machine>(&self, machine: &mut M) -> Result<(), FatalError> {
        machine.restore(&self.snapshot.snapshot)
    }
}

fn encode_files(files: &Files) -> Vec<u8> {
    let mut bytes = (files.len() as u32).to_le_bytes().to_vec();
    for (name, content) in files {
        let start = bytes.len();
        bytes.extend_from_slice(&(name.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&(content.len() as u64).to_le_bytes());
        bytes.extend_from_slice(name.as_bytes());
        bytes.extend_from_slice(content);
        let crc = crc32fast::hash(&bytes[start..]);
        bytes.extend_from_slice(&crc.to_le_bytes());
    }
    bytes
}

/// Decodes the section of a backup that contains the additional files, from the start of `bytes`. Returns the files and
/// the bytes that follow the section.
fn decode_files(bytes: &[u8]) -> Result<(Files, &[u8]), BackupError> {
    let (count, mut rest) = bytes.split_first_chunk::<4>().ok_or(BackupError::Truncated)?;
    let mut files = BTreeMap::new();
    for _ in 0..u32::from_le_bytes(*count) {
        let (name_length, after) = rest.split_first_chunk::<4>().ok_or(BackupError::Truncated)?;
        let (length, _) = after.split_first_chunk::<8>().ok_or(BackupError::Truncated)?;
        let name_end = 12 + u32::from_le_bytes(*name_length) as usize;
        let length = usize::try_from(u64::from_le_bytes(*length)).map_err(|_| BackupError::Truncated)?;
        let (whole, after) =
            name_end.checked_add(length).and_then(|end| rest.split_at_checked(end)).ok_or(BackupError::Truncated)?;
        let (crc, after) = after.split_first_chunk::<4>().ok_or(BackupError::Truncated)?;
        let name = std::str::from_utf8(&whole[12..name_end]).unwrap_or_default().to_owned();
        if u32::from_le_bytes(*crc) != crc32fast::hash(whole) {
            return Err(BackupError::CorruptFile);
        }
        files.insert(name, whole[name_end..].to_vec());
        rest = after;
    }
    Ok((files, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{SnapshotMeta, StoredMembership, log_id};

    fn backup() -> Backup {
        let meta = SnapshotMeta { last_log_id: Some(log_id(3, 9)), last_membership: StoredMembership::default() };
        let snapshot = Snapshot { meta, snapshot: b"the state".to_vec() };
        Backup { cluster_id: [7; 16], snapshot, files: BTreeMap::new() }
    }

    fn with_files() -> Backup {
        let files = [("a.json".to_owned(), b"{}".to_vec()), ("empty".to_owned(), Vec::new())];
        Backup { files: files.into(), ..backup() }
    }

    #[test]
    fn a_backup_round_trips() {
        let read = Backup::decode(&backup().encode()).unwrap();
        assert_eq!((read.cluster_id(), read.last_position(), read.members()), ([7; 16], (3, 9), Vec::new()));
        assert_eq!(read.snapshot.snapshot, b"the state");
        assert_eq!(backup().encode()[8], 1, "builds that know no files read it");
        let read = Backup::decode(&with_files().encode()).unwrap();
        assert_eq!((read.files, read.snapshot.snapshot), (with_files().files, b"the state".to_vec()));
    }

    #[test]
    fn a_truncated_or_corrupted_backup_is_rejected() {
        for bytes in [backup().encode(), with_files().encode()] {
            for at in 0..bytes.len() {
                let mut changed = bytes.clone();
                changed[at] ^= 1;
                assert!(Backup::decode(&changed).is_err(), "byte {at}");
                assert!(Backup::decode(&bytes[..at]).is_err(), "length {at}");
            }
        }
    }
}
