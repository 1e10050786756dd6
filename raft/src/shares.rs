//! Stores this node's pool shares on disk. A share is the part of a pool's limits that the node may use while it cannot
//! reach a majority.
//!
//! A node uses only the shares in this file. It therefore never owns more than the ledger has accounted for, regardless
//! of when it stops and restarts.

use base::clock;
use ledger::model::{DegradedMode, PoolId, PoolLimits};
use ledger::state::storage_format;
use ledger::time::BootTime;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::sync::Arc;

const FILE: &str = "shares";
/// The format version of the `shares` file, in which a node saves the part of each pool's limits that it may use while
/// it cannot reach a majority. Files with the previous version, which encodes the limits differently, can still be
/// read.
const VERSION: u8 = 2;

/// The portions of pool limits that are assigned to this node, which it may use on its own while it cannot reach a
/// majority. They are saved on disk so that they survive a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnShares {
    /// The value of the ledger's pool change counter when these shares were saved. It prevents an outdated copy of the
    /// ledger from overwriting newer shares.
    pub pools_version: u64,
    /// The pools for which this node keeps settings on disk: each pool that it may serve while it cannot reach a
    /// majority, and each pool in which it owns a share of the limits.
    pub pools: Vec<OwnPool>,
    /// The operating system's boot ID when the shares were last loaded, used to detect a machine reboot. After a
    /// reboot, earlier requests might still be running at the provider, so this node's concurrency slots stay blocked
    /// until the time `permits_from`.
    boot_id: String,
    permits_from: BootTime,
}

/// A pool's settings as saved on this node's disk, so that the node can serve the pool while it cannot reach a
/// majority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnPool {
    /// The pool's ID.
    pub id: PoolId,
    /// The pool's name.
    pub name: Arc<str>,
    /// The policy for the pool's requests while the node cannot reach a majority of the cluster.
    pub mode: DegradedMode,
    /// The part of the pool's limits that all nodes use jointly through the leader, which excludes the shares that are
    /// assigned to individual nodes.
    pub common: PoolLimits,
    /// The part of the pool's limits that is assigned to this node alone, or `None` if this node has no share.
    pub share: Option<PoolLimits>,
    /// The maximum duration of a request to the pool, in microseconds.
    pub request_us_max: u64,
}

impl OwnShares {
    /// Loads this node's shares of pool limits from `data_dir`. Returns an empty set if none have been saved yet.
    ///
    /// After a machine reboot, the shares' concurrency slots are blocked until all requests from before the reboot must
    /// have ended.
    pub fn load(data_dir: &Path) -> io::Result<Self> {
        Self::load_on_boot(data_dir, &clock::boot_id())
    }

    fn load_on_boot(data_dir: &Path, boot_id: &str) -> io::Result<Self> {
        let path = data_dir.join(FILE);
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::new()),
            Err(error) => return Err(error),
        };
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{} is corrupt", path.display()));
        let mut known = Self::decode(&bytes).ok_or_else(damaged)?;
        // Without a boot ID, any restart may have been a reboot.
        if boot_id.is_empty() || known.boot_id != boot_id {
            let longest = known.pools.iter().map(|pool| pool.request_us_max).max().unwrap_or(0);
            // Add a margin in case the clock runs slightly fast.
            known.permits_from = BootTime(clock::boot_us().saturating_add(longest).saturating_add(longest / 1_000));
            known.boot_id = boot_id.to_owned();
            known.save(data_dir)?;
        }
        Ok(known)
    }

    fn new() -> Self {
        Self { boot_id: clock::boot_id().to_owned(), ..Self::default() }
    }

    /// Returns a copy with the given pools, which reflect the ledger at `pools_version`.
    #[must_use]
    pub fn with_pools(&self, pools_version: u64, pools: Vec<OwnPool>) -> Self {
        Self { pools_version, pools, ..self.clone() }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (&version, rest) = bytes.split_first()?;
        let (sum, body) = rest.split_first_chunk::<4>()?;
        if !(1..=VERSION).contains(&version) || crc32fast::hash(body) != u32::from_le_bytes(*sum) {
            return None;
        }
        let read = || bincode::serde::decode_from_slice(body, bincode::config::standard());
        storage_format::with_format(version, read).ok().map(|(known, _)| known)
    }

    /// Saves the shares to the `shares` file so that they survive a power loss.
    ///
    /// Layout: the version (1 byte), the CRC-32 of the body (4 bytes, little-endian), and the body in bincode.
    ///
    /// # Errors
    /// Returns an error if a file system operation fails. The file is never left partially written.
    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        let write = || bincode::serde::encode_to_vec(self, bincode::config::standard());
        let body = storage_format::with_format(VERSION, write).map_err(io::Error::other)?;
        crate::disk::write_atomic(&data_dir.join(FILE), &[&[VERSION], &crc32fast::hash(&body).to_le_bytes(), &body])
    }

    /// Returns the boot clock time before which this node must not use its own share of each pool's concurrency slots.
    /// After a machine reboot, this time is set far enough ahead that all requests from before the reboot will have
    /// ended.
    pub fn permits_from(&self) -> BootTime {
        self.permits_from
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use support::StorageFixture;

    #[test]
    fn files_from_earlier_builds_are_read_completely() {
        let mut versions = Vec::new();
        for stored in StorageFixture::all().unwrap() {
            let dir = tempfile::tempdir().unwrap();
            stored.unpack(dir.path()).unwrap();
            let bytes = std::fs::read(dir.path().join(FILE)).unwrap();
            let known = OwnShares::decode(&bytes).unwrap();
            assert_eq!(
                known.pools.iter().map(|pool| (&*pool.name, pool.mode)).collect::<Vec<_>>(),
                [("shared", DegradedMode::FairShare)]
            );
            assert!(known.pools[0].share.is_some());
            versions.push(bytes[0]);
            known.save(dir.path()).unwrap();
            assert_eq!(OwnShares::decode(&std::fs::read(dir.path().join(FILE)).unwrap()), Some(known));
        }
        assert_eq!(versions, [1, 2, 2, 2, 2], "the versions that releases write");
    }

    fn shares() -> OwnShares {
        let share = Some(PoolLimits { concurrent: Some(3), ..PoolLimits::default() });
        let mode = DegradedMode::FairShare;
        let common = PoolLimits::default();
        let pool = OwnPool { id: PoolId(2), name: "gpt".into(), mode, common, share, request_us_max: 600_000_000 };
        OwnShares { pools_version: 7, pools: vec![pool], ..OwnShares::new() }
    }

    #[test]
    fn shares_round_trip_and_corruption_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(OwnShares::load(dir.path()).unwrap(), OwnShares::new());
        let limit = ledger::model::BucketLimit { rate: ledger::model::Rate::per_min(9), burst: 9 };
        let mut known = shares();
        known.pools[0].common.output_tokens = Some(limit);
        known.save(dir.path()).unwrap();
        assert_eq!(OwnShares::load(dir.path()).unwrap(), known);
        let bytes = std::fs::read(dir.path().join(FILE)).unwrap();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            std::fs::write(dir.path().join(FILE), damaged).unwrap();
            assert!(OwnShares::load(dir.path()).is_err(), "byte {at}");
        }
    }

    #[test]
    fn after_a_reboot_permits_wait_until_no_earlier_request_can_be_running() {
        let dir = tempfile::tempdir().unwrap();
        OwnShares { boot_id: "before".to_owned(), ..shares() }.save(dir.path()).unwrap();
        let first = OwnShares::load(dir.path()).unwrap();
        assert!(first.permits_from().0 >= clock::boot_us() + 599_000_000);
        assert_eq!(OwnShares::load(dir.path()).unwrap(), first, "a second start on this boot waits no longer");
    }

    #[test]
    fn without_a_boot_id_permits_wait_after_every_restart() {
        let dir = tempfile::tempdir().unwrap();
        OwnShares { boot_id: String::new(), ..shares() }.save(dir.path()).unwrap();
        let loaded = OwnShares::load_on_boot(dir.path(), "").unwrap();
        assert!(loaded.permits_from().0 >= clock::boot_us() + 599_000_000);
    }
}
