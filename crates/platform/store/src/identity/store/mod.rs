//! Keys, users and teams in SQL: the durable layer, the only one that makes, changes and revokes them.
//!
//! Every change is one transaction: the row, what the ledger is still to get of it, and who did it.

mod access;
mod admin_settings;
mod audit;
mod budgeted_keys;
mod day_use;
mod extras;
mod forget;
mod keys;
mod linking;
mod model_quotas;
mod once;
mod outbox;
mod payers;
mod people;
mod prices;
mod profiles;
mod rows;
mod sign_ins;
mod taking_over;
mod vouched;

pub use audit::OutsideChange;
pub use audit::{Actor, AuditEvent};
pub use day_use::DayUse;
pub use extras::Extra;
pub use model_quotas::ModelsOwner;
pub use once::Once;
pub use outbox::{LedgerChange, OutboxRow};
pub use prices::{ListPriceSetting, StoredPrice};
pub use profiles::Profile;
pub(super) use rows::Found;
pub use taking_over::{Taken, TakenKey, TakenOwner};

use crate::db::sql::{Query, Row, Value, sql};
use crate::db::{Change, Database};
use crate::identity::vouched::SignInRejection;
use sqlx::error::ErrorKind;
use std::time::Duration;

/// Rows on one page of a list.
pub const PAGE: u32 = 500;

/// Where a page of what has an id begins: behind what was made then and has this id.
type Place = (u64, [u8; 16]);

/// The place before everything. Pages begin behind a place, the first one too, since a condition that may be absent keeps databases from
/// using an index.
const BEGINNING: Place = (0, [0; 16]);

/// The condition that a name has a part in it, in any letter case as far as the database knows letters, with its two values; the first is
/// parameter 4. None without a part, so that an index is used.
fn having(part: &str) -> (&'static str, Vec<Value>) {
    if part.is_empty() {
        return ("", Vec::new());
    }
    let escaped: String = part.chars().flat_map(|c| "!%_".contains(c).then_some('!').into_iter().chain([c])).collect();
    let values = [escaped.to_lowercase(), escaped].map(|part| Value::from(format!("%{part}%").as_str()));
    ("AND (lower(name) LIKE $4 ESCAPE '!' OR name LIKE $5 ESCAPE '!') ", values.into())
}

/// What is asked for of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListPage {
    /// Those that were made behind this one only.
    pub after: Option<[u8; 16]>,
    /// What their names have in them.
    pub part: String,
    /// The team whose they are; none for everybody's.
    pub team: Option<[u8; 16]>,
    /// The user whose they are.
    pub user: Option<[u8; 16]>,
}

impl ListPage {
    /// All that were made behind one.
    pub fn behind(after: Option<[u8; 16]>) -> Self {
        Self { after, ..Self::default() }
    }
}

/// The condition that something is of a team or a user, if one is asked for, with its value behind the others; three parameters stand before
/// those.
fn whose(column: &str, id: Option<[u8; 16]>, values: &mut Vec<Value>) -> String {
    let Some(id) = id else { return String::new() };
    values.push(Value::from(id));
    format!("AND {column} = ${} ", 3 + values.len())
}

/// Why the store does not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A field does not hold what it must.
    #[error("{field}: {problem}")]
    Invalid {
        /// Which field.
        field: &'static str,
        /// What is wrong with it.
        problem: String,
    },
    /// It would clash with what is there.
    #[error("{field}: {problem}")]
    Conflict {
        /// Which field.
        field: &'static str,
        /// With what it clashes.
        problem: &'static str,
    },
    /// Somebody else has changed it meanwhile.
    #[error("version: is stale, somebody else changed it meanwhile; the present one is {now}")]
    Stale {
        /// The present version.
        now: u64,
    },
    /// A sign-in or a token is rejected.
    #[error("{}", .0.message())]
    SignIn(SignInRejection),
    /// The actor's role does not allow the change.
    #[error("{0}")]
    Forbidden(String),
    /// There is no such thing.
    #[error("{0} not found")]
    NotFound(&'static str),
    /// Too many reports are being made.
    #[error("{running} reports are being made and {waiting} wait: ask again in {} s", retry_after.as_secs())]
    Busy {
        /// Those that run.
        running: usize,
        /// Those that wait.
        waiting: usize,
        /// When there may be room.
        retry_after: Duration,
    },
    /// The database does not answer; nothing was changed.
    #[error("the key store does not answer: {0}")]
    Down(#[source] sqlx::Error),
    /// The database broke off while it committed.
    #[error("the key store broke off, the change may or may not be there: {0}")]
    Indeterminate(#[source] sqlx::Error),
    /// A row holds what we never write.
    #[error("the key store holds a row that cannot be read: {0}")]
    Corrupt(String),
    /// The system has no randomness to give.
    #[error("no randomness: {0}")]
    Random(#[source] std::io::Error),
}

impl StoreError {
    pub(super) fn invalid(field: &'static str, problem: impl Into<String>) -> Self {
        Self::Invalid { field, problem: problem.into() }
    }
}

impl From<SignInRejection> for StoreError {
    fn from(rejection: SignInRejection) -> Self {
        Self::SignIn(rejection)
    }
}

impl From<sqlx::Error> for StoreError {
    fn from(error: sqlx::Error) -> Self {
        if let Some(field) = taken(&error) {
            return Self::Conflict { field, problem: "another one has it" };
        }
        match error {
            sqlx::Error::ColumnDecode { .. } | sqlx::Error::ColumnNotFound(_) => Self::Corrupt(error.to_string()),
            other => Self::Down(other),
        }
    }
}

/// The field whose value another row has already.
fn taken(error: &sqlx::Error) -> Option<&'static str> {
    let error = error.as_database_error().filter(|error| error.kind() == ErrorKind::UniqueViolation)?;
    // Postgres names the index (users_email), SQLite the column (users.email).
    let place = error.constraint().map_or_else(|| error.message().to_owned(), str::to_owned);
    Some(["email", "name"].into_iter().find(|field| place.contains(field)).unwrap_or("id"))
}

/// Keys, users and teams in a database.
#[derive(Clone, Debug)]
pub(super) struct Store {
    database: Database,
}

impl Store {
    pub(super) fn new(database: Database) -> Self {
        Self { database }
    }

    pub(super) fn database(&self) -> &Database {
        &self.database
    }

    async fn all(&self, query: Query) -> Result<Vec<Row>, StoreError> {
        Ok(self.database.all(query).await?)
    }

    async fn begin(&self) -> Result<Change, StoreError> {
        Ok(self.database.begin().await?)
    }
}

/// The place behind which a page begins; `made` finds when something was made.
async fn place(store: &Store, made: &'static str, after: Option<[u8; 16]>) -> Result<Place, StoreError> {
    let Some(id) = after else { return Ok(BEGINNING) };
    let row = store.database.first(sql(made).bind(id)).await?;
    let row = row.ok_or_else(|| StoreError::invalid("after", "must be an id of the page before"))?;
    Ok((row.whole("created_at")?, id))
}

async fn commit(change: Change) -> Result<(), StoreError> {
    change.commit().await.map_err(StoreError::Indeterminate)
}

/// Fails when what is to be changed is no longer what its changer saw.
fn fresh(asked: Option<u64>, now: u64) -> Result<(), StoreError> {
    match asked {
        Some(version) if version != now => Err(StoreError::Stale { now }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;

fn new_id() -> Result<[u8; 16], StoreError> {
    let mut id = [0u8; 16];
    getrandom::fill(&mut id).map_err(|error| StoreError::Random(std::io::Error::other(error.to_string())))?;
    Ok(id)
}
