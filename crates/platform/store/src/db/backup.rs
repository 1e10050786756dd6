//! Text backup and restore of the rows that a cluster needs to recover: users, teams, keys, limits and prices.
//!
//! Usage, the audit log and conversations are left to the database's own backups.
//!
//! Each table starts with a JSON line that lists its name and columns, followed by one line of values per row. Bytes
//! are encoded as hexadecimal.

use super::database::{Database, Lane};
use super::sql::{Row, Value, dynamic_sql};
use super::tables::{self, Column, ColumnType, VALUES_MAX, insert};
use super::transaction::DbTransaction;
use crate::db::sql::sql;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The tables to back up, as `(table, column to sort by)`. They are listed in dependency order, so that each table
/// references only earlier tables. The `id` column of `outbox` is only used for sorting and is not backed up, because
/// the database generates it.
const TABLES: [(&str, &str); 27] = [
    ("teams", "id"),
    ("users", "id"),
    ("api_keys", "id"),
    ("token_metadata", "token_hash"),
    ("earlier_secrets", "key_hash"),
    ("tenant_limits", "scope_id"),
    ("prices", "model"),
    ("catalog_versions", "version"),
    ("marketplace_agreement", "id"),
    ("limit_profiles", "name"),
    ("more_teams", "user_id"),
    ("former_team_names", "name"),
    ("team_ancestors", "team_id"),
    ("extra_limits", "scope_id"),
    ("answer_caches", "scope_id"),
    ("capture_policies", "scope_id"),
    ("capture_readers", "scope_id"),
    ("spent_elsewhere", "scope"),
    ("import_baselines", "source"),
    ("alert_destinations", "name"),
    ("alert_rules", "name"),
    ("mcp_servers", "name"),
    ("mcp_grants", "server_id, subject, tool"),
    ("mcp_tokens", "server_id, user_id"),
    ("scim_resources", "id"),
    ("scim_members", "group_id, member_id"),
    ("outbox", "id"),
];
const GENERATED_COLUMN: (&str, &str) = ("outbox", "id");

/// The line in a backup that precedes the rows of one table.
#[derive(Debug, Serialize, Deserialize)]
struct TableHeader {
    table: String,
    columns: Vec<String>,
}

/// An error that prevents rows from being restored into a database.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The database is not empty. Contains the name of a table that already has rows.
    #[error("the database already contains {0}")]
    HasRows(&'static str),
    /// The backup comes from a release with tables or columns that this release lacks.
    #[error(
        "the backup was created by a newer release; this release does not support the column `{column}` of {table}"
    )]
    Newer {
        /// The name of the table.
        table: String,
        /// The column that is missing from this database.
        column: String,
    },
    /// A line of the backup is malformed. Contains the one-based line number.
    #[error("line {0} of the database rows in the backup is corrupt")]
    Malformed(usize),
    /// The database rejected the operation or is unavailable.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
}

impl Database {
    /// Returns a consistent snapshot of the backed-up tables as text.
    ///
    /// # Errors
    /// Returns an error if the database rejects the operation or is unavailable.
    pub async fn dump_rows(&self) -> Result<Vec<u8>, sqlx::Error> {
        let mut tx = self.with_lane(Lane::Reports).begin_reading().await?;
        let mut text = Vec::new();
        for (table, order) in TABLES {
            let columns = columns(&mut tx, table).await?;
            let names: Vec<_> = columns.iter().map(|column| column.name.clone()).collect();
            let query = dynamic_sql(format!("SELECT {} FROM {table} ORDER BY {order}", tables::select_list(&columns)));
            write_line(&mut text, &TableHeader { table: table.to_owned(), columns: names });
            let mut unreadable = None;
            let write_row =
                |row: Row| match columns.iter().map(|column| cell_to_json(&row, column)).collect::<Result<Vec<_>, _>>()
                {
                    Ok(cells) => write_line(&mut text, &cells),
                    Err(error) => unreadable = Some(error),
                };
            tx.for_each_row(query, write_row).await?;
            if let Some(error) = unreadable {
                return Err(error);
            }
        }
        tx.commit().await?;
        Ok(text)
    }

    /// Atomically restores backed-up rows into an empty database, and returns the row count of each table.
    ///
    /// # Errors
    /// See [`RestoreError`].
    pub async fn restore_rows(&self, text: &[u8]) -> Result<BTreeMap<String, u64>, RestoreError> {
        let mut tx = self.begin().await?;
        for (table, _) in TABLES {
            if !tx.fetch_all(dynamic_sql(format!("SELECT 1 AS one FROM {table} LIMIT 1"))).await?.is_empty() {
                return Err(RestoreError::HasRows(table));
            }
        }
        let mut counts = BTreeMap::new();
        let mut batch: Option<RowBuffer> = None;
        let mut predates_fallback_prices = true;
        for (at, line) in text.split(|byte| *byte == b'\n').enumerate().filter(|(_, line)| !line.is_empty()) {
            let broken = || RestoreError::Malformed(at + 1);
            if line.starts_with(b"{") {
                if let Some(mut batch) = batch.take() {
                    batch.write(&mut tx).await?;
                }
                let head = serde_json::from_slice(line).map_err(|_| broken())?;
                let next = RowBuffer::for_table(&mut tx, head).await?;
                predates_fallback_prices &= next.columns.iter().all(|column| column.name != "is_for_model");
                counts.insert(next.table.to_owned(), 0);
                batch = Some(next);
                continue;
            }
            let batch = batch.as_mut().ok_or_else(broken)?;
            let cells = serde_json::from_slice(line);
            batch.add(cells.map_err(|_| broken())?).ok_or_else(broken)?;
            *counts.entry(batch.table.to_owned()).or_default() += 1;
            if batch.values.len() + batch.columns.len() > VALUES_MAX {
                batch.write(&mut tx).await?;
            }
        }
        if let Some(mut batch) = batch {
            batch.write(&mut tx).await?;
        }
        if predates_fallback_prices {
            // This is what the migration does, so that a restored installation opts in as an upgraded one does.
            let undecided = "INSERT INTO prices (provider, model, valid_from, prompt_nano_usd_per_1k, \
                             completion_nano_usd_per_1k, terms) VALUES ('fallback', '', 0, 0, 0, 'undecided')";
            tx.run(sql(undecided)).await?;
        }
        tx.commit().await?;
        Ok(counts)
    }
}

/// A buffer of rows to insert into one table.
struct RowBuffer {
    table: &'static str,
    columns: Vec<Column>,
    values: Vec<Value>,
}

impl RowBuffer {
    async fn for_table(tx: &mut DbTransaction, head: TableHeader) -> Result<Self, RestoreError> {
        let TableHeader { table, columns: column_names } = head;
        let newer = |column: &str| RestoreError::Newer { table: table.clone(), column: column.to_owned() };
        let known = TABLES.into_iter().find(|(known, _)| *known == table).ok_or_else(|| newer("*"))?;
        // Column names are interpolated into the statement, so they come from this database and never from the backup.
        let mut present = columns(tx, known.0).await?;
        let mut found = Vec::new();
        for name in &column_names {
            let index = present.iter().position(|column| column.name == *name).ok_or_else(|| newer(name))?;
            found.push(present.swap_remove(index));
        }
        Ok(Self { table: known.0, columns: found, values: Vec::new() })
    }

    /// Adds a row from the backup to the buffer. Returns `None` if the number or the types of `cells` do not match the
    /// table's columns.
    fn add(&mut self, cells: Vec<serde_json::Value>) -> Option<()> {
        if cells.len() != self.columns.len() {
            return None;
        }
        for (cell, column) in cells.into_iter().zip(&self.columns) {
            let is_null = cell.is_null();
            let value = match column.kind {
                ColumnType::Integer => Value::Integer(cell.as_i64()),
                ColumnType::Text => Value::Text(cell.as_str().map(str::to_owned)),
                ColumnType::Bytes => Value::Bytes(cell.as_str().and_then(|text| hex::decode(text).ok())),
            };
            let is_nothing = matches!(value, Value::Integer(None) | Value::Text(None) | Value::Bytes(None));
            if is_nothing != is_null {
                return None;
            }
            self.values.push(value);
        }
        Some(())
    }

    async fn write(&mut self, tx: &mut DbTransaction) -> Result<(), sqlx::Error> {
        let values = std::mem::take(&mut self.values);
        if values.is_empty() {
            return Ok(());
        }
        insert(tx, self.table, &self.columns, values).await
    }
}

/// Returns the columns of `table` that are backed up. This excludes `outbox.id`, which the database generates.
async fn columns(tx: &mut DbTransaction, table: &'static str) -> Result<Vec<Column>, sqlx::Error> {
    let columns = tables::columns(tx, table).await?;
    Ok(columns.into_iter().filter(|column| (table, column.name.as_str()) != GENERATED_COLUMN).collect())
}

fn cell_to_json(row: &Row, column: &Column) -> Result<serde_json::Value, sqlx::Error> {
    Ok(match column.kind {
        ColumnType::Integer => row.optional_signed(&column.name)?.into(),
        ColumnType::Text => row.optional_text(&column.name)?.into(),
        ColumnType::Bytes => row.optional_blob(&column.name)?.map(hex::encode).into(),
    })
}

fn write_line(text: &mut Vec<u8>, line: &impl Serialize) {
    serde_json::to_writer(&mut *text, line).expect("names, numbers and texts can always be written");
    text.push(b'\n');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::Actor;
    use crate::db::sql::sql;
    use crate::identity::{Identity, NewKey};
    use support::PostgresServer;

    const NAMES: [&str; 4] = ["plain", "O'Neil, (a) & b", "Łódź 日本", "0042"];

    #[tokio::test]
    async fn rows_round_trip_between_database_types() {
        let server = PostgresServer::start().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| format!("sqlite:{}", dir.path().join(name).display());
        let identity = Identity::open(&file("first.db")).await.unwrap();
        for name in NAMES {
            identity.create_key(&NewKey::named(name), None, &Actor::node()).await.unwrap();
        }
        // The ID of this table is a short integer in PostgreSQL.
        let agreement = sql("INSERT INTO marketplace_agreement (id, version, document) VALUES (1, 2, '{}')");
        identity.database().run(agreement).await.unwrap();
        let mut rows = identity.database().dump_rows().await.unwrap();
        for url in [server.create_database("second").unwrap(), file("third.db")] {
            let next = Database::open(&url).await.unwrap();
            next.prepare().await.unwrap();
            let counts = next.restore_rows(&rows).await.unwrap();
            assert_eq!((counts["api_keys"], counts["token_metadata"], counts["teams"]), (4, 4, 0));
            let again = next.dump_rows().await.unwrap();
            assert_eq!(again.len(), rows.len());
            let names = next.fetch_all(sql("SELECT name FROM api_keys ORDER BY created_at, name")).await.unwrap();
            let names: Vec<_> = names.iter().map(|row| row.text("name").unwrap()).collect();
            assert!(NAMES.iter().all(|name| names.contains(&(*name).to_owned())), "{names:?}");
            assert!(matches!(next.restore_rows(&rows).await, Err(RestoreError::HasRows("api_keys"))));
            rows = again;
        }
        assert_eq!(rows, identity.database().dump_rows().await.unwrap());
    }

    #[tokio::test]
    async fn incompatible_rows_change_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(&format!("sqlite:{}", dir.path().join("one.db").display())).await.unwrap();
        database.prepare().await.unwrap();
        let head = r#"{"table":"teams","columns":["id","name","created_at"]}"#;
        let good = format!(r#"["{}","a",1]"#, "00".repeat(16));
        for (text, expected) in [
            (format!("{head}\n{good}\n[1,2]\n"), "line 3 of the database rows in the backup is corrupt"),
            (format!("{head}\n{good}\n[\"xx\",\"b\",1]\n"), "line 3 of the database rows in the backup is corrupt"),
            (good.clone(), "line 1 of the database rows in the backup is corrupt"),
            (
                format!("{head}\n{good}\n{}\n", r#"{"table":"teams","columns":["id","shoe_size"]}"#),
                "does not support the column `shoe_size` of teams",
            ),
            (
                format!("{head}\n{good}\n{}\n", r#"{"table":"sqlite_master","columns":["sql"]}"#),
                "does not support the column `*` of sqlite_master",
            ),
        ] {
            let error = database.restore_rows(text.as_bytes()).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(database.restore_rows(format!("{head}\n{good}").as_bytes()).await.unwrap()["teams"], 1);
    }
}
