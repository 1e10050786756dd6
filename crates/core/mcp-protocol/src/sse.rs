//! Writes and reads the server-sent events that carry MCP messages.

/// A comment that keeps an idle stream open.
pub const KEEP_ALIVE: &str = ": keep-alive\n\n";

/// Returns the event that carries one JSON message.
pub fn event(json: &str) -> String {
    // JSON can contain a line break only as whitespace between tokens.
    match memchr::memchr2(b'\n', b'\r', json.as_bytes()) {
        Some(_) => event(&json.replace(['\n', '\r'], " ")),
        None => ["event: message\ndata: ", json, "\n\n"].concat(),
    }
}

/// The size in bytes of the largest line buffer that is reused. A larger one would stay allocated with the stream.
const KEPT_LINE_BYTES_MAX: usize = 16 << 10;

/// The error for an event that exceeds the decoder's size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an event exceeds the size limit")]
pub struct EventTooLarge;

/// Extracts the messages from a stream that arrives in arbitrary chunks. It skips comments, events without data, and
/// events of other types than `message`.
#[derive(Debug)]
pub struct Decoder {
    event_bytes_max: usize,
    line: Vec<u8>,
    data: Vec<u8>,
    is_other_type: bool,
    /// Whether the last byte was a carriage return, which a line feed may follow.
    is_after_return: bool,
}

impl Decoder {
    /// Creates a decoder that buffers at most `event_bytes_max` bytes of one event.
    pub fn new(event_bytes_max: usize) -> Self {
        Self { event_bytes_max, line: Vec::new(), data: Vec::new(), is_other_type: false, is_after_return: false }
    }

    /// Reads from `input` until a message is complete, and returns its data. `input` is advanced past the bytes that
    /// were read. Returns `None` once `input` is empty.
    pub fn read(&mut self, input: &mut &[u8]) -> Result<Option<Vec<u8>>, EventTooLarge> {
        while let Some((&first, rest)) = input.split_first() {
            if std::mem::take(&mut self.is_after_return) && first == b'\n' {
                *input = rest;
                continue;
            }
            let end = memchr::memchr2(b'\n', b'\r', input).unwrap_or(input.len());
            if self.data.len() + self.line.len() + end > self.event_bytes_max {
                return Err(EventTooLarge);
            }
            let (text, rest) = input.split_at(end);
            self.line.extend_from_slice(text);
            *input = rest.get(1..).unwrap_or_default();
            let Some(&terminator) = rest.first() else { break };
            self.is_after_return = terminator == b'\r';
            if let Some(data) = self.end_line() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Returns the size of the incomplete event, in bytes.
    pub fn buffered_bytes(&self) -> usize {
        self.data.len() + self.line.len()
    }

    fn end_line(&mut self) -> Option<Vec<u8>> {
        if self.line.is_empty() {
            let data = std::mem::take(&mut self.data);
            let is_message = !std::mem::take(&mut self.is_other_type) && !data.trim_ascii().is_empty();
            return is_message.then_some(data);
        }
        let line = self.line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.line);
        if let Some(data) = line.strip_prefix(b"data:") {
            if !self.data.is_empty() {
                self.data.push(b'\n');
            }
            self.data.extend_from_slice(data.strip_prefix(b" ").unwrap_or(data));
        } else if let Some(name) = line.strip_prefix(b"event:") {
            self.is_other_type = !matches!(name.trim_ascii(), b"" | b"message");
        }
        self.line.clear();
        self.line.shrink_to(KEPT_LINE_BYTES_MAX);
        None
    }
}
