//! Encrypts the values of database columns that were stored in plaintext.

use crate::db::Database;
use crate::db::encrypted_text::{ciphertext, encrypt_text};
use crate::db::sql::{Row, Value, dynamic_sql, sql};
use crate::identity::Identity;
use gateway_config::encryption;
use std::time::Duration;

/// The number of rows that one query reads. It is small because a batch result can be large.
const PAGE_SIZE: u64 = 32;

/// The pause after a blocked checkpoint. Writes wait during each attempt.
const CHECKPOINT_PAUSE: Duration = Duration::from_secs(5);

/// A column whose encryption context is the row's primary key, with `/` between its parts.
struct Column {
    table: &'static str,
    primary_key: &'static [KeyPart],
    name: &'static str,
    is_text: bool,
}

/// A column of a primary key.
#[derive(Clone, Copy)]
enum KeyPart {
    Id(&'static str),
    Number(&'static str),
}

const BY_ID: &[KeyPart] = &[KeyPart::Id("id")];
const BY_LINE: &[KeyPart] = &[KeyPart::Id("batch_id"), KeyPart::Number("line")];
const BY_STEP: &[KeyPart] = &[KeyPart::Number("plan_id"), KeyPart::Number("step")];

/// Stored responses are missing, because their conversion must also update the storage totals.
const COLUMNS: [Column; 5] = [
    Column { table: "batch_files", primary_key: BY_ID, name: "filename", is_text: true },
    Column { table: "batches", primary_key: BY_ID, name: "terms", is_text: false },
    Column { table: "batch_lines", primary_key: BY_LINE, name: "custom_id", is_text: true },
    Column { table: "batch_lines", primary_key: BY_LINE, name: "result", is_text: false },
    Column { table: "config_plan_steps", primary_key: BY_STEP, name: "body", is_text: true },
];

impl KeyPart {
    fn name(self) -> &'static str {
        let (Self::Id(name) | Self::Number(name)) = self;
        name
    }

    /// Returns the value in `row`, as a parameter and as part of the encryption context.
    fn read(self, row: &Row) -> Result<(Value, String), sqlx::Error> {
        match self {
            Self::Id(name) => row.bytes::<16>(name).map(|id| (id.into(), hex::encode(id))),
            Self::Number(name) => row.unsigned(name).map(|number| (number.into(), number.to_string())),
        }
    }
}

impl Column {
    async fn encrypt_plaintext(&self, identity: &Identity) -> Result<u64, sqlx::Error> {
        let Self { table, primary_key, name, .. } = self;
        let database = identity.database();
        let key = primary_key.iter().map(|part| part.name()).collect::<Vec<_>>().join(", ");
        let parameters = (1..=primary_key.len()).map(|at| format!("${at}")).collect::<Vec<_>>().join(", ");
        let old = primary_key.len() + 1;
        let new = old + 1;
        let update = format!("UPDATE {table} SET {name} = ${new} WHERE ({key}) = ({parameters}) AND {name} = ${old}");
        let mut last_key: Vec<Value> = Vec::new();
        let mut converted = 0;
        loop {
            let filter = if last_key.is_empty() { String::new() } else { format!("WHERE ({key}) > ({parameters})") };
            let page = format!("SELECT {key}, {name} FROM {table} {filter} ORDER BY {key} LIMIT {PAGE_SIZE}");
            let rows = identity.run_while_up(database.fetch_all(dynamic_sql(page).bind_all(last_key.clone()))).await?;
            if rows.is_empty() {
                return Ok(converted);
            }
            for row in rows {
                let parts = primary_key.iter().map(|part| part.read(&row));
                let context: Vec<String>;
                (last_key, context) = parts.collect::<Result<_, _>>()?;
                if let Some(values) = self.old_and_new(&row, &context.join("/"))? {
                    // A transaction for several rows could deadlock with a running batch.
                    let update = dynamic_sql(update.clone()).bind_all(last_key.clone()).bind_all(values);
                    converted += identity.run_while_up(database.run(update)).await?;
                }
            }
        }
    }

    /// Returns the value in `row` and its encrypted form, or `None` if the value is empty or already encrypted.
    fn old_and_new(&self, row: &Row, context: &str) -> Result<Option<[Value; 2]>, sqlx::Error> {
        Ok(if self.is_text {
            let old = row.optional_text(self.name)?.filter(|old| !old.is_empty() && ciphertext(old).is_none());
            old.map(|old| [old.as_str().into(), encrypt_text(context, &old).as_str().into()])
        } else {
            let old = row.optional_blob(self.name)?.filter(|old| !encryption::is_encrypted(old));
            old.map(|old| [old.as_slice().into(), encryption::encrypt(context, &old).as_slice().into()])
        })
    }
}

/// Encrypts the plaintext values of files, batches and the configuration history. Returns their number.
pub async fn encrypt_plaintext(identity: &Identity) -> Result<u64, sqlx::Error> {
    let mut converted = 0;
    for column in &COLUMNS {
        converted += column.encrypt_plaintext(identity).await?;
    }
    Ok(converted)
}

/// Removes replaced and deleted values from the free space of a SQLite database and from its write-ahead log. A
/// PostgreSQL server manages its own files.
pub async fn erase_old_values(database: &Database) -> Result<(), sqlx::Error> {
    if database.is_postgres() {
        return Ok(());
    }
    database.run(sql("VACUUM")).await?;
    // A long report can block the checkpoint, which is much cheaper to repeat than the rebuild.
    loop {
        let checkpoint = database.fetch_optional(sql("PRAGMA wal_checkpoint(TRUNCATE)")).await?;
        if checkpoint.ok_or(sqlx::Error::RowNotFound)?.unsigned("busy")? == 0 {
            return Ok(());
        }
        tokio::time::sleep(CHECKPOINT_PAUSE).await;
    }
}
