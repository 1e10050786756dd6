//! Removes the MCP grants and tokens of a user or a profile in the transaction that deletes it.

use crate::db::DbTransaction;
use crate::db::sql::{Row, sql};
use crate::error::StoreError;
use crate::mcp_subject::McpSubject;
use base::clock::wall_us;
use ledger::model::UserId;

/// Increases a server's version, which also locks its row. The version follows the clock, so that a restored database
/// does not repeat a version that a node has cached.
pub(crate) async fn touch(tx: &mut DbTransaction, id: [u8; 16]) -> Result<(), StoreError> {
    let update =
        sql("UPDATE mcp_servers SET version = CASE WHEN version < $2 THEN $2 ELSE version + 1 END WHERE id = $1");
    if tx.run(update.bind(id).bind(wall_us())).await? == 0 {
        return Err(StoreError::NotFound("MCP server"));
    }
    Ok(())
}

/// Increases the version of the server in each of `rows`, unless the server has been deleted.
async fn touch_all(tx: &mut DbTransaction, rows: &[Row]) -> Result<(), StoreError> {
    for row in rows {
        match touch(tx, row.bytes("server_id")?).await {
            Ok(()) | Err(StoreError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Deletes the grants of a profile, so that a new profile with the same name does not inherit them.
pub(crate) async fn remove_profile_grants(tx: &mut DbTransaction, name: &str) -> Result<(), StoreError> {
    remove_grants(tx, &McpSubject::Profile(name.to_owned()).to_string()).await
}

pub(crate) async fn remove_grants(tx: &mut DbTransaction, subject: &str) -> Result<(), StoreError> {
    let servers = sql("SELECT DISTINCT server_id FROM mcp_grants WHERE subject = $1 ORDER BY server_id");
    let servers = tx.fetch_all(servers.bind(subject)).await?;
    touch_all(tx, &servers).await?;
    tx.run(sql("DELETE FROM mcp_grants WHERE subject = $1").bind(subject)).await?;
    Ok(())
}

/// Deletes all tokens of a user.
pub(crate) async fn remove_user_tokens(tx: &mut DbTransaction, user: UserId) -> Result<(), StoreError> {
    let servers = sql("SELECT server_id FROM mcp_tokens WHERE user_id = $1 ORDER BY server_id");
    let servers = tx.fetch_all(servers.bind(user)).await?;
    touch_all(tx, &servers).await?;
    tx.run(sql("DELETE FROM mcp_tokens WHERE user_id = $1").bind(user)).await?;
    Ok(())
}
