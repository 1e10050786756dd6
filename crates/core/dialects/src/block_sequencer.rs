//! Reorders interleaved content blocks so that they are emitted one after another.
//!
//! The open block is emitted as its chunks arrive. Chunks of other blocks are buffered until the open block ends.

use crate::chat::Event;
use std::collections::VecDeque;

/// The number of stream bytes that a reader accepts while it delays output, so that a block that never ends cannot fill
/// the memory. The longest responses have about half as many.
pub(crate) const DELAYED_BYTES_MAX: usize = 64 << 20;

/// Reorders the events of interleaved content blocks so that blocks are emitted one at a time. One block is open and
/// the others are buffered, each identified by the upstream's block index.
#[derive(Debug, Default)]
pub(crate) struct BlockSequencer {
    open: Option<u64>,
    waiting: VecDeque<BufferedBlock>,
}

#[derive(Debug)]
struct BufferedBlock {
    key: u64,
    events: Vec<Event>,
    has_ended: bool,
}

impl BlockSequencer {
    /// Returns the upstream's index of the content block that is currently being emitted, or `None` if no block is
    /// open.
    pub(crate) fn open_block_index(&self) -> Option<u64> {
        self.open
    }

    /// Returns whether any blocks are waiting for the open block to end.
    pub(crate) fn has_buffered_blocks(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether the content block with the upstream index `key` has started and not yet ended, whether it is
    /// being emitted or buffered.
    pub(crate) fn contains(&self, key: u64) -> bool {
        self.open == Some(key) || self.waiting.iter().any(|block| block.key == key && !block.has_ended)
    }

    /// Starts the content block with the upstream index `key`. Its opening event, `first`, is appended to `out`, or
    /// buffered if another block is still being emitted.
    pub(crate) fn start(&mut self, key: u64, first: Event, out: &mut Vec<Event>) {
        if self.open.is_some() {
            self.waiting.push_back(BufferedBlock { key, events: vec![first], has_ended: false });
        } else {
            self.open = Some(key);
            out.push(first);
        }
    }

    /// Passes on an event of the content block with the upstream index `key`. The event is appended to `out` if that
    /// block is being emitted, buffered if the block is waiting, and dropped if the block is unknown.
    pub(crate) fn push(&mut self, key: u64, event: Event, out: &mut Vec<Event>) {
        if self.open == Some(key) {
            out.push(event);
        } else if let Some(block) = self.waiting.iter_mut().find(|block| block.key == key && !block.has_ended) {
            block.events.push(event);
        }
    }

    /// Ends the content block with the upstream index `key`. If that block was being emitted, the buffered events of
    /// the blocks waiting behind it are appended to `out`, up to and including the first unfinished block.
    pub(crate) fn end(&mut self, key: u64, out: &mut Vec<Event>) {
        if self.open != Some(key) {
            self.waiting.iter_mut().filter(|block| block.key == key).for_each(|block| block.has_ended = true);
            return;
        }
        self.open = None;
        while let (None, Some(block)) = (self.open, self.waiting.pop_front()) {
            out.extend(block.events);
            self.open = (!block.has_ended).then_some(block.key);
        }
    }

    /// Ends all content blocks and appends their buffered events to `out`.
    pub(crate) fn end_all(&mut self, out: &mut Vec<Event>) {
        self.open = None;
        self.waiting.drain(..).for_each(|block| out.extend(block.events));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interleaved_chunks_produce_ordered_blocks() {
        let piece = |text: &str| Event::Delta(text.to_owned());
        let mut lanes = BlockSequencer::default();
        let mut out = Vec::new();
        lanes.start(0, piece("a"), &mut out);
        lanes.start(1, piece("b"), &mut out);
        lanes.start(2, piece("c"), &mut out);
        lanes.push(1, piece("b"), &mut out);
        lanes.end(1, &mut out);
        lanes.push(0, piece("a"), &mut out);
        assert_eq!(out, [piece("a"), piece("a")], "the first is told as it comes");
        lanes.end(0, &mut out);
        assert_eq!((lanes.open_block_index(), lanes.has_buffered_blocks(), lanes.contains(1)), (Some(2), false, false));
        lanes.push(2, piece("c"), &mut out);
        lanes.push(7, piece("x"), &mut out);
        assert_eq!(out[2..], [piece("b"), piece("b"), piece("c"), piece("c")]);
    }
}
