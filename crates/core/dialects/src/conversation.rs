//! Identifies a conversation by its first turns, which works because agents and SDKs send the full history with each
//! request. The submodules identify a conversation by the provider-side state that it refers to.

mod references;
mod rejection;
mod state_ids;

pub use model_types::Fingerprint;
pub(crate) use references::contains_reference;
pub use references::{RequestReferences, ResponseReferences};
pub use rejection::StateRejection;
pub use state_ids::{Claim, CreatedState, StateKind, UsedState};

use crate::fields::JsonNode;
use crate::json;
use crate::request_outline::RequestOutline;
use crate::tokens::TokenSource;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Identifies the conversation that a request belongs to by hashes of its opening turns, which clients resend with
/// every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conversation {
    /// The hash of the first user turn. It does not identify the conversation uniquely, because many conversations can
    /// start with the same message.
    pub first_turn_hash: u64,
    /// The hash of the first user turn and the first model response, or `None` if the model has not responded yet.
    pub first_exchange_hash: Option<u64>,
}

/// The part of a conversation from which reasoning signatures and item IDs are removed, because another provider
/// account created them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryRemoval {
    /// The whole conversation.
    All,
    /// The turns up to and including the turn that contains this reference.
    Through(Fingerprint),
}

impl Conversation {
    /// Hashes the opening turns of a request to identify its conversation. An input that is a single text counts as the
    /// first user turn. Returns `None` if the request has no user turn.
    pub fn from_request(outline: &RequestOutline, body: &[u8]) -> Option<Self> {
        let list = outline.wire.turns_field()?;
        let input = outline.member(body, list)?;
        let mut turns = json::iter_elements(input).map(|raw| JsonNode::new(list, raw));
        let first_turn = if input.starts_with('"') { JsonNode::new(list, input) } else { turns.find(is_user_turn)? };
        let mut hash = DefaultHasher::new();
        hash_turn(&first_turn, &mut hash);
        let first_turn_hash = hash.finish();
        let first_exchange_hash = turns.find(|turn| !is_user_turn(turn)).map(|response| {
            hash_turn(&response, &mut hash);
            hash.finish()
        });
        Some(Self { first_turn_hash, first_exchange_hash })
    }
}

fn hash_turn(turn: &JsonNode<'_>, hash: &mut DefaultHasher) {
    json::visit_texts(turn.raw, &mut |piece| {
        if let TokenSource::Text(text) = piece {
            text.hash(hash);
        }
    });
}

/// Returns whether a turn is from the user. Gemini turns may omit the role.
fn is_user_turn(turn: &JsonNode<'_>) -> bool {
    let Ok(mut fields) = turn.fields() else { return false };
    match fields.take("role") {
        Some(role) => role == "\"user\"",
        None => fields.take("parts").is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Route, Wire};
    use serde_json::{Value, json};

    fn identify(wire: Wire, body: &Value) -> Option<Conversation> {
        let mut body = body.clone();
        (body["model"], body["max_tokens"]) = ("m".into(), 1.into());
        let body = body.to_string().into_bytes();
        Conversation::from_request(&crate::parse_outline(&Route::from_wire(wire), &body).unwrap(), &body)
    }

    #[test]
    fn a_conversation_is_identified_by_its_first_turns() {
        let user = |text: &str| json!({"role": "user", "content": text});
        let model = json!({"role": "assistant", "content": "b"});
        let first =
            identify(Wire::Chat, &json!({"messages": [{"role": "system", "content": "s"}, user("a")]})).unwrap();
        let marked =
            json!({"role": "user", "content": [{"type": "text", "text": "a", "cache_control": {"type": "ephemeral"}}]});
        let later = identify(Wire::Anthropic, &json!({"messages": [marked, model, user("c")]})).unwrap();
        let other = identify(Wire::Chat, &json!({"messages": [user("other")]})).unwrap();
        assert_eq!((first.first_exchange_hash, other.first_exchange_hash), (None, None));
        assert_eq!(first.first_turn_hash, later.first_turn_hash);
        assert_ne!(first.first_turn_hash, other.first_turn_hash);
        let another = json!({"messages": [user("a"), {"role": "assistant", "content": "other"}]});
        let another = identify(Wire::Chat, &another).unwrap();
        assert_eq!(
            (another.first_turn_hash, another.first_exchange_hash == later.first_exchange_hash),
            (later.first_turn_hash, false)
        );
        let gemini = json!({"contents": [{"parts": [{"text": "a"}]}, {"role": "model", "parts": [{"text": "b"}]}]});
        assert!(identify(Wire::Gemini, &gemini).unwrap().first_exchange_hash.is_some());
        let agent =
            json!({"input": [user("a"), {"type": "function_call", "call_id": "c", "name": "f", "arguments": "{}"}]});
        assert!(identify(Wire::Responses, &agent).unwrap().first_exchange_hash.is_some());
        assert_eq!(identify(Wire::Responses, &json!({"input": "a"})), Some(first));
    }
}
