//! Reads the decisions of a time, a portion after the other, so that memory holds few of them and other reports go on in between.

use crate::error::AdminError;
use std::collections::VecDeque;
use std::ops::Range;
use store::identity::{Identity, Size};
use store::usage::decisions::{self, SLOT_US, Slot, SlotSize};

/// Entries that are read at once, unless one slot has more.
const PORTION: u64 = 30_000;

/// The slots of a time that have decisions.
#[derive(Clone)]
pub(crate) struct RecordedTime {
    identity: Identity,
    sizes: VecDeque<SlotSize>,
}

impl RecordedTime {
    /// Finds those of requests that came in a time of the wall clock, or in the same ten seconds as its ends.
    pub(crate) async fn of(identity: &Identity, time: Range<u64>) -> Result<Self, AdminError> {
        let numbers = time.start / SLOT_US..time.end.div_ceil(SLOT_US);
        let sizes = identity.report(Size::Page, async |database| Ok(decisions::slot_sizes(&database, numbers).await?));
        Ok(Self { identity: identity.clone(), sizes: sizes.await?.into() })
    }

    /// When the first slot begins that is still to be read.
    pub(crate) fn begins_us(&self) -> Option<u64> {
        self.sizes.front().map(|first| first.number * SLOT_US)
    }

    /// How many entries are still to be read.
    pub(crate) fn entries(&self) -> u64 {
        self.sizes.iter().map(|size| size.entries).sum()
    }

    /// Leaves out the slots that are farthest from a moment until there are so many entries at the most; whether it left any out.
    pub(crate) fn keep_near(&mut self, wall_us: u64, most: u64) -> bool {
        let (number, count) = (wall_us / SLOT_US, self.sizes.len());
        let mut entries = self.entries();
        while entries > most && self.sizes.len() > 1 {
            let far = |size: Option<&SlotSize>| size.map(|size| size.number.abs_diff(number));
            let is_first = far(self.sizes.front()) >= far(self.sizes.back());
            let gone = if is_first { self.sizes.pop_front() } else { self.sizes.pop_back() };
            entries -= gone.map_or(0, |size| size.entries);
        }
        self.sizes.len() < count
    }

    /// The next slots; none at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Slot>>, AdminError> {
        let Some(first) = self.sizes.pop_front() else { return Ok(None) };
        let (mut last, mut entries) = (first.number, first.entries);
        while let Some(next) = self.sizes.pop_front_if(|next| entries + next.entries <= PORTION) {
            (last, entries) = (next.number, entries + next.entries);
        }
        let read = async move |database| Ok(decisions::slots(&database, first.number..last + 1).await?);
        Ok(Some(self.identity.report(Size::NextPage, read).await?))
    }
}
