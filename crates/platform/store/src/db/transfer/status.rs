//! Reads a database's ID, and whether a move into it is in progress.

use super::id;
use crate::db::Database;
use crate::db::sql::sql;

impl Database {
    /// Returns the unique ID of the database, which does not depend on its name or URL.
    pub async fn id(&self) -> Result<String, sqlx::Error> {
        id(self).await
    }

    /// Returns whether data is still being copied into this database from another database, so that it is not ready for
    /// use.
    pub async fn is_transfer_pending(&self) -> Result<bool, sqlx::Error> {
        let row = self.fetch_optional(sql("SELECT source FROM database_moves WHERE done_at IS NULL")).await?;
        Ok(row.is_some())
    }
}
