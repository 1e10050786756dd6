//! SQL storage for keys, users and teams. This is the durable layer, and the only layer that creates, updates and
//! revokes them.
//!
//! Every change is one transaction that writes the row, the outbox entry for the ledger and the audit event.

mod access;
mod admin_settings;
mod budget_requests;
mod budgeted_keys;
mod daily_usage;
mod directory_sync;
mod erasure;
mod federated;
mod grants;
mod group_links;
mod idempotency;
mod import;
mod invitation_rules;
mod invitations;
mod key_query;
mod key_rows;
mod keys;
mod linking;
mod mcp_clients;
mod model_quotas;
mod moves;
mod name_history;
mod outbox;
mod owners;
mod parents;
mod payers;
mod personal_accounts;
mod placement;
pub(crate) mod profiles;
mod quota_increases;
mod rewind;
mod rows;
mod scim;
mod sign_ins;
mod team_names;

pub use budget_requests::{BudgetRequest, BudgetRequestFilter, BudgetRequestStatus};
pub use daily_usage::DailyUsage;
pub use directory_sync::DirectoryGaps;
pub use grants::{AccessToken, GrantRef, IssuedTokens, McpClient, Refresh};
pub use idempotency::IdempotentRequest;
pub use import::{DirectoryUsers, ImportEntry};
pub use invitations::{Invitation, Invitee, SESSION_US};
pub(super) use keys::KeyMatch;
pub use mcp_clients::{ConnectedClient, McpConsent};
pub use model_quotas::ModelQuotaOwner;
pub use outbox::{LedgerChange, OutboxRow};
pub(super) use personal_accounts::end_user_identity;
pub use quota_increases::QuotaIncrease;
pub use rewind::{AuditPosition, LostChanges, Repair, TenantList, TenantState};

use crate::db::sql::{Query, Row, Value, name_patterns, sql};
use crate::db::{Database, DbTransaction};
use crate::error::StoreError;
use crate::team_tree::{KEY_TEAM, with_subteams_sql};
use ledger::model::{TeamId, UserId};

/// The maximum number of rows on one page of a list.
pub const PAGE_SIZE: u32 = 500;

/// A pagination cursor: the creation time and the ID of the item after which a page starts.
type PageCursor = (u64, [u8; 16]);

/// The pagination cursor for the first page, which sorts before all items. Using a cursor even for the first page
/// avoids an optional SQL condition, which would keep the database from using an index.
const FIRST_CURSOR: PageCursor = (0, [0; 16]);

/// Returns a SQL condition that matches names containing `part`, and the values to bind to its parameters `$4` and
/// `$5`.
///
/// The match ignores case as far as the database supports it. The condition is empty if `part` is empty, so that an
/// index can be used.
fn name_filter(part: &str) -> (&'static str, Vec<Value>) {
    if part.is_empty() {
        return ("", Vec::new());
    }
    ("AND (lower(name) LIKE $4 ESCAPE '!' OR name LIKE $5 ESCAPE '!') ", name_patterns(part).into())
}

/// The cursor and filters of a list request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListPage {
    /// If set, only items created after the item with this ID are listed.
    pub after: Option<[u8; 16]>,
    /// A substring that names must contain.
    pub name_contains: String,
    /// If set, only items that belong to this team are listed.
    pub team: Option<TeamId>,
    /// Whether the items of the subteams of `team` are listed too.
    pub with_subteams: bool,
    /// If set, only items that belong to this user are listed.
    pub user: Option<UserId>,
}

impl ListPage {
    /// Returns an unfiltered request for the items created after `after`.
    pub fn starting_after(after: Option<[u8; 16]>) -> Self {
        Self { after, ..Self::default() }
    }
}

/// Returns the SQL condition `AND column = $n` for a team or user ID and appends the ID to `values`, whose parameters
/// are numbered from `$4`. Returns an empty string if `id` is `None`.
fn owner_filter(column: &str, id: Option<impl Into<Value>>, values: &mut Vec<Value>) -> String {
    let Some(id) = id else { return String::new() };
    values.push(id.into());
    format!("AND {column} = ${} ", 3 + values.len())
}

/// Like [`owner_filter`], for the team of `page` and optionally its subteams.
fn team_filter(column: &str, page: &ListPage, values: &mut Vec<Value>) -> String {
    let Some(team) = page.team.filter(|_| page.with_subteams) else { return owner_filter(column, page.team, values) };
    values.push(team.into());
    format!("AND {column} IN ({}) ", with_subteams_sql(&format!("${}", 3 + values.len())))
}

/// The database-backed store of keys, users and teams.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    pub(crate) database: Database,
}

impl Store {
    pub(crate) fn new(database: Database) -> Self {
        Self { database }
    }

    pub(super) fn database(&self) -> &Database {
        &self.database
    }

    pub(crate) async fn fetch_all(&self, query: Query) -> Result<Vec<Row>, StoreError> {
        Ok(self.database.fetch_all(query).await?)
    }

    pub(crate) async fn begin(&self) -> Result<DbTransaction, StoreError> {
        Ok(self.database.begin().await?)
    }
}

/// Returns the pagination cursor for the page that follows the item with the ID `after`, or for the first page if
/// `after` is `None`. `created_at_sql` must select an item's creation time by ID.
async fn page_cursor(
    store: &Store,
    created_at_sql: &'static str,
    after: Option<[u8; 16]>,
) -> Result<PageCursor, StoreError> {
    let Some(id) = after else { return Ok(FIRST_CURSOR) };
    let row = store.database.fetch_optional(sql(created_at_sql).bind(id)).await?;
    let row =
        row.ok_or_else(|| StoreError::invalid("after", "`after` must be the ID of an item on the previous page."))?;
    Ok((row.unsigned("created_at")?, id))
}

pub(crate) async fn commit(tx: DbTransaction) -> Result<(), StoreError> {
    tx.commit().await.map_err(StoreError::Indeterminate)
}

/// Returns an error if an expected version is given and differs from the current version.
fn check_version(expected: Option<u64>, current: u64) -> Result<(), StoreError> {
    match expected {
        Some(version) if version != current => Err(StoreError::Stale { now: current }),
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
