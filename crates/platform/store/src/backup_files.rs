//! The names of the files in a backup.

/// The guardrail rules.
pub const RULES_FILE: &str = "firewall.json";
/// The provider API keys that were set by command.
pub const TARGET_KEYS_FILE: &str = "target-keys.json";
/// The added models.
pub const MODELS_FILE: &str = "models.json";

/// The files in each node's data directory that contain the settings shared by all nodes.
pub const SETTING_FILES: [&str; 3] = [RULES_FILE, TARGET_KEYS_FILE, MODELS_FILE];

/// The database rows for users, keys and prices.
pub const BACKUP_ROWS_FILE: &str = "rows.jsonl";
