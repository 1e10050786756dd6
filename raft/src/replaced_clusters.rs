//! Clusters that this one took the place of, by a recovery or a restore. Their nodes may come back, and would admit every limit a second
//! time: so they learn that they are over, and end.
//!
//! One file beside the store, a line for each: the cluster's id, and `now` or `silent`.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use crate::disk;

const FILE: &str = "replaced";

/// How sure it is that nobody of a cluster serves any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplacementStatus {
    /// An operator said so, on the disk of one of its nodes.
    Now,
    /// It was restored from a backup, which may be a drill: only if the other one is silent.
    IfSilent,
}

/// The clusters, by their ids. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplacedClusters(Arc<Mutex<BTreeMap<[u8; 16], ReplacementStatus>>>);

impl ReplacedClusters {
    /// Reads the file of a data directory.
    pub(crate) fn read(data_dir: &Path) -> io::Result<Self> {
        let text = match std::fs::read_to_string(data_dir.join(FILE)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(error),
        };
        Ok(Self::parse(&text))
    }

    /// Reads what [`Self::text`] wrote; lines that say nothing are passed over.
    pub(crate) fn parse(text: &str) -> Self {
        let clusters = text.split([',', '\n']).filter_map(|line| {
            let (id, over) = line.trim().split_once(' ')?;
            let over = if over == "now" { ReplacementStatus::Now } else { ReplacementStatus::IfSilent };
            Some((hex::decode(id).ok()?.try_into().ok()?, over))
        });
        Self(Arc::new(Mutex::new(clusters.collect())))
    }

    /// All of them in one line.
    pub(crate) fn text(&self) -> String {
        let word = |over| if over == ReplacementStatus::Now { "now" } else { "silent" };
        let lines = self.all().into_iter().map(|(id, over)| format!("{} {}", hex::encode(id), word(over)));
        lines.collect::<Vec<_>>().join(",")
    }

    pub(crate) fn all(&self) -> Vec<([u8; 16], ReplacementStatus)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().map(|(&id, &over)| (id, over)).collect()
    }

    pub(crate) fn contains(&self, cluster: &[u8; 16]) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains_key(cluster)
    }

    /// Adds clusters, on disk first.
    pub(crate) fn add(&self, data_dir: &Path, more: &[([u8; 16], ReplacementStatus)]) -> io::Result<()> {
        let all = Self(Arc::new(Mutex::new(self.all().into_iter().chain(more.iter().copied()).collect())));
        if all.all() != self.all() {
            jobs::blocking::in_place(|| disk::write_atomic(&data_dir.join(FILE), &[all.text().as_bytes()]))?;
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = all.all().into_iter().collect();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_are_remembered_and_told() {
        let dir = tempfile::tempdir().unwrap();
        let replaced = ReplacedClusters::read(dir.path()).unwrap();
        assert!(replaced.all().is_empty());
        replaced.add(dir.path(), &[([1; 16], ReplacementStatus::Now)]).unwrap();
        replaced.add(dir.path(), &[([2; 16], ReplacementStatus::IfSilent)]).unwrap();
        let expected = [([1; 16], ReplacementStatus::Now), ([2; 16], ReplacementStatus::IfSilent)];
        assert_eq!(replaced.all(), expected);
        assert_eq!(ReplacedClusters::read(dir.path()).unwrap().all(), expected);
        assert_eq!(ReplacedClusters::parse(&replaced.text()).all(), expected);
        assert!(replaced.contains(&[1; 16]) && !replaced.contains(&[3; 16]));
    }
}
