//! Compares a turn with the previous turn, to find the size, the cost and the cause of a cache miss.

use crate::cause::Cause;
use crate::hashes::PromptHashes;
use crate::turn::{Marking, Premium, Turn};

/// The smallest miss that counts. Providers cache whole blocks, so even a hit leaves a remainder.
const MISSED_TOKENS_MIN: u64 = 256;
/// The size below which a provider may decline to cache a marked prompt. Claude's minimum depends on the model.
const ALWAYS_CACHED_TOKENS_MIN: u64 = 4_096;
const SECOND_US: u64 = 1_000_000;
const LONG_LIFETIME_US: u64 = 3_600 * SECOND_US;

/// Input tokens that the previous turn had already sent, and that were not read from the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Miss {
    /// The reason for the miss.
    pub cause: Cause,
    /// Whether the gateway's routing, translation or settings caused the miss.
    pub by_gateway: bool,
    /// The number of tokens.
    pub tokens: u64,
    /// The difference between their cost and the cost of a cache read.
    pub loss_nano_usd: u64,
    /// The part of the turn's cost that a one-hour lifetime would have avoided, at that lifetime's write price.
    pub avoided_nano_usd: u64,
}

impl Turn {
    /// Returns the miss of this turn, or `None` if it lost nothing compared with reading `previous` from the cache.
    pub fn find_miss(&self, previous: &Self) -> Option<Miss> {
        let usage = &self.usage;
        let tokens = self.repeated_tokens(previous).saturating_sub(usage.read_tokens);
        let uncached_tokens = tokens.saturating_sub(usage.written.tokens);
        let loss_nano_usd = usage.written.share(tokens).saturating_add(usage.uncached.share(uncached_tokens));
        if tokens < MISSED_TOKENS_MIN || loss_nano_usd == 0 && !usage.is_unpriced {
            return None;
        }
        let mut causes = self.causes(previous);
        let (cause, by_gateway) = causes.next().unwrap_or((Cause::Unknown, false));
        let is_only_expiry = cause == Cause::Expired && causes.next().is_none();
        let avoided_nano_usd = match usage.long_write_nano_usd {
            Some(nano_usd) if is_only_expiry && self.pause_us(previous) <= LONG_LIFETIME_US => {
                loss_nano_usd.saturating_add(Premium { nano_usd, ..usage.written }.share(tokens))
            }
            _ => 0,
        };
        Some(Miss { cause, by_gateway, tokens, loss_nano_usd, avoided_nano_usd })
    }

    /// Returns the number of tokens that this turn would have read from an intact cache.
    fn repeated_tokens(&self, previous: &Self) -> u64 {
        let earlier = previous.usage.input_tokens();
        let was_declined = previous.marking != Marking::Provider
            && previous.sent.is_marked
            && previous.usage.uncached.tokens == earlier;
        if was_declined && earlier < ALWAYS_CACHED_TOKENS_MIN {
            return 0;
        }
        let input = self.usage.input_tokens();
        // A changed prompt can be shorter than before, and its new messages could not have been cached.
        let is_intact = self.client.previous.map(|position| self.client.prompt_at(position))
            == Some(previous.client.prompt_at(previous.client.end));
        let new = if is_intact { 0 } else { input.saturating_mul(self.client.new_permille.into()) / 1_000 };
        earlier.min(input.saturating_sub(new))
    }

    /// Returns every cause that applies, and whether it is the gateway's. Causes that lose more of the prompt come
    /// first, and the gateway's come after those that would have lost as much without it.
    fn causes(&self, previous: &Self) -> impl Iterator<Item = (Cause, bool)> {
        let is_other_model = self.route.upstream_model != previous.route.upstream_model;
        let is_other_target = self.route.target != previous.route.target;
        let is_clients_choice = self.route.requested_model != previous.route.requested_model;
        let has_expired =
            previous.lifetime_s > 0 && self.pause_us(previous) > u64::from(previous.lifetime_s) * SECOND_US;
        let lacks_marks = |marking| [previous, self].iter().any(|turn| turn.marking == marking && !turn.sent.is_marked);
        let candidates = [
            (is_clients_choice && (is_other_model || is_other_target), Cause::ModelChanged, false),
            (self.client.tools != previous.client.tools, Cause::ToolsChanged, false),
            (self.client.system != previous.client.system, Cause::SystemChanged, false),
            (lacks_marks(Marking::Client) && !is_other_model, Cause::NoMarks, false),
            (has_expired, Cause::Expired, false),
            (is_other_model, Cause::ModelChanged, true),
            (is_other_target, Cause::TargetChanged, true),
            (lacks_marks(Marking::Gateway), Cause::NoMarks, true),
            (!continues(&self.client, &previous.client), Cause::HistoryChanged, false),
            (self.sent.tools != previous.sent.tools, Cause::ToolsChanged, true),
            (self.sent.system != previous.sent.system, Cause::SystemChanged, true),
            (!continues(&self.sent, &previous.sent), Cause::HistoryChanged, true),
        ];
        candidates.into_iter().filter_map(|(applies, cause, by_gateway)| applies.then_some((cause, by_gateway)))
    }

    /// Returns the time between the starts of the turns, because a lifetime includes the time spent on the response.
    fn pause_us(&self, previous: &Self) -> u64 {
        self.started_us.saturating_sub(previous.started_us)
    }
}

fn continues(prompt: &PromptHashes, previous: &PromptHashes) -> bool {
    prompt.previous.is_some_and(|position| position.history == previous.end.history)
}
