//! Scans the journal from the node's earlier runs to find attempts without an outcome, and a partially written record
//! (torn write) at the end.

use super::codec::{self, Frame, Record};
use super::record::{CallId, Intent};
use super::segment::{self, JournalError, Position, Reader};
use std::collections::HashMap;
use std::fs::{self, OpenOptions};
use std::path::Path;

/// The result of scanning the journal at startup.
#[derive(Debug, Default)]
pub(super) struct Scan {
    /// The numbers of all of the journal's segment files, in ascending order.
    pub(super) segments: Vec<u64>,
    /// The upstream attempts that have no recorded outcome, each with the number of the journal segment in which its
    /// start was recorded.
    pub(super) open: HashMap<CallId, (UnfinishedCall, u64)>,
    /// The machine's boot ID during the node's previous process, or `None` if the journal does not record one.
    pub(super) last_boot_id: Option<String>,
    /// Whether the journal may be missing records because of a reboot. It is `true` from a reboot until a later process
    /// has finished crash recovery for the attempts made before the reboot.
    pub(super) is_unsettled: bool,
}

/// An attempt that an earlier run of the node did not finish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnfinishedCall {
    /// The attempt's start record, which describes the request and what it reserved.
    pub intent: Intent,
    /// Whether the attempt was recorded after the machine's last reboot. If so, no unsynced data was lost, so the
    /// journal also contains all later attempts of the same process.
    pub same_boot: bool,
}

/// Reads all journal segments, removes a partially written record at the end, and syncs the remaining records to disk.
///
/// `shipped` is the position up to which the journal has been copied to the database. Segments before it may already
/// have been deleted.
pub(super) fn scan(dir: &Path, boot_id: &str, shipped: Position) -> Result<Scan, JournalError> {
    let mut scan = Scan { segments: segment::list(dir)?, ..Scan::default() };
    let segments = scan.segments.clone();
    for pair in segments.windows(2) {
        if pair[1] != pair[0] + 1 && pair[1] > shipped.segment {
            return Err(JournalError::corrupt(&segment::path(dir, pair[0] + 1), 0, "the file is missing"));
        }
    }
    for &number in &segments {
        let is_last = segments.last() == Some(&number);
        if !scan_segment(&mut scan, dir, number, boot_id, is_last)? {
            scan.segments.pop();
        }
    }
    // A killed process has not synced its last writes, and that segment is never written again.
    if let Some(&last) = scan.segments.last() {
        let path = segment::path(dir, last);
        let synced = fs::File::open(&path).and_then(|file| file.sync_all());
        synced.map_err(|source| JournalError::io(&path, source))?;
    }
    Ok(scan)
}

/// Reads the journal segment `number` into `scan`. If it is the last segment, a partially written record at its end is
/// removed. Returns `false` if the segment did not even have a complete header and has been deleted.
fn scan_segment(scan: &mut Scan, dir: &Path, number: u64, boot_id: &str, is_last: bool) -> Result<bool, JournalError> {
    let mut reader = Reader::open(dir, Position { segment: number, offset: 0 })?;
    let length = reader.length()?;
    let mut same_boot = false;
    loop {
        let offset = reader.offset();
        if is_last && !matches!(reader.peek(length)?, Frame::Complete { .. } | Frame::Newer(_)) && offset < length
            || (is_last && length == 0)
        {
            check_torn_write(&reader, length, same_boot)?;
            return truncate(dir, reader.path(), offset, length);
        }
        match reader.next(length)? {
            Some((Record::Header { segment, boot_id: of_segment }, _)) if offset == 0 && segment == number => {
                same_boot = !boot_id.is_empty() && of_segment == boot_id;
                scan.is_unsettled |= !same_boot;
                scan.last_boot_id = Some(of_segment);
            }
            Some((Record::Intent(intent), _)) if offset > 0 => {
                // A run only makes reservations after it has settled the earlier runs.
                scan.is_unsettled &= !same_boot || intent.reservation == 0;
                scan.open.insert(intent.call, (UnfinishedCall { intent, same_boot }, number));
            }
            Some((Record::Settled(intent, _), _)) if offset > 0 => {
                scan.open.remove(&intent.call);
            }
            Some((Record::Void(call), _)) if offset > 0 => {
                scan.open.remove(&call);
            }
            Some((Record::Decision(_) | Record::Log(_), _)) if offset > 0 => {}
            Some(_) => {
                return Err(JournalError::corrupt(
                    reader.path(),
                    offset,
                    "the header is missing or in the wrong place",
                ));
            }
            None => return Ok(true),
        }
    }
}

/// Checks that the invalid data at the reader's position can be explained by a write that a crash interrupted (a torn
/// write), and returns a corruption error otherwise.
///
/// If only the process was killed (`same_boot`), there can be at most one partial record. After a machine failure,
/// unsynced data can contain anything. Invalid data is always corruption if a later record shows that it had been
/// synced to disk.
fn check_torn_write(reader: &Reader, length: u64, same_boot: bool) -> Result<(), JournalError> {
    let offset = reader.offset();
    let bytes = fs::read(reader.path()).map_err(|source| JournalError::io(reader.path(), source))?;
    let rest = &bytes[usize::try_from(offset.min(length)).unwrap_or(0)..];
    if same_boot && codec::decode(rest) != Frame::Incomplete {
        return Err(JournalError::corrupt(reader.path(), offset, "a record in the middle of the file is corrupt"));
    }
    for start in 1..rest.len() {
        if let Frame::Complete { synced, .. } = codec::decode(&rest[start..])
            && (same_boot || synced > offset)
        {
            return Err(JournalError::corrupt(reader.path(), offset, "a corrupt record is followed by valid records"));
        }
    }
    Ok(())
}

fn truncate(dir: &Path, path: &Path, keep: u64, length: u64) -> Result<bool, JournalError> {
    let failed = |source| JournalError::io(path, source);
    tracing::warn!(file = %path.display(), keep, dropped = length - keep, "removed an incomplete record from the end of the usage journal");
    if keep == 0 {
        fs::remove_file(path).map_err(failed)?;
        segment::sync_dir(dir).map_err(failed)?;
        return Ok(false);
    }
    let file = OpenOptions::new().write(true).open(path).map_err(failed)?;
    file.set_len(keep).map_err(failed)?;
    Ok(true)
}
