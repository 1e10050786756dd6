//! Handles the items of a Responses conversation. Prepares a request's items for storage and merges stored items into
//! later requests.

use crate::error::Error;
use crate::fields::{Fields, JsonNode, Members, elements, type_error, type_field};
use crate::json_writer::{Array, Object, array_text, object_text};
use simdutf8::basic::from_utf8;
use std::collections::BTreeMap;

/// Makes a Responses request self-contained by prepending the earlier conversation items `before` to its `input` and
/// removing `previous_response_id`. Returns the new body, in which all other fields are unchanged.
pub fn prepend_history(body: &[u8], before: &[String]) -> Result<String, Error> {
    prepend(body, before, "previous_response_id")
}

/// Like [`prepend_history`], but for the items of a conversation. Removes `conversation` from the request.
pub fn prepend_conversation(body: &[u8], before: &[String]) -> Result<String, Error> {
    prepend(body, before, "conversation")
}

/// Returns the ID in the request's `conversation` field, which is either a string or an object with an `id`.
pub fn conversation_id(body: &[u8]) -> Option<String> {
    // Few requests have this field, and searching costs less than parsing.
    memchr::memmem::find(body, b"\"conversation\"")?;
    let raw = Fields::parse("", body_as_str(body).ok()?).ok()?.take("conversation")?;
    id(raw).or_else(|| crate::json::decode_string(raw))
}

fn prepend(body: &[u8], before: &[String], removed_field: &str) -> Result<String, Error> {
    let text = body_as_str(body)?;
    let Members(members) = serde_json::from_str(text).map_err(|cause| crate::invalid_json_error(&cause))?;
    let mut failed = None;
    let written = object_text(|o| {
        let mut has_input = false;
        for (name, raw) in &members {
            match name.as_ref() {
                name if name == removed_field => {}
                // Drop duplicates, because the last one would override the merged input.
                "input" if has_input => {}
                "input" => {
                    has_input = true;
                    o.array("input", |array| failed = write_input(array, raw, before).err());
                }
                name => _ = o.raw(name, raw),
            }
        }
        if !has_input {
            o.array("input", |array| before.iter().for_each(|item| array.raw(item)));
        }
    });
    failed.map_or(Ok(written), Err)
}

fn write_input(array: &mut Array<'_>, raw: &str, before: &[String]) -> Result<(), Error> {
    before.iter().for_each(|item| array.raw(item));
    if raw.starts_with('"') {
        array.object(|o| _ = o.text("type", "message").text("role", "user").raw("content", raw));
        return Ok(());
    }
    elements("input", raw)?.iter().for_each(|item| array.raw(item.raw));
    Ok(())
}

/// Returns the IDs of the `item_reference` items in a request.
pub fn referenced_ids(body: &[u8]) -> Vec<String> {
    let input = || {
        let raw = Fields::parse("", body_as_str(body)?)?.take("input").unwrap_or("[]");
        elements("input", raw)
    };
    input().unwrap_or_default().iter().filter(|item| is_reference(item)).filter_map(|item| id(item.raw)).collect()
}

fn is_reference(item: &JsonNode<'_>) -> bool {
    type_field(item).as_deref() == Some("item_reference")
}

/// Derives the ID of the response that an output item belongs to from an item `id` that this gateway generated, e.g.
/// `resp_abc` from `msg_abc_0`. Returns `None` if `id` does not have this form.
pub fn response_id_for_item(id: &str) -> Option<String> {
    let (_, rest) = id.split_once('_')?;
    let (seed, _) = rest.rsplit_once('_')?;
    Some(format!("resp_{seed}"))
}

/// Replaces each `item_reference` in a Responses request with the stored item that it refers to, and returns the new
/// body. `known` maps item IDs to the items' JSON.
///
/// # Errors
/// Returns an error if the body or its `input` is malformed, or if the referenced items make the request exceed
/// `bytes_max`.
pub fn resolve_references(body: &[u8], known: &BTreeMap<String, String>, bytes_max: usize) -> Result<String, Error> {
    let mut remaining_bytes = bytes_max.saturating_sub(body.len());
    let Members(members) =
        serde_json::from_str(body_as_str(body)?).map_err(|cause| crate::invalid_json_error(&cause))?;
    let mut failed = None;
    let written = object_text(|o| {
        for (name, raw) in &members {
            if name != "input" {
                o.raw(name, raw);
                continue;
            }
            let input = elements("input", raw).unwrap_or_else(|error| {
                failed = Some(error);
                Vec::new()
            });
            o.array("input", |array| {
                for item in &input {
                    let item_known = id(item.raw).filter(|_| is_reference(item)).and_then(|id| known.get(&id));
                    let Some(left) = remaining_bytes.checked_sub(item_known.map_or(0, String::len)) else {
                        failed = Some(references_too_large(bytes_max));
                        break;
                    };
                    remaining_bytes = left;
                    array.raw(item_known.map_or(item.raw, String::as_str));
                }
            });
        }
    });
    failed.map_or(Ok(written), Err)
}

/// Returns the `input` items of a Responses request as JSON strings, normalized for storing and listing. Each item gets
/// a type and an ID, which is generated from `seed` if missing, and message content becomes an array of parts.
pub fn from_request(body: &[u8], seed: &str) -> Result<Vec<String>, Error> {
    let mut top = Fields::parse("", body_as_str(body)?)?;
    let Some(raw) = top.take("input") else { return Ok(Vec::new()) };
    if raw.starts_with('"') {
        return Ok(vec![object_text(|o| write_message(o, &format!("msg_{seed}_in0"), "\"user\"", raw))]);
    }
    let items = elements("input", raw)?.into_iter().enumerate();
    items.map(|(place, item)| normalize_item(&item.path(), item.raw, &format!("{seed}_in{place}"))).collect()
}

/// Validates the `items` array of a Conversations API request, and normalizes the items like [`from_request`].
///
/// # Errors
/// Returns an error if there are more than `count_max` items, or if an item would make later requests fail.
pub fn from_conversation_request(raw: &str, seed: &str, count_max: usize) -> Result<Vec<String>, Error> {
    let items = elements("items", raw)?;
    if items.len() > count_max {
        let count = items.len();
        let message = format!("`items` has {count} items, but the limit is {count_max}. Add them in several requests.");
        return Err(Error::invalid("items", message));
    }
    let normalize = |(place, item): (usize, &JsonNode<'_>)| {
        check_conversation_item(item)?;
        normalize_item(&item.path(), item.raw, &format!("{seed}_in{place}"))
    };
    items.iter().enumerate().map(normalize).collect()
}

fn check_conversation_item(item: &JsonNode<'_>) -> Result<(), Error> {
    let mut fields = item.fields()?;
    fields.text("id")?;
    match fields.text("type")?.as_deref() {
        None | Some("message") => {
            if !matches!(fields.require_text("role")?.as_str(), "system" | "developer" | "user" | "assistant") {
                return Err(fields.unsupported_role("'system', 'developer', 'user' and 'assistant'"));
            }
            match fields.take("content") {
                Some(content) if content.starts_with(['"', '[']) => Ok(()),
                _ => Err(type_error(&fields.path("content"), "a string or an array")),
            }
        }
        Some("compaction_trigger") => {
            let message = "A `compaction_trigger` item cannot be stored. Send it as the `input` of a response.";
            Err(Error::invalid(item.path(), message))
        }
        Some(_) => Ok(()),
    }
}

pub(super) fn normalize_item(at: &str, raw: &str, seed: &str) -> Result<String, Error> {
    let Members(members) = serde_json::from_str(raw).map_err(|_| type_error(at, "an object"))?;
    let field = |wanted: &str| members.iter().rfind(|(name, _)| name == wanted).map(|(_, raw)| *raw);
    let kind = field("type").unwrap_or("\"message\"");
    // OpenAI accepts an item only if its ID has the prefix that OpenAI uses for that type.
    let start = match kind {
        "\"message\"" => "msg",
        "\"function_call\"" => "fc",
        "\"custom_tool_call\"" => "ctc",
        "\"reasoning\"" => "rs",
        "\"compaction\"" => "cmp",
        _ => "item",
    };
    let id = field("id").filter(|raw| *raw != "null").map_or_else(|| format!("\"{start}_{seed}\""), str::to_owned);
    let role = field("role").unwrap_or_default();
    Ok(object_text(|o| {
        o.raw("id", &id).raw("type", kind);
        if field("status").is_none() && !kind.contains("reference") && !kind.contains("compaction") {
            o.text("status", "completed");
        }
        for (name, raw) in members.iter().filter(|(name, _)| name != "id" && name != "type") {
            match (name.as_ref(), raw.starts_with('"')) {
                ("content", true) => write_content(o, role, raw),
                (name, _) => _ = o.raw(name, raw),
            }
        }
    }))
}

/// Returns the error for a request that would exceed `bytes_max` bytes once its `item_reference` items are replaced by
/// the stored items.
pub fn references_too_large(bytes_max: usize) -> Error {
    let message = format!(
        "The request exceeds the limit of {bytes_max} bytes once each `item_reference` is replaced by its stored item. \
         Reference fewer items."
    );
    Error::invalid("input", message)
}

fn write_message(o: &mut Object<'_>, id: &str, role: &str, text: &str) {
    o.text("id", id).text("type", "message").text("status", "completed").raw("role", role);
    write_content(o, role, text);
}

/// Writes the `content` field of a message as an array with one text part, whose type is `output_text` for the
/// assistant and `input_text` for other roles. `role` and `text` are JSON string literals, including their quotes.
fn write_content(o: &mut Object<'_>, role: &str, text: &str) {
    o.array("content", |content| {
        content.object(|o| {
            if role == "\"assistant\"" {
                o.text("type", "output_text").raw("text", text).array("annotations", |_| {});
            } else {
                o.text("type", "input_text").raw("text", text);
            }
        });
    });
}

/// Returns the raw JSON of each item in the `output` array of a Responses API response.
pub fn from_response(response: &str) -> Result<Vec<String>, Error> {
    let mut top = Fields::parse("", response)?;
    Ok(top.array("output")?.into_iter().map(|item| item.raw.to_owned()).collect())
}

/// Returns the object `response` with the field `name` set to the JSON `value`. Returns `None` if the field already has
/// that value, or if `response` is not an object.
pub fn with_field(response: &[u8], name: &str, value: &str) -> Option<String> {
    let Members(members) = Members::from_body(response)?;
    (!members.iter().any(|(known, raw)| known == name && *raw == value)).then(|| {
        object_text(|o| {
            members.iter().filter(|(known, _)| known != name).for_each(|(known, raw)| _ = o.raw(known, raw));
            o.raw(name, value);
        })
    })
}

/// Joins items into a JSON array.
pub fn join(items: &[String]) -> String {
    array_text(|array| items.iter().for_each(|item| array.raw(item)))
}

/// Splits a JSON array into its items.
pub fn split(array: &str) -> Result<Vec<String>, Error> {
    Ok(elements("input", array)?.into_iter().map(|item| item.raw.to_owned()).collect())
}

/// Returns the `id` field of the JSON object `item`, or `None` if it is missing or not a string.
pub fn id(item: &str) -> Option<String> {
    Fields::parse("", item).ok()?.text("id").ok()?
}

fn body_as_str(body: &[u8]) -> Result<&str, Error> {
    from_utf8(body)
        .map_err(|_| Error::Invalid { message: "The request body is not valid UTF-8.".to_owned(), param: None })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn stored_history_precedes_the_new_input() {
        let before = [r#"{"b":1,"a":2}"#.to_owned()];
        for (body, expected) in [
            (
                r#"{"model":"m","previous_response_id":"r","input":"hi","x":{"z":1,"y":2}}"#,
                r#"{"model":"m","input":[{"b":1,"a":2},{"type":"message","role":"user","content":"hi"}],"x":{"z":1,"y":2}}"#,
            ),
            (r#"{"input":[{"q":1}]}"#, r#"{"input":[{"b":1,"a":2},{"q":1}]}"#),
            (r#"{"model":"m"}"#, r#"{"model":"m","input":[{"b":1,"a":2}]}"#),
        ] {
            assert_eq!(prepend_history(body.as_bytes(), &before).unwrap(), expected);
        }
        assert!(prepend_history(b"{\"input\":7}", &before).is_err());
        assert!(prepend_history(b"\xff", &before).is_err());
    }

    #[test]
    fn an_item_reference_is_replaced_by_its_item() {
        let body = br#"{"model":"m","input":[{"type":"item_reference","id":"msg_ab_0"},{"role":"user","content":"hi"},
            {"type":"item_reference","id":"msg_theirs"}]}"#;
        assert_eq!(referenced_ids(body), ["msg_ab_0", "msg_theirs"]);
        assert_eq!(response_id_for_item("msg_ab_0").as_deref(), Some("resp_ab"));
        assert_eq!(response_id_for_item("msg_theirs"), None);
        let known = BTreeMap::from([("msg_ab_0".to_owned(), r#"{"id":"msg_ab_0","z":1,"a":2}"#.to_owned())]);
        let expected = r#"{"model":"m","input":[{"id":"msg_ab_0","z":1,"a":2},{"role":"user","content":"hi"},{"type":"item_reference","id":"msg_theirs"}]}"#;
        assert_eq!(resolve_references(body, &known, 1_000).unwrap(), expected);
        assert_eq!(resolve_references(body, &known, body.len()), Err(references_too_large(body.len())));
    }

    #[test]
    fn stored_items_have_ids_types_and_parts() {
        let body = json!({"input": [{"role": "user", "content": "hi"}, {"role": "assistant", "content": "ho"},
            {"type": "function_call_output", "call_id": "c", "output": "o", "id": "fco_1", "status": "incomplete"}]});
        let items = from_request(body.to_string().as_bytes(), "s").unwrap();
        let items: Vec<Value> = items.iter().map(|item| serde_json::from_str(item).unwrap()).collect();
        assert_eq!(
            items,
            [
                json!({"id": "msg_s_in0", "type": "message", "status": "completed", "role": "user",
                    "content": [{"type": "input_text", "text": "hi"}]}),
                json!({"id": "msg_s_in1", "type": "message", "status": "completed", "role": "assistant",
                    "content": [{"type": "output_text", "text": "ho", "annotations": []}]}),
                json!({"id": "fco_1", "type": "function_call_output", "status": "incomplete", "call_id": "c",
                    "output": "o"}),
            ]
        );
        let one = from_request(b"{\"input\":\"hi\"}", "s").unwrap();
        assert!(one[0].contains("input_text") && id(&one[0]).as_deref() == Some("msg_s_in0"));
        assert_eq!(split(&join(&one)).unwrap(), one);
    }
}
