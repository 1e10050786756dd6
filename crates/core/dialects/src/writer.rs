//! Selects the writer of a response or a stream, by API format.

use crate::chat::{Event, Failure, ModelResponse, ResponseMeta};
use crate::{Wire, anthropic, gemini, openai, responses};

/// A serializer that converts format-independent events into a stream in the client's format.
#[derive(Debug)]
pub struct Writer(FormatWriter);

#[derive(Debug)]
enum FormatWriter {
    Chat(openai::reply::Writer),
    Anthropic(anthropic::reply::Writer),
    Gemini(gemini::reply::Writer),
    Responses(responses::reply::Writer),
}

impl Writer {
    /// Creates a writer for `wire` with the response metadata `meta`.
    pub fn new(wire: Wire, meta: ResponseMeta) -> Self {
        Self(match wire {
            Wire::Anthropic => FormatWriter::Anthropic(anthropic::reply::Writer::new(meta)),
            Wire::Gemini => FormatWriter::Gemini(gemini::reply::Writer::new(meta)),
            Wire::Responses => FormatWriter::Responses(responses::reply::Writer::new(meta)),
            _ => FormatWriter::Chat(openai::reply::Writer::new(meta)),
        })
    }

    /// Writes `event` to `out` in the client's format.
    pub fn write_event(&mut self, event: Event, out: &mut Vec<u8>) {
        match &mut self.0 {
            FormatWriter::Chat(writer) => writer.write_event(event, out),
            FormatWriter::Anthropic(writer) => writer.write_event(event, out),
            FormatWriter::Gemini(writer) => writer.write_event(event, out),
            FormatWriter::Responses(writer) => writer.write_event(event, out),
        }
    }

    /// Sets the time at which the response was complete, in seconds since the Unix epoch, for formats that report it.
    pub fn set_completed_at(&mut self, seconds: u64) {
        if let FormatWriter::Responses(writer) = &mut self.0 {
            writer.completed_s = Some(seconds);
        }
    }

    /// Writes the end of the stream.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        match &mut self.0 {
            FormatWriter::Chat(writer) => writer.end(out),
            FormatWriter::Anthropic(writer) => writer.end(out),
            FormatWriter::Gemini(writer) => writer.end(out),
            FormatWriter::Responses(writer) => writer.end(out),
        }
    }

    /// Ends a Responses API stream with an event that reports `failure`. Writes nothing for other formats, which have
    /// no dedicated failure event.
    pub fn fail(&mut self, failure: &Failure, out: &mut Vec<u8>) {
        if let FormatWriter::Responses(writer) = &mut self.0 {
            writer.fail(failure, out);
        }
    }

    /// Ends a stream that is framed as a JSON array (a Gemini option) by writing `error` as the last element. Returns
    /// `false` if the stream is not framed as an array.
    pub fn end_array(&mut self, error: &str, out: &mut Vec<u8>) -> bool {
        if let FormatWriter::Gemini(writer) = &mut self.0 { writer.end_array(error, out) } else { false }
    }

    /// Returns the number of response bytes that the writer has buffered.
    pub fn buffered_bytes(&self) -> usize {
        match &self.0 {
            FormatWriter::Responses(writer) => writer.buffered_bytes(),
            FormatWriter::Gemini(writer) => writer.buffered_bytes(),
            FormatWriter::Chat(writer) => writer.custom_arguments.as_ref().map_or(0, String::len),
            FormatWriter::Anthropic(_) => 0,
        }
    }

    /// Removes and returns the JSON of the complete response object that was written at the end of a Responses API
    /// stream. Returns `None` for other formats, or if the stream has not ended.
    pub fn take_response(&mut self) -> Option<String> {
        if let FormatWriter::Responses(writer) = &mut self.0 { writer.final_response.take() } else { None }
    }
}

/// Serializes a non-streaming response in the given format.
pub fn write_response(wire: Wire, response: &ModelResponse, meta: &ResponseMeta) -> Vec<u8> {
    match wire {
        Wire::Anthropic => anthropic::reply::serialize_response(response, meta),
        Wire::Gemini => gemini::reply::serialize_response(response, meta),
        Wire::Responses => responses::reply::serialize_response(response, meta),
        _ => openai::reply::serialize_response(response, meta),
    }
}
