//! Decides which requests may be served from the response cache and which responses may be stored. Doubtful cases are
//! not cached.

use crate::chat::{Block, Event, EventAction, StopReason};
use crate::fields::Members;
use crate::request_outline::RequestOutline;
use crate::sse::{EventInspector, Scanner};
use crate::{Reader, Wire};
use bytes::Bytes;
use memchr::memmem;

/// The top-level request fields that let a model take actions or read server-side state. A request that uses any of
/// them is not cached.
const STATEFUL_FIELDS: [&str; 14] = [
    "tools",
    "functions",
    "web_search_options",
    "search_parameters",
    "plugins",
    "data_sources",
    "mcp_servers",
    "container",
    "previous_response_id",
    "conversation",
    "thread",
    "cachedContent",
    "cached_content",
    "audio",
];

/// The JSON field names and `type` values, such as `"file_id"`, that refer to external content such as an uploaded
/// file. A request that contains one is not cached. Each entry includes its quotes, so a byte search cannot match
/// message text, in which quotes are escaped.
const EXTERNAL_REFERENCES: [&str; 7] = [
    "\"file_id\"",
    "\"file_url\"",
    "\"file_uri\"",
    "\"fileUri\"",
    "\"item_reference\"",
    "\"container_upload\"",
    "\"uri\"",
];

/// The quoted JSON field names whose value is either a URL or an inline `data:` URL. A request is cacheable only if all
/// such values are inline.
const URL_FIELDS: [&str; 3] = ["\"url\"", "\"image_url\"", "\"image\""];

/// Returns why the response to a request must not be cached, or `None` if it can be cached. The reason is a short code:
/// `"kind"` for an uncacheable endpoint type, `"body"` for invalid JSON, `"file"` for a reference to external content,
/// or the name of a request field such as `"tools"`.
pub fn uncacheable_reason(outline: &RequestOutline, body: &[u8]) -> Option<&'static str> {
    if outline.kind.is_some_and(|kind| !kind.is_cacheable) {
        return Some("kind");
    }
    let Ok(Members(members)) = serde_json::from_slice(body) else { return Some("body") };
    let has = |name: &str| members.iter().any(|(known, raw)| known == name && !matches!(*raw, "null" | "[]" | "false"));
    let of_responses = (outline.wire == Wire::Responses).then_some("prompt");
    let at_top = STATEFUL_FIELDS.into_iter().chain(["store"]).chain(of_responses).find(|name| has(name));
    let is_address = |name: &&str| {
        memmem::find_iter(body, name).any(|at| {
            let value = body[at + name.len()..].trim_ascii_start().strip_prefix(b":").map(<[u8]>::trim_ascii_start);
            value.is_some_and(|value| value.starts_with(b"\"") && !value.starts_with(b"\"data:"))
        })
    };
    let names_file = EXTERNAL_REFERENCES.iter().any(|name| memmem::find(body, name.as_bytes()).is_some());
    let has_tools = outline.tool_lists(body).any(|list| list.contains(&b'{'));
    at_top.or(has_tools.then_some("tools")).or((names_file || URL_FIELDS.iter().any(is_address)).then_some("file"))
}

/// Describes how a response was sent to the client, which is needed to decide whether the response may be cached.
#[derive(Clone, Copy, Debug)]
pub struct SentResponse {
    /// The client's wire format.
    pub wire: Wire,
    /// Whether the response was streamed.
    pub is_stream: bool,
    /// Whether the gateway lowered the output token limit below the client's requested value. If so, a response that
    /// reached the limit is not cached.
    pub is_cap_lowered: bool,
}

impl SentResponse {
    /// Returns whether the response `body` ended normally and may therefore be cached. It must contain no error, tool
    /// call or refusal, and must not have been cut off by a content filter or by an output limit that the gateway
    /// lowered.
    pub fn is_complete(&self, body: &Bytes) -> bool {
        let mut seen = EventCollector { reader: Reader::new(self.wire, ""), events: Vec::new(), is_malformed: false };
        let has_turns = !self.wire.is_embedding();
        if self.is_stream {
            let mut scanner = Scanner::new(usize::MAX);
            seen.is_malformed |= scanner.push(body.clone(), &mut seen).is_err();
            scanner.finish(&mut seen);
        } else if has_turns {
            seen.is_malformed = seen.reader.parse_response(body, &mut seen.events).is_err();
        }
        let is_bad = |event: &Event| match event {
            Event::Failed(_) | Event::Open(Block::Tool { .. } | Block::Refusal) => true,
            Event::Stop(StopReason::End | StopReason::Sequence(_)) => false,
            Event::Stop(StopReason::Length) => self.is_cap_lowered,
            Event::Stop(_) => true,
            _ => false,
        };
        let has_ended = seen.events.iter().any(|event| matches!(event, Event::Stop(_)));
        !body.is_empty() && !seen.is_malformed && !seen.events.iter().any(is_bad) && (has_ended || !has_turns)
    }
}

struct EventCollector {
    reader: Reader,
    events: Vec<Event>,
    is_malformed: bool,
}

impl EventInspector for EventCollector {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        self.is_malformed |= self.reader.parse_event(data, &mut self.events).is_err();
        self.events.retain(|event| !matches!(event, Event::Delta(_)));
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Route;

    #[test]
    fn tools_and_external_references_make_a_request_uncacheable() {
        let image = |url: &str| format!(r#"[{{"type":"image_url","image_url":{{"url":"{url}"}}}}]"#);
        for (content, more, expected) in [
            (r#""see \"url\": \"https://example.com\"""#.to_owned(), "", None),
            (image("data:image/png;base64,AA=="), r#","tools":[],"store":false"#, None),
            (image("https://example.com/a.png"), "", Some("file")),
            (r#"[{"type":"file","file":{"file_id":"f"}}]"#.to_owned(), "", Some("file")),
            ("\"hi\"".to_owned(), r#","tools":[{"type":"function"}]"#, Some("tools")),
            ("\"hi\"".to_owned(), r#","store":true"#, Some("store")),
        ] {
            let body = format!(r#"{{"model":"m","messages":[{{"role":"user","content":{content}}}]{more}}}"#);
            let asked = crate::parse_outline(&Route::from_wire(Wire::Chat), body.as_bytes()).unwrap();
            assert_eq!(uncacheable_reason(&asked, body.as_bytes()), expected, "{body}");
        }
    }

    #[test]
    fn only_a_successfully_finished_response_is_complete() {
        let words = "data: {\"choices\":[{\"index\":0,\"delta\":{\"content\":\"hi\"}}]}\n\n";
        let end = |why: &str| {
            format!("data: {{\"choices\":[{{\"index\":0,\"delta\":{{}},\"finish_reason\":\"{why}\"}}]}}\n\n")
        };
        for (rest, is_shortened, expected) in [
            (end("stop"), true, true),
            (end("length"), false, true),
            (end("length"), true, false),
            (end("content_filter"), false, false),
            ("data: {\"error\":{\"message\":\"melted\"}}\n\n".to_owned(), false, false),
        ] {
            let given = SentResponse { wire: Wire::Chat, is_stream: true, is_cap_lowered: is_shortened };
            assert_eq!(given.is_complete(&format!("{words}{rest}data: [DONE]\n\n").into()), expected, "{rest}");
        }
    }
}
