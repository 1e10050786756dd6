//! Scans blocks of 64 bytes with SIMD. Each result is a mask with one bit per byte, where the lowest bit represents the
//! first byte.

use wide::u8x16;

/// The number of bytes in a block.
pub(crate) const BYTES: usize = 64;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Block([u8x16; BYTES / 16]);

impl Block {
    /// Loads a block from the start of `bytes`. Shorter input is padded with spaces.
    #[inline]
    pub(crate) fn load(bytes: &[u8]) -> Self {
        if let Some(whole) = bytes.first_chunk() {
            return Self::from_array(whole);
        }
        let mut filled = [b' '; BYTES];
        filled[..bytes.len()].copy_from_slice(bytes);
        Self::from_array(&filled)
    }

    #[inline]
    fn from_array(bytes: &[u8; BYTES]) -> Self {
        let parts = bytes.as_chunks().0;
        Self([parts[0], parts[1], parts[2], parts[3]].map(u8x16::from_array))
    }

    /// Returns a bit mask with one bit per byte of the block, which is set if that byte equals any byte in `wanted`.
    #[inline]
    pub(crate) fn eq_mask<const N: usize>(self, wanted: [u8; N]) -> u64 {
        self.mask(|part| wanted.iter().fold(u8x16::splat(0), |all, &byte| all | part.simd_eq(u8x16::splat(byte))))
    }

    /// Returns a bit mask with one bit per byte of the block, which is set if that byte is a control character.
    #[inline]
    pub(crate) fn control_mask(self) -> u64 {
        self.mask(|part| part.min(u8x16::splat(0x1f)).simd_eq(part))
    }

    #[inline]
    fn mask(self, test: impl Fn(u8x16) -> u8x16) -> u64 {
        let lane_mask = |at: usize| u64::from(test(self.0[at]).to_bitmask()) << (16 * at);
        lane_mask(0) | lane_mask(1) | lane_mask(2) | lane_mask(3)
    }
}

/// Returns the number of bytes before the first quote, backslash or control character, or before the end of `bytes`.
/// Returns `None` if that number is 64 or more.
///
/// Most strings in a request are field names and IDs, so this function stops after each 16 bytes.
pub fn short_plain_len(bytes: &[u8]) -> Option<usize> {
    let mut length = 0;
    while length < BYTES {
        let rest = &bytes[length..];
        let Some(part) = rest.first_chunk().copied().map(u8x16::from_array) else {
            let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | ..b' ');
            return Some(length + rest.iter().position(is_special).unwrap_or(rest.len()));
        };
        let controls = part.min(u8x16::splat(0x1f)).simd_eq(part);
        let marks = (part.simd_eq(u8x16::splat(b'"')) | part.simd_eq(u8x16::splat(b'\\')) | controls).to_bitmask();
        if marks > 0 {
            return Some(length + marks.trailing_zeros() as usize);
        }
        length += 16;
    }
    None
}

/// Returns the offset of the first byte that equals `wanted`.
#[inline]
pub(crate) fn find(bytes: &[u8], wanted: u8) -> Option<usize> {
    let (blocks, rest) = bytes.as_chunks::<32>();
    for (number, block) in blocks.iter().enumerate() {
        let mask =
            |half: usize| u8x16::from_array(block.as_chunks().0[half]).simd_eq(u8x16::splat(wanted)).to_bitmask();
        let marks = mask(0) | mask(1) << 16;
        if marks > 0 {
            return Some(32 * number + marks.trailing_zeros() as usize);
        }
    }
    Some(32 * blocks.len() + rest.iter().position(|byte| *byte == wanted)?)
}

/// Counts the bytes that equal any byte in `wanted`.
#[inline]
pub(crate) fn count<const N: usize>(bytes: &[u8], wanted: [u8; N]) -> usize {
    let (parts, rest) = bytes.as_chunks();
    let add_matches = |counts: u8x16, part: &[u8; 16]| {
        let part = u8x16::from_array(*part);
        // A match is 0xff, so the wrapping subtraction adds 1.
        counts - wanted.iter().fold(u8x16::splat(0), |all, &byte| all | part.simd_eq(u8x16::splat(byte)))
    };
    // Each of the 16 counters is one byte, so it must be read before it can overflow.
    let groups = parts.chunks(u8::MAX.into()).map(|group| group.iter().fold(u8x16::splat(0), add_matches));
    let in_parts: usize = groups.map(|counts| counts.to_array().into_iter().map(usize::from).sum::<usize>()).sum();
    in_parts + rest.iter().filter(|byte| wanted.contains(byte)).count()
}

/// Returns the offsets of the bytes that `find` selects, in ascending order. `find` receives one block of `bytes` at a
/// time, and returns a bit mask with one bit per byte. It must not select spaces, because the last block is padded with
/// spaces.
#[inline]
pub(crate) fn find_offsets(bytes: &[u8], find: impl Fn(Block) -> u64) -> impl Iterator<Item = usize> {
    let mut next = 0;
    let mut marks = 0;
    std::iter::from_fn(move || {
        while marks == 0 {
            marks = find(Block::load(bytes.get(next..)?));
            next += BYTES;
        }
        let at = next - BYTES + marks.trailing_zeros() as usize;
        marks &= marks - 1;
        Some(at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_plain_prefix_ends_at_any_special_byte_or_at_the_end() {
        for length in 0..=BYTES + 16 {
            let expected = Some(length).filter(|length| *length < BYTES);
            assert_eq!(short_plain_len(&vec![b'x'; length]), expected);
            for byte in 0..=u8::MAX {
                let is_special = byte < 0x20 || byte == b'"' || byte == b'\\';
                let expected = Some(length + usize::from(!is_special)).filter(|length| *length < BYTES);
                for after in [1, 20] {
                    let bytes = [vec![b'x'; length], vec![byte], vec![b'"'; after]].concat();
                    assert_eq!(short_plain_len(&bytes), expected, "{length} {byte} {after}");
                }
            }
        }
    }

    #[test]
    fn counts_are_exact_even_if_every_byte_matches() {
        for length in [0, 15, 16, 17, 255 * 16, 256 * 16, 10_007] {
            assert_eq!(count(&vec![b','; length], [b',', b'[']), length);
            let mixed: Vec<u8> = (0..=u8::MAX).cycle().take(length).collect();
            let expected = mixed.iter().filter(|byte| matches!(byte, b',' | b'[')).count();
            assert_eq!(count(&mixed, [b',', b'[']), expected);
        }
    }
}
