//! One set of queries for SQLite and Postgres: a statement with numbered parameters, its values, and rows read by column.
//!
//! Both databases know `$1`, and this module binds and reads the few types that the schema has: whole numbers, text
//! and bytes. The text of a statement is a constant or made of constants; what users say only ever comes in as a value.

use sqlx::postgres::PgRow;
use sqlx::sqlite::SqliteRow;
use sqlx::{Arguments, AssertSqlSafe, ColumnIndex, Database, Decode, Encode, Postgres, Row as _, Sqlite, Type};
use std::borrow::Cow;

/// A statement and its values.
#[derive(Clone, Debug)]
pub struct Query {
    text: Cow<'static, str>,
    /// The same with `?` for each value in order, for SQLite.
    unnumbered: Option<Cow<'static, str>>,
    values: Vec<Value>,
}

/// A statement made of a constant.
pub fn sql(text: &'static str) -> Query {
    Query { text: Cow::Borrowed(text), unnumbered: None, values: Vec::new() }
}

/// A statement made of several constants; never of anything that came from outside.
pub fn sql_of(constants: String) -> Query {
    Query { text: Cow::Owned(constants), unnumbered: None, values: Vec::new() }
}

/// Inserts a row into a table, with a value for each of its columns, which are constants.
pub fn insertion(table: &'static str, columns: &str) -> Query {
    let places: Vec<String> = (1..=columns.split(", ").count()).map(|place| format!("${place}")).collect();
    sql_of(format!("INSERT INTO {table} ({columns}) VALUES ({})", places.join(", ")))
}

/// A statement made of a constant with a list of values for each `{}`. Lists are filled up to a power of eight with their last value, so
/// that few statements are prepared.
pub fn sql_among<V: Into<Value>>(text: &'static str, values: impl IntoIterator<Item = V>) -> Query {
    let mut values: Vec<Value> = values.into_iter().map(Into::into).collect();
    if let Some(last) = values.last().cloned() {
        let sizes = std::iter::successors(Some(1), |size| Some(8 * size));
        let size = sizes.take_while(|size| size / 8 < values.len()).last().unwrap_or(1);
        values.resize(size, last);
    }
    let places: Vec<String> = (1..=values.len()).map(|place| format!("${place}")).collect();
    sql_of(text.replace("{}", &places.join(", "))).bind_all(values)
}

/// A statement of very many values, each used once and in order. SQLite has a text with `?` of its own: it looks the name of
/// each numbered parameter up among all of them.
pub fn sql_in_order(numbered: &'static str, unnumbered: &'static str) -> Query {
    Query { text: Cow::Borrowed(numbered), unnumbered: Some(Cow::Borrowed(unnumbered)), values: Vec::new() }
}

/// What is bound to a parameter.
#[derive(Clone, Debug)]
pub enum Value {
    /// A whole number.
    Whole(Option<i64>),
    /// Text.
    Text(Option<String>),
    /// Bytes.
    Bytes(Option<Vec<u8>>),
}

impl Query {
    /// As [`sql_in_order`], of texts that were made of constants.
    pub(super) fn of_constants(numbered: String, unnumbered: String) -> Self {
        Self { text: Cow::Owned(numbered), unnumbered: Some(Cow::Owned(unnumbered)), values: Vec::new() }
    }

    /// Binds the next parameter.
    pub fn bind(mut self, value: impl Into<Value>) -> Self {
        self.values.push(value.into());
        self
    }

    /// Binds the next parameters.
    pub fn bind_all(mut self, values: impl IntoIterator<Item = Value>) -> Self {
        self.values.extend(values);
        self
    }

    #[cfg(test)]
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// The question how it would be run.
    #[cfg(test)]
    pub(super) fn explained(self, how: &str) -> Self {
        Self { text: Cow::Owned(format!("{how}{}", self.text)), ..self }
    }

    pub(super) fn for_sqlite(mut self) -> Prepared<Sqlite> {
        if let Some(unnumbered) = self.unnumbered.take() {
            self.text = unnumbered;
        }
        prepared(self)
    }

    pub(super) fn for_postgres(self) -> Prepared<Postgres> {
        prepared(self)
    }
}

pub(super) type Prepared<DB> = sqlx::query::Query<'static, DB, <DB as Database>::Arguments>;

fn prepared<DB: Database>(query: Query) -> Prepared<DB>
where
    DB::Arguments: sqlx::IntoArguments<DB>,
    Option<i64>: Encode<'static, DB> + Type<DB>,
    Option<String>: Encode<'static, DB> + Type<DB>,
    Option<Vec<u8>>: Encode<'static, DB> + Type<DB>,
{
    #[cfg(test)]
    super::plans::note(&query);
    let mut arguments = DB::Arguments::default();
    for value in query.values {
        let bound = match value {
            Value::Whole(value) => arguments.add(value),
            Value::Text(value) => arguments.add(value),
            Value::Bytes(value) => arguments.add(value),
        };
        bound.expect("numbers, texts and bytes can always be bound");
    }
    match query.text {
        Cow::Borrowed(text) => sqlx::query_with(text, arguments),
        Cow::Owned(text) => sqlx::query_with(AssertSqlSafe(text), arguments),
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Self::Whole(Some(value))
    }
}

impl From<u64> for Value {
    /// An amount beyond SQL's range, which only a lying upstream can report, is its largest.
    fn from(value: u64) -> Self {
        Self::Whole(Some(i64::try_from(value).unwrap_or(i64::MAX)))
    }
}

impl From<Option<u64>> for Value {
    fn from(value: Option<u64>) -> Self {
        value.map_or(Self::Whole(None), Self::from)
    }
}

impl From<&str> for Value {
    /// Postgres knows no text with a zero character in it.
    fn from(value: &str) -> Self {
        Self::Text(Some(if value.contains('\0') { value.replace('\0', "\u{fffd}") } else { value.to_owned() }))
    }
}

impl From<Option<&str>> for Value {
    fn from(value: Option<&str>) -> Self {
        value.map_or(Self::Text(None), Self::from)
    }
}

impl From<&[u8]> for Value {
    fn from(value: &[u8]) -> Self {
        Self::Bytes(Some(value.to_vec()))
    }
}

impl<const N: usize> From<[u8; N]> for Value {
    fn from(value: [u8; N]) -> Self {
        Self::Bytes(Some(value.to_vec()))
    }
}

impl<const N: usize> From<Option<[u8; N]>> for Value {
    fn from(value: Option<[u8; N]>) -> Self {
        Self::Bytes(value.map(|value| value.to_vec()))
    }
}

/// A row of either database.
pub enum Row {
    /// Of SQLite.
    Sqlite(SqliteRow),
    /// Of PostgreSQL.
    Postgres(PgRow),
}

impl Row {
    /// A whole number, not below zero.
    ///
    /// # Errors
    /// When the column holds something else.
    pub fn whole(&self, column: &str) -> Result<u64, sqlx::Error> {
        self.optional_whole(column)?.ok_or_else(|| unreadable(column, "is null"))
    }

    /// The same, or nothing.
    ///
    /// # Errors
    /// When the column holds something else.
    pub fn optional_whole(&self, column: &str) -> Result<Option<u64>, sqlx::Error> {
        match self.get::<Option<i64>>(column)? {
            None => Ok(None),
            Some(value) => u64::try_from(value).map(Some).map_err(|_| unreadable(column, "is negative")),
        }
    }

    /// A text.
    ///
    /// # Errors
    /// When the column holds something else.
    pub fn text(&self, column: &str) -> Result<String, sqlx::Error> {
        self.optional_text(column)?.ok_or_else(|| unreadable(column, "is null"))
    }

    /// The same, or nothing.
    ///
    /// # Errors
    /// When the column holds something else.
    pub fn optional_text(&self, column: &str) -> Result<Option<String>, sqlx::Error> {
        self.get(column)
    }

    /// So many bytes.
    ///
    /// # Errors
    /// When the column holds something else.
    pub fn bytes<const N: usize>(&self, column: &str) -> Result<[u8; N], sqlx::Error> {
        self.optional_bytes(column)?.ok_or_else(|| unreadable(column, "is null"))
    }

    /// The same, or nothing.
    ///
    /// # Errors
    /// When the column holds something else.
    pub fn optional_bytes<const N: usize>(&self, column: &str) -> Result<Option<[u8; N]>, sqlx::Error> {
        let Some(bytes) = self.get::<Option<Vec<u8>>>(column)? else { return Ok(None) };
        bytes.try_into().map(Some).map_err(|_| unreadable(column, "has another length"))
    }

    /// A whole number on either side of zero.
    ///
    /// # Errors
    /// When the column holds something else.
    pub fn signed(&self, column: &str) -> Result<i64, sqlx::Error> {
        self.optional_signed(column)?.ok_or_else(|| unreadable(column, "is null"))
    }

    pub(crate) fn optional_signed(&self, column: &str) -> Result<Option<i64>, sqlx::Error> {
        self.get(column)
    }

    pub(crate) fn optional_blob(&self, column: &str) -> Result<Option<Vec<u8>>, sqlx::Error> {
        self.get(column)
    }

    fn get<T>(&self, column: &str) -> Result<T, sqlx::Error>
    where
        T: for<'r> Decode<'r, Sqlite> + Type<Sqlite> + for<'r> Decode<'r, Postgres> + Type<Postgres>,
        for<'c> &'c str: ColumnIndex<SqliteRow> + ColumnIndex<PgRow>,
    {
        match self {
            Self::Sqlite(row) => row.try_get(column),
            Self::Postgres(row) => row.try_get(column),
        }
    }
}

/// A row holds what we never write.
pub fn unreadable(column: &str, problem: &'static str) -> sqlx::Error {
    sqlx::Error::ColumnDecode { index: column.to_owned(), source: problem.into() }
}
