//! Tracks the disk space that stored responses use on this node, per API key. File sizes are rounded up to whole
//! blocks.

use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use store::disk_share::{bytes_to_free, reserved_bytes};

/// The smallest unit of space that file systems allocate, in bytes. File sizes are rounded up to a multiple of it.
const BLOCK_BYTES: u64 = 4_096;

/// The number of bytes that are read from the start of a response file to find the API key that owns it.
const HEAD_MAX: u64 = 4_096;

/// The ID of the API key or response cache that a stored response belongs to. It is all zeros for responses that were
/// written by older builds, which did not record an owner.
pub(super) type Owner = [u8; 16];

/// A request ID, which is also the file name of the response. IDs increase over time.
pub(super) type ResponseFileId = [u8; 16];

/// The disk usage of the stored responses.
#[derive(Debug)]
pub(super) struct DiskSpace {
    capacity_bytes: u64,
    usage: Mutex<StoredSize>,
}

#[derive(Debug, Default)]
struct StoredSize {
    total: u64,
    owners: HashMap<Owner, OwnedFiles>,
}

#[derive(Debug, Default)]
struct OwnedFiles {
    total: u64,
    /// The disk space that each response uses, in bytes, keyed by request ID and therefore ordered oldest first.
    responses: BTreeMap<ResponseFileId, u64>,
}

impl DiskSpace {
    /// Creates a tracker with a capacity of `capacity_bytes` bytes.
    pub(super) fn new(capacity_bytes: u64) -> Self {
        Self { capacity_bytes, usage: Mutex::default() }
    }

    /// Reserves disk space for a new response, and returns the IDs of the responses that the caller must delete to make
    /// room. The owner's own oldest responses are evicted first, then the oldest overall. Returns `None` if the
    /// response does not fit even after eviction.
    pub(super) fn allocate(&self, owner: Owner, name: ResponseFileId, bytes: u64) -> Option<Vec<ResponseFileId>> {
        let size = bytes.div_ceil(BLOCK_BYTES) * BLOCK_BYTES;
        let mut usage = self.usage.lock();
        let mut removed = Vec::new();
        loop {
            let owner_bytes = usage.owners.get(&owner).map_or(0, |owned| owned.total);
            let evicted_owner = match bytes_to_free(owner_bytes, usage.total, size, self.capacity_bytes)? {
                0 if usage.total + size <= self.capacity_bytes - reserved_bytes(self.capacity_bytes) => break,
                0 => usage.oldest_owner()?,
                _ => owner,
            };
            removed.extend(usage.remove_first(evicted_owner));
        }
        usage.add(owner, name, size);
        Some(removed)
    }

    /// Returns the number of stored responses that belong to `owner` (an API key or a response cache), and the disk
    /// space that they use in bytes.
    pub(super) fn owner_usage(&self, owner: Owner) -> (u64, u64) {
        self.usage.lock().owners.get(&owner).map_or((0, 0), |owned| (owned.responses.len() as u64, owned.total))
    }

    /// Stops tracking the stored responses of `owner` (an API key or a response cache), and returns their file IDs so
    /// that the caller can delete the files.
    pub(super) fn remove_owner(&self, owner: Owner) -> Vec<ResponseFileId> {
        let mut usage = self.usage.lock();
        let owned = usage.owners.remove(&owner).unwrap_or_default();
        usage.total -= owned.total;
        owned.responses.into_keys().collect()
    }

    /// Stops tracking the disk usage of all responses whose request ID is older than the ID `name`.
    pub(super) fn remove_before(&self, name: ResponseFileId) {
        let mut usage = self.usage.lock();
        let usage = &mut *usage;
        usage.owners.retain(|_, owned| {
            let later = owned.responses.split_off(&name);
            let removed: u64 = std::mem::replace(&mut owned.responses, later).values().sum();
            owned.total -= removed;
            usage.total -= removed;
            owned.total > 0
        });
    }

    /// Adds the response files that already exist in `folder` to the tracked disk usage. This function does blocking
    /// I/O.
    pub(super) fn scan(&self, folder: &Path) -> io::Result<()> {
        let Ok(hours) = fs::read_dir(folder) else { return Ok(()) };
        for hour in hours {
            let Ok(files) = fs::read_dir(hour?.path()) else { continue };
            for file in files {
                let file = file?;
                let mut name = ResponseFileId::default();
                let is_response =
                    file.file_name().to_str().is_some_and(|text| hex::decode_to_slice(text, &mut name).is_ok());
                // A file that was deleted during the scan uses no space.
                if let (true, Ok(about)) = (is_response, file.metadata()) {
                    let size = about.len().div_ceil(BLOCK_BYTES) * BLOCK_BYTES;
                    self.usage.lock().add(read_owner(&file.path()).unwrap_or_default(), name, size);
                }
            }
        }
        Ok(())
    }
}

/// Reads the ID of the API key or response cache that owns a stored response from the start of the response's file.
fn read_owner(path: &Path) -> Option<Owner> {
    let mut head = Vec::new();
    File::open(path).ok()?.take(HEAD_MAX).read_to_end(&mut head).ok()?;
    super::parse_owner(&head)
}

impl StoredSize {
    fn add(&mut self, owner: Owner, name: ResponseFileId, size: u64) {
        let owned = self.owners.entry(owner).or_default();
        // A response that was written during the directory scan is added twice.
        if owned.responses.insert(name, size).is_none() {
            owned.total += size;
            self.total += size;
        }
    }

    /// Returns the API key or response cache that owns the oldest stored response, or `None` if no responses are
    /// stored.
    fn oldest_owner(&self) -> Option<Owner> {
        let first = |(owner, owned): (&Owner, &OwnedFiles)| owned.responses.keys().next().map(|name| (*name, *owner));
        self.owners.iter().filter_map(first).min().map(|(_, owner)| owner)
    }

    fn remove_first(&mut self, owner: Owner) -> Option<ResponseFileId> {
        let owned = self.owners.get_mut(&owner)?;
        let (name, size) = owned.responses.pop_first()?;
        owned.total -= size;
        self.total -= size;
        if owned.responses.is_empty() {
            self.owners.remove(&owner);
        }
        Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: u8) -> ResponseFileId {
        let mut name = ResponseFileId::default();
        name[0] = number;
        name
    }

    #[test]
    fn short_responses_count_their_disk_usage_and_the_oldest_are_evicted_first() {
        let room = DiskSpace::new(10 * BLOCK_BYTES);
        let one = [1; 16];
        let two = [2; 16];
        for number in 0..5 {
            assert_eq!(room.allocate(one, name(number), 300), Some(vec![]), "{number}");
        }
        // A single owner can use half of the space.
        assert_eq!(room.allocate(one, name(5), 300), Some(vec![name(0)]));
        assert_eq!(room.allocate(two, name(6), 2 * BLOCK_BYTES), Some(vec![]));
        // With two owners, the second can use a third. Its two-block file is evicted for another two-block file.
        assert_eq!(room.allocate(two, name(7), BLOCK_BYTES + 1), Some(vec![name(6)]));
        assert_eq!(room.allocate(two, name(7), 4 * BLOCK_BYTES), None);
        // Once nine of ten blocks are used, the oldest response overall is evicted for a new owner.
        assert_eq!(room.allocate([3; 16], name(8), 1), Some(vec![]));
        assert_eq!(room.allocate([4; 16], name(9), 1), Some(vec![]));
        assert_eq!(room.allocate([5; 16], name(10), 1), Some(vec![name(1)]));
        room.remove_before(name(7));
        assert_eq!(room.usage.lock().total, 5 * BLOCK_BYTES);
    }
}
