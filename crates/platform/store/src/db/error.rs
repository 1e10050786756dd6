//! The errors of opening and migrating the database.

use sqlx::migrate::MigrateError;

/// An error that prevents the use of a database. Messages never contain a password.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    /// The configured URL is not a supported database URL.
    #[error("database_url must be `sqlite:PATH` or `postgres://HOST/NAME`, not `{0}`")]
    Url(String),
    /// The Redis URL cannot be parsed.
    #[error(
        "redis_url must have the format `redis://HOST:PORT`; use `rediss://` for TLS, or \
         `redis://HOST:PORT,HOST:PORT` for a cluster"
    )]
    Redis,
    /// The directory for the database file cannot be created.
    #[error("failed to create the directory for {path}: {source}")]
    Folder {
        /// The path of the database file.
        path: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The database cannot be opened.
    #[error("failed to open the database {name}: {source}")]
    Open {
        /// The path of the database file, or the host and database name.
        name: String,
        /// The underlying error.
        source: sqlx::Error,
    },
    /// The schema cannot be migrated.
    #[error("failed to migrate the database {name}: {source}")]
    Migrate {
        /// The path of the database file, or the host and database name.
        name: String,
        /// The underlying error.
        source: MigrateError,
    },
    /// The migration waits until no node of an older release can be using the database.
    #[error(
        "the database {name} will be migrated once every node runs release 0.3.0 or later; run `gateway cluster status` \
         to see which node is missing"
    )]
    MigrationDeferred {
        /// The host and database name.
        name: String,
    },
    /// The database is behind an incompatible connection pooler.
    #[error(
        "{name} is a transaction-mode connection pooler that does not keep prepared statements; in PgBouncer, set \
         `max_prepared_statements` (version 1.21 or later) or `pool_mode = session`"
    )]
    Pooler {
        /// The host of the pooler and the database name.
        name: String,
    },
}

pub(super) fn sqlx_cause(error: &DatabaseError) -> Option<&sqlx::Error> {
    match error {
        DatabaseError::Open { source, .. } => Some(source),
        DatabaseError::Migrate {
            source: MigrateError::Execute(source) | MigrateError::ExecuteMigration(source, _),
            ..
        } => Some(source),
        _ => None,
    }
}

/// Returns whether the database is reachable but denies access.
///
/// In PostgreSQL's error codes, class 28 is a wrong user or password, 25006 is a read-only server, and 42501 is a
/// missing privilege.
pub(super) fn is_access_denied(error: &DatabaseError) -> bool {
    let code = sqlx_cause(error).and_then(sqlx::Error::as_database_error).and_then(|error| error.code());
    code.is_some_and(|code| code.starts_with("28") || code == "25006" || code == "42501")
}
