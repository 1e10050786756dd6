//! At which target a conversation is at home: the same on every node, without a word between them. There the provider has its beginning in a
//! cache.
//!
//! Rendezvous hashing with weights: each target draws a number from the conversation and its own name, and the best one wins, so that a target
//! which comes or goes moves no conversation but its own. Source: Schindelhauer, Schomaker, "Weighted distributed hash tables", SPAA 2005.

/// The number of the target, of these names and weights; none where there is no choice.
pub(super) fn of<'a>(conversation: u64, targets: impl Iterator<Item = (&'a str, u32)>) -> Option<usize> {
    let scores = targets.enumerate().filter(|&(_, (_, weight))| weight > 0).map(|(number, (name, weight))| {
        // In (0, 1): the exponent of a uniform number, by weight.
        let drawn = ((spread(conversation, name) >> 11) as f64 + 0.5) / (1_u64 << 53) as f64;
        (number, -drawn.ln() / f64::from(weight))
    });
    scores.min_by(|(_, one), (_, other)| one.total_cmp(other)).map(|(number, _)| number)
}

/// The same on every machine and in every build. Source: FNV-1a, draft-eastlake-fnv; its end is that of SplitMix64, since FNV's high bits
/// hardly differ for texts that end differently.
fn spread(conversation: u64, name: &str) -> u64 {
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
        (0..10_000).map(|conversation| of(conversation, targets.iter().copied())).collect()
    }

    #[test]
    fn each_target_is_home_to_as_many_as_its_weight_says_and_one_that_goes_moves_no_others() {
        let all = homes(&[("a", 3), ("b", 1), ("c", 0)]);
        let at = |homes: &[Option<usize>], number| homes.iter().filter(|home| **home == Some(number)).count();
        assert!((7_300..7_700).contains(&at(&all, 0)), "{}", at(&all, 0));
        assert_eq!((at(&all, 2), at(&all, 0) + at(&all, 1)), (0, 10_000));
        let more = homes(&[("a", 3), ("b", 1), ("d", 4)]);
        assert!(all.iter().zip(&more).all(|(before, now)| before == now || *now == Some(2)));
        assert_eq!(of(7, [].into_iter()), None);
    }
}
