//! Finds input that the provider adds to a request: files, stored conversations and stored prompts. The request's size
//! does not show their cost.

use crate::cost::markers::{Marker, Markers};
use dialects::Wire;
use dialects::json::iter_elements;
use dialects::request_outline::RequestOutline;
use serde_json::Value;

/// The JSON fields that refer to a file that the provider fetches.
const FILE_FIELDS: [&str; 5] = ["file_id", "file_url", "file_uri", "fileUri", "container_upload"];

/// The fields of a message part that contain either inline data or a URL that the provider fetches.
const URL_FIELDS: [&str; 3] = ["file_data", "video_url", "audio_url"];

/// Returns the name of the first request field that makes the provider add input, or `None` if there is no such field.
/// `markers` are the markers in `body`.
pub(crate) fn find(outline: &RequestOutline, body: &[u8], markers: Markers) -> Option<&'static str> {
    let is_set = |name: &&str| outline.members(body, name).any(|raw| raw != "null");
    // In other formats, `prompt` is the prompt itself.
    let stored: &[&str] =
        if outline.wire == Wire::Responses { &["conversation", "prompt"] } else { &["cachedContent", "thread"] };
    if let Some(name) = stored.iter().copied().find(is_set) {
        return Some(name);
    }
    // Few requests have these words outside their text, and searching costs less than parsing.
    if !(markers.contains(Marker::FileField) || markers.contains(Marker::Document) && markers.contains(Marker::Url)) {
        return None;
    }
    // Only objects refer to files. Parsing them one by one builds no tree of the whole prompt or its token IDs.
    let parse =
        |raw: &str| serde_json::from_str(raw).map_or(Some("unreadable message"), |message| file_by_id(&message));
    let in_message = |raw: &str| raw.starts_with('{').then(|| parse(raw)).flatten();
    outline.prompts(body).find_map(|(_, raw)| in_message(raw).or_else(|| iter_elements(raw).find_map(in_message)))
}

/// Searches the message parts in `value` for a reference to a file by ID or URL. Returns the name of the referring
/// field, or `None` if there is no reference. Tool call arguments are not searched.
fn file_by_id(value: &Value) -> Option<&'static str> {
    if let Value::Array(parts) = value {
        return parts.iter().find_map(file_by_id);
    }
    let part = value.as_object()?;
    let kind = part.get("type").and_then(Value::as_str).unwrap_or_default();
    let is_file = matches!(kind, "document" | "image" | "file" | "input_file" | "input_image" | "container_upload");
    let holders = [Some(value), part.get("source"), part.get("file")];
    let mut named =
        holders.into_iter().flatten().flat_map(|holder| FILE_FIELDS.iter().filter(|name| holder[**name].is_string()));
    if let Some(name) = named.next().filter(|_| is_file) {
        return Some(name);
    }
    let is_url = |link: &Value| link.as_str().or(link["url"].as_str()).is_some_and(|link| link.contains("://"));
    let mut linked =
        holders.into_iter().flatten().flat_map(|holder| URL_FIELDS.iter().filter(|name| is_url(&holder[**name])));
    if let Some(name) = linked.next().or((kind == "item_reference").then_some(&"item_reference")) {
        return Some(name);
    }
    if kind == "document" && value["source"]["type"] == "url" {
        return Some("document by url");
    }
    if part.contains_key("fileData") || part.contains_key("file_data") && kind.is_empty() {
        return Some("fileData");
    }
    ["content", "parts", "output"].into_iter().filter_map(|name| part.get(name)).find_map(file_by_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dialects::{Route, Wire};
    use serde_json::json;

    fn found(mut request: Value) -> Option<&'static str> {
        let (wire, prompt) = match &request {
            request if request.get("contents").is_some() => (Wire::Gemini, "contents"),
            request if request.get("input").is_some() => (Wire::Responses, "input"),
            request if request.get("max_tokens").is_some() => (Wire::Anthropic, "messages"),
            _ => (Wire::Chat, "messages"),
        };
        request["model"] = "m".into();
        if request[prompt].as_array().is_none_or(Vec::is_empty) {
            request[prompt] = json!([{}]);
        }
        let body = request.to_string().into_bytes();
        find(&dialects::parse_outline(&Route::from_wire(wire), &body).unwrap(), &body, Markers::find(&body))
    }

    #[test]
    fn files_that_the_provider_reads_are_found() {
        let message = |part: Value| json!({"messages": [{"role": "user", "content": [part]}]});
        for (request, name) in [
            (message(json!({"type": "document", "source": {"type": "file", "file_id": "f"}})), "file_id"),
            (message(json!({"type": "document", "source": {"type": "url", "url": "http://x"}})), "document by url"),
            (message(json!({"type": "file", "file": {"file_id": "f"}})), "file_id"),
            (json!({"input": [{"role": "user", "content": [{"type": "input_file", "file_url": "u"}]}]}), "file_url"),
            (json!({"contents": [{"parts": [{"fileData": {"fileUri": "u"}}]}]}), "fileData"),
            (json!({"max_tokens": 9, "thread": {"type": "continue", "previous_message_id": "m"}}), "thread"),
        ] {
            assert_eq!(found(request.clone()), Some(name), "{request}");
        }
    }

    #[test]
    fn tool_arguments_and_text_are_not_files() {
        let schema = json!({"type": "object", "properties": {"file_id": {"type": "string"}}});
        for request in [
            json!({"tools": [{"name": "web_search", "description": "", "input_schema": schema}]}),
            json!({"tools": [{"type": "function", "function": {"name": "web_search", "parameters": schema}}]}),
            json!({"tools": [{"type": "bash_20250124", "name": "bash"}, {"functionDeclarations": []}]}),
            json!({"messages": [{"role": "assistant", "content": [
                {"type": "tool_use", "name": "read", "input": {"file_id": "f", "type": "file"}}]}]}),
            json!({"messages": [{"role": "user", "content": "see \"file_id\": \"x\" and web_search"}]}),
            json!({"messages": [{"role": "user", "content": [
                {"type": "image_url", "image_url": {"url": "http://x"}}]}]}),
        ] {
            assert_eq!(found(request.clone()), None, "{request}");
        }
    }
}
