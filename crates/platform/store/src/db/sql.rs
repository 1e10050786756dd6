//! Portable queries for SQLite and PostgreSQL: statements with numbered parameters, bound values, and rows read by
//! column name.
//!
//! Both databases support `$1`. This module binds and reads the few types that the schema uses: integers, text and
//! bytes. Statement text is always built from constants, and user input is only ever passed as a bound value.

use ledger::model::{KeyId, TeamId, UserId};
use sqlx::postgres::PgRow;
use sqlx::sqlite::SqliteRow;
use sqlx::{Arguments, AssertSqlSafe, ColumnIndex, Database, Decode, Encode, Postgres, Row as _, Sqlite, Type};
use std::borrow::Cow;

/// A SQL statement and its bound values.
#[derive(Clone, Debug)]
pub struct Query {
    text: Cow<'static, str>,
    /// An alternative statement text for SQLite, with a `?` instead of a numbered placeholder for each value. If
    /// `None`, SQLite uses the same text as PostgreSQL.
    unnumbered: Option<Cow<'static, str>>,
    values: Vec<Value>,
    /// The number of values in the list that replaces each `{}` in `text`. See [`sql_with_list`].
    list_len: Option<usize>,
}

/// Creates a `Query` from constant SQL text.
pub fn sql(text: &'static str) -> Query {
    Query::new(text.into(), None)
}

/// Creates a `Query` from SQL text that was assembled at runtime from constants. To prevent SQL injection, the text
/// must never contain external input.
pub fn dynamic_sql(constants: String) -> Query {
    Query::new(constants.into(), None)
}

/// Creates an `INSERT` statement with one parameter per column. The column names must be constants.
pub fn insert_sql(table: &'static str, columns: &str) -> Query {
    let placeholders: Vec<String> = (1..=columns.split(", ").count()).map(|index| format!("${index}")).collect();
    dynamic_sql(format!("INSERT INTO {table} ({columns}) VALUES ({})", placeholders.join(", ")))
}

/// Creates a `Query` from constant SQL text, replacing each `{}` with a list of placeholders to which `values` are
/// bound.
///
/// The list is padded to a length that is a power of eight by repeating its last value. This limits the number of
/// distinct prepared statements.
pub fn sql_with_list<V: Into<Value>>(text: impl Into<Cow<'static, str>>, values: impl IntoIterator<Item = V>) -> Query {
    let mut values: Vec<Value> = values.into_iter().map(Into::into).collect();
    if let Some(last) = values.last().cloned() {
        let sizes = std::iter::successors(Some(1), |size| Some(8 * size));
        let size = sizes.take_while(|size| size / 8 < values.len()).last().unwrap_or(1);
        values.resize(size, last);
    }
    Query { list_len: Some(values.len()), values, ..Query::new(text.into(), None) }
}

/// Creates a `Query` with a large number of parameters, each used once and in order. `numbered` is the text for
/// PostgreSQL, with `$N` placeholders. `unnumbered` is the same text for SQLite, with `?` placeholders.
///
/// SQLite needs its own text because it is slow with many numbered parameters: it searches all parameters to resolve
/// each one.
pub fn positional_sql(numbered: &'static str, unnumbered: &'static str) -> Query {
    Query::new(numbered.into(), Some(unnumbered.into()))
}

/// Returns the `LIKE` patterns for names that contain `part`, in lowercase and as typed. The escape character is `!`.
pub(crate) fn name_patterns(part: &str) -> [Value; 2] {
    let escaped: String = part.chars().flat_map(|c| "!%_".contains(c).then_some('!').into_iter().chain([c])).collect();
    [escaped.to_lowercase(), escaped].map(|part| Value::from(format!("%{part}%").as_str()))
}

/// A value that is bound to a parameter.
#[derive(Clone, Debug)]
pub enum Value {
    /// A nullable integer.
    Integer(Option<i64>),
    /// A nullable string.
    Text(Option<String>),
    /// A nullable byte string.
    Bytes(Option<Vec<u8>>),
}

impl Query {
    pub(super) fn is_select(&self) -> bool {
        self.text.starts_with("SELECT ")
    }

    fn new(text: Cow<'static, str>, unnumbered: Option<Cow<'static, str>>) -> Self {
        Self { text, unnumbered, values: Vec::new(), list_len: None }
    }

    /// Creates a statement with separate texts for PostgreSQL (`numbered`, with `$N` placeholders) and SQLite
    /// (`unnumbered`, with `?` placeholders). The texts must be built from constants. See [`positional_sql`].
    pub(super) fn positional(numbered: String, unnumbered: String) -> Self {
        Self::new(numbered.into(), Some(unnumbered.into()))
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

    /// Prefixes the statement with `prefix`, to query its execution plan.
    #[cfg(test)]
    pub(super) fn explain(self, prefix: &str) -> Self {
        Self { text: Cow::Owned(format!("{prefix}{}", self.text)), ..self }
    }

    pub(super) fn for_sqlite(mut self) -> PreparedQuery<Sqlite> {
        if let Some(unnumbered) = self.unnumbered.take() {
            self.text = unnumbered;
        }
        prepare(self.with_unnumbered_list())
    }

    pub(super) fn for_postgres(self) -> PreparedQuery<Postgres> {
        prepare(self.with_numbered_list())
    }

    /// Replaces each `{}` with the placeholders `$1` to `$N`, if the query has a list.
    fn with_numbered_list(mut self) -> Self {
        if let Some(len) = self.list_len.take() {
            let placeholders: Vec<String> = (1..=len).map(|index| format!("${index}")).collect();
            self.text = self.text.replace("{}", &placeholders.join(", ")).into();
        }
        self
    }

    /// Replaces each `{}` with `?` placeholders and repeats the list's values for each, because SQLite binds numbered
    /// parameters in quadratic time. The list stays numbered if the statement has other parameters.
    fn with_unnumbered_list(mut self) -> Self {
        let Some(len) = self.list_len.take_if(|_| !self.text.contains('$')) else { return self.with_numbered_list() };
        for _ in self.text.matches("{}").skip(1) {
            self.values.extend_from_within(..len);
        }
        self.text = self.text.replace("{}", &vec!["?"; len].join(", ")).into();
        self
    }
}

pub(super) type PreparedQuery<DB> = sqlx::query::Query<'static, DB, <DB as Database>::Arguments>;

fn prepare<DB: Database>(query: Query) -> PreparedQuery<DB>
where
    DB::Arguments: sqlx::IntoArguments<DB>,
    Option<i64>: Encode<'static, DB> + Type<DB>,
    Option<String>: Encode<'static, DB> + Type<DB>,
    Option<Vec<u8>>: Encode<'static, DB> + Type<DB>,
{
    #[cfg(test)]
    super::query_plans::record_query(&query);
    let mut arguments = DB::Arguments::default();
    arguments.reserve(query.values.len(), 0);
    for value in query.values {
        let bound = match value {
            Value::Integer(value) => arguments.add(value),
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
        Self::Integer(Some(value))
    }
}

impl From<u64> for Value {
    /// Converts a `u64` to a SQL integer, saturating at `i64::MAX`. Saturating is acceptable, because only an invalid
    /// usage figure from a provider can be that large.
    fn from(value: u64) -> Self {
        Self::Integer(Some(i64::try_from(value).unwrap_or(i64::MAX)))
    }
}

impl From<Option<u64>> for Value {
    fn from(value: Option<u64>) -> Self {
        value.map_or(Self::Integer(None), Self::from)
    }
}

impl From<&str> for Value {
    /// Converts a string, replacing NUL characters because PostgreSQL cannot store them in text.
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

/// Stores each of these ID types as its bytes.
macro_rules! value_from_id {
    ($($id:ty),*) => {$(
        impl From<$id> for Value {
            fn from(id: $id) -> Self {
                id.0.into()
            }
        }

        impl From<Option<$id>> for Value {
            fn from(id: Option<$id>) -> Self {
                id.map(|id| id.0).into()
            }
        }
    )*};
}

value_from_id!(KeyId, UserId, TeamId);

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

/// A result row from either SQLite or PostgreSQL.
pub enum Row {
    /// A SQLite row.
    Sqlite(SqliteRow),
    /// A PostgreSQL row.
    Postgres(PgRow),
}

impl Row {
    /// Reads a non-negative integer.
    pub fn unsigned(&self, column: &str) -> Result<u64, sqlx::Error> {
        self.optional_unsigned(column)?.ok_or_else(|| decode_error(column, "is null"))
    }

    /// Reads a nullable, non-negative integer.
    pub fn optional_unsigned(&self, column: &str) -> Result<Option<u64>, sqlx::Error> {
        match self.get::<Option<i64>>(column)? {
            None => Ok(None),
            Some(value) => u64::try_from(value).map(Some).map_err(|_| decode_error(column, "is negative")),
        }
    }

    /// Reads a string.
    pub fn text(&self, column: &str) -> Result<String, sqlx::Error> {
        self.optional_text(column)?.ok_or_else(|| decode_error(column, "is null"))
    }

    /// Reads a nullable string.
    pub fn optional_text(&self, column: &str) -> Result<Option<String>, sqlx::Error> {
        self.get(column)
    }

    /// Reads exactly `N` bytes.
    pub fn bytes<const N: usize>(&self, column: &str) -> Result<[u8; N], sqlx::Error> {
        self.optional_bytes(column)?.ok_or_else(|| decode_error(column, "is null"))
    }

    /// Reads a nullable value of exactly `N` bytes.
    pub fn optional_bytes<const N: usize>(&self, column: &str) -> Result<Option<[u8; N]>, sqlx::Error> {
        let Some(bytes) = self.get::<Option<Vec<u8>>>(column)? else { return Ok(None) };
        bytes.try_into().map(Some).map_err(|_| decode_error(column, "has an unexpected length"))
    }

    /// Reads a column that contains an ID.
    pub fn id<I: From<[u8; 16]>>(&self, column: &str) -> Result<I, sqlx::Error> {
        self.bytes(column).map(I::from)
    }

    /// Reads a column that contains an ID or NULL.
    pub fn optional_id<I: From<[u8; 16]>>(&self, column: &str) -> Result<Option<I>, sqlx::Error> {
        Ok(self.optional_bytes(column)?.map(I::from))
    }

    /// Reads a signed integer.
    pub fn signed(&self, column: &str) -> Result<i64, sqlx::Error> {
        self.optional_signed(column)?.ok_or_else(|| decode_error(column, "is null"))
    }

    pub(crate) fn optional_signed(&self, column: &str) -> Result<Option<i64>, sqlx::Error> {
        self.get(column)
    }

    pub(crate) fn optional_blob(&self, column: &str) -> Result<Option<Vec<u8>>, sqlx::Error> {
        self.get(column)
    }

    /// Reads a byte string without copying it.
    pub(crate) fn blob(&self, column: &str) -> Result<&[u8], sqlx::Error> {
        self.get::<Option<&[u8]>>(column)?.ok_or_else(|| decode_error(column, "is null"))
    }

    fn get<'r, T>(&'r self, column: &str) -> Result<T, sqlx::Error>
    where
        T: Decode<'r, Sqlite> + Type<Sqlite> + Decode<'r, Postgres> + Type<Postgres>,
        for<'c> &'c str: ColumnIndex<SqliteRow> + ColumnIndex<PgRow>,
    {
        match self {
            Self::Sqlite(row) => row.try_get(column),
            Self::Postgres(row) => row.try_get(column),
        }
    }
}

/// Returns the decoding error for a `column` whose value is invalid, meaning that the gateway would never have written
/// it.
pub fn decode_error(column: &str, problem: &'static str) -> sqlx::Error {
    sqlx::Error::ColumnDecode { index: column.to_owned(), source: problem.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_list_matches_its_values_wherever_it_occurs_in_a_sqlite_statement() {
        let pool = sqlx::SqlitePool::connect("sqlite::memory:").await.unwrap();
        let twice = "SELECT (3 IN ({})) + 10 * (4 IN ({})) + 100 * (20 IN ({}))";
        for (query, expected) in [
            (sql_with_list(twice, [3_u64]), 1),
            (sql_with_list(twice, [20_u64, 4]), 110),
            (sql_with_list(twice, 3_u64..=20), 111),
            (sql_with_list("SELECT $9 * (4 IN ({}))", [3_u64, 4]).bind(7_u64), 7),
        ] {
            assert_eq!(query.for_sqlite().fetch_one(&pool).await.unwrap().get::<i64, _>(0), expected);
        }
        assert!(!sql_with_list(twice, 3_u64..=20).with_unnumbered_list().text.contains('$'));
    }
}
