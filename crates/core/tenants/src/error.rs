//! The reasons why settings are rejected.

/// An error in the settings of a key, user, team or profile.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// A field has an invalid value.
    #[error("{problem}")]
    Invalid {
        /// The name of the invalid field.
        field: &'static str,
        /// The message that describes the problem.
        problem: String,
    },
    /// The actor's role does not allow the change.
    #[error("{0}")]
    Forbidden(String),
}

impl SettingsError {
    pub(crate) fn invalid(field: &'static str, problem: impl Into<String>) -> Self {
        Self::Invalid { field, problem: problem.into() }
    }
}
