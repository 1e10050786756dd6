//! Conversations generated from a seed, which are identical for every router. A user starts the next turn some time
//! after receiving a response.

use crate::chance::Chance;
use ledger::entry::Prefix;

/// The length of a system prompt. Every conversation starts with one of three system prompts.
pub(crate) const SYSTEM_TOKENS: u64 = 1_500;

/// One request in a conversation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) conversation: u64,
    pub(crate) system: u64,
    pub(crate) priority: u8,
    pub(crate) prompt_tokens: u64,
    pub(crate) output_tokens: u64,
    /// The prompt tokens that an earlier request also contained, which is the upper bound for cache hits.
    pub(crate) known_tokens: u64,
    /// The length of the previous turn's prompt, or 0 for the first turn.
    pub(crate) prompt_before: u64,
    /// The user's think time before this request.
    pub(crate) think_us: u64,
}

impl Turn {
    /// Returns the prompt's prefixes as a node reports them: the system prompt, the previous request's prompt, and the
    /// whole prompt.
    pub(crate) fn prefixes(&self) -> Vec<Prefix> {
        let own = |tokens| Prefix { hash: Chance::new(((self.conversation + 1) << 24) + tokens).next(), tokens };
        let before = (self.prompt_before > 0).then(|| own(self.prompt_before));
        [Some(Prefix { hash: self.system, tokens: SYSTEM_TOKENS }), before, Some(own(self.prompt_tokens))]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// Generates the turns of a conversation in reverse order. One conversation in twenty is urgent, and one response in
/// ten is several times longer than the others.
pub(crate) fn conversation(seed: u64, number: u64, output_times: u64) -> Vec<Turn> {
    let mut chance = Chance::new(Chance::new((seed << 32) + number).next());
    let system = chance.between(0, 5).saturating_sub(3);
    let priority = if chance.per_mille(50) { 0 } else { 5 };
    let mut known_tokens = SYSTEM_TOKENS;
    let mut prompt_before = 0;
    let mut turns = Vec::new();
    for _ in 0..chance.between(1, 12) {
        let prompt_tokens = known_tokens + chance.between(50, 1_200);
        let output_tokens = if chance.per_mille(100) { chance.between(600, 2_000) } else { chance.between(20, 500) };
        let output_tokens = output_tokens * output_times;
        let think_us = chance.between(200_000, 4_000_000);
        turns.push(Turn {
            conversation: number,
            system,
            priority,
            prompt_tokens,
            output_tokens,
            known_tokens,
            prompt_before,
            think_us,
        });
        (known_tokens, prompt_before) = (prompt_tokens + output_tokens, prompt_tokens);
    }
    turns.reverse();
    turns
}
