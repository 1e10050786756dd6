//! Conversation affinity: keeps a conversation on the target that has its prefix cached, unless the wait there is much
//! longer than elsewhere.

use crate::routing::{Pool, Ranking, TargetSequence};
use dialects::conversation::Conversation;
use std::time::Duration;
use tokio::time::Instant;

/// The extra wait that a conversation tolerates in order to stay on the target that has its prompt cached. The
/// conversation moves to another target only if its current target's expected wait exceeds twice the other's plus this
/// allowance.
const CACHE_WAIT_ALLOWANCE: Duration = Duration::from_secs(1);

/// Returns the indexes of the targets to try first for a conversation, as `[faster, home]`. `home` is the target that
/// probably has the conversation's prompt cached. `faster` is set only if another target is so much faster that losing
/// the cache is worthwhile. `origin` is the target that has the conversation's provider-side state, if it is known.
pub(super) fn preferred_targets(
    pool: &Pool,
    (conversation, origin): (Option<Conversation>, Option<usize>),
    (sequence, streamed, now): (&TargetSequence, bool, Instant),
) -> [Option<usize>; 2] {
    let cached_at = || match sequence.ranking {
        // A new conversation has nothing cached, so it starts at the fastest target.
        Ranking::Fastest => served_target_index(pool, conversation?),
        _ => home_target_index(pool, conversation?).filter(|index| sequence.allows_affinity(*index)),
    };
    let Some(number) = origin.or_else(cached_at) else { return [None; 2] };
    let home = &pool.targets[number];
    if origin.is_some() && home.account.is_none() {
        // No other target is known to have access to the state.
        return [None, origin];
    }
    // If the target has no recent responses, one request has to measure its latency.
    let wait = home.responsiveness.expected_wait(streamed, now).filter(|wait| *wait > CACHE_WAIT_ALLOWANCE);
    let faster = wait.and_then(|wait| {
        sequence.indexes().filter(|other| sequence.allows_affinity(*other)).find(|&other| {
            let target = &pool.targets[other];
            // A conversation's reasoning blocks are signed for one provider account.
            let is_like = other != number && target.account == home.account && !target.is_marketplace();
            let elsewhere = || {
                let seen = &target.responsiveness;
                seen.expected_wait(streamed, now).or_else(|| seen.baseline(streamed))
            };
            is_like && elsewhere().is_some_and(|elsewhere| is_worth_leaving(wait, elsewhere))
        })
    });
    [faster, Some(number)]
}

/// Returns whether a conversation should give up its prompt cache and move to another target. `home` is the expected
/// wait at the target with the cache, and `elsewhere` is the expected wait at the other target.
fn is_worth_leaving(home: Duration, elsewhere: Duration) -> bool {
    home > 2 * elsewhere + CACHE_WAIT_ALLOWANCE
}

/// Returns the index of the target that served an earlier turn of the conversation on this node.
fn served_target_index(pool: &Pool, conversation: Conversation) -> Option<usize> {
    let known = pool.sticky_targets.get(conversation.first_exchange_hash?);
    known.or_else(|| pool.sticky_targets.get(conversation.first_turn_hash))
}

/// Returns the index of the conversation's home target, which is the target that probably has its prompt cached. This
/// is the target that last served the conversation on this node. If there is none, the target is chosen from the hash
/// of the first turn, so that all nodes choose the same one.
///
/// Returns `None` for a new conversation whose first turn this node has already served. Such requests, e.g. identical
/// requests that a program sends repeatedly, are load balanced instead.
fn home_target_index(
    pool: &Pool,
    Conversation { first_turn_hash: begun, first_exchange_hash: answered }: Conversation,
) -> Option<usize> {
    let known = pool.sticky_targets.get(begun);
    match answered {
        Some(answered) => pool.sticky_targets.get(answered).or(known).or_else(|| pool.home_target(begun)),
        None if known.is_some() => None,
        None => pool.home_target(begun),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conversation_leaves_its_home_target_only_for_a_large_gain() {
        for (home_ms, elsewhere_ms, leaves) in [
            (3_000, 150, true),
            (15_000, 5_000, true),
            (60_000, 20_000, true),
            (450, 150, false),
            (1_200, 150, false),
            (9_000, 5_000, false),
            (40_000, 20_000, false),
            (150, 3_000, false),
        ] {
            let [home, elsewhere] = [home_ms, elsewhere_ms].map(Duration::from_millis);
            assert_eq!(is_worth_leaving(home, elsewhere), leaves, "{home:?} at home, {elsewhere:?} elsewhere");
        }
    }
}
