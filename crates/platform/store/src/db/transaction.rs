//! A transaction on SQLite or PostgreSQL.

use super::sql::{Query, Row};
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use sqlx::{Postgres, Sqlite, Transaction};

/// A transaction. Dropping it undoes it.
pub enum Change {
    /// Of SQLite.
    Sqlite(Transaction<'static, Sqlite>),
    /// Of PostgreSQL.
    Postgres(Transaction<'static, Postgres>),
}

impl Change {
    /// Every row that a query gives.
    ///
    /// # Errors
    /// Fails if the database rejects the operation or is unavailable.
    pub fn all(&mut self, query: Query) -> BoxFuture<'_, Result<Vec<Row>, sqlx::Error>> {
        Box::pin(async move {
            match self {
                Self::Sqlite(change) => Ok(rows(query.for_sqlite().fetch_all(&mut **change).await?, Row::Sqlite)),
                Self::Postgres(change) => Ok(rows(query.for_postgres().fetch_all(&mut **change).await?, Row::Postgres)),
            }
        })
    }

    /// Shows every row that a query gives, one after another, and keeps none.
    ///
    /// # Errors
    /// Fails if the database rejects the operation or is unavailable.
    pub(super) fn each<'a>(
        &'a mut self,
        query: Query,
        mut see: impl FnMut(Row) + Send + 'a,
    ) -> BoxFuture<'a, Result<(), sqlx::Error>> {
        Box::pin(async move {
            match self {
                Self::Sqlite(change) => {
                    let mut rows = query.for_sqlite().fetch(&mut **change);
                    while let Some(row) = rows.try_next().await? {
                        see(Row::Sqlite(row));
                    }
                }
                Self::Postgres(change) => {
                    let mut rows = query.for_postgres().fetch(&mut **change);
                    while let Some(row) = rows.try_next().await? {
                        see(Row::Postgres(row));
                    }
                }
            }
            Ok(())
        })
    }

    /// Hands on every row that a query gives, so many at once, as long as somebody takes them.
    ///
    /// # Errors
    /// Fails if the database rejects the operation or is unavailable.
    pub(super) fn hand_on(
        &mut self,
        query: Query,
        size: usize,
        to: tokio::sync::mpsc::Sender<Vec<Row>>,
    ) -> BoxFuture<'_, Result<(), sqlx::Error>> {
        Box::pin(async move {
            let mut some = Vec::with_capacity(size);
            match self {
                Self::Sqlite(change) => {
                    let mut rows = query.for_sqlite().fetch(&mut **change);
                    while let Some(row) = rows.try_next().await? {
                        some.push(Row::Sqlite(row));
                        if some.len() == size && to.send(std::mem::take(&mut some)).await.is_err() {
                            return Ok(());
                        }
                    }
                }
                Self::Postgres(change) => {
                    let mut rows = query.for_postgres().fetch(&mut **change);
                    while let Some(row) = rows.try_next().await? {
                        some.push(Row::Postgres(row));
                        if some.len() == size && to.send(std::mem::take(&mut some)).await.is_err() {
                            return Ok(());
                        }
                    }
                }
            }
            if !some.is_empty() {
                // Who takes no more has ended with an error of its own.
                let _ = to.send(some).await;
            }
            Ok(())
        })
    }

    /// The first row that a query gives.
    ///
    /// # Errors
    /// Fails if the database rejects the operation or is unavailable.
    pub fn first(&mut self, query: Query) -> BoxFuture<'_, Result<Option<Row>, sqlx::Error>> {
        Box::pin(async move { Ok(self.all(query).await?.into_iter().next()) })
    }

    /// Runs a statement; says how many rows it touched.
    ///
    /// # Errors
    /// Fails if the database rejects the operation or is unavailable.
    pub fn run(&mut self, query: Query) -> BoxFuture<'_, Result<u64, sqlx::Error>> {
        Box::pin(async move {
            match self {
                Self::Sqlite(change) => Ok(query.for_sqlite().execute(&mut **change).await?.rows_affected()),
                Self::Postgres(change) => Ok(query.for_postgres().execute(&mut **change).await?.rows_affected()),
            }
        })
    }

    /// Makes it so. When this fails, the change may or may not be there.
    ///
    /// # Errors
    /// Fails if the database rejects the operation or is unavailable.
    pub fn commit(self) -> BoxFuture<'static, Result<(), sqlx::Error>> {
        Box::pin(async move {
            match self {
                Self::Sqlite(change) => change.commit().await,
                Self::Postgres(change) => change.commit().await,
            }
        })
    }
}

pub(super) fn rows<R>(rows: Vec<R>, wrap: impl Fn(R) -> Row) -> Vec<Row> {
    rows.into_iter().map(wrap).collect()
}
