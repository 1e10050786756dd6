//! The usage records and the audit log in a backup of SQLite. A PostgreSQL server has its own backups for them.
//!
//! Running nodes resend their journals to an empty database, so a restore can find newer history there. That history is
//! set aside, and added again after the backup's rows.

use super::columns;
use crate::db::sql::{dynamic_sql, sql};
use crate::db::transaction::DbTransaction;

/// The first of [`TABLES`]. A backup that has this table has all of them.
pub(super) const FIRST_TABLE: &str = "usage_entries";
/// The first of the tables with totals.
const FIRST_TOTALS_TABLE: &str = "usage_groups";

/// The tables to back up. Totals outlive their records, so they are backed up too, and replace the totals that triggers
/// compute while the records are restored.
pub(super) const TABLES: [&str; 13] = [
    FIRST_TABLE,
    "usage_rejections",
    FIRST_TOTALS_TABLE,
    "usage_quarters",
    "usage_days",
    "usage_sessions",
    "usage_gaps",
    "price_corrections",
    "fallback_charges",
    "corrected_months",
    "closed_months",
    "monthly_reports",
    "audit_events",
];

/// The tables with totals. A table comes before the tables that its triggers update.
const TOTALS: [&str; 6] =
    ["usage_sessions", "usage_quarters", "usage_days", "usage_months", "usage_years", FIRST_TOTALS_TABLE];

/// The tables whose existing rows are set aside, each with the condition for adding a row again. Audit events get new
/// IDs, because the backup uses the same numbers for other events.
const SET_ASIDE: [(&str, &str); 3] = [
    (FIRST_TABLE, "true"),
    ("usage_rejections", "true"),
    (
        "audit_events",
        "NOT EXISTS (SELECT 1 FROM audit_events AS a WHERE a.id = kept.id AND a.at = kept.at) ORDER BY id",
    ),
];

/// Prepares the database for the backup's rows of `table`.
pub(super) async fn prepare(tx: &mut DbTransaction, table: &str) -> Result<(), sqlx::Error> {
    if table == FIRST_TABLE {
        for (table, _) in SET_ASIDE {
            if let DbTransaction::Postgres(_) = tx {
                tx.run(dynamic_sql(format!("LOCK TABLE {table} IN EXCLUSIVE MODE"))).await?;
            }
            tx.run(dynamic_sql(format!("CREATE TEMP TABLE kept_{table} AS SELECT * FROM {table}"))).await?;
            tx.run(dynamic_sql(format!("DELETE FROM {table}"))).await?;
        }
    } else if table == FIRST_TOTALS_TABLE {
        for table in TOTALS {
            tx.run(dynamic_sql(format!("DELETE FROM {table}"))).await?;
        }
    }
    Ok(())
}

/// Adds the rows that were set aside, unless the backup had them too. Triggers add them to the totals.
pub(super) async fn finish(tx: &mut DbTransaction) -> Result<(), sqlx::Error> {
    if let DbTransaction::Postgres(_) = tx {
        // Unlike SQLite, PostgreSQL does not continue after the IDs that were inserted.
        tx.fetch_all(sql("SELECT setval(pg_get_serial_sequence('audit_events', 'id'), max(id)) FROM audit_events"))
            .await?;
        tx.fetch_all(sql("SELECT setval(pg_get_serial_sequence('usage_groups', 'id'), max(id)) FROM usage_groups"))
            .await?;
    }
    for (table, condition) in SET_ASIDE {
        let names = columns(tx, table).await?.into_iter().map(|column| column.name);
        let names = names.filter(|name| name != "id").collect::<Vec<_>>().join(", ");
        let select = format!("SELECT {names} FROM kept_{table} AS kept WHERE {condition}");
        tx.run(dynamic_sql(format!("INSERT INTO {table} ({names}) {select} ON CONFLICT DO NOTHING"))).await?;
        tx.run(dynamic_sql(format!("DROP TABLE kept_{table}"))).await?;
    }
    Ok(())
}
