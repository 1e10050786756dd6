//! Copies the alert destinations and rules that change during a database move.

use super::{DatabaseTransfer, TransferError};
use crate::db::DbTransaction;
use crate::db::sql::dynamic_sql;

impl DatabaseTransfer {
    /// Replaces all alert destinations and rules in the new database with copies from the source database.
    pub(super) async fn sync_alert_settings(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
    ) -> Result<(), TransferError> {
        for table in ["alert_destinations", "alert_rules"] {
            to.run(dynamic_sql(format!("DELETE FROM {table}"))).await?;
            self.copy_missing_rows(from, to, table, "1 = 1").await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::{Actor, ExternalChange};
    use crate::identity::Identity;

    #[tokio::test]
    async fn a_rule_that_changes_during_a_move_is_copied() {
        let dir = tempfile::tempdir().unwrap();
        let open = async |name: &str| Identity::open(&format!("sqlite:{}/{name}", dir.path().display())).await.unwrap();
        let from = open("from.db").await;
        let to = open("to.db").await;
        from.database().set_alert_rule("old", "{}").await.unwrap();
        let transfer = DatabaseTransfer::start(from.database().clone(), to.database().clone()).await.unwrap();
        let mut summary = transfer.copy(|_| ()).await.unwrap();
        assert_eq!(summary.rows["alert_rules"], 1);
        from.database().remove_alert_rule("old").await.unwrap();
        from.database().set_alert_rule("new", "{}").await.unwrap();
        let change = ExternalChange {
            actor: Actor::root(),
            action: "alert_rule.set".to_owned(),
            target_kind: "alert-rule",
            target_name: "new".to_owned(),
            detail: serde_json::json!({}),
        };
        from.record_audit(change).await;
        while transfer.sync_changes(&mut summary.cursor).await.unwrap() == 0 {}
        assert_eq!(Vec::from_iter(to.database().alert_settings().await.unwrap().rules.into_keys()), ["new"]);
    }
}
