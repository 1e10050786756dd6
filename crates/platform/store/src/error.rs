//! The errors of operations on keys, users, teams and other stored settings.

use ledger::model::ScopeKind;
use sqlx::error::ErrorKind;
use std::time::Duration;
use tenants::error::SettingsError;

/// An error from an operation on the key database.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A field has an invalid value.
    #[error("{problem}")]
    Invalid {
        /// The name of the invalid field.
        field: &'static str,
        /// The message that describes the problem.
        problem: String,
    },
    /// The change conflicts with existing data.
    #[error("{problem}")]
    Conflict {
        /// The name of the conflicting field.
        field: &'static str,
        /// The message that describes the conflict.
        problem: String,
    },
    /// The update was not saved, because another request changed the object after the caller read its version.
    #[error(
        "Your change was not saved, because another request changed this record first. Review the current settings \
         (version {now}) and try again."
    )]
    Stale {
        /// The object's current version.
        now: u64,
    },
    /// A sign-in or a token is rejected.
    #[error("{}", .0.message())]
    SignIn(SignInRejection),
    /// The actor's role does not allow the change.
    #[error("{0}")]
    Forbidden(String),
    /// The object does not exist. Contains the object's type, e.g. `key` or `team`.
    #[error("{0} not found")]
    NotFound(&'static str),
    /// The report was not run, because too many other reports are running or queued.
    #[error("Too many reports are in progress ({running} running, {waiting} queued). Try again in {} s.", retry_after.as_secs())]
    Busy {
        /// The number of running reports.
        running: usize,
        /// The number of queued reports.
        waiting: usize,
        /// The suggested delay before a retry.
        retry_after: Duration,
    },
    /// The database is unavailable. Nothing was changed.
    #[error("the key database is unavailable: {0}")]
    Down(#[source] sqlx::Error),
    /// The connection was lost during the commit, so the outcome is unknown.
    #[error("the connection to the key database was lost, so the change may or may not have been saved: {0}")]
    Indeterminate(#[source] sqlx::Error),
    /// A database row contains an invalid value, which the gateway would never have written.
    #[error("the key database contains an invalid row: {0}")]
    Corrupt(String),
    /// The system's random number generator failed.
    #[error("failed to generate random bytes: {0}")]
    Random(#[source] std::io::Error),
}

impl StoreError {
    pub(crate) fn invalid(field: &'static str, problem: impl Into<String>) -> Self {
        Self::Invalid { field, problem: problem.into() }
    }

    /// Returns the error for a key, user or team whose `field` has a value that is already in use.
    pub(crate) fn duplicate(field: &'static str, kind: ScopeKind, name: &str) -> Self {
        let subject = match kind {
            ScopeKind::Key => "An API key",
            ScopeKind::User => "A user",
            ScopeKind::Team => "A team",
            ScopeKind::Session => "A session",
        };
        let problem = match field {
            "name" => format!("{subject} named \"{name}\" already exists."),
            "email" => format!("{subject} with this email address already exists."),
            _ => format!("{subject} with this ID already exists."),
        };
        Self::Conflict { field, problem }
    }

    /// Converts a database error from writing a key, user or team. A unique constraint violation becomes a `Conflict`
    /// whose message identifies the object.
    pub(crate) fn for_write(error: sqlx::Error, kind: ScopeKind, name: &str) -> Self {
        match duplicate_field(&error) {
            Some(field) => Self::duplicate(field, kind, name),
            None => error.into(),
        }
    }
}

impl From<SettingsError> for StoreError {
    fn from(error: SettingsError) -> Self {
        match error {
            SettingsError::Invalid { field, problem } => Self::Invalid { field, problem },
            SettingsError::Forbidden(message) => Self::Forbidden(message),
        }
    }
}

impl From<SignInRejection> for StoreError {
    fn from(rejection: SignInRejection) -> Self {
        Self::SignIn(rejection)
    }
}

impl From<sqlx::Error> for StoreError {
    fn from(error: sqlx::Error) -> Self {
        if let Some(field) = duplicate_field(&error) {
            return Self::Conflict { field, problem: format!("An object with the same `{field}` already exists.") };
        }
        match error {
            sqlx::Error::ColumnDecode { .. } | sqlx::Error::ColumnNotFound(_) => Self::Corrupt(error.to_string()),
            other => Self::Down(other),
        }
    }
}

/// Returns the field (`email`, `name` or `id`) that caused a unique constraint violation, or `None` if `error` is not
/// such a violation.
fn duplicate_field(error: &sqlx::Error) -> Option<&'static str> {
    let error = error.as_database_error().filter(|error| error.kind() == ErrorKind::UniqueViolation)?;
    // Postgres names the index (users_email), SQLite the column (users.email).
    let constraint = error.constraint().map_or_else(|| error.message().to_owned(), str::to_owned);
    Some(["email", "name"].into_iter().find(|field| constraint.contains(field)).unwrap_or("id"))
}

/// The reason why a sign-in or token is rejected although the identity provider's claims are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignInRejection {
    /// The identity matches no gateway user, and the issuer's settings do not allow creating one automatically.
    Unknown,
    /// The gateway user that the identity belongs to has been removed.
    Removed,
    /// The identity is not linked to a gateway user yet, and has no usable email address by which to find or create
    /// one.
    NoEmail,
    /// The email address belongs to a gateway user who is already linked to a different identity.
    AlreadyLinked,
    /// The email address belongs to an existing gateway user, but the issuer has not verified the address.
    UnverifiedEmail,
    /// The email address belongs to an existing user, but this issuer is not allowed to sign that user in, e.g. because
    /// the address is outside the issuer's `domains`.
    OutsideDomains,
    /// None of the user's groups at the identity provider matches a team on the gateway.
    NoTeam,
    /// The user is suspended.
    Suspended,
    /// The user has reached the limit on sign-ins that have not expired.
    TooMany,
}

impl SignInRejection {
    /// Returns the message for the client.
    pub fn message(self) -> &'static str {
        match self {
            Self::TooMany => {
                "This user has too many sign-in sessions. Use an existing session, or try again after older sessions \
                 have expired."
            }
            Self::Unknown => {
                "This user does not exist on the gateway. Ask an admin to create the user, or to add your domain to \
                 the issuer's `domains`."
            }
            Self::Removed => "This user was deleted. Ask an admin to create the user again.",
            Self::NoEmail => {
                "This user does not exist on the gateway, and the identity provider sent no verified email address. \
                 Verify your address, or sign in with `gateway login` first."
            }
            Self::AlreadyLinked => {
                "This email address belongs to a user who is linked to a different identity. If that user is you, ask a root admin to run `gateway user unlink`."
            }
            Self::UnverifiedEmail => {
                "This email address belongs to an existing user, but the identity provider has not verified it. Ask an admin to enable the provider's verification claim, or to set the issuer's `trust_email`."
            }
            Self::OutsideDomains => {
                "This identity provider cannot sign in the user with this email address. Use your company's provider, or ask an admin to add the domain to the issuer's `domains`."
            }
            Self::NoTeam => {
                "This user has no team, because none of their identity provider groups matches a team on the gateway. \
                 Ask an admin to add you to a team."
            }
            Self::Suspended => "This user is suspended. Contact your team lead or an admin.",
        }
    }
}
