//! Tables by their columns, of either database: what was read of one can be written into the other.

use super::change::Change;
use super::sql::{Query, Value, sql};

/// How many values a statement has at most: PostgreSQL takes 65,535, SQLite 32,766.
pub(super) const VALUES_MAX: usize = 8_192;

/// What a column holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Whole,
    Text,
    Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: Kind,
}

/// Columns as a statement reads them. PostgreSQL has whole numbers of several lengths.
pub(super) fn selection(columns: &[Column]) -> String {
    let selected = |column: &Column| match (&*column.name, column.kind) {
        (name, Kind::Whole) => format!("CAST({name} AS BIGINT) AS {name}"),
        (name, _) => name.to_owned(),
    };
    columns.iter().map(selected).collect::<Vec<_>>().join(", ")
}

/// The columns of a table, in their order.
pub(super) async fn columns(change: &mut Change, table: &str) -> Result<Vec<Column>, sqlx::Error> {
    let query = match change {
        Change::Sqlite(_) => sql("SELECT name, type FROM pragma_table_info($1) ORDER BY cid"),
        Change::Postgres(_) => {
            sql("SELECT column_name::text AS name, data_type::text AS type FROM information_schema.columns \
                 WHERE table_name = $1 AND table_schema = current_schema() ORDER BY ordinal_position")
        }
    };
    let mut columns = Vec::new();
    for row in change.all(query.bind(table)).await? {
        let name = row.text("name")?;
        let kind = match row.text("type")?.to_ascii_lowercase().as_str() {
            "text" => Kind::Text,
            "bytea" | "blob" => Kind::Bytes,
            _ => Kind::Whole,
        };
        columns.push(Column { name, kind });
    }
    Ok(columns)
}

/// Writes rows, whose values stand one after another. Names of tables and columns are those of the database itself, never what a text says.
pub(super) async fn insert(
    change: &mut Change,
    table: &str,
    columns: &[Column],
    values: Vec<Value>,
) -> Result<(), sqlx::Error> {
    insert_or(change, table, columns, values, "").await
}

/// The same, with what is to be done where one is there already.
pub(super) async fn insert_or(
    change: &mut Change,
    table: &str,
    columns: &[Column],
    values: Vec<Value>,
    conflict: &str,
) -> Result<(), sqlx::Error> {
    let names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
    let (width, count) = (names.len(), values.len());
    let rows = |place: &dyn Fn(usize) -> String| {
        let row = |first: usize| (first..first + width).map(place).collect::<Vec<_>>().join(", ");
        (0..count).step_by(width).map(|first| format!("({})", row(first))).collect::<Vec<_>>().join(", ")
    };
    let begin = format!("INSERT INTO {table} ({})", names.join(", "));
    // Numbers that PostgreSQL gives by itself are to stay what they were.
    let numbered =
        format!("{begin} OVERRIDING SYSTEM VALUE VALUES {} {conflict}", rows(&|place| format!("${}", place + 1)));
    let unnumbered = format!("{begin} VALUES {} {conflict}", rows(&|_| "?".to_owned()));
    change.run(Query::of_constants(numbered, unnumbered).bind_all(values)).await.map(drop)
}
