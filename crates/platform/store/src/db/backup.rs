//! Text backup and restore of the rows that a cluster needs to recover: users, teams, keys, limits and prices. A backup
//! of SQLite also has usage and the audit log.
//!
//! Each table starts with a JSON line that lists its name and columns, followed by one line of values per row. Bytes
//! are encoded as hexadecimal.

mod history;

use super::database::Database;
use super::lanes::Lane;
use super::schema::STORED_DEFAULTS_SQL;
use super::sql::{Row, Value, dynamic_sql};
use super::tables::{self, Column, ColumnType, VALUES_MAX, insert_on_conflict};
use super::transaction::DbTransaction;
use crate::db::sql::sql;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;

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
/// The tables that 0.3.0 does not restore, so they cannot be in [`TABLES`].
const NEWER_TABLES: [&str; 6] =
    ["budget_requests", "directory_groups", "directory_members", "directory_users", "split_accounts", "state_owners"];
/// The columns that the database fills. `summed` exists only in SQLite, where it tells a trigger to skip a record.
const GENERATED_COLUMNS: [(&str, &str); 2] = [("outbox", "id"), ("usage_entries", "summed")];

/// The number of rows that are encoded together.
const BATCH_ROWS: usize = 256;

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
    /// The backup cannot be read.
    #[error(transparent)]
    Read(#[from] io::Error),
    /// The database rejected the operation or is unavailable.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
}

/// An error that prevents rows from being backed up.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// The database rejected the operation or is unavailable.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    /// The backup cannot be written.
    #[error(transparent)]
    Write(#[from] io::Error),
}

/// A consistent snapshot of the database, from which a backup's rows are written. It does not block writers.
pub struct RowSnapshot(DbTransaction);

impl std::fmt::Debug for RowSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RowSnapshot").finish_non_exhaustive()
    }
}

impl RowSnapshot {
    /// Writes all tables that belong in a backup, and returns the writer. Only a few batches of rows are in memory.
    pub async fn write_all<W: Write + Send + 'static>(self, writer: W) -> Result<W, DumpError> {
        let mut more = NEWER_TABLES.to_vec();
        if let DbTransaction::Sqlite(_) = self.0 {
            more.extend(history::TABLES);
        }
        self.write(more, writer).await
    }

    /// Writes only the tables that 0.3.0 can restore, and returns the writer.
    pub async fn write_settings<W: Write + Send + 'static>(self, writer: W) -> Result<W, DumpError> {
        self.write(Vec::new(), writer).await
    }

    async fn write<W: Write + Send + 'static>(
        mut self,
        more: Vec<&'static str>,
        mut writer: W,
    ) -> Result<W, DumpError> {
        for (table, order) in TABLES {
            writer = self.write_table(table, &format!("ORDER BY {order}"), writer).await?;
        }
        for table in more {
            writer = self.write_table(table, "", writer).await?;
        }
        self.0.commit().await?;
        Ok(writer)
    }

    async fn write_table<W: Write + Send + 'static>(
        &mut self,
        table: &'static str,
        order: &str,
        mut writer: W,
    ) -> Result<W, DumpError> {
        let columns = Arc::new(columns(&mut self.0, table).await?);
        let query = dynamic_sql(format!("SELECT {} FROM {table} {order}", tables::select_list(&columns)));
        let names = columns.iter().map(|column| column.name.clone()).collect();
        let mut header = Vec::new();
        write_line(&mut header, &TableHeader { table: table.to_owned(), columns: names });
        let (sender, mut batches) = tokio::sync::mpsc::channel(2);
        let read = async { Ok(self.0.stream_rows(query, BATCH_ROWS, sender).await?) };
        let write = async move {
            writer = jobs::blocking::run(move || writer.write_all(&header).map(|()| writer)).await?;
            while let Some(rows) = batches.recv().await {
                let columns = columns.clone();
                writer = jobs::blocking::run(move || write_rows(writer, &columns, &rows)).await?;
            }
            Ok::<_, DumpError>(writer)
        };
        Ok(tokio::try_join!(read, write)?.1)
    }
}

fn write_rows<W: Write>(mut writer: W, columns: &[Column], rows: &[Row]) -> Result<W, DumpError> {
    let mut text = Vec::new();
    for row in rows {
        let cells = columns.iter().map(|column| cell_to_json(row, column));
        write_line(&mut text, &cells.collect::<Result<Vec<_>, _>>()?);
    }
    writer.write_all(&text)?;
    Ok(writer)
}

/// Returns whether `line` is the line of a backup's rows at which usage and the audit log start.
pub fn starts_history(line: &[u8]) -> bool {
    line.starts_with(b"{")
        && serde_json::from_slice(line).is_ok_and(|head: TableHeader| head.table == history::FIRST_TABLE)
}

impl Database {
    /// Takes a snapshot for a backup.
    pub async fn snapshot_rows(&self) -> Result<RowSnapshot, sqlx::Error> {
        self.with_lane(Lane::Reports).begin_reading().await.map(RowSnapshot)
    }

    /// Atomically restores backed-up rows into an empty database, and returns the row count of each table.
    pub async fn restore_rows(
        &self,
        lines: impl Iterator<Item = io::Result<Vec<u8>>>,
    ) -> Result<BTreeMap<String, u64>, RestoreError> {
        let mut tx = self.begin_loading().await?;
        for (table, _) in TABLES {
            if !tx.fetch_all(dynamic_sql(format!("SELECT 1 AS one FROM {table} LIMIT 1"))).await?.is_empty() {
                return Err(RestoreError::HasRows(table));
            }
        }
        let mut counts = BTreeMap::new();
        let mut batch: Option<RowBuffer> = None;
        let mut predates_fallback_prices = true;
        for (at, line) in lines.enumerate() {
            let line = &line?;
            let broken = || RestoreError::Malformed(at + 1);
            if line.starts_with(b"{") {
                if let Some(mut batch) = batch.take() {
                    batch.write(&mut tx).await?;
                }
                let head = serde_json::from_slice(line).map_err(|_| broken())?;
                let next = RowBuffer::for_table(&mut tx, head).await?;
                history::prepare(&mut tx, next.table).await?;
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
        if counts.contains_key(history::FIRST_TABLE) {
            history::finish(&mut tx).await?;
        }
        if predates_fallback_prices {
            // This is what migration 36 does, so that a restored installation opts in as an upgraded one does.
            let undecided = "INSERT INTO prices (provider, model, valid_from, prompt_nano_usd_per_1k, \
                             completion_nano_usd_per_1k, terms) VALUES ('fallback', '', 0, 0, 0, 'undecided')";
            tx.run(sql(undecided)).await?;
        }
        for statement in STORED_DEFAULTS_SQL.split_terminator(";\n") {
            tx.run(sql(statement)).await?;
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
        let mut known = TABLES.into_iter().map(|(table, _)| table).chain(NEWER_TABLES).chain(history::TABLES);
        let known = known.find(|known| *known == table).ok_or_else(|| newer("*"))?;
        // Column names are interpolated into the statement, so they come from this database and never from the backup.
        let mut present = columns(tx, known).await?;
        let mut found = Vec::new();
        for name in &column_names {
            let index = present.iter().position(|column| column.name == *name).ok_or_else(|| newer(name))?;
            found.push(present.swap_remove(index));
        }
        Ok(Self { table: known, columns: found, values: Vec::new() })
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
        // Only the tables in `TABLES` are known to be empty.
        let is_empty = TABLES.iter().any(|(table, _)| *table == self.table);
        insert_on_conflict(tx, self.table, &self.columns, values, if is_empty { "" } else { "ON CONFLICT DO NOTHING" })
            .await
    }
}

/// Returns the columns of `table` that are backed up.
async fn columns(tx: &mut DbTransaction, table: &'static str) -> Result<Vec<Column>, sqlx::Error> {
    let columns = tables::columns(tx, table).await?;
    Ok(columns.into_iter().filter(|column| !GENERATED_COLUMNS.contains(&(table, column.name.as_str()))).collect())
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
    use crate::backup_files::row_lines;
    use crate::db::sql::sql;
    use crate::identity::{Identity, KeySettings};
    use support::PostgresServer;

    impl Database {
        pub(crate) async fn dump_rows(&self) -> Result<Vec<u8>, DumpError> {
            self.snapshot_rows().await?.write_settings(Vec::new()).await
        }
    }

    const NAMES: [&str; 4] = ["plain", "O'Neil, (a) & b", "Łódź 日本", "0042"];

    #[tokio::test]
    async fn rows_round_trip_between_database_types() {
        let server = PostgresServer::start().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| format!("sqlite:{}", dir.path().join(name).display());
        let identity = Identity::open(&file("first.db")).await.unwrap();
        for name in NAMES {
            identity.create_key(&KeySettings::named(name), None, &Actor::node()).await.unwrap();
        }
        // The ID of this table is a short integer in PostgreSQL.
        let agreement = sql("INSERT INTO marketplace_agreement (id, version, document) VALUES (1, 2, '{}')");
        identity.database().run(agreement).await.unwrap();
        let mut rows = identity.database().dump_rows().await.unwrap();
        for url in [server.create_database("second").unwrap(), file("third.db")] {
            let next = Database::open(&url).await.unwrap();
            next.prepare().await.unwrap();
            let counts = next.restore_rows(row_lines(&rows[..])).await.unwrap();
            assert_eq!((counts["api_keys"], counts["token_metadata"], counts["teams"]), (4, 4, 0));
            let again = next.dump_rows().await.unwrap();
            assert_eq!(again.len(), rows.len());
            let names = next.fetch_all(sql("SELECT name FROM api_keys ORDER BY created_at, name")).await.unwrap();
            let names: Vec<_> = names.iter().map(|row| row.text("name").unwrap()).collect();
            assert!(NAMES.iter().all(|name| names.contains(&(*name).to_owned())), "{names:?}");
            assert!(matches!(next.restore_rows(row_lines(&rows[..])).await, Err(RestoreError::HasRows("api_keys"))));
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
            let error = database.restore_rows(row_lines(text.as_bytes())).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(database.restore_rows(row_lines(format!("{head}\n{good}").as_bytes())).await.unwrap()["teams"], 1);
    }
}
