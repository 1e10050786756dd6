//! Encrypts and decrypts the values of text columns.

use super::sql::{Row, decode_error};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use gateway_config::encryption;

/// The prefix of encrypted text. The ciphertext follows in base64.
pub const PREFIX: &str = "sealed:2:";

/// Returns the stored form of `text`. Decryption requires the same `context`.
pub fn encrypt_text(context: &str, text: &str) -> String {
    [PREFIX, &STANDARD.encode(encryption::encrypt(context, text.as_bytes()))].concat()
}

/// Reverses [`encrypt_text`], and returns other text unchanged. Returns `None` if this node lacks the key.
pub fn decrypt_text(context: &str, stored: String) -> Option<String> {
    let Some(ciphertext) = ciphertext(&stored) else { return Some(stored) };
    String::from_utf8(encryption::decrypt(context, ciphertext).ok()?).ok()
}

/// The prefix is not proof of encryption, because a client can choose a file name that starts with it.
pub(crate) fn ciphertext(stored: &str) -> Option<Vec<u8>> {
    STANDARD.decode(stored.strip_prefix(PREFIX)?).ok().filter(|bytes| encryption::is_encrypted(bytes))
}

/// Returns the stored form of `text` for a column that 0.3.0 can read only in plaintext.
pub(crate) fn stored_text(context: &str, text: &str) -> String {
    if encryption::is_mandatory() && !text.is_empty() { encrypt_text(context, text) } else { text.to_owned() }
}

/// Reads a column that was written with [`stored_text`].
pub(crate) fn read_text(row: &Row, column: &str, context: &str) -> Result<String, sqlx::Error> {
    decrypt_text(context, row.text(column)?)
        .ok_or_else(|| decode_error(column, "is encrypted with a key that this node does not have"))
}
