//! Separates the secret hashes of an imported API key from its settings.

use crate::error::AdminError;
use crate::input::period::parse_instant;
use crate::input::validation::parse;
use admin_api::access::sync::{PreviousSecret, SyncKey, SyncKeySecrets};
use admin_api::{JsonObject, Row};
use gateway_config::calendar::Calendar;
use store::identity::KeyHash;

/// The maximum length, in characters, of an imported API key's masked form as the source gateway shows it, e.g.
/// `sk-...abcd`.
const DISPLAY_CHARS_MAX: usize = 24;

/// A parsed API key row from an import request. The hashes of the key's secrets are kept separate from its other
/// settings, which stay as JSON in `fields`.
pub(super) struct KeyRow {
    pub(super) hash: KeyHash,
    pub(super) prefix: String,
    /// The hashes of a rotated key's earlier secrets, each with its expiry time.
    pub(super) previous_secrets: Vec<(KeyHash, u64)>,
    pub(super) fields: JsonObject,
}

impl KeyRow {
    pub(super) fn parse(row: Row<SyncKey>, calendar: &Calendar) -> Result<Self, AdminError> {
        let mut fields = row.fields;
        let secrets = ["sha256", "shown", "earlier"].into_iter().filter_map(|name| fields.remove_entry(name));
        let SyncKeySecrets { sha256, shown: prefix, earlier: previous } = parse(secrets.collect())?;
        let hash = parse_hash(sha256).ok_or_else(|| AdminError::invalid("sha256", "must be 64 hexadecimal digits"))?;
        let mut earlier = Vec::new();
        for PreviousSecret { sha256, until } in previous {
            if let Some(hash) = parse_hash(sha256) {
                earlier.extend(parse_instant(until.as_deref(), "until", calendar)?.map(|until| (hash, until)));
            }
        }
        Ok(Self {
            hash,
            prefix: prefix.unwrap_or_default().chars().take(DISPLAY_CHARS_MAX).collect(),
            previous_secrets: earlier,
            fields,
        })
    }
}

fn parse_hash(text: Option<String>) -> Option<KeyHash> {
    let mut hash = [0; 32];
    hex::decode_to_slice(text?, &mut hash).ok().map(|()| KeyHash(hash))
}
