//! Replaces tool names and call IDs that a provider would reject.

use sha2::{Digest, Sha256};

/// Returns a replacement for a name that the provider would reject, or `None` if the name is valid. The replacement is
/// a prefix of the name plus a hash that keeps it unique.
pub(crate) fn sanitize_name(name: &str, max_len: usize) -> Option<String> {
    const HASH_LEN: usize = 8;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    if name.len() <= max_len && name.chars().all(is_plain) {
        return None;
    }
    let start: String = name.chars().map(|c| if is_plain(c) { c } else { '_' }).take(max_len - HASH_LEN - 1).collect();
    Some(format!("{start}_{}", &hex::encode(Sha256::digest(name))[..HASH_LEN]))
}
