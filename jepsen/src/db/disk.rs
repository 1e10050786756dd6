//! A simulated disk that can fail and lose power. This module controls `shim/disk.c`, which is preloaded into the
//! gateway.
//!
//! A power loss is a kill after which unsynced writes are undone. Each file loses either all of its unsynced writes or
//! the most recent ones. File creations and renames persist, because file systems keep directory operations in order.
//! The boot ID changes after a power loss.

use crate::rng::Rng;
use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const SOURCE: &str = include_str!("../../shim/disk.c");
const HEAD_BYTES: usize = 33;
const CONTROL_BYTES: u64 = 16;

/// A fault to inject into a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// The disk works normally.
    None,
    /// Each sync takes this many extra milliseconds.
    SlowSync(u32),
    /// A sync fails with `EIO`.
    SyncFails,
    /// A write fails with `ENOSPC`.
    Full,
}

/// The simulated disk of one node.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    shim: PathBuf,
    data: PathBuf,
    control: PathBuf,
    undo: PathBuf,
    boot_id: PathBuf,
}

/// Returns the reason why this machine cannot simulate disks, if any.
pub(crate) fn unsupported_reason() -> Option<String> {
    let found = Command::new("cc").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    match found {
        Ok(status) if status.success() && cfg!(target_os = "linux") => None,
        _ => Some("needs Linux and a C compiler named cc".to_owned()),
    }
}

/// Compiles `shim/disk.c`, the `LD_PRELOAD` library that simulates disk faults, into `dir` and returns the library's
/// path. All nodes use the same library.
pub(super) fn build_shim(dir: &Path) -> anyhow::Result<PathBuf> {
    let source = dir.join("disk.c");
    let shim = dir.join("disk.so");
    fs::write(&source, SOURCE)?;
    let built = Command::new("cc").args(["-shared", "-fPIC", "-O1", "-o"]).arg(&shim).arg(&source).status()?;
    ensure!(built.success(), "cc failed to compile the disk shim");
    Ok(shim)
}

impl Disk {
    /// Creates the disk for the node with the given data directory. The disk's control files are stored next to that
    /// directory.
    pub(super) fn new(shim: &Path, data: &Path) -> anyhow::Result<Self> {
        let sibling_path = |ending: &str| data.with_extension(ending);
        let disk = Self {
            shim: shim.to_owned(),
            data: data.to_owned(),
            control: sibling_path("disk"),
            undo: sibling_path("undo"),
            boot_id: sibling_path("boot"),
        };
        fs::write(&disk.control, [0; CONTROL_BYTES as usize])?;
        fs::write(&disk.boot_id, "boot-1\n")?;
        fs::create_dir_all(&disk.undo)?;
        Ok(disk)
    }

    /// Returns the environment variables that make the next gateway process use this simulated disk. Each process gets
    /// its own undo log, which records the writes to revert on a power loss. A log is never reused, because a killed
    /// process can leave it with a truncated last record.
    pub(super) fn env(&self) -> Vec<(String, String)> {
        let undo = self.undo.join(format!("{:06}", self.undo_logs().len()));
        let text = |path: &Path| path.display().to_string();
        [
            ("LD_PRELOAD", text(&self.shim)),
            ("JEPSEN_DISK_DIR", text(&self.data)),
            ("JEPSEN_DISK_CONTROL", text(&self.control)),
            ("JEPSEN_BOOT_ID", text(&self.boot_id)),
            ("JEPSEN_DISK_UNDO", text(&undo)),
        ]
        .map(|(name, value)| (name.to_owned(), value))
        .into()
    }

    /// Injects or clears a disk fault.
    pub(crate) fn set_fault(&self, fault_kind: DiskFault) -> anyhow::Result<()> {
        let (mode, ms) = match fault_kind {
            DiskFault::None => (0_u32, 0),
            DiskFault::SlowSync(ms) => (1, ms),
            DiskFault::SyncFails => (2, 0),
            DiskFault::Full => (3, 0),
        };
        let file = OpenOptions::new().write(true).open(&self.control)?;
        file.write_all_at(&ms.to_ne_bytes(), 4)?;
        Ok(file.write_all_at(&mode.to_ne_bytes(), 0)?)
    }

    /// Returns the number of times that an injected fault has taken effect.
    pub(crate) fn fault_count(&self) -> anyhow::Result<u64> {
        let bytes = fs::read(&self.control)?;
        let count =
            bytes.get(8..16).and_then(|bytes| bytes.try_into().ok()).context("the disk control file is truncated")?;
        Ok(u64::from_ne_bytes(count))
    }

    /// Discards the undo logs, so that all current data counts as durable.
    pub(crate) fn discard_undo_logs(&self) -> anyhow::Result<()> {
        fs::remove_dir_all(&self.undo)?;
        Ok(fs::create_dir_all(&self.undo)?)
    }

    /// Returns the paths of the disk's undo logs, oldest first. There is one log for each gateway process that was
    /// started since the last call to [`Self::discard_undo_logs`].
    fn undo_logs(&self) -> Vec<PathBuf> {
        let mut logs: Vec<PathBuf> =
            fs::read_dir(&self.undo).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
        logs.sort();
        logs
    }

    /// Simulates a power loss and a reboot. Reverts some or all of the unsynced writes at random, and returns the
    /// number of reverted writes. The gateway must not be running.
    pub(crate) fn lose_power(&self, rng: &mut Rng) -> anyhow::Result<usize> {
        let lives: Vec<Vec<UndoRecord>> =
            self.undo_logs().iter().map(|log| Ok(parse_undo_log(&fs::read(log)?))).collect::<std::io::Result<_>>()?;
        let mut files = BTreeMap::new();
        collect_inodes(&self.data, &mut files)?;
        let mut lost = 0;
        for (inode, writes) in unsynced_writes(&lives) {
            let Some(path) = files.get(&inode) else { continue };
            let kept = if rng.one_in(2) { 0 } else { rng.range(0, writes.len() as u64) };
            let kept = usize::try_from(kept).unwrap_or(0);
            let file = OpenOptions::new().write(true).open(path)?;
            for record in writes[kept..].iter().rev() {
                file.write_all_at(&record.data, record.offset)?;
                file.set_len(record.size)?;
                lost += 1;
            }
        }
        self.discard_undo_logs()?;
        fs::write(&self.boot_id, format!("boot-{}\n", rng.range(2, u64::MAX)))?;
        Ok(lost)
    }
}

/// One entry in a simulated disk's undo log, which records writes and syncs so that unsynced writes can be reverted on
/// a simulated power loss. `shim/disk.c` defines the format.
#[derive(Clone, Debug, PartialEq, Eq)]
struct UndoRecord {
    kind: u8,
    inode: u64,
    offset: u64,
    size: u64,
    data: Vec<u8>,
}

/// Parses an undo log. A truncated last record is ignored, because the process was killed before it made that write.
fn parse_undo_log(bytes: &[u8]) -> Vec<UndoRecord> {
    let mut rest = bytes;
    let mut records = Vec::new();
    while let Some((head, tail)) = rest.split_first_chunk::<HEAD_BYTES>() {
        let number = |at: usize| head[at..at + 8].iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        let length = usize::try_from(number(25)).unwrap_or(usize::MAX);
        let Some((data, next)) = tail.split_at_checked(length) else { break };
        let inode = number(1);
        let place = number(9);
        let size = number(17);
        records.push(UndoRecord { kind: head[0], inode, offset: place, size, data: data.to_vec() });
        rest = next;
    }
    records
}

/// Returns the writes that no completed sync has made durable, grouped by inode and in write order. `lives` contains
/// the undo log of each gateway process, oldest first. The logs are passed separately because sync IDs are unique only
/// within one process.
fn unsynced_writes(lives: &[Vec<UndoRecord>]) -> BTreeMap<u64, Vec<&UndoRecord>> {
    let mut open: BTreeMap<u64, Vec<(usize, &UndoRecord)>> = BTreeMap::new();
    let mut started_syncs = BTreeMap::new();
    let records = lives.iter().enumerate().flat_map(|(life, records)| records.iter().map(move |record| (life, record)));
    for (place, (life, record)) in records.enumerate() {
        let writes = open.entry(record.inode).or_default();
        match record.kind {
            b'w' => writes.push((place, record)),
            b'c' => writes.clear(),
            b's' => drop(started_syncs.insert((life, record.offset), place)),
            _ => {
                let from = started_syncs.remove(&(life, record.offset)).unwrap_or(0);
                writes.retain(|(place, _)| *place > from);
            }
        }
    }
    let only = |writes: Vec<(usize, _)>| writes.into_iter().map(|(_, record)| record).collect();
    open.into_iter().map(|(inode, writes)| (inode, only(writes))).collect()
}

fn collect_inodes(dir: &Path, found: &mut BTreeMap<u64, PathBuf>) -> anyhow::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            collect_inodes(&path, found)?;
        } else {
            found.insert(fs::metadata(&path)?.ino(), path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a simulated disk in a temporary directory, or returns `None` if this machine cannot simulate disks.
    fn disk() -> Option<(tempfile::TempDir, Disk)> {
        if unsupported_reason().is_some() {
            return None;
        }
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("n1");
        fs::create_dir(&data).unwrap();
        let disk = Disk::new(&build_shim(dir.path()).unwrap(), &data).unwrap();
        Some((dir, disk))
    }

    fn dd(disk: &Disk, text: &str, flags: &[&str]) -> bool {
        let source = disk.data.with_extension("source");
        fs::write(&source, text).unwrap();
        let mut dd = Command::new("dd");
        dd.arg(format!("if={}", source.display())).arg(format!("of={}", disk.data.join("file").display()));
        dd.args(flags).args(["conv=notrunc", "oflag=append"]).stderr(Stdio::null());
        dd.envs(disk.env()).status().unwrap().success()
    }

    #[test]
    fn synced_data_survives_a_power_loss_and_unsynced_data_may_be_lost() {
        let Some((_dir, disk)) = disk() else { return };
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..16 {
            let _ = fs::remove_file(disk.data.join("file"));
            assert!(dd(&disk, "synced ", &["conv=notrunc,fsync"]));
            assert!(dd(&disk, "one ", &[]) && dd(&disk, "two", &[]));
            disk.lose_power(&mut Rng::from_seed(seed, "power")).unwrap();
            seen.insert(fs::read_to_string(disk.data.join("file")).unwrap());
        }
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), ["synced ", "synced one ", "synced one two"]);
    }

    #[test]
    fn a_log_torn_by_a_kill_hides_no_writes_of_the_next_process() {
        let Some((_dir, disk)) = disk() else { return };
        assert!(dd(&disk, "old ", &[]));
        // The header of a long record whose write never happened.
        let torn = [[b'w'].as_slice(), &[0; 24], &9_999_u64.to_le_bytes(), b"half"].concat();
        fs::write(disk.undo.join("000001"), torn).unwrap();
        assert!(dd(&disk, "synced", &["conv=notrunc,fsync"]));
        disk.lose_power(&mut Rng::from_seed(1, "power")).unwrap();
        assert_eq!(fs::read_to_string(disk.data.join("file")).unwrap(), "old synced");
    }

    #[test]
    fn a_full_disk_fails_writes_and_a_broken_disk_fails_syncs() {
        let Some((_dir, disk)) = disk() else { return };
        disk.set_fault(DiskFault::Full).unwrap();
        assert!(!dd(&disk, "x", &[]));
        disk.set_fault(DiskFault::SyncFails).unwrap();
        assert!(dd(&disk, "x", &[]));
        assert!(!dd(&disk, "x", &["conv=notrunc,fsync"]));
        assert_eq!(disk.fault_count().unwrap(), 2);
        disk.set_fault(DiskFault::None).unwrap();
        assert!(dd(&disk, "x", &["conv=notrunc,fsync"]));
    }
}
