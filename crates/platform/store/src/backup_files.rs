//! Backup files: their encryption, and the names of the files inside them.

mod envelope;
mod key;

pub use envelope::{Content, StreamWriter, row_lines, write_message};
pub use key::{FileKey, FileKeys, KeyKind, Salt, passphrase_fingerprint};

/// The guardrail rules.
pub const RULES_FILE: &str = "firewall.json";
/// The provider API keys that were set by command.
pub const TARGET_KEYS_FILE: &str = "target-keys.json";
/// The added models.
pub const MODELS_FILE: &str = "models.json";

/// The files in each node's data directory that contain the settings shared by all nodes.
pub const SETTING_FILES: [&str; 3] = [RULES_FILE, TARGET_KEYS_FILE, MODELS_FILE];

/// The database rows for users, keys and prices, in a backup that is not a stream.
pub const BACKUP_ROWS_FILE: &str = "rows.jsonl";
