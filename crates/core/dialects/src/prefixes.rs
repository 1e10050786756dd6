//! Hashes the prefixes of a prompt that an inference engine may have cached.
//!
//! The prefixes are the system prompt, the earlier requests in the conversation, the full prompt, and the first 512,
//! 1,024, 2,048 (and so on) bytes. The fixed lengths detect prompts that start with the same document and end with
//! different questions.

use crate::fields::{JsonNode, elements};
use crate::json;
use crate::request_outline::RequestOutline;
use crate::tokens::TokenSource;
use highway::HighwayHash;
use std::hash::{DefaultHasher, Hasher};

/// The length in bytes of the shortest prompt prefix that is hashed at a fixed position. Further prefixes are hashed at
/// each doubling of this length (1,024 bytes, 2,048 bytes and so on).
const PREFIX_BYTES_MIN: u64 = 512;

/// The number of preceding requests in a conversation whose prompts are hashed as prefixes of the current prompt,
/// because the upstream may have cached them. More than one is needed, because the client may have removed the most
/// recent exchange from the conversation.
const EARLIER_REQUESTS_MAX: usize = 2;

/// The size of the blocks that [`PromptBlocks`] hashes. It is about the shortest prefix that providers cache.
pub const BLOCK_BYTES: usize = 4 << 10;

/// The number of blocks that are hashed at most, which bounds the time that hashing takes.
const BLOCKS_MAX: usize = 1_024;

/// The hashes of a prompt's raw JSON up to the end of each block. They are much cheaper to compute than [`Prefixes`],
/// but match only if the client encodes its prompt in the same way, and only within this process.
#[derive(Debug)]
pub struct PromptBlocks {
    /// The hash of the prompt up to the end of each complete block.
    pub hashes: Vec<u64>,
    /// The size of the whole prompt in bytes.
    pub bytes: usize,
}

impl PromptBlocks {
    /// Hashes a request's tools and prompt in the order in which providers cache them. Only requests with the same
    /// `scope` get the same hashes.
    pub fn from_request(outline: &RequestOutline, body: &[u8], scope: &[&[u8]]) -> Self {
        let (system, turns): (Vec<_>, Vec<_>) =
            outline.prompts(body).partition(|(name, _)| !["messages", "input", "contents"].contains(name));
        let prompts = system.into_iter().chain(turns).map(|(_, raw)| raw.as_bytes());
        let mut hasher = crate::tokens::hasher();
        scope.iter().for_each(|part| hasher.append(part));
        let mut blocks = Self { hashes: Vec::new(), bytes: 0 };
        for mut part in outline.tool_lists(body).chain(prompts) {
            while !part.is_empty() && blocks.hashes.len() < BLOCKS_MAX {
                let (block, rest) = part.split_at(part.len().min(BLOCK_BYTES - blocks.bytes % BLOCK_BYTES));
                hasher.append(block);
                (blocks.bytes, part) = (blocks.bytes + block.len(), rest);
                if blocks.bytes.is_multiple_of(BLOCK_BYTES) {
                    blocks.hashes.push(hasher.clone().finalize64());
                }
            }
            blocks.bytes += part.len();
        }
        blocks
    }
}

/// Hashes of several leading portions of one prompt. They identify the prefixes that an inference engine may have in
/// its prompt cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prefixes {
    /// The `(text length in bytes, hash)` of each prefix, shortest first. The last entry covers the full prompt.
    pub hashes: Vec<(u64, u64)>,
    /// Whether the prompt already contains a model response.
    pub is_continuation: bool,
}

#[derive(Default)]
struct PrefixHasher {
    hasher: DefaultHasher,
    bytes: u64,
    hashes: Vec<(u64, u64)>,
}

impl Prefixes {
    /// Computes the prefix hashes of a request. Parts are hashed in the order in which a model receives them: tools,
    /// instructions, then turns.
    pub fn from_request(outline: &RequestOutline, body: &[u8]) -> Self {
        let mut reader = PrefixHasher::default();
        let list = outline.wire.turns_field();
        let turns = list.and_then(|list| elements(list, outline.member(body, list)?).ok());
        outline.member(body, "tools").into_iter().for_each(|tools| reader.add(tools.as_bytes()));
        let others = outline.prompts(body).filter(|(name, _)| turns.is_none() || Some(*name) != list);
        let (of_list, before): (Vec<_>, Vec<_>) = others.partition(|(name, _)| Some(*name) == list);
        before.into_iter().chain(of_list).for_each(|(_, raw)| reader.add_texts(raw));

        let mut system = None;
        let mut earlier = Vec::new();
        let mut was_answer = false;
        for turn in turns.iter().flatten() {
            let role = role(turn);
            if !["\"system\"", "\"developer\""].contains(&role) {
                system.get_or_insert_with(|| reader.current_prefix());
            }
            let is_answer = ["\"assistant\"", "\"model\"", "\"function_call\"", "\"reasoning\""].contains(&role);
            if is_answer && !was_answer {
                earlier.push(reader.current_prefix());
            }
            was_answer = is_answer;
            reader.add_texts(turn.raw);
        }
        let whole = reader.current_prefix();
        let mut hashes = reader.hashes;
        hashes
            .extend(system.into_iter().chain(earlier.iter().rev().take(EARLIER_REQUESTS_MAX).copied()).chain([whole]));
        hashes.retain(|&(bytes, _)| bytes > 0);
        hashes.sort_unstable();
        hashes.dedup();
        Self { hashes, is_continuation: !earlier.is_empty() }
    }
}

impl PrefixHasher {
    fn current_prefix(&self) -> (u64, u64) {
        (self.bytes, self.hasher.finish())
    }

    fn add_texts(&mut self, raw: &str) {
        json::visit_texts(raw, &mut |piece| {
            if let TokenSource::Text(text) = piece {
                self.add(text.as_bytes());
            }
        });
    }

    fn add(&mut self, mut text: &[u8]) {
        while !text.is_empty() {
            let next = (self.bytes + 1).next_power_of_two().max(PREFIX_BYTES_MIN);
            let (now, rest) = text.split_at(text.len().min(usize::try_from(next - self.bytes).unwrap_or(usize::MAX)));
            self.hasher.write(now);
            self.bytes += now.len() as u64;
            if self.bytes == next {
                self.hashes.push(self.current_prefix());
            }
            text = rest;
        }
    }
}

/// Returns the `role` field of a conversation turn as raw JSON, including the quotes. Falls back to the `type` field,
/// and then to an empty string.
fn role<'a>(turn: &JsonNode<'a>) -> &'a str {
    turn.fields().ok().and_then(|mut fields| fields.take("role").or_else(|| fields.take("type"))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Route, Wire};
    use serde_json::{Value, json};

    fn hash_prefixes(wire: Wire, mut body: Value) -> Prefixes {
        (body["model"], body["max_tokens"]) = ("m".into(), 1.into());
        let body = body.to_string().into_bytes();
        Prefixes::from_request(&crate::parse_outline(&Route::from_wire(wire), &body).unwrap(), &body)
    }

    /// Returns the length in bytes of the longest common prefix.
    fn shared(one: &Prefixes, other: &Prefixes) -> u64 {
        one.hashes.iter().filter(|hash| other.hashes.contains(hash)).map(|(bytes, _)| *bytes).max().unwrap_or(0)
    }

    #[test]
    fn prompts_share_their_system_prompt_their_conversation_or_their_document() {
        let turn = |role: &str, text: &str| json!({"role": role, "content": text});
        let system = "s".repeat(700);
        let chat = |turns: &[Value]| {
            hash_prefixes(Wire::Chat, json!({"messages": ([&[turn("system", &system)], turns].concat())}))
        };
        let first = chat(&[turn("user", "a question")]);
        let turns = [turn("user", "a question"), turn("assistant", "b"), turn("user", "c")];
        assert_eq!(
            (shared(&first, &chat(&turns)), first.is_continuation, chat(&turns).is_continuation),
            (710, false, true)
        );
        assert_eq!(shared(&first, &hash_prefixes(Wire::Anthropic, json!({"messages": turns, "system": system}))), 710);
        assert_eq!(shared(&first, &chat(&[turn("user", "another one")])), 700);

        let about = |question: &str| hash_prefixes(Wire::Responses, json!({"input": "d".repeat(5_000) + question}));
        assert_eq!((shared(&about("who?"), &about("why?")), shared(&about("who?"), &first)), (4_096, 0));
    }
}
