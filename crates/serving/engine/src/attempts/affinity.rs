//! Where a conversation goes on: where its beginning is cached, unless it would wait there for much longer than elsewhere.

use crate::routing::Pool;
use dialects::conversation::Conversation;
use std::time::Duration;
use tokio::time::Instant;

/// What a cached beginning is worth: half of the wait elsewhere, and so much more.
const WORTH: Duration = Duration::from_secs(1);

/// The targets that a conversation goes to before all others, by number: another one where it is worth leaving, then its home.
pub(super) fn first(
    pool: &Pool,
    conversation: Conversation,
    (turn, streamed, now): (usize, bool, Instant),
) -> [Option<usize>; 2] {
    let Some(number) = home(pool, conversation) else { return [None; 2] };
    let home = &pool.targets[number];
    // Where nothing answered lately, one request has to find out.
    let wait = home.responsiveness.expected(streamed, now).filter(|wait| *wait > WORTH);
    let quicker = wait.and_then(|wait| {
        pool.rotation(turn).find(|&other| {
            let target = &pool.targets[other];
            // The thoughts of a conversation are sealed for one account.
            let is_like = other != number && target.account == home.account && !target.is_of_marketplace();
            let elsewhere = || {
                let seen = &target.responsiveness;
                seen.expected(streamed, now).or_else(|| seen.usual(streamed))
            };
            is_like && elsewhere().is_some_and(|elsewhere| is_worth_leaving(wait, elsewhere))
        })
    });
    [quicker, Some(number)]
}

/// Whether a conversation that waits so long at home should go where it waits so long.
fn is_worth_leaving(home: Duration, elsewhere: Duration) -> bool {
    home > 2 * elsewhere + WORTH
}

/// The target that served it last here, else where it is at home from any node. Of several that begin alike only the first goes home; the
/// others are shared out, as requests are that a program makes again and again.
fn home(pool: &Pool, Conversation { begun, answered }: Conversation) -> Option<usize> {
    let known = pool.sticky_targets.of(begun);
    match answered {
        Some(answered) => pool.sticky_targets.of(answered).or(known).or_else(|| pool.home(begun)),
        None if known.is_some() => None,
        None => pool.home(begun),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conversation_leaves_for_much_and_not_for_a_trifle() {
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
