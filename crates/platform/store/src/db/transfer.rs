//! Moves all that is in one database into another, of either kind, while nodes go on working with the first one.
//!
//! What is there is copied as it is at one moment, and read back on both sides. Usage rows come hour by hour, so that a move that broke off goes
//! on where it was; all else comes in one transaction. How far each journal was shipped is among it: a node that then uses the new database
//! sends there what it has written since. Changes of people, keys and prices are followed by what the audit says of them. The first database
//! stays as it is.

use super::change::Change;
use super::database::{Database, Lane};
use super::sql::{Query, Row, Value, sql, sql_of};
use super::tables::{self, Column, Kind, VALUES_MAX, insert_or};
use base::clock::wall_us;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::mpsc;

/// Every table but those that say something of the database itself and those that migrations or triggers fill; in an order in which each may name rows of
/// those before.
const TABLES: [&str; 39] = [
    "teams",
    "users",
    "more_teams",
    "device_sign_ins",
    "api_keys",
    "token_metadata",
    "earlier_secrets",
    "tenant_limits",
    "prices",
    "marketplace_agreement",
    "limit_profiles",
    "extra_limits",
    "answer_caches",
    "spent_elsewhere",
    "audit_events",
    "outbox",
    "idempotency",
    "clusters",
    "responses",
    "responses_held",
    "batch_files",
    "batches",
    "batch_lines",
    "usage_groups",
    "usage_quarters",
    "usage_days",
    "usage_sessions",
    "usage_gaps",
    "price_corrections",
    "corrected_months",
    "budget_corrections",
    "closed_months",
    "monthly_reports",
    "usage_shipped",
    "decision_pages",
    "quota_repairs",
    "firewall_counts",
    "firewall_refusals",
    "firewall_writers",
];
const USAGE: &str = "usage_entries";
const REJECTIONS: &str = "usage_rejections";

/// Tables whose numbers the database gives by itself.
const NUMBERED: [&str; 3] = ["audit_events", "outbox", "usage_groups"];
/// So many numbers stay free for what still comes from the first database, while nodes write to the second one already.
const FREE_NUMBERS: u64 = 100_000;

/// A change has its number before it is committed, so one may come behind later ones: for so many numbers it is looked for.
const LATE_MAX: u64 = 1_000;
/// The same for what has a time.
const LATE_US: u64 = 60_000_000;

const HOUR_US: u64 = 3_600_000_000;

/// Why rows are not moved. What was copied stays, and the next try goes on there.
#[derive(Debug, thiserror::Error)]
pub enum NotMoved {
    /// The second database is in use.
    #[error("{name} has {table} of its own: name an empty database")]
    InUse {
        /// What it is called.
        name: String,
        /// What it has.
        table: &'static str,
    },
    /// Both are the same.
    #[error("this is the database that the nodes use already")]
    Same,
    /// What was read back is not what was written.
    #[error("{table} did not arrive as it was sent ({sent} rows, {arrived} there): run the command again")]
    Differs {
        /// Where.
        table: &'static str,
        /// Rows of the first database.
        sent: u64,
        /// Rows of the second one.
        arrived: u64,
    },
    /// One of them refuses, or is not there.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
}

/// How far a move is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// What is being copied or read back.
    pub table: &'static str,
    /// Usage rows that are done.
    pub done: u64,
    /// Usage rows that there are.
    pub of: u64,
}

/// What was copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moved {
    /// Rows by their table; each was compared.
    pub rows: BTreeMap<&'static str, u64>,
    /// Where following goes on.
    pub followed: Followed,
}

/// What was followed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Followed {
    /// The last change that is over there, and those of before that are.
    last: u64,
    seen: BTreeSet<u64>,
    /// What has a time was copied up to this one.
    at_us: u64,
}

/// A move from one database to another.
#[derive(Clone, Debug)]
pub struct Mover {
    from: Database,
    to: Database,
}

impl Mover {
    /// Sees that one can be moved into the other, and marks that as being filled: no node starts with it until that is done.
    ///
    /// # Errors
    /// See [`NotMoved`].
    pub async fn begin(from: Database, to: Database) -> Result<Self, NotMoved> {
        let mover = Self { from: from.on(Lane::Reports), to };
        let source = id(&mover.from).await?;
        if source == id(&mover.to).await? {
            return Err(NotMoved::Same);
        }
        let mut change = mover.to.begin().await?;
        let known = sql("SELECT source FROM database_moves WHERE source = $1").bind(source.as_str());
        if change.first(known).await?.is_none() {
            for table in ["teams", "users", "api_keys", USAGE] {
                if change.first(sql_of(format!("SELECT 1 AS one FROM {table} LIMIT 1"))).await?.is_some() {
                    return Err(NotMoved::InUse { name: mover.to.name().to_owned(), table });
                }
            }
        }
        let begin = sql("INSERT INTO database_moves (source, began_at) VALUES ($1, $2) ON CONFLICT (source) \
                         DO UPDATE SET began_at = excluded.began_at, done_at = NULL");
        change.run(begin.bind(source.as_str()).bind(wall_us())).await?;
        mover.sums_by_itself(&mut change, false).await?;
        change.commit().await?;
        Ok(mover)
    }

    /// Copies all that is there now, and compares it.
    ///
    /// # Errors
    /// See [`NotMoved`].
    pub async fn copy(&self, mut tell: impl FnMut(Progress) + Send) -> Result<Moved, NotMoved> {
        let mut reading = self.from.begin_reading().await?;
        let at_us = wall_us();
        let mut rows = BTreeMap::new();
        rows.insert(USAGE, self.copy_usage(&mut reading, &mut tell).await?);
        let of = rows[USAGE];
        let mut change = self.to.begin().await?;
        // These rows come first, because a trigger adds them to the totals, which are replaced below.
        change.run(sql_of(format!("DELETE FROM {REJECTIONS}"))).await?;
        let columns = self.common(&mut reading, &mut change, REJECTIONS).await?;
        copy_rows(&mut reading, &mut change, REJECTIONS, &columns, None).await?;
        rows.insert(REJECTIONS, compared(&mut reading, &mut change, REJECTIONS, &columns).await?);
        for table in TABLES.into_iter().rev() {
            change.run(sql_of(format!("DELETE FROM {table}"))).await?;
        }
        for table in TABLES {
            tell(Progress { table, done: of, of });
            let columns = self.common(&mut reading, &mut change, table).await?;
            copy_rows(&mut reading, &mut change, table, &columns, None).await?;
            rows.insert(table, compared(&mut reading, &mut change, table, &columns).await?);
        }
        tell(Progress { table: USAGE, done: of, of });
        let columns = self.common(&mut reading, &mut change, USAGE).await?;
        compared(&mut reading, &mut change, USAGE, &columns).await?;
        let last = reading.first(sql("SELECT coalesce(max(id), 0) AS last FROM audit_events")).await?;
        let last = last.map_or(Ok(0), |row| row.whole("last"))?;
        number_on(&mut change).await?;
        self.sums_by_itself(&mut change, true).await?;
        let done = sql("UPDATE database_moves SET done_at = $2 WHERE source = $1");
        change.run(done.bind(id(&self.from).await?.as_str()).bind(wall_us())).await?;
        change.commit().await?;
        Ok(Moved { rows, followed: Followed { last, seen: BTreeSet::new(), at_us } })
    }

    /// Carries over what has changed since; says how many changes that were. What the second database has in a newer version stays.
    ///
    /// # Errors
    /// See [`NotMoved`].
    pub async fn follow(&self, followed: &mut Followed) -> Result<usize, NotMoved> {
        let mut reading = self.from.begin_reading().await?;
        let at_us = wall_us();
        let new = sql("SELECT id, target_kind, target_id FROM audit_events WHERE id > $1 ORDER BY id")
            .bind(followed.last.saturating_sub(LATE_MAX));
        let mut events = Vec::new();
        for row in reading.all(new).await? {
            events.push((row.whole("id")?, row.text("target_kind")?, row.text("target_id")?));
        }
        let is_first = followed.seen.is_empty();
        events.retain(|(id, ..)| if is_first { *id > followed.last } else { !followed.seen.contains(id) });
        let mut change = self.to.begin().await?;
        for (_, kind, target) in &events {
            self.carry(&mut reading, &mut change, kind, target).await?;
        }
        let (first, last) = (events.first().map_or(0, |event| event.0), events.last().map_or(0, |event| event.0));
        if last > 0 {
            let numbers = format!("id >= {first} AND id <= {last}");
            self.add_rows(&mut reading, &mut change, "audit_events", &numbers).await?;
        }
        for table in ["responses", "idempotency", REJECTIONS] {
            let since = format!("created_at >= {}", followed.at_us.saturating_sub(LATE_US));
            self.add_rows(&mut reading, &mut change, table, &since).await?;
        }
        change.commit().await?;
        followed.seen.extend(events.iter().map(|(id, ..)| *id));
        followed.last = followed.last.max(last);
        followed.at_us = at_us;
        let late = followed.last.saturating_sub(LATE_MAX);
        followed.seen = followed.seen.split_off(&late);
        // What was there when following began is over there as well.
        if is_first {
            followed.seen.extend(late..=followed.last);
        }
        Ok(events.len())
    }

    /// Copies usage rows hour by hour, as far as they are not there.
    async fn copy_usage(
        &self,
        reading: &mut Change,
        tell: &mut (impl FnMut(Progress) + Send),
    ) -> Result<u64, NotMoved> {
        let hours = format!("SELECT started_at / {HOUR_US} AS hour, count(*) AS n FROM {USAGE} GROUP BY 1 ORDER BY 1");
        let counts = |rows: Vec<Row>| -> Result<BTreeMap<u64, u64>, sqlx::Error> {
            rows.iter().map(|row| Ok((row.whole("hour")?, row.whole("n")?))).collect()
        };
        let there = counts(reading.all(sql_of(hours.clone())).await?)?;
        let mut here = counts(self.to.all(sql_of(hours)).await?)?;
        let (mut done, of) = (0, there.values().sum());
        for (hour, count) in there {
            if here.remove(&hour) != Some(count) {
                let mut change = self.to.begin().await?;
                let within = format!("started_at >= {} AND started_at < {}", hour * HOUR_US, (hour + 1) * HOUR_US);
                change.run(sql_of(format!("DELETE FROM {USAGE} WHERE {within}"))).await?;
                let columns = self.common(reading, &mut change, USAGE).await?;
                copy_rows(reading, &mut change, USAGE, &columns, Some(&within)).await?;
                change.commit().await?;
            }
            done += count;
            tell(Progress { table: USAGE, done, of });
        }
        // Rows that the first database has removed since a try of before.
        for hour in here.into_keys() {
            let within = format!("started_at >= {} AND started_at < {}", hour * HOUR_US, (hour + 1) * HOUR_US);
            self.to.run(sql_of(format!("DELETE FROM {USAGE} WHERE {within}"))).await?;
        }
        Ok(of)
    }

    /// Carries over what a change was made to.
    async fn carry(&self, from: &mut Change, to: &mut Change, kind: &str, target: &str) -> Result<(), NotMoved> {
        let mut bytes = [0; 16];
        let has_id = hex::decode_to_slice(target, &mut bytes).is_ok();
        match (kind, has_id) {
            ("key", true) => self.carry_key(from, to, target).await,
            ("user" | "team", true) => self.carry_owner(from, to, kind, target).await,
            ("price" | "profile" | "marketplace", _) => {
                for table in ["prices", "limit_profiles", "marketplace_agreement"] {
                    to.run(sql_of(format!("DELETE FROM {table}"))).await?;
                    self.add_rows(from, to, table, "1 = 1").await?;
                }
                // With a profile, limits of those change who have it.
                let had = [("key", "api_keys"), ("user", "users"), ("team", "teams")];
                for (kind, table) in had.into_iter().filter(|_| kind == "profile") {
                    let query = sql_of(format!("SELECT id FROM {table} WHERE profile = $1")).bind(target);
                    for row in from.all(query).await? {
                        let id = hex::encode(row.bytes::<16>("id")?);
                        match kind {
                            "key" => self.carry_key(from, to, &id).await?,
                            kind => self.carry_owner(from, to, kind, &id).await?,
                        }
                    }
                }
                Ok(())
            }
            ("cache", _) => {
                to.run(sql("DELETE FROM answer_caches")).await?;
                self.add_rows(from, to, "answer_caches", "1 = 1").await
            }
            ("usage", _) => self.add_rows(from, to, "closed_months", "1 = 1").await,
            ("damage", _) => self.add_rows(from, to, "quota_repairs", "1 = 1").await,
            // Something on top of a quota for a while changes the limits of whoever has it.
            ("quota", _) => {
                let is_id = |id: &str| hex::decode(id).is_ok_and(|id| id.len() == 16);
                let Some((kind, id)) = target.split_once(':').filter(|(_, id)| is_id(id)) else { return Ok(()) };
                let kind = if ["key", "user", "team"].contains(&kind) { kind } else { return Ok(()) };
                match kind {
                    "key" => self.carry_key(from, to, id).await?,
                    kind => self.carry_owner(from, to, kind, id).await?,
                }
                let [here, there] = [blob(to, id), blob(from, id)];
                let which = |blob: &str| format!("scope_kind = '{kind}' AND scope_id = {blob}");
                to.run(sql_of(format!("DELETE FROM extra_limits WHERE {}", which(&here)))).await?;
                self.add_rows(from, to, "extra_limits", &which(&there)).await
            }
            // All else is the ledger's.
            _ => Ok(()),
        }
    }

    async fn carry_key(&self, from: &mut Change, to: &mut Change, id: &str) -> Result<(), NotMoved> {
        let blob = blob(to, id);
        let version =
            "SELECT m.version, k.key_hash FROM api_keys AS k JOIN token_metadata AS m ON m.token_hash = k.key_hash";
        let old = to.first(sql_of(format!("{version} WHERE k.id = {blob}"))).await?;
        let blob_there = self::blob(from, id);
        let new = from.first(sql_of(format!("{version} WHERE k.id = {blob_there}"))).await?;
        let versions = [old.as_ref(), new.as_ref()].map(|row| row.map_or(Ok(0), |row| row.whole("version")));
        let [old_version, new_version] = versions;
        if old_version? > new_version? {
            return Ok(());
        }
        if let Some(old) = old {
            let hash: [u8; 32] = old.bytes("key_hash")?;
            to.run(sql("DELETE FROM token_metadata WHERE token_hash = $1").bind(hash)).await?;
        }
        self.set_rows(from, to, "api_keys", &format!("id = {blob_there}"), "id").await?;
        if let Some(new) = new {
            let hash = self::blob(from, &hex::encode(new.bytes::<32>("key_hash")?));
            self.set_rows(from, to, "token_metadata", &format!("token_hash = {hash}"), "token_hash").await?;
        }
        to.run(sql_of(format!("DELETE FROM earlier_secrets WHERE key_id = {blob}"))).await?;
        self.add_rows(from, to, "earlier_secrets", &format!("key_id = {blob_there}")).await?;
        // What the ledger is still to hear of it; twice is as good as once.
        self.add_rows(from, to, "outbox", &format!("scope_id = {blob_there}")).await
    }

    async fn carry_owner(&self, from: &mut Change, to: &mut Change, kind: &str, id: &str) -> Result<(), NotMoved> {
        let table = if kind == "team" { "teams" } else { "users" };
        let (here, there) = (blob(to, id), blob(from, id));
        let mut versions = [0; 2];
        for (version, (change, blob)) in versions.iter_mut().zip([(&mut *to, &here), (&mut *from, &there)]) {
            let row = change.first(sql_of(format!("SELECT version FROM {table} WHERE id = {blob}"))).await?;
            *version = row.map_or(Ok(0), |row| row.whole("version"))?;
        }
        if versions[0] > versions[1] {
            return Ok(());
        }
        self.set_rows(from, to, table, &format!("id = {there}"), "id").await?;
        let limits = |blob: &str| format!("scope_kind = '{kind}' AND scope_id = {blob}");
        to.run(sql_of(format!("DELETE FROM tenant_limits WHERE {}", limits(&here)))).await?;
        self.add_rows(from, to, "tenant_limits", &limits(&there)).await?;
        to.run(sql_of(format!("DELETE FROM more_teams WHERE user_id = {here}"))).await?;
        self.add_rows(from, to, "more_teams", &format!("user_id = {there}")).await?;
        self.add_rows(from, to, "outbox", &format!("scope_id = {there}")).await
    }

    /// Adds rows that are not there.
    async fn add_rows(
        &self,
        from: &mut Change,
        to: &mut Change,
        table: &'static str,
        which: &str,
    ) -> Result<(), NotMoved> {
        let columns = self.common(from, to, table).await?;
        self.write_rows(from, to, table, (&columns, which), "ON CONFLICT DO NOTHING").await
    }

    /// Adds rows, or gives those that are there their values; `key` is a table's first column by which it is known.
    async fn set_rows(
        &self,
        from: &mut Change,
        to: &mut Change,
        table: &'static str,
        which: &str,
        key: &str,
    ) -> Result<(), NotMoved> {
        let columns = self.common(from, to, table).await?;
        let others = columns.iter().filter(|column| column.name != key);
        let set: Vec<_> = others.map(|column| format!("{0} = excluded.{0}", column.name)).collect();
        let conflict = format!("ON CONFLICT ({key}) DO UPDATE SET {}", set.join(", "));
        self.write_rows(from, to, table, (&columns, which), &conflict).await
    }

    async fn write_rows(
        &self,
        from: &mut Change,
        to: &mut Change,
        table: &str,
        (columns, which): (&[Column], &str),
        conflict: &str,
    ) -> Result<(), NotMoved> {
        let rows = from.all(selected(table, columns, Some(which))).await?;
        for some in rows.chunks(VALUES_MAX / columns.len()) {
            let mut values = Vec::with_capacity(some.len() * columns.len());
            for row in some {
                values.extend(cells(row, columns)?);
            }
            insert_or(to, table, columns, values, conflict).await?;
        }
        Ok(())
    }

    /// The columns that both have, by their names. Rows of usage bring their sums along, and SQLite marks such.
    async fn common(&self, from: &mut Change, to: &mut Change, table: &str) -> Result<Vec<Column>, NotMoved> {
        let (there, mut here) = (tables::columns(from, table).await?, tables::columns(to, table).await?);
        here.retain(|column| there.iter().any(|other| other.name == column.name) && column.name != "summed");
        here.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(here)
    }

    /// Whether the second database adds usage rows to its sums by itself: not as long as these are copied, too.
    async fn sums_by_itself(&self, change: &mut Change, on: bool) -> Result<(), NotMoved> {
        if let Change::Postgres(_) = change {
            let how = if on { "ENABLE" } else { "DISABLE" };
            change.run(sql_of(format!("ALTER TABLE {USAGE} {how} TRIGGER usage_summed"))).await?;
        }
        Ok(())
    }
}

/// What tells a database from any other.
async fn id(database: &Database) -> Result<String, sqlx::Error> {
    let row = database.first(sql("SELECT id FROM database_id")).await?;
    row.map_or(Err(sqlx::Error::RowNotFound), |row| row.text("id"))
}

impl Database {
    /// What tells it from any other, however it is called.
    ///
    /// # Errors
    /// When the database refuses, or is not there.
    pub async fn id(&self) -> Result<String, sqlx::Error> {
        id(self).await
    }

    /// Whether rows of another database are being moved into it.
    ///
    /// # Errors
    /// When the database refuses, or is not there.
    pub async fn is_being_filled(&self) -> Result<bool, sqlx::Error> {
        let row = self.first(sql("SELECT source FROM database_moves WHERE done_at IS NULL")).await?;
        Ok(row.is_some())
    }
}

/// An id in a statement; it is hexadecimal, whatever an audit row says.
fn blob(of: &Change, id: &str) -> String {
    match of {
        Change::Sqlite(_) => format!("x'{id}'"),
        Change::Postgres(_) => format!("'\\x{id}'::bytea"),
    }
}

fn selected(table: &str, columns: &[Column], which: Option<&str>) -> Query {
    let which = which.map(|which| format!(" WHERE {which}")).unwrap_or_default();
    sql_of(format!("SELECT {} FROM {table}{which}", tables::selection(columns)))
}

/// The values of a row, as both databases can have them.
fn cells(row: &Row, columns: &[Column]) -> Result<Vec<Value>, sqlx::Error> {
    let cell = |column: &Column| {
        Ok(match column.kind {
            Kind::Whole => Value::Whole(row.optional_signed(&column.name)?),
            Kind::Text => Value::from(row.optional_text(&column.name)?.as_deref()),
            Kind::Bytes => Value::Bytes(row.optional_blob(&column.name)?),
        })
    };
    columns.iter().map(cell).collect()
}

async fn copy_rows(
    from: &mut Change,
    to: &mut Change,
    table: &'static str,
    columns: &[Column],
    which: Option<&str>,
) -> Result<(), NotMoved> {
    let mut written = columns.to_vec();
    let marks = table == USAGE && matches!(to, Change::Sqlite(_));
    if marks {
        written.push(Column { name: "summed".to_owned(), kind: Kind::Whole });
    }
    let (sender, mut receiver) = mpsc::channel(2);
    let read = from.hand_on(selected(table, columns, which), VALUES_MAX / written.len(), sender);
    let write = async {
        while let Some(rows) = receiver.recv().await {
            let mut values = Vec::with_capacity(rows.len() * written.len());
            for row in &rows {
                values.extend(cells(row, columns)?);
                values.extend(marks.then(|| Value::from(1u64)));
            }
            insert_or(to, table, &written, values, "").await?;
        }
        Ok(())
    };
    tokio::try_join!(read, write)?;
    Ok(())
}

/// Reads a table on both sides; says how many rows it has.
async fn compared(
    from: &mut Change,
    to: &mut Change,
    table: &'static str,
    columns: &[Column],
) -> Result<u64, NotMoved> {
    let ((sent, sum), (arrived, other)) = tokio::try_join!(summed(from, table, columns), summed(to, table, columns))?;
    if (sent, sum) == (arrived, other) { Ok(sent) } else { Err(NotMoved::Differs { table, sent, arrived }) }
}

/// How many rows a table has, and the sum of their hashes, which is the same in any order.
async fn summed(change: &mut Change, table: &str, columns: &[Column]) -> Result<(u64, u128), sqlx::Error> {
    let (mut count, mut sum, mut unreadable) = (0, 0_u128, None);
    let each = |row: Row| match cells(&row, columns) {
        Ok(cells) => {
            count += 1;
            sum = sum.wrapping_add(hash(&cells));
        }
        Err(error) => unreadable = Some(error),
    };
    change.each(selected(table, columns, None), each).await?;
    unreadable.map_or(Ok((count, sum)), Err)
}

fn hash(cells: &[Value]) -> u128 {
    let mut hash = Sha256::new();
    let mut part = |kind: u8, bytes: &[u8]| {
        hash.update([kind]);
        hash.update((bytes.len() as u64).to_le_bytes());
        hash.update(bytes);
    };
    for cell in cells {
        match cell {
            Value::Whole(Some(number)) => part(1, &number.to_le_bytes()),
            Value::Text(Some(text)) => part(2, text.as_bytes()),
            Value::Bytes(Some(bytes)) => part(3, bytes),
            Value::Whole(None) | Value::Text(None) | Value::Bytes(None) => part(0, &[]),
        }
    }
    let mut first = [0; 16];
    first.copy_from_slice(&hash.finalize()[..16]);
    u128::from_le_bytes(first)
}

/// Has the second database give numbers behind those that came, and behind those that may still come.
async fn number_on(change: &mut Change) -> Result<(), sqlx::Error> {
    for table in NUMBERED {
        match change {
            Change::Sqlite(_) => {
                let query = "UPDATE sqlite_sequence SET seq = seq + $2 WHERE name = $1";
                change.run(sql(query).bind(table).bind(FREE_NUMBERS)).await?;
            }
            Change::Postgres(_) => {
                let query = format!(
                    "SELECT setval(pg_get_serial_sequence('{table}', 'id'), coalesce(max(id), 0) + {FREE_NUMBERS}) AS n FROM {table}"
                );
                change.all(sql_of(query)).await?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "moving_tests.rs"]
mod tests;
