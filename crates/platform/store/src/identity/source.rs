//! Anonymizes the external ID of an imported user.

use super::secret::KeyHash;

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
