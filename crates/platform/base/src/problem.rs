//! Defines the error type for an invalid configuration setting.

use std::fmt;

/// A validation error for one configuration setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The key of the setting, including its section, e.g. `cluster.heartbeat_ms`.
    pub key: String,
    /// The description of the error, in lowercase and without a final period.
    pub message: String,
}

impl Problem {
    /// Creates a validation error for the setting `key`.
    pub fn new(key: impl Into<String>, message: impl Into<String>) -> Self {
        Self { key: key.into(), message: message.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.message)
    }
}
