//! An incremental scanner for server-sent events.
//!
//! The scanner splits a stream at event boundaries, passes each event's data to an [`EventInspector`], and removes the
//! parts that the inspector discards. Forwarded bytes are not copied unless an event spans several chunks.
//!
//! Lines end with LF or CRLF. Source: WHATWG HTML, 9.2.6 (2026-11). No known upstream ends lines with a lone CR, so a
//! lone CR is treated as data.

use crate::chat::EventAction;
use crate::json_writer::{self, Object};
use bytes::{Bytes, BytesMut};
use std::borrow::Cow;
use std::ops::Range;

/// The size in bytes of the largest buffer that is reused. A larger one would stay allocated until the stream ends.
const KEPT_BUFFER_BYTES_MAX: usize = 64 << 10;
/// A size that most events fit into, so that writing one does not grow its buffer in steps.
const USUAL_EVENT_BYTES: usize = 320;

/// Appends one server-sent event to `out`: an `event:` line if `name` is set, and a `data:` line with `data`.
pub fn write(out: &mut Vec<u8>, name: Option<&str>, data: &str) {
    write_with(out, name, |out| out.extend_from_slice(data.as_bytes()));
}

/// Works like [`write`], but the data is a JSON object whose fields are written by `fields`.
pub(crate) fn write_object(out: &mut Vec<u8>, name: Option<&str>, fields: impl FnOnce(&mut Object<'_>)) {
    write_with(out, name, |out| json_writer::object(out, fields));
}

fn write_with(out: &mut Vec<u8>, name: Option<&str>, data: impl FnOnce(&mut Vec<u8>)) {
    out.reserve(USUAL_EVENT_BYTES);
    if let Some(name) = name {
        out.extend_from_slice(b"event: ");
        out.extend_from_slice(name.as_bytes());
        out.push(b'\n');
    }
    out.extend_from_slice(b"data: ");
    data(out);
    out.extend_from_slice(b"\n\n");
}

/// Returns whether `body` starts with a field or a comment of a server-sent event.
pub fn starts_stream(body: &[u8]) -> bool {
    ["data:", "event:", "id:", "retry:", ":"].iter().any(|field| body.trim_ascii_start().starts_with(field.as_bytes()))
}

/// Returns the data of each event in a buffered stream, by the same rules as [`Scanner`]. The last event does not need
/// a blank line after it.
pub fn data(mut stream: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
    let events = std::iter::from_fn(move || stream.split_off(..first_event_len(stream)?));
    events.filter_map(|event| Some(event_data(event)?.0))
}

/// Works like [`data`], but for text.
pub fn data_text(stream: &str) -> impl Iterator<Item = Cow<'_, str>> {
    events(stream).filter_map(|event| match event_data(event.as_bytes())? {
        (data, Some(at)) => Some(Cow::Borrowed(&event[at..at + data.len()])),
        (data, None) => Some(String::from_utf8_lossy(&data).into_owned().into()),
    })
}

/// Splits a buffered stream into events, each with the blank line that ends it.
pub fn events(mut stream: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let event;
        (event, stream) = stream.split_at(first_event_len(stream.as_bytes())?);
        Some(event)
    })
}

/// Returns the length of the first event in `stream`, or `None` if `stream` is empty.
fn first_event_len(stream: &[u8]) -> Option<usize> {
    let mut start = 0;
    for end in memchr::memchr_iter(b'\n', stream) {
        if matches!(&stream[start..end], b"" | b"\r") {
            return Some(end + 1);
        }
        start = end + 1;
    }
    (!stream.is_empty()).then_some(stream.len())
}

/// The error returned when an event exceeds the size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventTooLarge;

/// A consumer that inspects the data of each event for [`Scanner::push`].
pub trait EventInspector {
    /// Inspects the data of one event and returns whether to forward the event to the client, discard it, or forward it
    /// with a byte range removed.
    fn inspect(&mut self, data: &[u8]) -> EventAction;
    /// Returns whether the end-of-stream marker has been seen. Everything after the marker is ignored.
    fn is_done(&self) -> bool;
}

/// Splits a stream of server-sent events, which arrives in arbitrary chunks, into complete events and passes each to an
/// `EventInspector`.
#[derive(Debug)]
pub struct Scanner {
    /// The buffered bytes of the incomplete event.
    pending: BytesMut,
    /// The offset in `pending` of the first incomplete line.
    line_start: usize,
    event_bytes_max: usize,
}

impl Scanner {
    /// Creates a scanner that rejects events longer than `event_bytes_max`.
    pub fn new(event_bytes_max: usize) -> Self {
        Self { pending: BytesMut::new(), line_start: 0, event_bytes_max }
    }

    /// Processes the next chunk and returns the bytes to forward, which consist only of complete events.
    pub fn push(&mut self, chunk: Bytes, inspector: &mut impl EventInspector) -> Result<Bytes, EventTooLarge> {
        if inspector.is_done() {
            return Ok(Bytes::new());
        }
        if !self.pending.is_empty() {
            self.pending.extend_from_slice(&chunk);
            let scan = scan(&self.pending, self.line_start, self.event_bytes_max, inspector)?;
            let whole = self.pending.split_to(scan.end).freeze();
            if whole.len() > KEPT_BUFFER_BYTES_MAX {
                self.pending = BytesMut::from(&self.pending[..]);
            }
            self.line_start = scan.line_start - scan.end;
            if !inspector.is_done() {
                self.check_size()?;
            }
            return Ok(remove_ranges(whole, &scan.removals));
        }
        let scan = scan(&chunk, 0, self.event_bytes_max, inspector)?;
        if scan.end < chunk.len() && !inspector.is_done() {
            self.pending.extend_from_slice(&chunk[scan.end..]);
            self.line_start = scan.line_start - scan.end;
            self.check_size()?;
        }
        Ok(remove_ranges(chunk.slice(..scan.end), &scan.removals))
    }

    /// Handles the end of the stream. If a final event is still buffered because no blank line followed it, passes that
    /// event to `inspector` and returns the bytes to forward. Otherwise returns empty bytes.
    pub fn finish(&mut self, inspector: &mut impl EventInspector) -> Bytes {
        let rest = self.pending.split().freeze();
        self.line_start = 0;
        if rest.is_empty() || inspector.is_done() {
            return Bytes::new();
        }
        let mut cuts = Vec::new();
        end_event(&rest, 0..rest.len(), inspector, &mut cuts);
        remove_ranges(rest, &cuts)
    }

    /// Returns the size of the incomplete event, in bytes.
    pub fn buffered_bytes(&self) -> usize {
        self.pending.len()
    }

    fn check_size(&self) -> Result<(), EventTooLarge> {
        if self.pending.len() > self.event_bytes_max { Err(EventTooLarge) } else { Ok(()) }
    }
}

struct ScanResult {
    /// The offset just after the last complete event.
    end: usize,
    /// The offset just after the last newline that was scanned, where the next scan resumes.
    line_start: usize,
    /// The byte ranges to remove from the stream before it is forwarded, in ascending order.
    removals: Vec<Range<usize>>,
}

fn scan(
    bytes: &[u8],
    from: usize,
    event_bytes_max: usize,
    inspector: &mut impl EventInspector,
) -> Result<ScanResult, EventTooLarge> {
    let mut scan = ScanResult { end: 0, line_start: from, removals: Vec::new() };
    while let Some(length) = memchr::memchr(b'\n', &bytes[scan.line_start..]) {
        let line = &bytes[scan.line_start..scan.line_start + length];
        let is_blank = line.is_empty() || line == b"\r";
        scan.line_start += length + 1;
        if is_blank {
            if scan.line_start - scan.end > event_bytes_max {
                return Err(EventTooLarge);
            }
            end_event(bytes, scan.end..scan.line_start, inspector, &mut scan.removals);
            scan.end = scan.line_start;
            if inspector.is_done() {
                break;
            }
        }
    }
    Ok(scan)
}

fn end_event(bytes: &[u8], event: Range<usize>, inspector: &mut impl EventInspector, cuts: &mut Vec<Range<usize>>) {
    let Some((data, at)) = event_data(&bytes[event.clone()]) else { return };
    match inspector.inspect(&data) {
        EventAction::Forward => {}
        EventAction::Discard => cuts.push(event),
        EventAction::ForwardWithout(part) => {
            if let Some(at) = at {
                cuts.push(event.start + at + part.start..event.start + at + part.end);
            }
        }
    }
}

/// Returns the contents of the `data:` lines of a server-sent event, joined by newlines, or `None` if it has none. The
/// second value is the offset of the data within `event`, and is set only if there is a single data line.
fn event_data(event: &[u8]) -> Option<(Cow<'_, [u8]>, Option<usize>)> {
    let mut found: Option<(Cow<'_, [u8]>, Option<usize>)> = None;
    let mut start = 0;
    let mut rest = event;
    while !rest.is_empty() {
        let (line, after) = rest.split_at(memchr::memchr(b'\n', rest).map_or(rest.len(), |end| end + 1));
        rest = after;
        if let Some(data) = line.strip_prefix(b"data:") {
            let data = data.strip_suffix(b"\n").unwrap_or(data);
            let data = data.strip_suffix(b"\r").unwrap_or(data);
            let space = usize::from(data.first() == Some(&b' '));
            match &mut found {
                None => found = Some((Cow::Borrowed(&data[space..]), Some(start + 5 + space))),
                Some((all, at)) => {
                    let all = all.to_mut();
                    all.push(b'\n');
                    all.extend_from_slice(&data[space..]);
                    *at = None;
                }
            }
        }
        start += line.len();
    }
    found
}

fn remove_ranges(bytes: Bytes, cuts: &[Range<usize>]) -> Bytes {
    if cuts.is_empty() {
        return bytes;
    }
    let mut out = Vec::with_capacity(bytes.len());
    let mut from = 0;
    for cut in cuts {
        out.extend_from_slice(&bytes[from..cut.start]);
        from = cut.end;
    }
    out.extend_from_slice(&bytes[from..]);
    Bytes::from(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Default)]
    struct Notes {
        data: Vec<String>,
        done: bool,
    }

    impl EventInspector for Notes {
        fn inspect(&mut self, data: &[u8]) -> EventAction {
            let text = String::from_utf8_lossy(data).into_owned();
            self.done |= text == "[DONE]";
            let keep = match text.as_str() {
                "drop" => EventAction::Discard,
                _ => text.find("cut").map_or(EventAction::Forward, |at| EventAction::ForwardWithout(at..at + 3)),
            };
            self.data.push(text);
            keep
        }

        fn is_done(&self) -> bool {
            self.done
        }
    }

    fn run(chunks: &[&[u8]]) -> (Vec<u8>, Vec<String>) {
        let mut scanner = Scanner::new(1 << 20);
        let mut notes = Notes::default();
        let mut out = Vec::new();
        for chunk in chunks {
            out.extend_from_slice(&scanner.push(Bytes::copy_from_slice(chunk), &mut notes).unwrap());
        }
        out.extend_from_slice(&scanner.finish(&mut notes));
        (out, notes.data)
    }

    #[test]
    fn events_are_forwarded_or_dropped_as_directed() {
        let (out, data) =
            run(&[b": hi\n\ndata: a\n\ndata:drop\r\n\r\nevent: x\ndata: xcuty\nid: 1\n\ndata: [DONE]\n\nlate"]);
        assert_eq!(data, ["a", "drop", "xcuty", "[DONE]"]);
        assert_eq!(out, b": hi\n\ndata: a\n\nevent: x\ndata: xy\nid: 1\n\ndata: [DONE]\n\n");
    }

    #[test]
    fn multiple_data_lines_are_joined() {
        let (out, data) = run(&[b"data: a\ndata: b\n\ndata: tail"]);
        assert_eq!(data, ["a\nb", "tail"]);
        assert_eq!(out, b"data: a\ndata: b\n\ndata: tail");
    }

    #[test]
    fn an_unterminated_event_is_bounded() {
        let mut scanner = Scanner::new(10);
        let mut notes = Notes::default();
        assert_eq!(scanner.push(Bytes::from_static(b"data: 123"), &mut notes), Ok(Bytes::new()));
        assert_eq!(scanner.push(Bytes::from_static(b"456"), &mut notes), Err(EventTooLarge));
    }

    #[test]
    fn the_size_limit_does_not_depend_on_chunk_boundaries() {
        for (event, is_accepted) in [(&b"data: 12\n\n"[..], true), (b"data: 123\n\n", false)] {
            for cut in 0..=event.len() {
                let mut scanner = Scanner::new(10);
                let mut push = |part: &'static [u8]| scanner.push(Bytes::from_static(part), &mut Notes::default());
                assert_eq!(push(&event[..cut]).and_then(|_| push(&event[cut..])).is_ok(), is_accepted, "{cut}");
            }
        }
    }

    #[test]
    fn everything_after_the_end_marker_is_ignored() {
        let stream = b"data: [DONE]\n\ndata: late\n\ndata: an event that exceeds the size limit";
        for cut in 0..=stream.len() {
            let mut scanner = Scanner::new(20);
            let mut notes = Notes::default();
            let chunks = [&stream[..cut], &stream[cut..]];
            let forwarded = chunks.map(|chunk| scanner.push(Bytes::from_static(chunk), &mut notes).unwrap());
            assert_eq!(forwarded.concat(), b"data: [DONE]\n\n", "{cut}");
            assert!(scanner.finish(&mut notes).is_empty(), "{cut}");
            assert_eq!(notes.data, ["[DONE]"], "{cut}");
        }
    }

    fn stream() -> impl Strategy<Value = Vec<u8>> {
        let line = prop_oneof![
            "data: ?[a-z{}\"]{0,8}",
            Just("data: drop".into()),
            Just("data:xcut".into()),
            Just("data: [DONE]".into()),
            ": [a-z]*"
        ];
        let end = prop_oneof![Just("\n"), Just("\r\n")];
        let piece =
            prop_oneof![4 => (line, end.clone()).prop_map(|(a, b)| format!("{a}{b}")), 2 => end.prop_map(String::from)];
        prop::collection::vec(piece, 0..24).prop_map(|pieces| pieces.concat().into_bytes())
    }

    proptest! {
        #[test]
        fn a_buffered_stream_has_the_data_that_the_scanner_finds(stream in stream()) {
            let text = String::from_utf8(stream).unwrap().replace("[DONE]", "end");
            prop_assert_eq!(data_text(&text).collect::<Vec<_>>(), run(&[text.as_bytes()]).1);
        }

        #[test]
        fn chunking_changes_nothing(stream in stream(), cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..8)) {
            let mut at: Vec<usize> = cuts.iter().map(|cut| cut.index(stream.len() + 1)).collect();
            at.sort_unstable();
            let mut chunks = Vec::new();
            let mut from = 0;
            for cut in at {
                chunks.push(&stream[from..cut]);
                from = cut;
            }
            chunks.push(&stream[from..]);
            prop_assert_eq!(run(&chunks), run(&[&stream]));
        }
    }
}
