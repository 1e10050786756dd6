//! Identifies provider-side state without storing the reference itself.

/// A 63-bit hash of an opaque value. It is the same in every build and in every API format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub u64);

impl Fingerprint {
    /// Hashes bytes with FNV-1a (draft-eastlake-fnv).
    pub fn from_bytes(bytes: impl Iterator<Item = u8>) -> Self {
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Self(bytes.fold(0xcbf2_9ce4_8422_2325, step) >> 1)
    }

    /// Combines the fingerprint with an API key's ID, so that one caller cannot read or change another caller's
    /// records.
    #[must_use]
    pub fn for_key(self, key_id: [u8; 16]) -> Self {
        Self::from_bytes(self.0.to_le_bytes().into_iter().chain(key_id))
    }
}
