//! `/api/v1/admin/batches`: the status of the batches of all keys. A batch's requests and responses are visible only to
//! its caller.

use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::limits::batches::{
    BatchDetails, BatchForecast, BatchList, BatchProviderService, BatchRequestCounts, BatchSummary, ListBatchesQuery,
};
use axum::extract::State;
use base::clock::cluster_wall_us;
use ledger::model::Scope;
use store::batches::{Batch, BatchStore, EndReason, Page};
use store::error::StoreError;
use store::format::rfc3339;

/// The number of batches per page.
const PAGE_SIZE: u64 = 100;

pub(crate) async fn list(State(admin): State<Admin>, input: Input<ListBatchesQuery>) -> Outcome<BatchList> {
    let ListBatchesQuery { after } = input.query()?;
    let unknown = || AdminError::invalid("after", "must be the `next` value from the previous page of results");
    let after = after.map(|after| Batch::parse_id(&after).ok_or_else(unknown)).transpose()?;
    let store = BatchStore::new(admin.identity.clone());
    let page = Page { after, is_ascending: false, limit: PAGE_SIZE };
    let batches = store.batches(None, page, cluster_wall_us()).await.map_err(StoreError::Down)?;
    let next = batches.last().filter(|_| batches.len() as u64 == PAGE_SIZE).map(Batch::name);
    Ok(Reply::ok(&BatchList { batches: summaries(&admin, &batches).await, next }))
}

pub(crate) async fn show(State(admin): State<Admin>, PathName(name): PathName, _: Input) -> Outcome<BatchSummary> {
    let unknown = || AdminError::not_found("batch", &name);
    let id = Batch::parse_id(&name).ok_or_else(unknown)?;
    let batch = BatchStore::new(admin.identity.clone()).batch(id, cluster_wall_us()).await;
    let batch = batch.map_err(StoreError::Down)?.ok_or_else(unknown)?;
    Ok(Reply::ok(&summaries(&admin, &[batch]).await[0]))
}

pub(crate) async fn cancel(State(admin): State<Admin>, PathName(name): PathName, _: Input) -> Outcome<BatchSummary> {
    let unknown = || AdminError::not_found("batch", &name);
    let store = BatchStore::new(admin.identity.clone());
    let id = Batch::parse_id(&name).ok_or_else(unknown)?;
    let batch = store
        .update_progress(id, |progress| _ = progress.stop_new_lines(EndReason::Cancelled, cluster_wall_us()))
        .await;
    let batch = batch.map_err(StoreError::Indeterminate)?.ok_or_else(unknown)?;
    Ok(Reply::ok(&summaries(&admin, &[batch]).await[0]))
}

/// Converts stored batches to the summaries that the admin API returns, looking up the name of each batch's API key.
async fn summaries(admin: &Admin, batches: &[Batch]) -> Vec<BatchSummary> {
    let key = |batch: &Batch| batch.key_id.scope();
    let mut keys: Vec<Scope> = batches.iter().map(key).collect();
    keys.sort_unstable();
    keys.dedup();
    let names = admin.identity.names(&keys).await;
    let summary = |batch: &Batch| BatchSummary {
        id: batch.name(),
        key: names.get(&key(batch)).cloned(),
        model: batch.model.clone(),
        status: batch.status().to_owned(),
        request_counts: BatchRequestCounts {
            total: batch.params.lines,
            completed: batch.progress.totals.answered,
            failed: batch.progress.totals.failed,
        },
        created_at: rfc3339(batch.created_at),
        expires_at: rfc3339(batch.params.expires_at),
        ended_at: batch.progress.ended_at.map(rfc3339),
        tokligence: details(batch),
    };
    batches.iter().map(summary).collect()
}

/// Returns a batch's cost, budget and completion forecast for the admin API. This is the typed equivalent of
/// [`Batch::details`].
fn details(batch: &Batch) -> BatchDetails {
    let progress = &batch.progress;
    BatchDetails {
        cost_nano_usd: progress.totals.cost,
        estimate_nano_usd: batch.estimated_cost(),
        budget_nano_usd: batch.params.budget_nano_usd,
        paused: progress.paused.clone(),
        forecast: progress.forecast.map(|forecast| BatchForecast {
            earliest: rfc3339(forecast.earliest),
            likely: rfc3339(forecast.likely),
            latest: rfc3339(forecast.latest),
            is_in_time: forecast.likely <= batch.params.expires_at,
            past_weeks: forecast.weeks,
        }),
        provider_service: progress.service.clone().map(|target| BatchProviderService {
            target,
            answered: progress.totals.served,
            ended: progress.service_ended.clone(),
        }),
        session_id: batch.session.map(hex::encode),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::batches::Forecast;

    #[test]
    fn admins_see_the_same_details_as_the_owner_of_a_batch() {
        let mut batch = Batch::default();
        assert_eq!(serde_json::json!(details(&batch)), batch.extensions_json());
        batch.session = Some([7; 16]);
        batch.params.budget_nano_usd = Some(9);
        batch.progress.totals.cost = 5;
        batch.progress.totals.served = 6;
        batch.progress.paused = Some("over budget".to_owned());
        batch.progress.forecast =
            Some(Forecast { earliest: 1_000_000, likely: 2_000_000, latest: 3_000_000, weeks: 4 });
        batch.progress.service = Some("east".to_owned());
        batch.progress.service_ended = Some("too slow".to_owned());
        assert_eq!(serde_json::json!(details(&batch)), batch.extensions_json());
    }
}
