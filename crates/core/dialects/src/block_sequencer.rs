//! Puts the blocks of an answer one behind the other, whatever order their pieces come in: one is written as it comes, and what comes of others
//! meanwhile waits for its end.

use crate::chat::Event;
use std::collections::VecDeque;

/// Blocks by the upstream's own number for each.
#[derive(Debug, Default)]
pub(crate) struct Lanes {
    open: Option<u64>,
    waiting: VecDeque<Lane>,
}

#[derive(Debug)]
struct Lane {
    key: u64,
    events: Vec<Event>,
    has_ended: bool,
}

impl Lanes {
    /// The block that is written as it comes.
    pub(crate) fn open(&self) -> Option<u64> {
        self.open
    }

    /// Whether blocks wait for the end of the open one.
    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether a block has begun and not ended.
    pub(crate) fn knows(&self, key: u64) -> bool {
        self.open == Some(key) || self.waiting.iter().any(|lane| lane.key == key && !lane.has_ended)
    }

    /// Begins a block.
    pub(crate) fn begin(&mut self, key: u64, first: Event, out: &mut Vec<Event>) {
        if self.open.is_some() {
            self.waiting.push_back(Lane { key, events: vec![first], has_ended: false });
        } else {
            self.open = Some(key);
            out.push(first);
        }
    }

    /// Takes more of a block. More of one that is not known is nobody's.
    pub(crate) fn more(&mut self, key: u64, event: Event, out: &mut Vec<Event>) {
        if self.open == Some(key) {
            out.push(event);
        } else if let Some(lane) = self.waiting.iter_mut().find(|lane| lane.key == key && !lane.has_ended) {
            lane.events.push(event);
        }
    }

    /// Ends a block. After the open one those that waited are written.
    pub(crate) fn end(&mut self, key: u64, out: &mut Vec<Event>) {
        if self.open != Some(key) {
            self.waiting.iter_mut().filter(|lane| lane.key == key).for_each(|lane| lane.has_ended = true);
            return;
        }
        self.open = None;
        while let (None, Some(lane)) = (self.open, self.waiting.pop_front()) {
            out.extend(lane.events);
            self.open = (!lane.has_ended).then_some(lane.key);
        }
    }

    /// Ends every block.
    pub(crate) fn end_all(&mut self, out: &mut Vec<Event>) {
        self.open = None;
        self.waiting.drain(..).for_each(|lane| out.extend(lane.events));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_in_any_order_make_blocks_in_order() {
        let piece = |text: &str| Event::Delta(text.to_owned());
        let (mut lanes, mut out) = (Lanes::default(), Vec::new());
        lanes.begin(0, piece("a"), &mut out);
        lanes.begin(1, piece("b"), &mut out);
        lanes.begin(2, piece("c"), &mut out);
        lanes.more(1, piece("b"), &mut out);
        lanes.end(1, &mut out);
        lanes.more(0, piece("a"), &mut out);
        assert_eq!(out, [piece("a"), piece("a")], "the first is told as it comes");
        lanes.end(0, &mut out);
        assert_eq!((lanes.open(), lanes.has_waiting(), lanes.knows(1)), (Some(2), false, false));
        lanes.more(2, piece("c"), &mut out);
        lanes.more(7, piece("x"), &mut out);
        assert_eq!(out[2..], [piece("b"), piece("b"), piece("c"), piece("c")]);
    }
}
