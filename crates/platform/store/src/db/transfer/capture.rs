//! Copies the changes to content capture that nodes make in the source database during a move.

use super::{DatabaseTransfer, TransferError};
use crate::db::sql::dynamic_sql;
use crate::db::transaction::DbTransaction;

impl DatabaseTransfer {
    pub(super) async fn sync_capture_settings(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
    ) -> Result<(), TransferError> {
        for table in ["capture_policies", "capture_readers"] {
            to.run(dynamic_sql(format!("DELETE FROM {table}"))).await?;
            self.copy_missing_rows(from, to, table, "1 = 1").await?;
        }
        Ok(())
    }

    /// Copies the requests that were captured since `since_us`, and all pending erasures. An erasure in the destination
    /// is never undone.
    pub(super) async fn sync_capture_records(
        &self,
        from: &mut DbTransaction,
        to: &mut DbTransaction,
        since_us: u64,
    ) -> Result<(), TransferError> {
        let columns = self.common_columns(from, to, "capture_records").await?;
        let condition = format!("created_at >= {since_us} OR erased_at IS NOT NULL");
        let conflict = "ON CONFLICT (request_id) DO UPDATE SET is_stored = excluded.is_stored, \
                        erased_at = coalesce(capture_records.erased_at, excluded.erased_at)";
        self.write_rows(from, to, "capture_records", (&columns, &condition), conflict).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::{Actor, ExternalChange};
    use crate::capture::{CaptureFilter, CaptureIndex, CapturePolicy, CaptureRecord, first_request_at};
    use crate::identity::Identity;
    use crate::usage::RequestId;
    use base::clock::wall_us;
    use ledger::model::KeyId;
    use ledger::model::UserId;
    use ledger::model::{Scope, ScopeKind};

    async fn open(url: &str) -> Identity {
        let identity = Identity::open(url).await.unwrap();
        identity.database().prepare().await.unwrap();
        identity
    }

    #[tokio::test]
    async fn captures_and_erasures_during_a_move_reach_the_destination() {
        let server = support::PostgresServer::start().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let from = open(&format!("sqlite:{}", dir.path().join("first.db").display())).await;
        let to = open(&server.create_database("second").unwrap()).await;
        let [source, destination] = [&from, &to].map(|identity| CaptureIndex::new(identity.clone()));
        let [erased_in_source, erased_in_destination, late] = [1, 2, 3].map(|number| CaptureRecord {
            request: RequestId([number; 16]),
            node: 1,
            in_bucket: false,
            key: KeyId([9; 16]),
            user: Some(UserId([number; 16])),
            team: None,
            model: "m".to_owned(),
            http_status: Some(200),
            bytes: 4_096,
        });
        source.insert(&[&erased_in_source], 0).await.unwrap();
        source.insert(&[&erased_in_destination], wall_us()).await.unwrap();
        source.mark_stored(&[erased_in_source.request, erased_in_destination.request]).await.unwrap();
        let transfer = DatabaseTransfer::start(from.database().clone(), to.database().clone()).await.unwrap();
        let mut cursor = transfer.copy(|_| {}).await.unwrap().cursor;

        source.erase_user(UserId([1; 16]), wall_us()).await.unwrap();
        destination.erase_user(UserId([2; 16]), wall_us()).await.unwrap();
        source.insert(&[&late], wall_us()).await.unwrap();
        transfer.sync_changes(&mut cursor).await.unwrap();
        source.mark_stored(&[late.request]).await.unwrap();
        let scope = Scope { kind: ScopeKind::Key, id: [9; 16] };
        let policy = CapturePolicy { scope, sample_percent: 5, until: None };
        from.database().set_capture_policy(policy).await.unwrap();
        let event = ExternalChange {
            actor: Actor::root(),
            action: "capture.on".to_owned(),
            target_kind: "capture",
            target_name: "key:app".to_owned(),
            detail: serde_json::json!({}),
        };
        from.commit_audit(&event).await.unwrap();
        transfer.sync_changes(&mut cursor).await.unwrap();

        let all = CaptureFilter {
            requests: first_request_at(0)..first_request_at(u64::MAX),
            key: None,
            user: None,
            teams: None,
        };
        assert_eq!(destination.list(&all, 10).await.unwrap(), [late]);
        assert_eq!(destination.erased(1, 10).await.unwrap().len(), 2);
        assert_eq!(to.database().capture_policies().await.unwrap(), [policy]);
    }
}
