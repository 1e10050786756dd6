//! Conversations from a seed. Each is the same whoever routes it; a user begins the next turn a while after an answer.

use crate::chance::Chance;
use ledger::entry::Prefix;

/// Every conversation begins with one of three system prompts of this length.
pub(crate) const SYSTEM_TOKENS: u64 = 1_500;

/// One request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) conversation: u64,
    pub(crate) system: u64,
    pub(crate) priority: u8,
    pub(crate) prompt_tokens: u64,
    pub(crate) output_tokens: u64,
    /// What of its prompt some request before it had: the most that a cache can hit.
    pub(crate) known_tokens: u64,
    /// The length of the prompt before it; 0 of the first.
    pub(crate) prompt_before: u64,
    /// How long its user thinks before it.
    pub(crate) think_us: u64,
}

impl Turn {
    /// Its beginnings, as a node names them: the system prompt, the request before it, and all of it.
    pub(crate) fn prefixes(&self) -> Vec<Prefix> {
        let own = |tokens| Prefix { hash: Chance::new(((self.conversation + 1) << 24) + tokens).next(), tokens };
        let before = (self.prompt_before > 0).then(|| own(self.prompt_before));
        [Some(Prefix { hash: self.system, tokens: SYSTEM_TOKENS }), before, Some(own(self.prompt_tokens))]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// The turns of a conversation, the last one first. One in twenty is urgent; one answer in ten is several times as long as the others.
pub(crate) fn conversation(seed: u64, number: u64, output_times: u64) -> Vec<Turn> {
    let mut chance = Chance::new(Chance::new((seed << 32) + number).next());
    let (system, priority) = (chance.between(0, 5).saturating_sub(3), if chance.per_mille(50) { 0 } else { 5 });
    let (mut known_tokens, mut prompt_before) = (SYSTEM_TOKENS, 0);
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
