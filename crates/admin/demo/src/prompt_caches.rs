//! Simulates the prompts of the sample conversations, and the providers' prompt caches. The gateway's own analysis then
//! finds the misses and their causes.

use crate::incidents::SampleAttempt;
use crate::random::Random;
use crate::traffic::SampleRequest;
use dialects::chat::Usage;
use dialects::prompt_cache::{Position, PromptHashes, Route, Turn};
use gateway_config::prices::Price;
use ledger::model::KeyId;
use std::collections::HashMap;

/// The price of cache writes, as a percentage of the input price.
pub(crate) const WRITE_PERCENT: [u64; 2] = [125, 200];
const LIFETIME_S: u32 = 300;

/// The latest turn of each conversation.
#[derive(Default)]
pub(crate) struct PromptCaches(HashMap<(KeyId, u64), Turn>);

impl PromptCaches {
    /// Returns the next turn of the request's conversation, if it has one, and sets the cached tokens of `usage`.
    pub(crate) fn next_turn(
        &mut self,
        key: KeyId,
        (request, attempt): (&SampleRequest, &SampleAttempt),
        price: &Price,
        usage: &mut Usage,
    ) -> Option<Box<Turn>> {
        let conversation = (key, request.thread.filter(|_| usage.prompt > 0)?);
        let previous = self.0.get(&conversation);
        let prompt = next_prompt(previous, request);
        let names = [request.model.name, attempt.model.name, attempt.target];
        let [requested_model, upstream_model, target] = names.map(|name| Random::new(name).number());
        let route = Route { requested_model, upstream_model, target };
        let cached = previous.filter(|Turn { sent, route: earlier, started_us, .. }| {
            let is_fresh = request.at_us.saturating_sub(*started_us) <= u64::from(LIFETIME_S) * 1_000_000;
            is_fresh && *earlier == route && prompt.prompt_at(sent.end) == sent.prompt_at(sent.end)
        });
        usage.cached = cached.map_or(0, |turn| turn.usage.read_tokens + turn.usage.written.tokens).min(usage.prompt);
        usage.cache_written = usage.prompt - usage.cached;
        let mut turn = Turn {
            started_us: request.at_us,
            client: prompt,
            sent: prompt,
            route,
            pool: attempt.model.name.to_owned(),
            lifetime_s: LIFETIME_S,
            usage: price.turn_usage(usage, WRITE_PERCENT),
            ..Turn::default()
        };
        turn.usage.long_write_nano_usd.take_if(|_| !attempt.model.name.starts_with("claude"));
        self.0.insert(conversation, turn.clone());
        Some(Box::new(turn))
    }
}

/// Appends a message to the previous prompt, and occasionally changes the tools or the system prompt.
fn next_prompt(previous: Option<&Turn>, request: &SampleRequest) -> PromptHashes {
    let mut random = Random::new(("prompt", request.seed));
    let earlier = previous.map(|turn| turn.client).unwrap_or_default();
    PromptHashes {
        tools: if random.chance(5.0) { random.number() } else { earlier.tools },
        system: if random.chance(2.0) { random.number() } else { earlier.system },
        end: Position { history: request.seed, anchor: request.seed },
        previous: previous.map(|_| earlier.end),
        ..earlier
    }
}
