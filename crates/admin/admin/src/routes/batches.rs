//! `/api/v1/admin/batches`: the status of the batches of all keys. A batch's requests and responses are visible only to
//! its caller.

use super::Admin;
use super::fields::{Fields, PathName};
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::cluster_wall_us;
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json as value};
use store::batches::{Batch, BatchStore, EndReason, Page};
use store::format::rfc3339;
use store::identity::StoreError;

/// The number of batches per page.
const PAGE_SIZE: u64 = 100;

pub(super) async fn list(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let after = fields.text("after")?;
    fields.finish()?;
    let unknown = || AdminError::invalid("after", "must be a batch ID");
    let after = after.map(|after| Batch::parse_id(&after).ok_or_else(unknown)).transpose()?;
    let store = BatchStore::new(admin.identity.clone());
    let page = Page { after, is_ascending: false, most: PAGE_SIZE };
    let batches = store.batches(None, page, cluster_wall_us()).await.map_err(StoreError::Down)?;
    let next = batches.last().filter(|_| batches.len() as u64 == PAGE_SIZE).map(Batch::name);
    Ok(json(StatusCode::OK, &value!({ "batches": to_json(&admin, &batches).await, "next": next })))
}

pub(super) async fn cancel(State(admin): State<Admin>, PathName(name): PathName) -> Result<Response, AdminError> {
    let unknown = || AdminError::not_found("batch", &name);
    let store = BatchStore::new(admin.identity.clone());
    let id = Batch::parse_id(&name).ok_or_else(unknown)?;
    let batch = store.update_progress(id, |progress| _ = progress.close(EndReason::Cancelled, cluster_wall_us())).await;
    let batch = batch.map_err(StoreError::Indeterminate)?.ok_or_else(unknown)?;
    Ok(json(StatusCode::OK, &to_json(&admin, &[batch]).await[0]))
}

/// Converts batches to JSON, using the field names of OpenAI's batch object where they exist.
async fn to_json(admin: &Admin, batches: &[Batch]) -> Vec<Value> {
    let key = |batch: &Batch| Scope { kind: ScopeKind::Key, id: batch.key_id };
    let mut keys: Vec<Scope> = batches.iter().map(key).collect();
    keys.sort_unstable();
    keys.dedup();
    let names = admin.identity.names(&keys).await;
    let one = |batch: &Batch| {
        let totals = &batch.progress.totals;
        value!({
            "id": batch.name(), "key": names.get(&key(batch)), "model": batch.model, "status": batch.status(),
            "request_counts": { "total": batch.terms.lines, "completed": totals.answered, "failed": totals.failed },
            "created_at": rfc3339(batch.created_at), "expires_at": rfc3339(batch.terms.expires_at),
            "ended_at": batch.progress.ended_at.map(rfc3339), "tokligence": batch.details(),
        })
    };
    batches.iter().map(one).collect()
}
