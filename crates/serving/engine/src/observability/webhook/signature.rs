//! HMAC-SHA256 signatures, with which a receiver verifies that an alert came from this gateway.
//!
//! Source: RFC 2104, section 2. The test vectors are from RFC 4231.

use sha2::{Digest, Sha256};

const BLOCK_BYTES: usize = 64;

/// Returns the hex-encoded HMAC-SHA256 of `message` with the secret `key`.
pub(super) fn hmac(key: &[u8], message: &[u8]) -> String {
    let mut block = [0u8; BLOCK_BYTES];
    if key.len() > BLOCK_BYTES {
        block[..32].copy_from_slice(&Sha256::digest(key));
    } else {
        block[..key.len()].copy_from_slice(key);
    }
    let inner = Sha256::new().chain_update(block.map(|byte| byte ^ 0x36)).chain_update(message).finalize();
    hex::encode(Sha256::new().chain_update(block.map(|byte| byte ^ 0x5c)).chain_update(inner).finalize())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hmacs_match_the_rfc_4231_test_vectors() {
        assert_eq!(
            hmac(b"Jefe", b"what do ya want for nothing?"),
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        );
        assert_eq!(
            hmac(&[0xaa; 131], b"Test Using Larger Than Block-Size Key - Hash Key First"),
            "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
        );
    }
}
