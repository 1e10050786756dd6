//! What one key may take of a space that all keys share: as much as is still free, and a tenth of it in any case. So no key can take all,
//! one that is alone has half, and there is room for whoever comes next.

/// What is left free for newcomers: the oldest of all go before it is used.
pub fn reserve(most: u64) -> u64 {
    most / 10
}

/// How much of its own a key has to give up for something new; none when the new is too large even then.
pub fn to_free(held: u64, total: u64, size: u64, most: u64) -> Option<u64> {
    // What it gives up is free, too, so that half of the excess is enough.
    let by_share = (held + total + 2 * size).saturating_sub(most).div_ceil(2);
    let by_reserve = (held + size).saturating_sub(reserve(most));
    Some(by_share.min(by_reserve)).filter(|bytes| *bytes <= held)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_what_is_still_free_and_at_least_a_tenth() {
        // Alone it comes to half.
        assert_eq!([to_free(40, 40, 10, 100), to_free(50, 50, 10, 100)], [Some(0), Some(10)]);
        // Nothing is free, and a newcomer has its tenth.
        assert_eq!([to_free(0, 95, 10, 100), to_free(5, 95, 10, 100)], [Some(0), Some(5)]);
        assert_eq!([to_free(0, 95, 11, 100), to_free(0, 0, 51, 100)], [None, None]);
        // Each of many that take what they can is held to the same.
        let mut held = [0u64; 4];
        for turn in 0..2_000 {
            let (key, total) = (turn % 4, held.iter().sum());
            let freed = to_free(held[key], total, 1, 1_000).unwrap();
            held[key] += 1 - freed.min(1);
        }
        assert_eq!(held, [200; 4]);
    }
}
