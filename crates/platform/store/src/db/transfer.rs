//! Moves all data from one database to another, SQLite or PostgreSQL, while nodes keep using the source.
//!
//! A consistent snapshot is copied and then verified by reading both sides. Usage records are copied hour by hour, so
//! that an interrupted move can resume. Everything else is copied in one transaction, including the position up to
//! which each node's usage journal has been written to the database. A node that switches to the destination therefore
//! sends it all later usage records.
//!
//! Later changes to users, keys and prices are found through the audit log. The source is never modified.

mod alerts;
mod capture;
mod checksum;
mod mcp;
mod status;
mod table_list;
mod unseen_events;

use self::checksum::{rows_match, verify_table};
use self::table_list::TABLES;
use self::unseen_events::UnseenEvents;
use super::database::Database;
use super::lanes::Lane;
use super::sql::{Query, Row, Value, dynamic_sql, sql};
use super::tables::{self, Column, ColumnType, VALUES_MAX, insert_on_conflict};
use super::transaction::DbTransaction;
use base::clock::{HOUR_US, wall_us};
use std::collections::BTreeMap;
use tokio::sync::mpsc;

const USAGE: &str = "usage_entries";
const REJECTIONS: &str = "usage_rejections";

/// The tables whose IDs the database generates.
const AUTO_ID_TABLES: [&str; 4] = ["audit_events", "outbox", "usage_feed_queue", "usage_groups"];
/// The number of IDs to skip in the destination's auto-increment sequences when moving to a new database. The gap keeps
/// rows that are still being copied from the source from colliding with rows that nodes already write to the
/// destination.
const RESERVED_IDS: u64 = 100_000;

/// The overlap with the previous sync, in microseconds, for tables that are synchronized by creation time. The overlap
/// catches rows that committed late.
const RESCAN_US: u64 = 60_000_000;

/// An error that stops a move of all data from one database to another. Rows that were already copied are kept, and the
/// next attempt resumes from there.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The destination database already contains data.
    #[error("the database {name} already contains {table}; use an empty database")]
    InUse {
        /// The name of the destination.
        name: String,
        /// The table that already contains rows.
        table: &'static str,
    },
    /// The source and the destination are the same database.
    #[error("the cluster already uses this database")]
    SameDatabase,
    /// The rows in the destination differ from the rows in the source.
    #[error("failed to verify the copy of {table} ({sent} rows sent, {arrived} found); run the command again")]
    Differs {
        /// The table that differs.
        table: &'static str,
        /// The number of rows in the source.
        sent: u64,
        /// The number of rows in the destination.
        arrived: u64,
    },
    /// One of the databases rejected an operation or is unavailable.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
}

/// The progress of copying all data from one database to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The table that is being copied or verified.
    pub table: &'static str,
    /// The number of usage records copied so far.
    pub done: u64,
    /// The total number of usage records.
    pub total: u64,
}

/// The result of the initial copy in a move from one database to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopySummary {
    /// The number of rows copied and verified, by table.
    pub rows: BTreeMap<&'static str, u64>,
    /// The position from which to synchronize later changes.
    pub cursor: SyncCursor,
}

/// The position in the source database up to which changes have been copied to the destination during a database move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncCursor {
    /// The audit events that have not been applied to the destination.
    unseen: UnseenEvents,
    /// The wall-clock time of the last sync, in microseconds. Tables that are synchronized by creation time have been
    /// copied up to this time.
    at_us: u64,
}

/// A move of all gateway data from one database to another, performed while nodes keep using the source.
#[derive(Clone, Debug)]
pub struct DatabaseTransfer {
    from: Database,
    to: Database,
}

impl DatabaseTransfer {
    /// Starts a move by checking that the destination `to` is a different, unused database, and marking it as
    /// incomplete. Nodes do not start with that database until the copy has finished.
    pub async fn start(from: Database, to: Database) -> Result<Self, TransferError> {
        let transfer = Self { from: from.with_lane(Lane::Reports), to };
        let source = id(&transfer.from).await?;
        if source == id(&transfer.to).await? {
            return Err(TransferError::SameDatabase);
        }
        let mut tx = transfer.to.begin().await?;
        let known = sql("SELECT source FROM database_moves WHERE source = $1").bind(source.as_str());
        if tx.fetch_optional(known).await?.is_none() {
            for table in ["teams", "users", "api_keys", USAGE] {
                if tx.fetch_optional(dynamic_sql(format!("SELECT 1 AS one FROM {table} LIMIT 1"))).await?.is_some() {
                    return Err(TransferError::InUse { name: transfer.to.name().to_owned(), table });
                }
            }
        }
        let begin = sql("INSERT INTO database_moves (source, began_at) VALUES ($1, $2) ON CONFLICT (source) \
                         DO UPDATE SET began_at = excluded.began_at, done_at = NULL");
        tx.run(begin.bind(source.as_str()).bind(wall_us())).await?;
        transfer.set_totals_trigger(&mut tx, false).await?;
        tx.commit().await?;
        Ok(transfer)
    }

    /// Copies and verifies a snapshot of the source.
    pub async fn copy(&self, mut on_progress: impl FnMut(Progress) + Send) -> Result<CopySummary, TransferError> {
        let mut reading = self.from.begin_reading().await?;
        let at_us = wall_us();
        let mut rows = BTreeMap::new();
        rows.insert(USAGE, self.copy_usage(&mut reading, &mut on_progress).await?);
        let total = rows[USAGE];
        let mut tx = self.to.begin_loading().await?;
        // These rows come first, because a trigger adds them to the totals, which are replaced below.
        tx.run(dynamic_sql(format!("DELETE FROM {REJECTIONS}"))).await?;
        let columns = self.common_columns(&mut reading, &mut tx, REJECTIONS).await?;
        copy_rows(&mut reading, &mut tx, REJECTIONS, &columns, None).await?;
        rows.insert(REJECTIONS, verify_table(&mut reading, &mut tx, REJECTIONS, &columns).await?);
        for table in TABLES.into_iter().rev() {
            tx.run(dynamic_sql(format!("DELETE FROM {table}"))).await?;
        }
        for table in TABLES {
            on_progress(Progress { table, done: total, total });
            let columns = self.common_columns(&mut reading, &mut tx, table).await?;
            copy_rows(&mut reading, &mut tx, table, &columns, None).await?;
            rows.insert(table, verify_table(&mut reading, &mut tx, table, &columns).await?);
        }
        on_progress(Progress { table: USAGE, done: total, total });
        let columns = self.common_columns(&mut reading, &mut tx, USAGE).await?;
        verify_table(&mut reading, &mut tx, USAGE, &columns).await?;
        let unseen = UnseenEvents::read(&mut reading).await?;
        advance_sequences(&mut tx).await?;
        self.set_totals_trigger(&mut tx, true).await?;
        let done = sql("UPDATE database_moves SET done_at = $2 WHERE source = $1");
        tx.run(done.bind(id(&self.from).await?.as_str()).bind(wall_us())).await?;
        tx.commit().await?;
        Ok(CopySummary { rows, cursor: SyncCursor { unseen, at_us } })
    }

    /// Copies the changes made in the source since `cursor` to the destination, and advances the cursor. Returns the
    /// number of audit events that were applied. Rows that have a newer version in the destination are not overwritten.
    pub async fn sync_changes(&self, cursor: &mut SyncCursor) -> Result<usize, TransferError> {
        let mut reading = self.from.begin_reading().await?;
        let at_us = wall_us();
        let mut applied = Vec::new();
        let mut tx = self.to.begin().await?;
        for condition in cursor.unseen.conditions() {
            let query = format!("SELECT id, target_kind, target_id FROM audit_events WHERE {condition} ORDER BY id");
            let events = reading.fetch_all(dynamic_sql(query)).await?;
            for event in &events {
                let kind = event.text("target_kind")?;
                let target = event.text("target_id")?;
                self.sync_object(&mut reading, &mut tx, &kind, &target).await?;
                applied.push(event.unsigned("id")?);
            }
            if !events.is_empty() {
                self.copy_missing_rows(&mut reading, &mut tx, "audit_events", &condition).await?;
            }
        }
        for table in ["responses", "idempotency", REJECTIONS] {
            let since = format!("created_at >= {}", cursor.at_us.saturating_sub(RESCAN_US));
            self.copy_missing_rows(&mut reading, &mut tx, table, &since).await?;
        }
        self.sync_capture_records(&mut reading, &mut tx, cursor.at_us.saturating_sub(RESCAN_US)).await?;
        tx.commit().await?;
        applied.iter().for_each(|id| cursor.unseen.remove(*id));
        cursor.at_us = at_us;
        Ok(applied.len())
    }

    /// Copies usage records hour by hour, skipping hours that are already identical in the destination. Returns the
    /// total number of usage records in the source.
    async fn copy_usage(
        &self,
        reading: &mut DbTransaction,
        tell: &mut (impl FnMut(Progress) + Send),
    ) -> Result<u64, TransferError> {
        let hours = format!("SELECT started_at / {HOUR_US} AS hour, count(*) AS n FROM {USAGE} GROUP BY 1 ORDER BY 1");
        let counts = |rows: Vec<Row>| -> Result<BTreeMap<u64, u64>, sqlx::Error> {
            rows.iter().map(|row| Ok((row.unsigned("hour")?, row.unsigned("n")?))).collect()
        };
        let source_counts = counts(reading.fetch_all(dynamic_sql(hours.clone())).await?)?;
        let mut destination_counts = counts(self.to.fetch_all(dynamic_sql(hours)).await?)?;
        let mut done = 0;
        let total = source_counts.values().sum();
        for (hour, count) in source_counts {
            let mut tx = self.to.begin_loading().await?;
            let condition = format!("started_at >= {} AND started_at < {}", hour * HOUR_US, (hour + 1) * HOUR_US);
            let columns = self.common_columns(reading, &mut tx, USAGE).await?;
            // Equal counts are not enough, because a price correction changes records in place.
            let is_copied = destination_counts.remove(&hour) == Some(count)
                && rows_match(reading, &mut tx, USAGE, &columns, &condition).await?;
            if !is_copied {
                tx.run(dynamic_sql(format!("DELETE FROM {USAGE} WHERE {condition}"))).await?;
                copy_rows(reading, &mut tx, USAGE, &columns, Some(&condition)).await?;
            }
            tx.commit().await?;
            done += count;
            tell(Progress { table: USAGE, done, total });
        }
        // Delete the hours that were removed from the source after an earlier attempt.
        for hour in destination_counts.into_keys() {
            let condition = format!("started_at >= {} AND started_at < {}", hour * HOUR_US, (hour + 1) * HOUR_US);
            self.to.run(dynamic_sql(format!("DELETE FROM {USAGE} WHERE {condition}"))).await?;
        }
        Ok(total)
    }

    /// Copies the current state of the object that an audit event changed from the source database to the destination.
    /// `kind` and `target` are the event's object type (e.g. `key`) and object ID.
    async fn sync_object(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
        kind: &str,
        target: &str,
    ) -> Result<(), TransferError> {
        let mut bytes = [0; 16];
        let has_id = hex::decode_to_slice(target, &mut bytes).is_ok();
        match (kind, has_id) {
            ("key", true) => self.sync_key(from, to, target).await,
            ("user" | "team", true) => {
                // Deleting a user also deletes the user's personal tokens.
                self.sync_mcp_tokens(from, to, target).await?;
                self.sync_owner(from, to, kind, target).await
            }
            ("mcp-server", _) => self.sync_mcp_settings(from, to).await,
            ("price" | "profile" | "marketplace", _) => {
                for table in ["prices", "limit_profiles", "marketplace_agreement"] {
                    to.run(dynamic_sql(format!("DELETE FROM {table}"))).await?;
                    self.copy_missing_rows(from, to, table, "1 = 1").await?;
                }
                self.sync_mcp_settings(from, to).await?;
                // Changing a profile also changes the limits of the keys, users and teams that use it.
                let owner_tables = [("key", "api_keys"), ("user", "users"), ("team", "teams")];
                for (kind, table) in owner_tables.into_iter().filter(|_| kind == "profile") {
                    let query = dynamic_sql(format!("SELECT id FROM {table} WHERE profile = $1")).bind(target);
                    for row in from.fetch_all(query).await? {
                        let id = hex::encode(row.bytes::<16>("id")?);
                        match kind {
                            "key" => self.sync_key(from, to, &id).await?,
                            kind => self.sync_owner(from, to, kind, &id).await?,
                        }
                    }
                }
                Ok(())
            }
            ("cache", _) => {
                to.run(sql("DELETE FROM answer_caches")).await?;
                self.copy_missing_rows(from, to, "answer_caches", "1 = 1").await
            }
            ("capture", _) => self.sync_capture_settings(from, to).await,
            ("alert-destination" | "alert-rule", _) => self.sync_alert_settings(from, to).await,
            ("config", _) => {
                self.upsert_rows(from, to, "config_plans", "running IS NULL", "id").await?;
                self.copy_missing_rows(from, to, "config_plan_steps", "1 = 1").await
            }
            ("usage", _) => self.copy_missing_rows(from, to, "closed_months", "1 = 1").await,
            ("damage", _) => self.copy_missing_rows(from, to, "quota_repairs", "1 = 1").await,
            // A temporary quota increase changes the limits of its owner.
            ("quota", _) => {
                let is_id = |id: &str| hex::decode(id).is_ok_and(|id| id.len() == 16);
                let Some((kind, id)) = target.split_once(':').filter(|(_, id)| is_id(id)) else { return Ok(()) };
                let kind = if ["key", "user", "team"].contains(&kind) { kind } else { return Ok(()) };
                match kind {
                    "key" => self.sync_key(from, to, id).await?,
                    kind => self.sync_owner(from, to, kind, id).await?,
                }
                let [destination_id, source_id] = [blob_literal(to, id), blob_literal(from, id)];
                let condition = |blob: &str| format!("scope_kind = '{kind}' AND scope_id = {blob}");
                to.run(dynamic_sql(format!("DELETE FROM extra_limits WHERE {}", condition(&destination_id)))).await?;
                self.copy_missing_rows(from, to, "extra_limits", &condition(&source_id)).await
            }
            // All other events change only the ledger.
            _ => Ok(()),
        }
    }

    async fn sync_key(&self, from: &mut DbTransaction, to: &mut DbTransaction, id: &str) -> Result<(), TransferError> {
        let blob = blob_literal(to, id);
        let version =
            "SELECT m.version, k.key_hash FROM api_keys AS k JOIN token_metadata AS m ON m.token_hash = k.key_hash";
        let old = to.fetch_optional(dynamic_sql(format!("{version} WHERE k.id = {blob}"))).await?;
        let source_blob = self::blob_literal(from, id);
        let new = from.fetch_optional(dynamic_sql(format!("{version} WHERE k.id = {source_blob}"))).await?;
        let versions = [old.as_ref(), new.as_ref()].map(|row| row.map_or(Ok(0), |row| row.unsigned("version")));
        let [old_version, new_version] = versions;
        if old_version? > new_version? {
            return Ok(());
        }
        if let Some(old) = old {
            let hash: [u8; 32] = old.bytes("key_hash")?;
            to.run(sql("DELETE FROM token_metadata WHERE token_hash = $1").bind(hash)).await?;
        }
        self.upsert_rows(from, to, "api_keys", &format!("id = {source_blob}"), "id").await?;
        if let Some(new) = new {
            let hash = self::blob_literal(from, &hex::encode(new.bytes::<32>("key_hash")?));
            self.upsert_rows(from, to, "token_metadata", &format!("token_hash = {hash}"), "token_hash").await?;
        }
        to.run(dynamic_sql(format!("DELETE FROM earlier_secrets WHERE key_id = {blob}"))).await?;
        self.copy_missing_rows(from, to, "earlier_secrets", &format!("key_id = {source_blob}")).await?;
        // Copy the key's pending ledger updates. They are idempotent, so duplicates are harmless.
        self.copy_missing_rows(from, to, "outbox", &format!("scope_id = {source_blob}")).await
    }

    async fn sync_owner(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
        kind: &str,
        id: &str,
    ) -> Result<(), TransferError> {
        let table = if kind == "team" { "teams" } else { "users" };
        let destination_id = blob_literal(to, id);
        let source_id = blob_literal(from, id);
        let mut versions = [0; 2];
        for (version, (change, blob)) in
            versions.iter_mut().zip([(&mut *to, &destination_id), (&mut *from, &source_id)])
        {
            let row =
                change.fetch_optional(dynamic_sql(format!("SELECT version FROM {table} WHERE id = {blob}"))).await?;
            *version = row.map_or(Ok(0), |row| row.unsigned("version"))?;
        }
        if versions[0] > versions[1] {
            return Ok(());
        }
        self.upsert_rows(from, to, table, &format!("id = {source_id}"), "id").await?;
        let limits = |blob: &str| format!("scope_kind = '{kind}' AND scope_id = {blob}");
        to.run(dynamic_sql(format!("DELETE FROM tenant_limits WHERE {}", limits(&destination_id)))).await?;
        self.copy_missing_rows(from, to, "tenant_limits", &limits(&source_id)).await?;
        to.run(dynamic_sql(format!("DELETE FROM more_teams WHERE user_id = {destination_id}"))).await?;
        self.copy_missing_rows(from, to, "more_teams", &format!("user_id = {source_id}")).await?;
        // Moving a team also changes the links of its subteams.
        let moved = format!(
            "team_id = {source_id} OR team_id IN (SELECT team_id FROM team_ancestors WHERE ancestor_id = {source_id})"
        );
        self.upsert_rows(from, to, "team_ancestors", &moved, "team_id, level, started_at").await?;
        self.copy_missing_rows(from, to, "outbox", &format!("scope_id = {source_id}")).await
    }

    /// Copies the rows of `table` that match the SQL `condition` from the source to the destination, skipping rows that
    /// already exist there.
    async fn copy_missing_rows(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
        table: &'static str,
        condition: &str,
    ) -> Result<(), TransferError> {
        let columns = self.common_columns(from, to, table).await?;
        self.write_rows(from, to, table, (&columns, condition), "ON CONFLICT DO NOTHING").await
    }

    /// Copies the rows of `table` that match the SQL `condition` from the source to the destination, overwriting
    /// existing rows. `key` is the column that identifies a row.
    async fn upsert_rows(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
        table: &'static str,
        condition: &str,
        key: &str,
    ) -> Result<(), TransferError> {
        let columns = self.common_columns(from, to, table).await?;
        let others = columns.iter().filter(|column| column.name != key);
        let set: Vec<_> = others.map(|column| format!("{0} = excluded.{0}", column.name)).collect();
        let conflict = format!("ON CONFLICT ({key}) DO UPDATE SET {}", set.join(", "));
        self.write_rows(from, to, table, (&columns, condition), &conflict).await
    }

    async fn write_rows(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
        table: &str,
        (columns, condition): (&[Column], &str),
        conflict: &str,
    ) -> Result<(), TransferError> {
        let rows = from.fetch_all(select_query(table, columns, Some(condition))).await?;
        for chunk in rows.chunks(VALUES_MAX / columns.len()) {
            let mut values = Vec::with_capacity(chunk.len() * columns.len());
            for row in chunk {
                values.extend(row_values(row, columns)?);
            }
            insert_on_conflict(to, table, columns, values, conflict).await?;
        }
        Ok(())
    }

    /// Returns the columns of `table` that exist in both databases, sorted by name.
    ///
    /// The `summed` column is omitted. It only marks, in SQLite, the usage records that the trigger must not add to the
    /// totals.
    async fn common_columns(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
        table: &str,
    ) -> Result<Vec<Column>, TransferError> {
        let source_columns = tables::columns(from, table).await?;
        let mut destination_columns = tables::columns(to, table).await?;
        destination_columns
            .retain(|column| source_columns.iter().any(|other| other.name == column.name) && column.name != "summed");
        destination_columns.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(destination_columns)
    }

    /// Enables or disables the trigger that adds new usage records to the destination's totals. It must be off while
    /// the totals are copied too, or the usage would be counted twice.
    async fn set_totals_trigger(&self, tx: &mut DbTransaction, on: bool) -> Result<(), TransferError> {
        if let DbTransaction::Postgres(_) = tx {
            let action = if on { "ENABLE" } else { "DISABLE" };
            tx.run(dynamic_sql(format!("ALTER TABLE {USAGE} {action} TRIGGER usage_summed"))).await?;
        }
        Ok(())
    }
}

/// Returns the unique ID of a database.
async fn id(database: &Database) -> Result<String, sqlx::Error> {
    let row = database.fetch_optional(sql("SELECT id FROM database_id")).await?;
    row.map_or(Err(sqlx::Error::RowNotFound), |row| row.text("id"))
}

/// Formats a hexadecimal ID as a SQL blob literal for the database of `tx`. The ID is not escaped, so callers must
/// verify that it is hexadecimal, even if it comes from an audit event.
fn blob_literal(tx: &DbTransaction, id: &str) -> String {
    match tx {
        DbTransaction::Sqlite(_) => format!("x'{id}'"),
        DbTransaction::Postgres(_) => format!("'\\x{id}'::bytea"),
    }
}

fn select_query(table: &str, columns: &[Column], condition: Option<&str>) -> Query {
    let condition = condition.map(|condition| format!(" WHERE {condition}")).unwrap_or_default();
    dynamic_sql(format!("SELECT {} FROM {table}{condition}", tables::select_list(columns)))
}

/// Returns the values of a row in a form that both databases can store.
fn row_values(row: &Row, columns: &[Column]) -> Result<Vec<Value>, sqlx::Error> {
    let cell = |column: &Column| {
        Ok(match column.kind {
            ColumnType::Integer => Value::Integer(row.optional_signed(&column.name)?),
            ColumnType::Text => Value::from(row.optional_text(&column.name)?.as_deref()),
            ColumnType::Bytes => Value::Bytes(row.optional_blob(&column.name)?),
        })
    };
    columns.iter().map(cell).collect()
}

async fn copy_rows(
    from: &mut DbTransaction,
    to: &mut DbTransaction,
    table: &'static str,
    columns: &[Column],
    condition: Option<&str>,
) -> Result<(), TransferError> {
    let mut written = columns.to_vec();
    let marks = table == USAGE && matches!(to, DbTransaction::Sqlite(_));
    if marks {
        written.push(Column { name: "summed".to_owned(), kind: ColumnType::Integer });
    }
    let (sender, mut receiver) = mpsc::channel(2);
    let read = from.stream_rows(select_query(table, columns, condition), VALUES_MAX / written.len(), sender);
    let write = async {
        while let Some(rows) = receiver.recv().await {
            let mut values = Vec::with_capacity(rows.len() * written.len());
            for row in &rows {
                values.extend(row_values(row, columns)?);
                values.extend(marks.then(|| Value::from(1u64)));
            }
            insert_on_conflict(to, table, &written, values, "").await?;
        }
        Ok(())
    };
    tokio::try_join!(read, write)?;
    Ok(())
}

/// Advances the destination's auto-increment sequences by `RESERVED_IDS` beyond the copied IDs, so that new rows cannot
/// collide with rows that are copied from the source later.
async fn advance_sequences(tx: &mut DbTransaction) -> Result<(), sqlx::Error> {
    for table in AUTO_ID_TABLES {
        match tx {
            DbTransaction::Sqlite(_) => {
                let query = "UPDATE sqlite_sequence SET seq = seq + $2 WHERE name = $1";
                tx.run(sql(query).bind(table).bind(RESERVED_IDS)).await?;
            }
            DbTransaction::Postgres(_) => {
                let query = format!(
                    "SELECT setval(pg_get_serial_sequence('{table}', 'id'), coalesce(max(id), 0) + {RESERVED_IDS}) AS n FROM {table}"
                );
                tx.fetch_all(dynamic_sql(query)).await?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "transfer_tests.rs"]
mod tests;
