//! Looks at 64 bytes at once: each answer has a bit for each byte, the lowest for the first.

use wide::u8x16;

/// The bytes of a block.
pub(crate) const BYTES: usize = 64;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Block([u8x16; BYTES / 16]);

impl Block {
    /// The first of these bytes; blanks stand for those that are missing.
    #[inline]
    pub(crate) fn of(bytes: &[u8]) -> Self {
        if let Some(whole) = bytes.first_chunk() {
            return Self::whole(whole);
        }
        let mut filled = [b' '; BYTES];
        filled[..bytes.len()].copy_from_slice(bytes);
        Self::whole(&filled)
    }

    #[inline]
    fn whole(bytes: &[u8; BYTES]) -> Self {
        let parts = bytes.as_chunks().0;
        Self([parts[0], parts[1], parts[2], parts[3]].map(u8x16::from_array))
    }

    /// Which bytes are one of these.
    #[inline]
    pub(crate) fn are<const N: usize>(self, wanted: [u8; N]) -> u64 {
        self.marks(|part| wanted.iter().fold(u8x16::splat(0), |all, &byte| all | part.simd_eq(u8x16::splat(byte))))
    }

    /// Which bytes are control characters.
    #[inline]
    pub(crate) fn controls(self) -> u64 {
        self.marks(|part| part.min(u8x16::splat(0x1f)).simd_eq(part))
    }

    #[inline]
    fn marks(self, test: impl Fn(u8x16) -> u8x16) -> u64 {
        let of = |at: usize| u64::from(test(self.0[at]).to_bitmask()) << (16 * at);
        of(0) | of(1) | of(2) | of(3)
    }
}

/// Where the bytes stand that `find` marks, in their order. It must not mark blanks.
#[inline]
pub(crate) fn places(bytes: &[u8], find: impl Fn(Block) -> u64) -> impl Iterator<Item = usize> {
    let (mut next, mut marks) = (0, 0);
    std::iter::from_fn(move || {
        while marks == 0 {
            marks = find(Block::of(bytes.get(next..)?));
            next += BYTES;
        }
        let at = next - BYTES + marks.trailing_zeros() as usize;
        marks &= marks - 1;
        Some(at)
    })
}
