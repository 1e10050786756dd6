//! Encrypts stored conversations that contain the original values which guardrails redacted before the model saw them.
//! Every node has the encryption key, but the database does not. New conversations use this key only while a node
//! has neither `seal.key` nor a generated key.

use super::{ActiveRules, Firewall};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use sha2::{Digest, Sha256};

/// The prefix that marks stored text as encrypted with the guardrail key. Unencrypted text is JSON, which never starts
/// with this prefix.
const ENCRYPTED_PREFIX: &str = "sealed:1:";

impl Firewall {
    /// Encrypts `text`, which belongs to the stored response `id`, if any active guardrail rule redacts or blocks
    /// content. Otherwise returns the text unchanged.
    pub(crate) fn encrypt(&self, id: &str, text: &str) -> String {
        let active = self.active_rules();
        let replaces = active
            .scanner
            .as_ref()
            .is_some_and(|scanner| scanner.rules().any(|(_, _, rule)| rule.strictest_mode().is_enforcing()));
        if !replaces {
            return text.to_owned();
        }
        // As with `seal.key`, a failure must never fall back to plaintext.
        let key = key(&active).expect("active rules come from a document, which contains the secret");
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce).expect("the system provides randomness, as it did at startup");
        let mut ciphertext = text.as_bytes().to_vec();
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(id.as_bytes()), &mut ciphertext)
            .expect("a stored response is far below the size limit of AES-GCM");
        [ENCRYPTED_PREFIX, &STANDARD.encode([&nonce[..], &ciphertext].concat())].concat()
    }

    /// Decrypts `text`, which belongs to the stored response `id`. Text that is not encrypted is returned unchanged.
    /// Returns `None` if this node lacks the key or the text was tampered with.
    pub(crate) fn decrypt(&self, id: &str, text: String) -> Option<String> {
        let Some(ciphertext) = text.strip_prefix(ENCRYPTED_PREFIX) else { return Some(text) };
        let mut ciphertext = STANDARD.decode(ciphertext).ok()?;
        let (nonce, rest) = ciphertext.split_at_mut_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let text = key(&self.active_rules())?.open_in_place(nonce, Aad::from(id.as_bytes()), rest).ok()?;
        String::from_utf8(text.to_vec()).ok()
    }
}

fn key(active: &ActiveRules) -> Option<LessSafeKey> {
    let secret = active.document.as_ref()?.secret;
    let key = Sha256::new().chain_update(b"conversations").chain_update(secret).finalize();
    UnboundKey::new(&AES_256_GCM, &key).ok().map(LessSafeKey::new)
}

#[cfg(test)]
mod tests {
    use super::super::tests::firewall;
    use super::*;
    use ::firewall::rules::Mode;

    #[test]
    fn encrypted_text_decrypts_on_nodes_with_the_key_and_only_for_its_own_id() {
        let redacts = firewall(&[("email", Mode::Redact)]);
        let counts = firewall(&[("email", Mode::Monitor)]);
        let sealed = redacts.encrypt("resp_1", "ann@b.de");
        assert!(sealed.starts_with(ENCRYPTED_PREFIX) && !sealed.contains("ann"), "{sealed}");
        assert_eq!(counts.decrypt("resp_1", sealed.clone()).as_deref(), Some("ann@b.de"));
        assert_eq!(counts.decrypt("resp_2", sealed.clone()), None);
        assert_eq!(Firewall::default().decrypt("resp_1", sealed), None);
        assert_eq!(counts.encrypt("resp_1", "ann@b.de"), "ann@b.de");
        assert_eq!(Firewall::default().decrypt("resp_1", "[]".to_owned()).as_deref(), Some("[]"));
    }
}
