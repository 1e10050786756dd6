//! `/api/v1/admin/batches`: how the batches of all keys stand. What they ask and what they were answered is their callers' alone.

use super::Admin;
use super::fields::{Fields, PathName};
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::agreed_us;
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json as value};
use store::batches::{Batch, BatchStore, Ending, Page};
use store::identity::StoreError;
use store::written::moment;

/// Batches on one page.
const PAGE: u64 = 100;

pub(super) async fn list(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::of_query(request.uri())?;
    let after = fields.text("after")?;
    fields.done()?;
    let unknown = || AdminError::invalid("after", "must be the id of a batch");
    let after = after.map(|after| Batch::id_of(&after).ok_or_else(unknown)).transpose()?;
    let (store, page) = (BatchStore::new(admin.identity.clone()), Page { after, is_ascending: false, most: PAGE });
    let batches = store.batches(None, page, agreed_us()).await.map_err(StoreError::Down)?;
    let next = batches.last().filter(|_| batches.len() as u64 == PAGE).map(Batch::name);
    Ok(json(StatusCode::OK, &value!({ "batches": shown(&admin, &batches).await, "next": next })))
}

pub(super) async fn cancel(State(admin): State<Admin>, PathName(name): PathName) -> Result<Response, AdminError> {
    let unknown = || AdminError::NotFound("batch".to_owned());
    let (store, id) = (BatchStore::new(admin.identity.clone()), Batch::id_of(&name).ok_or_else(unknown)?);
    let batch = store.change(id, |progress| _ = progress.close(Ending::Cancelled, agreed_us())).await;
    let batch = batch.map_err(StoreError::Indeterminate)?.ok_or_else(unknown)?;
    Ok(json(StatusCode::OK, &shown(&admin, &[batch]).await[0]))
}

/// With the members of OpenAI's batch where it has them.
async fn shown(admin: &Admin, batches: &[Batch]) -> Vec<Value> {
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
            "created_at": moment(batch.created_at), "expires_at": moment(batch.terms.expires_at),
            "ended_at": batch.progress.ended_at.map(moment), "tokligence": batch.details(),
        })
    };
    batches.iter().map(one).collect()
}
