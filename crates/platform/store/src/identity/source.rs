//! The external source from which a key, user or team was imported.

use super::secret::KeyHash;

/// The source from which a key, user or team was imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The source gateway and the ID in that gateway, e.g. `litellm:ID`.
    pub origin: String,
    /// The data that was last imported from the source, as JSON.
    pub imported_json: String,
}

/// Returns the hashed form of an external ID such as `litellm:ID`, which replaces the ID when a user is anonymized. An
/// ID that is already hashed is returned unchanged.
pub fn hashed_origin(origin: &str) -> String {
    const PREFIX: &str = "forgotten:";
    if origin.starts_with(PREFIX) {
        origin.to_owned()
    } else {
        format!("{PREFIX}{}", hex::encode(KeyHash::from_secret(origin).0))
    }
}
