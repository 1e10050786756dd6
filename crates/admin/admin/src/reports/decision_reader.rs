//! Reads the recorded admission decisions (whether each request was served, delayed or rejected) for a time range in
//! batches. This limits memory use and lets other reports run between batches.

use crate::error::AdminError;
use std::collections::VecDeque;
use std::ops::Range;
use store::identity::{Identity, ReportSize};
use store::usage::request_log::{self, SLOT_US, Slot, SlotSize};

/// The maximum number of admission decision records to read in one batch. Records are stored in ten-second slots, which
/// are never split, so a batch with one large slot can exceed this number.
const BATCH_ENTRIES_MAX: u64 = 30_000;

/// A cursor that reads the recorded admission decisions of a time range in batches. Decisions are stored in ten-second
/// slots, and only slots that contain decisions are read.
#[derive(Clone)]
pub(crate) struct DecisionReader {
    identity: Identity,
    sizes: VecDeque<SlotSize>,
}

impl DecisionReader {
    /// Creates a reader for the decisions about requests that arrived in `time`, in Unix microseconds. Decisions are
    /// stored in ten-second slots, so the range is widened to whole slots.
    pub(crate) async fn open(identity: &Identity, time: Range<u64>) -> Result<Self, AdminError> {
        let numbers = time.start / SLOT_US..time.end.div_ceil(SLOT_US);
        let sizes = identity
            .run_report(ReportSize::Page, async |database| Ok(request_log::slot_sizes(&database, numbers).await?));
        Ok(Self { identity: identity.clone(), sizes: sizes.await?.into() })
    }

    /// Returns the start time of the first unread ten-second slot of decisions, in Unix microseconds, or `None` if all
    /// slots have been read.
    pub(crate) fn start_us(&self) -> Option<u64> {
        self.sizes.front().map(|first| first.number * SLOT_US)
    }

    /// Returns the number of decision records that have not been read yet.
    pub(crate) fn unread_count(&self) -> u64 {
        self.sizes.iter().map(|size| size.entries).sum()
    }

    /// Drops the ten-second slots that are farthest from `wall_us` until at most `entries_max` decision records or a
    /// single slot remain. Returns whether any slot was dropped.
    pub(crate) fn retain_nearest(&mut self, wall_us: u64, entries_max: u64) -> bool {
        let number = wall_us / SLOT_US;
        let count = self.sizes.len();
        let mut entries = self.unread_count();
        while entries > entries_max && self.sizes.len() > 1 {
            let far = |size: Option<&SlotSize>| size.map(|size| size.number.abs_diff(number));
            let is_first = far(self.sizes.front()) >= far(self.sizes.back());
            let dropped = if is_first { self.sizes.pop_front() } else { self.sizes.pop_back() };
            entries -= dropped.map_or(0, |size| size.entries);
        }
        self.sizes.len() < count
    }

    /// Reads the next batch of decision records, grouped into ten-second slots. Returns `None` when the whole time
    /// range has been read.
    pub(crate) async fn next_batch(&mut self) -> Result<Option<Vec<Slot>>, AdminError> {
        let Some(first) = self.sizes.pop_front() else { return Ok(None) };
        let mut last = first.number;
        let mut entries = first.entries;
        while let Some(next) = self.sizes.pop_front_if(|next| entries + next.entries <= BATCH_ENTRIES_MAX) {
            (last, entries) = (next.number, entries + next.entries);
        }
        let read = async move |database| Ok(request_log::slots(&database, first.number..last + 1).await?);
        Ok(Some(self.identity.run_report(ReportSize::NextPage, read).await?))
    }
}
