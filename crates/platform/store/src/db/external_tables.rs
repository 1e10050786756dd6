//! Reads a consistent snapshot of tables from another application's PostgreSQL database, without writing to it.

use serde_json::Value;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection, Row as _};
use std::collections::BTreeMap;

/// The reason that another application's tables could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadTablesError {
    /// The URL is not a PostgreSQL URL.
    #[error("the database URL must have the format postgres://USER:PASSWORD@HOST/NAME")]
    InvalidUrl,
    /// The database is unavailable or rejected a query.
    #[error("{0}")]
    Database(String),
    /// A row of the named table is not valid JSON.
    #[error("failed to read a row of {0}: {1}")]
    InvalidRow(&'static str, serde_json::Error),
}

/// Returns the rows of each table as JSON objects. A missing table has no rows.
pub async fn read_tables(
    url: &str,
    tables: &[&'static str],
) -> Result<BTreeMap<&'static str, Vec<Value>>, ReadTablesError> {
    let describe_error = |error: sqlx::Error| match &error {
        sqlx::Error::Database(database_error) => ReadTablesError::Database(database_error.message().to_owned()),
        _ => ReadTablesError::Database(error.to_string()),
    };
    let options = gateway_config::postgres_hosts(url).and_then(|hosts| hosts.into_iter().next());
    let options = options.ok_or(ReadTablesError::InvalidUrl)?;
    let options = options.application_name("tokligence").extra_float_digits(None);
    let mut connection = PgConnection::connect_with(&options).await.map_err(describe_error)?;
    let mut reading =
        connection.begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY").await.map_err(describe_error)?;
    let mut all = BTreeMap::new();
    for table in tables {
        let table_exists =
            sqlx::query("SELECT 1 FROM information_schema.tables WHERE table_name = $1 AND table_schema = 'public'");
        let mut rows = Vec::new();
        if table_exists.bind(*table).fetch_optional(&mut *reading).await.map_err(describe_error)?.is_some() {
            let text = format!("SELECT to_jsonb(t)::text AS line FROM public.\"{table}\" AS t");
            for row in sqlx::query(AssertSqlSafe(text)).fetch_all(&mut *reading).await.map_err(describe_error)? {
                let line: String = row.try_get("line").map_err(describe_error)?;
                rows.push(serde_json::from_str(&line).map_err(|error| ReadTablesError::InvalidRow(table, error))?);
            }
        }
        all.insert(*table, rows);
    }
    drop(reading);
    // The read is complete, so a failure to close does not matter.
    let _ = connection.close().await;
    Ok(all)
}
