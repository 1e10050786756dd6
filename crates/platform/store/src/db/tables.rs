//! Column metadata and generic inserts, which allow rows from either type of database to be written to the other.

use super::sql::{Query, Value, sql};
use super::transaction::DbTransaction;

/// The maximum number of values in one statement. PostgreSQL allows 65,535 and SQLite 32,766.
pub(super) const VALUES_MAX: usize = 8_192;

/// The data type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnType {
    Integer,
    Text,
    Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: ColumnType,
}

/// Returns the `SELECT` list for these columns. Integers are cast because PostgreSQL has several integer sizes.
pub(super) fn select_list(columns: &[Column]) -> String {
    let selected = |column: &Column| match (&*column.name, column.kind) {
        (name, ColumnType::Integer) => format!("CAST({name} AS BIGINT) AS {name}"),
        (name, _) => name.to_owned(),
    };
    columns.iter().map(selected).collect::<Vec<_>>().join(", ")
}

/// Returns the columns of a table in their declared order.
pub(super) async fn columns(tx: &mut DbTransaction, table: &str) -> Result<Vec<Column>, sqlx::Error> {
    let query = match tx {
        DbTransaction::Sqlite(_) => sql("SELECT name, type FROM pragma_table_info($1) ORDER BY cid"),
        DbTransaction::Postgres(_) => {
            sql("SELECT column_name::text AS name, data_type::text AS type FROM information_schema.columns \
                 WHERE table_name = $1 AND table_schema = current_schema() ORDER BY ordinal_position")
        }
    };
    let mut columns = Vec::new();
    for row in tx.fetch_all(query.bind(table)).await? {
        let name = row.text("name")?;
        let kind = match row.text("type")?.to_ascii_lowercase().as_str() {
            "text" => ColumnType::Text,
            "bytea" | "blob" => ColumnType::Bytes,
            _ => ColumnType::Integer,
        };
        columns.push(Column { name, kind });
    }
    Ok(columns)
}

/// Inserts rows from a flat list of values, with `conflict` as the clause that handles existing rows. Table and column
/// names must come from the database itself, never from external input.
pub(super) async fn insert_on_conflict(
    tx: &mut DbTransaction,
    table: &str,
    columns: &[Column],
    values: Vec<Value>,
    conflict: &str,
) -> Result<(), sqlx::Error> {
    let names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
    let width = names.len();
    let count = values.len();
    let rows = |place: &dyn Fn(usize) -> String| {
        let row = |first: usize| (first..first + width).map(place).collect::<Vec<_>>().join(", ");
        (0..count).step_by(width).map(|first| format!("({})", row(first))).collect::<Vec<_>>().join(", ")
    };
    let begin = format!("INSERT INTO {table} ({})", names.join(", "));
    // Preserve the IDs that PostgreSQL would otherwise generate.
    let numbered =
        format!("{begin} OVERRIDING SYSTEM VALUE VALUES {} {conflict}", rows(&|place| format!("${}", place + 1)));
    let unnumbered = format!("{begin} VALUES {} {conflict}", rows(&|_| "?".to_owned()));
    tx.run(Query::positional(numbered, unnumbered).bind_all(values)).await.map(drop)
}
