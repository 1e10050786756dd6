//! Stores snapshots as files. Each snapshot is written to a temporary file, which is synced and renamed before its
//! directory is synced.
//!
//! File layout, with sizes in bytes: magic (8), version (4), header length (4), body length (8), CRC-32 of the version,
//! both lengths, the header and the body (4), then the header and the body. Numbers are little-endian. The header
//! describes what the snapshot covers. The body belongs to the state machine, and this module never inspects it.
//!
//! Two snapshots are kept. If the latest snapshot is corrupt, the previous one can be used as long as the log still
//! reaches back to it.

use std::borrow::Cow;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::disk;
use crate::store::record::{self, StoredId, StoredMembersAt};
use crate::types::{LogId, Snapshot, SnapshotMeta};

const MAGIC: &[u8; 8] = b"TKGWSNAP";
const VERSION: u32 = 1;
const FIXED_HEADER_BYTES: usize = 28;
const RETAINED_SNAPSHOTS: usize = 2;

/// The header of a snapshot file: the ID of the last log entry that the snapshot covers, and the cluster membership at
/// that entry.
#[derive(bincode::Encode, bincode::Decode)]
struct Header {
    last: Option<StoredId>,
    members: StoredMembersAt,
}

/// An error from checking the snapshots at startup. The check verifies that a readable snapshot contains everything
/// that was purged from the Raft log, because the state cannot be rebuilt otherwise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnusableSnapshot {
    /// A file system operation failed.
    #[error("{0}")]
    Io(String),
    /// No readable snapshot covers all purged log entries, so the state cannot be rebuilt.
    #[error("the log starts after entry {purged}, and no readable snapshot covers the earlier entries{damage}")]
    Gap {
        /// The index of the last purged entry.
        purged: u64,
        /// A suffix for the error message that lists each unreadable snapshot file and its error. It is empty if all
        /// snapshot files were readable.
        damage: String,
    },
}

/// The directory that contains the snapshots.
#[derive(Debug, Clone)]
pub(crate) struct Snapshots {
    dir: PathBuf,
}

impl Snapshots {
    /// Creates the directory if necessary, and removes temporary files that a crash left behind.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        disk::sync_dir(disk::parent(dir))?;
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "tmp") {
                fs::remove_file(path)?;
            }
        }
        disk::sync_dir(dir)?;
        Ok(Self { dir: dir.to_owned() })
    }

    /// Verifies at startup that the state can be rebuilt. Finds the newest readable snapshot, renaming any newer
    /// unreadable ones to `*.damaged`. Then checks that this snapshot reaches at least `purged`, the last entry that
    /// was purged from the log.
    ///
    /// # Errors
    /// Returns [`UnusableSnapshot`] if the log was purged beyond the last readable snapshot, or if a file system
    /// operation fails.
    pub(crate) fn recover(&self, purged: Option<LogId>) -> Result<(), UnusableSnapshot> {
        let mut damage = String::new();
        let mut reached = None;
        for path in self.newest_first().map_err(|error| UnusableSnapshot::Io(error.to_string()))? {
            match read(&path) {
                Ok(snapshot) => {
                    reached = snapshot.meta.last_log_id;
                    break;
                }
                Err(error) => {
                    tracing::error!(file = %path.display(), %error, "failed to read a snapshot; trying an older one");
                    damage.push_str(&format!("; {} {error}", path.display()));
                    let aside = path.with_extension("damaged");
                    fs::rename(&path, aside).map_err(|error| UnusableSnapshot::Io(error.to_string()))?;
                }
            }
        }
        match purged {
            Some(purged) if reached < Some(purged) => Err(UnusableSnapshot::Gap { purged: purged.index, damage }),
            _ => Ok(()),
        }
    }

    /// Writes a snapshot durably, and removes all but the two latest snapshots.
    ///
    /// # Errors
    /// Returns an error if a file system operation fails. Older snapshots are not removed if the write fails.
    pub(crate) fn write(&self, meta: &SnapshotMeta, body: &[u8]) -> io::Result<()> {
        let parts = encode(meta, body);
        disk::write_atomic(&self.path(meta.last_log_id.as_ref()), &parts.each_ref().map(|part| &**part))?;
        self.prune()
    }

    /// Reads the latest snapshot. Returns `None` if there are no snapshots.
    pub(crate) fn newest(&self) -> io::Result<Option<Snapshot>> {
        self.newest_first()?.first().map(|path| read(path)).transpose()
    }

    /// Returns the last log index that each snapshot covers, newest first.
    pub(crate) fn last_indexes(&self) -> io::Result<Vec<u64>> {
        Ok(self.newest_first()?.iter().filter_map(|path| parse_index(path)).collect())
    }

    /// Reads the snapshot that covers the log up to `index`.
    pub(crate) fn read_at(&self, index: u64) -> io::Result<Snapshot> {
        let path = self.newest_first()?.into_iter().find(|path| parse_index(path) == Some(index));
        read(&path.ok_or_else(|| io::Error::other(format!("the snapshot at index {index} no longer exists")))?)
    }

    /// Returns whether the newest snapshot on disk covers the log up to the same entry as the snapshot that `meta`
    /// describes.
    pub(crate) fn is_newest(&self, meta: &SnapshotMeta) -> io::Result<bool> {
        Ok(self.newest_first()?.first() == Some(&self.path(meta.last_log_id.as_ref())))
    }

    fn path(&self, last: Option<&LogId>) -> PathBuf {
        let (term, index) = last.map_or((0, 0), |id| (id.leader_id.term, id.index));
        self.dir.join(format!("{index:020}-{term:020}.snap"))
    }

    /// Lists the snapshot files, newest first. File names sort by index, and the newest snapshot has the highest index.
    fn newest_first(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "snap") {
                paths.push(path);
            }
        }
        paths.sort_unstable_by(|a, b| b.cmp(a));
        Ok(paths)
    }

    fn prune(&self) -> io::Result<()> {
        self.newest_first()?.iter().skip(RETAINED_SNAPSHOTS).try_for_each(fs::remove_file)
    }
}

fn parse_index(path: &Path) -> Option<u64> {
    path.file_stem()?.to_str()?.split_once('-')?.0.parse().ok()
}

fn read(path: &Path) -> io::Result<Snapshot> {
    let bytes = fs::read(path)?;
    decode(&bytes).map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))
}

/// Encodes a snapshot file as three byte slices, to be written in order: a fixed-size prefix (magic bytes, version,
/// lengths and checksum), the `Header` and `body`.
pub(crate) fn encode<'a>(meta: &SnapshotMeta, body: &'a [u8]) -> [Cow<'a, [u8]>; 3] {
    let last = meta.last_log_id.as_ref();
    let header = Header { last: last.map(StoredId::from), members: (&meta.last_membership).into() };
    let header = record::encode_meta_body(&header);
    let mut fixed = Vec::with_capacity(FIXED_HEADER_BYTES);
    fixed.extend_from_slice(MAGIC);
    fixed.extend_from_slice(&VERSION.to_le_bytes());
    fixed.extend_from_slice(&(header.len() as u32).to_le_bytes());
    fixed.extend_from_slice(&(body.len() as u64).to_le_bytes());
    let crc = checksum(&fixed[MAGIC.len()..], &header, body);
    fixed.extend_from_slice(&crc.to_le_bytes());
    [fixed.into(), header.into(), body.into()]
}

/// Decodes a snapshot file, or returns a description of why it is invalid.
pub(crate) fn decode(bytes: &[u8]) -> Result<Snapshot, String> {
    let (fixed, rest) = bytes.split_first_chunk::<FIXED_HEADER_BYTES>().ok_or("is too short")?;
    let number = |from: usize, to: usize| fixed[from..to].iter().rev().fold(0u64, |sum, b| sum << 8 | u64::from(*b));
    if &fixed[..8] != MAGIC {
        return Err("is not a snapshot".to_owned());
    }
    if number(8, 12) != u64::from(VERSION) {
        return Err(format!("has format version {}, but this release supports version {VERSION}", number(8, 12)));
    }
    let header_bytes = usize::try_from(number(12, 16)).unwrap_or(usize::MAX);
    let (header, body) = rest.split_at_checked(header_bytes).ok_or("is truncated")?;
    if body.len() as u64 != number(16, 24) {
        return Err(format!("has {} bytes instead of the expected {}", body.len(), number(16, 24)));
    }
    if u64::from(checksum(&fixed[8..24], header, body)) != number(24, 28) {
        return Err("does not match its checksum".to_owned());
    }
    let header: Header = record::decode_meta_body(b"header", header).map_err(|error| error.to_string())?;
    let last_membership = header.members.try_into().map_err(|error: record::CorruptRecord| error.to_string())?;
    let meta = SnapshotMeta { last_log_id: header.last.map(LogId::from), last_membership };
    Ok(Snapshot { meta, snapshot: body.to_vec() })
}

fn checksum(fixed: &[u8], header: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(fixed);
    hasher.update(header);
    hasher.update(body);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{StoredMembership, log_id};

    fn meta(index: u64) -> SnapshotMeta {
        SnapshotMeta { last_log_id: Some(log_id(3, index)), last_membership: StoredMembership::default() }
    }

    fn newest_index(snapshots: &Snapshots) -> Option<u64> {
        snapshots.newest().unwrap().map(|snapshot| snapshot.meta.last_log_id.unwrap().index)
    }

    #[test]
    fn a_snapshot_replaces_the_older_ones_only_when_complete() {
        let dir = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(dir.path()).unwrap();
        for index in [5, 10, 15] {
            snapshots.write(&meta(index), &[index as u8; 100]).unwrap();
        }
        assert_eq!(snapshots.newest_first().unwrap().len(), RETAINED_SNAPSHOTS);
        // A crash while writing the next snapshot leaves a temporary file, which must not be treated as a snapshot.
        fs::write(snapshots.path(Some(&log_id(3, 20))).with_extension("tmp"), b"half").unwrap();
        let snapshots = Snapshots::open(dir.path()).unwrap();
        assert_eq!(newest_index(&snapshots), Some(15));
        assert_eq!(snapshots.newest().unwrap().unwrap().snapshot, [15; 100]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), RETAINED_SNAPSHOTS);
    }

    #[test]
    fn a_corrupt_newest_snapshot_falls_back_only_if_the_log_covers_the_gap() {
        let dir = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(dir.path()).unwrap();
        snapshots.write(&meta(5), b"five").unwrap();
        snapshots.write(&meta(10), b"ten").unwrap();
        let path = snapshots.path(Some(&log_id(3, 10)));
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(&path, bytes).unwrap();
        snapshots.recover(Some(log_id(3, 4))).unwrap();
        assert_eq!(newest_index(&snapshots), Some(5));
        assert!(matches!(snapshots.recover(Some(log_id(3, 6))), Err(UnusableSnapshot::Gap { purged: 6, .. })));
    }

    #[test]
    fn a_truncated_snapshot_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(dir.path()).unwrap();
        snapshots.write(&meta(5), b"the state").unwrap();
        let bytes = fs::read(snapshots.path(Some(&log_id(3, 5)))).unwrap();
        for length in 0..bytes.len() {
            assert!(decode(&bytes[..length]).is_err(), "length {length}");
        }
        assert!(decode(&bytes).is_ok());
    }
}
