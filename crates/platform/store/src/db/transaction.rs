//! A transaction on SQLite or PostgreSQL.

use super::sql::{Query, Row, Value, dynamic_sql};
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use sqlx::{Postgres, Sqlite, Transaction};

/// The maximum number of rows that [`DbTransaction::insert_rows`] writes in one statement; a power of two.
const INSERT_ROWS_MAX: usize = 32;

/// A database transaction, which is rolled back when dropped.
pub enum DbTransaction {
    /// A SQLite transaction.
    Sqlite(Transaction<'static, Sqlite>),
    /// A PostgreSQL transaction.
    Postgres(Transaction<'static, Postgres>),
}

impl DbTransaction {
    /// Inserts `rows` with few statements. `table` is the table's name followed by its columns, e.g. `t (a, b)`.
    pub(crate) async fn insert_rows<const N: usize>(
        &mut self,
        table: &'static str,
        rows: Vec<[Value; N]>,
    ) -> Result<(), sqlx::Error> {
        self.upsert_rows(table, rows, "").await
    }

    /// Works like [`Self::insert_rows`], and ends each statement with the clause `on_conflict`.
    pub(crate) async fn upsert_rows<const N: usize>(
        &mut self,
        table: &'static str,
        rows: Vec<[Value; N]>,
        on_conflict: &'static str,
    ) -> Result<(), sqlx::Error> {
        let mut rows = rows.into_iter();
        let mut statement = (0, String::new());
        while rows.len() > 0 {
            // Powers of two keep the number of prepared statements small.
            let count = (1 << rows.len().ilog2()).min(INSERT_ROWS_MAX);
            if statement.0 != count {
                let row = |row: usize| (1..=N).map(|column| format!("${}", row * N + column)).collect::<Vec<_>>();
                let values: Vec<String> = (0..count).map(|number| format!("({})", row(number).join(", "))).collect();
                statement = (count, format!("INSERT INTO {table} VALUES {} {on_conflict}", values.join(", ")));
            }
            self.run(dynamic_sql(statement.1.clone()).bind_all(rows.by_ref().take(count).flatten())).await?;
        }
        Ok(())
    }

    /// Runs a query and returns all rows.
    pub fn fetch_all(&mut self, query: Query) -> BoxFuture<'_, Result<Vec<Row>, sqlx::Error>> {
        Box::pin(async move {
            match self {
                Self::Sqlite(tx) => Ok(wrap_rows(query.for_sqlite().fetch_all(&mut **tx).await?, Row::Sqlite)),
                Self::Postgres(tx) => Ok(wrap_rows(query.for_postgres().fetch_all(&mut **tx).await?, Row::Postgres)),
            }
        })
    }

    /// Runs a query and calls `visit` for each row, without buffering the rows.
    pub(super) fn for_each_row<'a>(
        &'a mut self,
        query: Query,
        mut visit: impl FnMut(Row) + Send + 'a,
    ) -> BoxFuture<'a, Result<(), sqlx::Error>> {
        Box::pin(async move {
            match self {
                Self::Sqlite(tx) => {
                    let mut rows = query.for_sqlite().fetch(&mut **tx);
                    while let Some(row) = rows.try_next().await? {
                        visit(Row::Sqlite(row));
                    }
                }
                Self::Postgres(tx) => {
                    let mut rows = query.for_postgres().fetch(&mut **tx);
                    while let Some(row) = rows.try_next().await? {
                        visit(Row::Postgres(row));
                    }
                }
            }
            Ok(())
        })
    }

    /// Runs a query and sends the rows to a channel in chunks of `size`, until the receiver is dropped.
    pub(super) fn stream_rows(
        &mut self,
        query: Query,
        size: usize,
        to: tokio::sync::mpsc::Sender<Vec<Row>>,
    ) -> BoxFuture<'_, Result<(), sqlx::Error>> {
        Box::pin(async move {
            let mut chunk = Vec::with_capacity(size);
            match self {
                Self::Sqlite(tx) => {
                    let mut rows = query.for_sqlite().fetch(&mut **tx);
                    while let Some(row) = rows.try_next().await? {
                        chunk.push(Row::Sqlite(row));
                        if chunk.len() == size && to.send(std::mem::take(&mut chunk)).await.is_err() {
                            return Ok(());
                        }
                    }
                }
                Self::Postgres(tx) => {
                    let mut rows = query.for_postgres().fetch(&mut **tx);
                    while let Some(row) = rows.try_next().await? {
                        chunk.push(Row::Postgres(row));
                        if chunk.len() == size && to.send(std::mem::take(&mut chunk)).await.is_err() {
                            return Ok(());
                        }
                    }
                }
            }
            if !chunk.is_empty() {
                // A receiver that was dropped has failed with its own error.
                let _ = to.send(chunk).await;
            }
            Ok(())
        })
    }

    /// Runs a query and returns the first row, or `None` if there are no rows.
    pub fn fetch_optional(&mut self, query: Query) -> BoxFuture<'_, Result<Option<Row>, sqlx::Error>> {
        Box::pin(async move { Ok(self.fetch_all(query).await?.into_iter().next()) })
    }

    /// Runs a statement and returns the number of affected rows.
    pub fn run(&mut self, query: Query) -> BoxFuture<'_, Result<u64, sqlx::Error>> {
        Box::pin(async move {
            match self {
                Self::Sqlite(tx) => Ok(query.for_sqlite().execute(&mut **tx).await?.rows_affected()),
                Self::Postgres(tx) => Ok(query.for_postgres().execute(&mut **tx).await?.rows_affected()),
            }
        })
    }

    /// Commits the transaction. After a failure, the transaction may or may not have been committed.
    pub fn commit(self) -> BoxFuture<'static, Result<(), sqlx::Error>> {
        Box::pin(async move {
            super::commit_watch::record_commit();
            match self {
                Self::Sqlite(tx) => tx.commit().await,
                Self::Postgres(tx) => tx.commit().await,
            }
        })
    }
}

pub(super) fn wrap_rows<R>(rows: Vec<R>, wrap: impl Fn(R) -> Row) -> Vec<Row> {
    rows.into_iter().map(wrap).collect()
}
