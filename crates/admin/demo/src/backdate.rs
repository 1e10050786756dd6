//! Moves the demo's own changes into the past, so that the sample company is older than its traffic.

use crate::error::DemoError;
use store::db::Database;
use store::db::sql::sql;

const STATEMENTS: [&str; 5] = [
    "UPDATE audit_events SET at = at - $2 WHERE at >= $1",
    "UPDATE api_keys SET created_at = created_at - $2 WHERE created_at >= $1",
    "UPDATE users SET created_at = created_at - $2, updated_at = updated_at - $2 WHERE created_at >= $1",
    "UPDATE teams SET created_at = created_at - $2, updated_at = updated_at - $2 WHERE created_at >= $1",
    "UPDATE prices SET valid_from = valid_from - $2 WHERE valid_from >= $1 AND provider = ''",
];

/// Makes everything that was created since `since_us` older by `age_us`.
pub(crate) async fn shift(database: &Database, since_us: u64, age_us: u64) -> Result<(), DemoError> {
    let update = async {
        let mut tx = database.begin().await?;
        for statement in STATEMENTS {
            tx.run(sql(statement).bind(since_us).bind(age_us)).await?;
        }
        tx.commit().await
    };
    update.await.map_err(DemoError::in_step("set the dates of the sample data"))
}
