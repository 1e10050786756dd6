//! Removes a provider's reasoning signatures from a request, so that the request can be sent to another account at that
//! provider, which would reject them.

use crate::Wire;
use crate::conversation::{HistoryRemoval, contains_reference};
use crate::fields::{Fields, JsonNode, Members, elements};
use crate::json_writer::{Array, Object, array_text, object_text};
use crate::signatures::PLACEHOLDER_SIGNATURE;

/// The Responses API items that are meaningless without the provider's own records.
const OPAQUE_ITEMS: [&str; 3] = ["\"reasoning\"", "\"web_search_call\"", "\"file_search_call\""];
/// The Responses API items that are valid without an ID. With its ID, such an item is accepted only by the account that
/// created it, and only together with the reasoning that preceded it.
const SELF_CONTAINED_ITEMS: [&str; 5] = [
    "\"message\"",
    "\"function_call\"",
    "\"function_call_output\"",
    "\"custom_tool_call\"",
    "\"custom_tool_call_output\"",
];

/// Removes the reasoning signatures from a request body in the API format `wire`, along with any reasoning blocks that
/// require one. Returns the new body, or `None` if it has no signatures.
///
/// Tool calls are kept. For Gemini, their signatures are replaced with Google's placeholder for a missing signature.
pub fn strip_signatures(wire: Wire, body: &[u8]) -> Option<Vec<u8>> {
    rewrite_turns(wire, body, HistoryRemoval::All, &|array, item| omit_if_type_in(array, item, &["\"reasoning\""]))
}

impl HistoryRemoval {
    /// Removes reasoning signatures from this part of a request body, like [`strip_signatures`]. In a Responses API
    /// request, also removes the references to items that the provider has stored. Returns the new body, or `None` if
    /// there is nothing to remove.
    pub fn apply(self, wire: Wire, body: &[u8]) -> Option<Vec<u8>> {
        rewrite_turns(wire, body, self, &write_without_stored_state)
    }

    /// Returns the number of leading `turns` that the removal applies to.
    fn turn_count(self, wire: Wire, turns: &[JsonNode<'_>]) -> usize {
        let Self::Through(fingerprint) = self else { return turns.len() };
        let Some(last) = turns.iter().rposition(|turn| contains_reference(wire, turn.raw, fingerprint)) else {
            return 0;
        };
        // The items that follow a reasoning item depend on it.
        let is_reasoning = |item: &JsonNode<'_>| has_type_in(item, &["\"reasoning\""]);
        let dependents = turns[last + 1..].iter().take_while(|item| !is_reasoning(item));
        last + 1 + if is_reasoning(&turns[last]) { dependents.count() } else { 0 }
    }
}

/// Rewrites the turns that `removal` applies to. `write_item` copies one Responses API item, and returns whether it
/// changed or omitted the item. Returns `None` if nothing changed.
fn rewrite_turns(
    wire: Wire,
    body: &[u8],
    removal: HistoryRemoval,
    write_item: &dyn Fn(&mut Array<'_>, &JsonNode<'_>) -> bool,
) -> Option<Vec<u8>> {
    let (list, inner) = wire.signature_array_names()?;
    let mut is_changed = false;
    let Members(members) = serde_json::from_slice(body).ok()?;
    let written = rewrite_array_field(&members, list, |array, turns| {
        let (foreign, own) = turns.split_at(removal.turn_count(wire, turns));
        for turn in foreign {
            is_changed |= if inner.is_empty() { write_item(array, turn) } else { write_turn(array, turn, wire, inner) };
        }
        own.iter().for_each(|turn| array.raw(turn.raw));
    });
    is_changed.then(|| written.into_bytes())
}

/// Serializes `members` as a JSON object. The elements of the array field named `list` are rewritten by calling
/// `write`, and all other fields are copied unchanged.
fn rewrite_array_field(
    members: &[(std::borrow::Cow<'_, str>, &str)],
    list: &str,
    mut write: impl FnMut(&mut Array<'_>, &[JsonNode<'_>]),
) -> String {
    object_text(|o: &mut Object<'_>| {
        for (name, raw) in members {
            match elements(list, raw) {
                Ok(all) if name == list => o.raw(list, &array_text(|array| write(array, &all))),
                _ => o.raw(name, raw),
            };
        }
    })
}

/// Copies a turn to `array` without the signatures in its array field `inner`. Gemini parts are kept with the signature
/// removed or replaced, while Anthropic's thinking blocks are omitted entirely. Returns whether the turn was signed.
fn write_turn(array: &mut Array<'_>, turn: &JsonNode<'_>, wire: Wire, inner: &str) -> bool {
    let Ok(Members(members)) = serde_json::from_str::<Members<'_>>(turn.raw) else {
        array.raw(turn.raw);
        return false;
    };
    let mut signed_count = 0;
    let mut part_count = 0;
    let written = rewrite_array_field(&members, inner, |array, parts| {
        part_count += parts.len();
        for part in parts {
            signed_count += usize::from(match wire {
                Wire::Gemini => write_unsigned_gemini(array, part),
                Wire::Converse => omit_converse_reasoning(array, part),
                _ => omit_if_type_in(array, part, &["\"thinking\"", "\"redacted_thinking\""]),
            });
        }
    });
    // Anthropic rejects a message without content.
    if wire == Wire::Gemini || signed_count == 0 || signed_count < part_count {
        array.raw(&written);
    }
    signed_count > 0
}

/// Copies a Converse content block to `array` unless it contains reasoning. Returns whether the block was omitted.
fn omit_converse_reasoning(array: &mut Array<'_>, part: &JsonNode<'_>) -> bool {
    let is_reasoning = Fields::parse("", part.raw).is_ok_and(|mut fields| fields.take("reasoningContent").is_some());
    if !is_reasoning {
        array.raw(part.raw);
    }
    is_reasoning
}

/// Copies `part` to `array` unless its type is one of `types`. Returns whether the part was omitted.
fn omit_if_type_in(array: &mut Array<'_>, part: &JsonNode<'_>, types: &[&str]) -> bool {
    let is_omitted = has_type_in(part, types);
    if !is_omitted {
        array.raw(part.raw);
    }
    is_omitted
}

/// Copies a Responses API item to `array` in a form that any account accepts, if there is one. Returns whether the item
/// was changed or omitted.
fn write_without_stored_state(array: &mut Array<'_>, item: &JsonNode<'_>) -> bool {
    let members = Members::parse(item.raw).map(|Members(members)| members).unwrap_or_default();
    let has = |field: &str| members.iter().any(|(name, _)| name == field);
    if !has("id") || !has("role") && !has_type_in(item, &SELF_CONTAINED_ITEMS) {
        return omit_if_type_in(array, item, &OPAQUE_ITEMS);
    }
    array.object(|o| members.iter().filter(|(name, _)| name != "id").for_each(|(name, raw)| _ = o.raw(name, raw)));
    true
}

fn has_type_in(part: &JsonNode<'_>, types: &[&str]) -> bool {
    Fields::parse("", part.raw)
        .is_ok_and(|mut fields| fields.take("type").is_some_and(|part_type| types.contains(&part_type)))
}

fn write_unsigned_gemini(array: &mut Array<'_>, part: &JsonNode<'_>) -> bool {
    let is_signature = |name: &str| matches!(name, "thoughtSignature" | "thought_signature");
    let Ok(Members(members)) = serde_json::from_str::<Members<'_>>(part.raw) else {
        array.raw(part.raw);
        return false;
    };
    let is_call = members.iter().any(|(name, _)| matches!(&**name, "functionCall" | "function_call"));
    let has_signature = members.iter().any(|(name, _)| is_signature(name));
    array.object(|o| {
        for (name, raw) in &members {
            match is_signature(name) {
                false => _ = o.raw(name, raw),
                true if is_call => _ = o.text(name, PLACEHOLDER_SIGNATURE),
                true => {}
            }
        }
    });
    has_signature
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conversation::RequestReferences;
    use serde_json::{Value, json};

    fn without(wire: Wire, body: &Value) -> Option<Value> {
        strip_signatures(wire, body.to_string().as_bytes()).map(|body| serde_json::from_slice(&body).unwrap())
    }

    #[test]
    fn only_the_history_from_the_earlier_account_is_removed() {
        let reasoning = |id: &str| json!({"type": "reasoning", "id": id, "encrypted_content": format!("gAAAA{id}")});
        let call = |id: &str| json!({"type": "function_call", "id": id, "call_id": "c"});
        let bare_call = json!({"type": "function_call", "call_id": "c"});
        let compaction = json!({"type": "compaction", "id": "cmp_1", "encrypted_content": "gAAAA"});
        let earlier = json!({"input": [reasoning("rs_1")]}).to_string();
        let through = HistoryRemoval::Through(RequestReferences::find(Wire::Responses, earlier.as_bytes()).history[0]);
        let apply = |removal: HistoryRemoval, input: Value| {
            let body = removal.apply(Wire::Responses, json!({"input": input}).to_string().as_bytes())?;
            Some(serde_json::from_slice::<Value>(&body).unwrap()["input"].take())
        };
        let input = json!([compaction, reasoning("rs_1"), call("fc_1"), reasoning("rs_2"), call("fc_2")]);
        let kept = json!([compaction, bare_call, reasoning("rs_2"), call("fc_2")]);
        assert_eq!(apply(through, input.clone()), Some(kept));
        assert_eq!(apply(HistoryRemoval::All, input), Some(json!([compaction, bare_call, bare_call])));
        assert_eq!(apply(through, json!([reasoning("rs_2"), call("fc_2")])), None, "the client has trimmed it");
    }

    #[test]
    fn a_message_with_only_reasoning_is_removed() {
        let user = json!({"role": "user", "content": "a"});
        let reasoning = json!({"role": "assistant", "content": [{"type": "thinking", "signature": "EqQB"}]});
        let body = json!({"messages": [user, reasoning, user]});
        assert_eq!(without(Wire::Anthropic, &body), Some(json!({"messages": [user, user]})));
    }

    #[test]
    fn signed_reasoning_is_removed_and_everything_else_stays() {
        let text = json!({"type": "text", "text": "hm"});
        let reasoning = json!({"type": "thinking", "thinking": "hm", "signature": "EqQB"});
        let said = |parts: Value| json!({"model": "m", "messages": [{"role": "user", "content": "a"}, {"role": "assistant", "content": parts}], "x": 1});
        let hidden = json!({"type": "redacted_thinking", "data": "EqQB"});
        assert_eq!(without(Wire::Anthropic, &said(json!([reasoning, hidden, text]))), Some(said(json!([text]))));
        assert_eq!(without(Wire::Anthropic, &said(json!([text]))), None);

        let call = json!({"type": "function_call", "call_id": "c", "name": "f", "arguments": "{}"});
        let items = json!({"input": [{"type": "reasoning", "summary": [], "encrypted_content": "gAAAA"}, call]});
        assert_eq!(without(Wire::Responses, &items), Some(json!({"input": [call]})));
        assert_eq!(without(Wire::Responses, &json!({"input": "hello"})), None);

        let parts = |text: Value, call: Value| json!({"contents": [{"role": "model", "parts": [text, call]}]});
        let sealed = parts(
            json!({"text": "hm", "thoughtSignature": "c2VhbA=="}),
            json!({"functionCall": {"name": "f"}, "thoughtSignature": "c2VhbA=="}),
        );
        let unsealed = parts(
            json!({"text": "hm"}),
            json!({"functionCall": {"name": "f"}, "thoughtSignature": "skip_thought_signature_validator"}),
        );
        assert_eq!(without(Wire::Gemini, &sealed), Some(unsealed));
    }
}
