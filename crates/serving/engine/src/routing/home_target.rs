//! Assigns each conversation a home target, whose provider has the conversation's prefix cached. All nodes compute the
//! same target without coordination.
//!
//! This is weighted rendezvous hashing. Each target gets a score from the conversation and the target's name, and the
//! best score wins. Adding or removing a target therefore moves only that target's conversations. Source:
//! Schindelhauer, Schomaker, "Weighted distributed hash tables", SPAA 2005.

/// Picks a conversation's preferred target by weighted rendezvous hashing, and returns its index in `targets`, a list
/// of `(name, weight)` pairs. Returns `None` if no target has a positive weight.
pub(super) fn choose<'a>(conversation: u64, targets: impl Iterator<Item = (&'a str, u32)>) -> Option<usize> {
    let scores = targets.enumerate().filter(|&(_, (_, weight))| weight > 0).map(|(number, (name, weight))| {
        // Map the hash to a uniform number in (0, 1), then to an exponentially distributed score scaled by the weight.
        let drawn = ((stable_hash(conversation, name) >> 11) as f64 + 0.5) / (1_u64 << 53) as f64;
        (number, -drawn.ln() / f64::from(weight))
    });
    scores.min_by(|(_, one), (_, other)| one.total_cmp(other)).map(|(number, _)| number)
}

/// Hashes a conversation and a target name. The result is the same on every machine and in every build.
///
/// This is FNV-1a (draft-eastlake-fnv) with the `SplitMix64` finalizer, because FNV's high bits barely change between
/// inputs that differ only at the end.
fn stable_hash(conversation: u64, name: &str) -> u64 {
    let bytes = name.bytes().chain(conversation.to_le_bytes());
    let mut hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn homes(targets: &[(&str, u32)]) -> Vec<Option<usize>> {
        (0..10_000).map(|conversation| choose(conversation, targets.iter().copied())).collect()
    }

    #[test]
    fn home_targets_follow_weights_and_removing_one_moves_no_other_conversations() {
        let all = homes(&[("a", 3), ("b", 1), ("c", 0)]);
        let at = |homes: &[Option<usize>], number| homes.iter().filter(|home| **home == Some(number)).count();
        assert!((7_300..7_700).contains(&at(&all, 0)), "{}", at(&all, 0));
        assert_eq!((at(&all, 2), at(&all, 0) + at(&all, 1)), (0, 10_000));
        let more = homes(&[("a", 3), ("b", 1), ("d", 4)]);
        assert!(all.iter().zip(&more).all(|(before, now)| before == now || *now == Some(2)));
        assert_eq!(choose(7, [].into_iter()), None);
    }
}
