//! What answers take of this node's disk, by the API key that they belong to. A file takes whole blocks, however short it is.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use store::disk_share::{reserve, to_free};

/// What file systems give out at the least.
const BLOCK: u64 = 4_096;

/// What of a file is read for its head.
const HEAD_MAX: u64 = 4_096;

/// An API key's id; zeros for answers of builds that did not note it.
pub(super) type Owner = [u8; 16];

/// The id of a request, which names its answer. Ids grow with time.
pub(super) type Name = [u8; 16];

/// The answers that are on the disk.
#[derive(Debug)]
pub(super) struct DiskSpace {
    most: u64,
    held: Mutex<StoredSize>,
}

#[derive(Debug, Default)]
struct StoredSize {
    total: u64,
    owners: HashMap<Owner, OwnedFiles>,
}

#[derive(Debug, Default)]
struct OwnedFiles {
    total: u64,
    /// What each takes, the oldest first.
    answers: BTreeMap<Name, u64>,
}

impl DiskSpace {
    /// DiskSpace for so many bytes.
    pub(super) fn new(most: u64) -> Self {
        Self { most, held: Mutex::default() }
    }

    fn held(&self) -> MutexGuard<'_, StoredSize> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts an answer of so many bytes, and says which have to go for it: the oldest of its owner, and then the oldest of all. None
    /// when there is no room for it even then.
    pub(super) fn take(&self, owner: Owner, name: Name, bytes: u64) -> Option<Vec<Name>> {
        let size = bytes.div_ceil(BLOCK) * BLOCK;
        let (mut held, mut gone) = (self.held(), Vec::new());
        loop {
            let own = held.owners.get(&owner).map_or(0, |owned| owned.total);
            let whose = match to_free(own, held.total, size, self.most)? {
                0 if held.total + size <= self.most - reserve(self.most) => break,
                0 => held.oldest()?,
                _ => owner,
            };
            gone.extend(held.remove_first(whose));
        }
        held.add(owner, name, size);
        Some(gone)
    }

    /// How many answers an owner has, and what they take.
    pub(super) fn held_by(&self, owner: Owner) -> (u64, u64) {
        self.held().owners.get(&owner).map_or((0, 0), |owned| (owned.answers.len() as u64, owned.total))
    }

    /// Counts none of an owner's any more, and says which they were.
    pub(super) fn forget(&self, owner: Owner) -> Vec<Name> {
        let mut held = self.held();
        let owned = held.owners.remove(&owner).unwrap_or_default();
        held.total -= owned.total;
        owned.answers.into_keys().collect()
    }

    /// Counts no more what requests before this name have left.
    pub(super) fn forget_before(&self, name: Name) {
        let mut held = self.held();
        let held = &mut *held;
        held.owners.retain(|_, owned| {
            let later = owned.answers.split_off(&name);
            let gone: u64 = std::mem::replace(&mut owned.answers, later).values().sum();
            owned.total -= gone;
            held.total -= gone;
            owned.total > 0
        });
    }

    /// Counts what is there from before. Blocks.
    pub(super) fn look(&self, folder: &Path) -> io::Result<()> {
        let Ok(hours) = fs::read_dir(folder) else { return Ok(()) };
        for hour in hours {
            let Ok(files) = fs::read_dir(hour?.path()) else { continue };
            for file in files {
                let file = file?;
                let mut name = Name::default();
                let is_answer =
                    file.file_name().to_str().is_some_and(|text| hex::decode_to_slice(text, &mut name).is_ok());
                // One that is gone meanwhile takes nothing.
                if let (true, Ok(about)) = (is_answer, file.metadata()) {
                    let size = about.len().div_ceil(BLOCK) * BLOCK;
                    self.held().add(owner(&file.path()).unwrap_or_default(), name, size);
                }
            }
        }
        Ok(())
    }
}

/// Whose answer a file holds.
fn owner(path: &Path) -> Option<Owner> {
    let mut head = Vec::new();
    File::open(path).ok()?.take(HEAD_MAX).read_to_end(&mut head).ok()?;
    super::owner_in(&head)
}

impl StoredSize {
    fn add(&mut self, owner: Owner, name: Name, size: u64) {
        let owned = self.owners.entry(owner).or_default();
        // One that was written while the folder was looked through is there twice.
        if owned.answers.insert(name, size).is_none() {
            owned.total += size;
            self.total += size;
        }
    }

    /// Who has the oldest answer.
    fn oldest(&self) -> Option<Owner> {
        let first = |(owner, owned): (&Owner, &OwnedFiles)| owned.answers.keys().next().map(|name| (*name, *owner));
        self.owners.iter().filter_map(first).min().map(|(_, owner)| owner)
    }

    fn remove_first(&mut self, owner: Owner) -> Option<Name> {
        let owned = self.owners.get_mut(&owner)?;
        let (name, size) = owned.answers.pop_first()?;
        owned.total -= size;
        self.total -= size;
        if owned.answers.is_empty() {
            self.owners.remove(&owner);
        }
        Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: u8) -> Name {
        let mut name = Name::default();
        name[0] = number;
        name
    }

    #[test]
    fn short_answers_count_as_what_they_take_and_the_oldest_go_first() {
        let room = DiskSpace::new(10 * BLOCK);
        let (one, two) = ([1; 16], [2; 16]);
        for number in 0..5 {
            assert_eq!(room.take(one, name(number), 300), Some(vec![]), "{number}");
        }
        // Alone it has half.
        assert_eq!(room.take(one, name(5), 300), Some(vec![name(0)]));
        assert_eq!(room.take(two, name(6), 2 * BLOCK), Some(vec![]));
        // Beside another it has a third, and a file of two blocks has to go for one of two.
        assert_eq!(room.take(two, name(7), BLOCK + 1), Some(vec![name(6)]));
        assert_eq!(room.take(two, name(7), 4 * BLOCK), None);
        // Nine of ten are taken: the oldest of all goes for a newcomer.
        assert_eq!(room.take([3; 16], name(8), 1), Some(vec![]));
        assert_eq!(room.take([4; 16], name(9), 1), Some(vec![]));
        assert_eq!(room.take([5; 16], name(10), 1), Some(vec![name(1)]));
        room.forget_before(name(7));
        assert_eq!(room.held().total, 5 * BLOCK);
    }
}
