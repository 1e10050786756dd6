//! A file of all active keys, which is used when no store responds. It contains hashes and restrictions, but no
//! secrets.
//!
//! Shape: `TKKEYS01 | taken u64 | count u32 | count x (length u32, record) | crc32 u32`, little endian, with the
//! records sorted by hash. The file's bytes are held in memory unchanged, with an offset of 4 bytes for each key.

use super::secret::KeyHash;
use base::atomic_file::{AtomicFile, Durability};
use std::fs;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use tenants::policy::Policy;

const MAGIC: &[u8; 8] = b"TKKEYS01";
const HEADER_LEN: usize = 20;
/// The byte range of the API key's hash within an encoded record. It follows the version byte.
const HASH_RANGE: std::ops::Range<usize> = 1..33;

/// A copy of all API keys that were active at one point in time. Lookups fall back to it when Redis and the database
/// are down.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    bytes: Vec<u8>,
    /// The byte offset of each record's length prefix in the snapshot data, sorted by the record's key hash to allow
    /// binary search.
    offsets: Vec<u32>,
    /// The time at which the snapshot was last known to be current, in microseconds since the Unix epoch.
    taken_wall_us: AtomicU64,
}

impl Snapshot {
    /// Loads the snapshot file. Returns `None` if the file does not exist.
    pub(super) fn load(path: &Path) -> io::Result<Option<Self>> {
        let bytes = match fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        Self::parse(bytes).map(Some).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the file is corrupt"))
    }

    fn parse(mut bytes: Vec<u8>) -> Option<Self> {
        let body = bytes.len().checked_sub(4).filter(|body| *body >= HEADER_LEN)?;
        if crc32fast::hash(&bytes[..body]).to_le_bytes() != bytes[body..] || !bytes.starts_with(MAGIC) {
            return None;
        }
        bytes.truncate(body);
        let taken_wall_us = u64::from_le_bytes(*bytes[8..].first_chunk()?).into();
        let count = u32::from_le_bytes(*bytes[16..].first_chunk()?);
        let mut offsets = Vec::with_capacity(count as usize);
        let mut at = HEADER_LEN;
        for _ in 0..count {
            offsets.push(u32::try_from(at).ok()?);
            at = at.checked_add(4 + u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)?;
        }
        let snapshot = Self { bytes, offsets, taken_wall_us };
        let sorted = snapshot.offsets.iter().map(|&at| snapshot.hash_at(at)).is_sorted();
        (at == snapshot.bytes.len() && sorted).then_some(snapshot)
    }

    /// Returns the record of the API key with this hash, or `None` if the snapshot does not contain it.
    pub(super) fn find(&self, hash: &KeyHash) -> Option<Policy> {
        let index = self.offsets.binary_search_by(|&at| self.hash_at(at).cmp(&hash.0[..])).ok()?;
        super::record::decode(hash, self.record_at(self.offsets[index]))
    }

    /// Scans all records, and returns the key hash and the record of the first one that satisfies `predicate`, if any.
    pub(super) fn search(&self, predicate: impl Fn(&Policy) -> bool) -> Option<(KeyHash, Policy)> {
        let read = |&at: &u32| {
            let hash = KeyHash(*self.hash_at(at).first_chunk()?);
            Some((hash, super::record::decode(&hash, self.record_at(at))?))
        };
        self.offsets.iter().filter_map(read).find(|(_, record)| predicate(record))
    }

    /// Returns the number of keys in the snapshot.
    pub(super) fn len(&self) -> usize {
        self.offsets.len()
    }

    /// Returns the time at which the snapshot was taken or last confirmed to be current, in microseconds since the Unix
    /// epoch.
    pub(super) fn taken_wall_us(&self) -> u64 {
        self.taken_wall_us.load(Ordering::Relaxed)
    }

    /// Updates the snapshot's timestamp to `taken_wall_us`, after the caller has verified that no API key changed
    /// before that time.
    pub(super) fn mark_current(&self, taken_wall_us: u64) {
        self.taken_wall_us.store(taken_wall_us, Ordering::Relaxed);
    }

    fn record_at(&self, at: u32) -> &[u8] {
        let rest = self.bytes.get(at as usize..).unwrap_or_default();
        let Some((length, rest)) = rest.split_first_chunk::<4>() else { return &[] };
        rest.get(..u32::from_le_bytes(*length) as usize).unwrap_or_default()
    }

    fn hash_at(&self, at: u32) -> &[u8] {
        self.record_at(at).get(HASH_RANGE).unwrap_or_default()
    }
}

/// A builder for a snapshot.
#[derive(Debug, Default)]
pub(super) struct Builder {
    bytes: Vec<u8>,
    offsets: Vec<u32>,
}

impl Builder {
    /// Adds a key. Keys can be added in any order.
    pub(super) fn add(&mut self, hash: &KeyHash, record: &Policy) {
        let record = super::record::encode(record, hash);
        // Four gigabytes hold about thirty million keys. Any further keys are available only from the stores.
        let (Ok(at), Ok(length)) = (u32::try_from(self.bytes.len()), u32::try_from(record.len())) else { return };
        self.offsets.push(at);
        self.bytes.extend_from_slice(&length.to_le_bytes());
        self.bytes.extend_from_slice(&record);
    }

    /// Atomically replaces the snapshot file at `path`, and returns the new snapshot. A failed write leaves the
    /// previous file intact. This function blocks the thread.
    pub(super) fn write(self, path: &Path, taken_wall_us: u64) -> io::Result<Snapshot> {
        let unsorted = Snapshot { bytes: self.bytes, offsets: self.offsets, ..Snapshot::default() };
        let mut order = unsorted.offsets.clone();
        order.sort_unstable_by_key(|&at| unsorted.hash_at(at));
        let mut bytes = Vec::with_capacity(HEADER_LEN + unsorted.bytes.len() + 4);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&taken_wall_us.to_le_bytes());
        bytes.extend_from_slice(&u32::try_from(order.len()).unwrap_or(u32::MAX).to_le_bytes());
        let mut offsets = Vec::with_capacity(order.len());
        for at in order {
            let record = unsorted.record_at(at);
            offsets.push(u32::try_from(bytes.len()).map_err(io::Error::other)?);
            bytes.extend_from_slice(&u32::try_from(record.len()).unwrap_or(0).to_le_bytes());
            bytes.extend_from_slice(record);
        }
        drop(unsorted);
        let crc = crc32fast::hash(&bytes).to_le_bytes();
        AtomicFile::new(path, Durability::SyncFileAndDirectory)
            .temporary_path(path.with_extension("new"))
            .write_parts(&[&bytes, &crc])?;
        Ok(Snapshot { bytes, offsets, taken_wall_us: taken_wall_us.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::model::KeyId;
    use std::collections::BTreeSet;
    use tenants::limits::Limits;
    use tenants::scopes::Scopes;
    use tenants::tier::Tier;

    fn record(name: &str) -> Policy {
        Policy {
            ancestors: Vec::new(),
            model_quotas: Vec::new(),
            end_users: None,
            mcp_profile: None,
            is_secret_shared: false,
            lacks_access: false,
            allowed_ips: Vec::new(),
            id: KeyId([1; 16]),
            name: name.into(),
            prefix: "tok_12345678".into(),
            tier: Tier::Standard,
            priority: 5,
            ceiling: 5,
            version: 1,
            limits: Limits::default(),
            user: None,
            team: None,
            role: None,
            scopes: Scopes::default(),
            models: Vec::new(),
            models_bounded: false,
            expires_at: None,
        }
    }

    fn written(path: &Path) -> Snapshot {
        let mut builder = Builder::default();
        for n in [3u8, 1, 2] {
            builder.add(&KeyHash([n; 32]), &record(&format!("key {n}")));
        }
        builder.write(path, 7).unwrap()
    }

    #[test]
    fn written_keys_are_found_before_and_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.snapshot");
        assert!(Snapshot::load(&path).unwrap().is_none());
        for snapshot in [written(&path), Snapshot::load(&path).unwrap().unwrap()] {
            assert_eq!((snapshot.len(), snapshot.taken_wall_us()), (3, 7));
            for n in [1u8, 2, 3] {
                assert_eq!(snapshot.find(&KeyHash([n; 32])), Some(record(&format!("key {n}"))));
            }
            assert_eq!(snapshot.find(&KeyHash([4; 32])), None);
        }
    }

    #[test]
    fn snapshots_from_earlier_builds_are_fully_decoded() {
        for stored in support::StorageFixture::all().unwrap() {
            let dir = tempfile::tempdir().unwrap();
            stored.unpack(dir.path()).unwrap();
            let path = dir.path().join("keys.snapshot");
            let read = Snapshot::load(&path).unwrap().unwrap();
            let all = |read: &Snapshot| -> Vec<Policy> {
                let hash = |&at: &u32| KeyHash(*read.hash_at(at).first_chunk().unwrap());
                read.offsets.iter().map(|at| read.find(&hash(at)).unwrap()).collect()
            };
            let mut again = Builder::default();
            for (&at, record) in read.offsets.iter().zip(all(&read)) {
                again.add(&KeyHash(*read.hash_at(at).first_chunk().unwrap()), &record);
            }
            let names: BTreeSet<String> = all(&read).into_iter().map(|record| record.name).collect();
            assert!(["app", "bare", "lent"].iter().all(|name| names.contains(*name)), "{names:?}");
            again.write(&path, read.taken_wall_us()).unwrap();
            assert_eq!(all(&Snapshot::load(&path).unwrap().unwrap()), all(&read));
        }
    }

    #[test]
    fn a_snapshot_of_many_keys_is_loaded_and_has_the_documented_size() {
        let keys = 10_000;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.snapshot");
        let mut builder = Builder::default();
        let record = record("service 0000001");
        for n in 0..keys as u64 {
            let mut hash = [0; 32];
            hash[..8].copy_from_slice(&n.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
            builder.add(&KeyHash(hash), &record);
        }
        let written = builder.write(&path, 1).unwrap();
        let loaded = Snapshot::load(&path).unwrap().unwrap();
        assert_eq!(loaded.len(), keys);
        // Check the size per key that docs/operations/sizing.md states.
        let bytes = written.bytes.len() + 4 * written.offsets.len();
        assert!((90..110).contains(&(bytes / keys)), "{bytes}");
    }

    #[test]
    fn a_file_corrupted_at_any_position_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.snapshot");
        written(&path);
        let bytes = fs::read(&path).unwrap();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(Snapshot::parse(damaged).is_none(), "byte {at}");
            assert!(Snapshot::parse(bytes[..at].to_vec()).is_none(), "cut at {at}");
        }
    }
}
