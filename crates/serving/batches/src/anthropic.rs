//! Implements `/v1/messages/batches`. The body of the request that creates a batch is stored as the batch's input file.
//!
//! Source: `resources/messages/batches.py` and `types/messages/message_batch.py` in Anthropic's Python SDK.

use crate::api_request::{BatchApiRequest, json_reply, list_response};
use crate::content::{self, Writer};
use crate::context::{database_error, now};
use crate::input::InputReader;
use crate::{create, files};
use axum::body::Body;
use base::clock::DAY_US;
use dialects::{Route, Wire};
use engine::error::Error;
use engine::request::body::stream_large_body;
use futures_util::TryStreamExt;
use http::Response;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use store::batches::{Batch, BatchParams, Dialect, EndReason, File, Page};
use store::format::rfc3339;

const ENDPOINT: &str = "/v1/messages";

pub(crate) async fn create(request: &BatchApiRequest, body: Body) -> Result<Response<Body>, Error> {
    let shared = &request.shared;
    let unparsed = Arc::new(AtomicUsize::new(0));
    let chunks = stream_large_body(
        &shared.app.body_limits,
        File::BYTES_MAX as usize,
        (&request.head.headers, body),
        unparsed.clone(),
    )?;
    let endpoint = ENDPOINT.to_owned();
    let window = "24h".to_owned();
    let terms = BatchParams { endpoint, window, results_kept_us: shared.retention_us(), ..BatchParams::default() };
    let batch =
        create::prepare_batch(request, Dialect::Anthropic, &Route::from_wire(Wire::Anthropic), terms, DAY_US).await?;
    let mut reader = InputReader::new(Dialect::Anthropic, ENDPOINT, shared.app.body_limits.bytes_max);
    let mut writer = Writer::create(shared, request.owner, request.caller.key_id()).await?;
    let mut chunks = Box::pin(chunks);
    let mut buffer = shared.app.body_limits.memory.buffer_reservation(request.caller.key_id());
    while !reader.is_stopped()
        && let Some(chunk) = chunks.try_next().await?
    {
        unparsed.store(0, Ordering::Relaxed);
        writer.add(&chunk).await?;
        reader = create::parse_chunk(reader, chunk).await?;
        buffer.fill_to(reader.buffered_bytes())?;
    }
    let input = create::validate_input(request, reader).await?;
    if let Some(problem) = input.problems.first() {
        let which = problem.line.map(|line| format!("requests.{}: ", line - 1)).unwrap_or_default();
        return Err(Error::invalid("requests", format!("{which}{}", problem.message)));
    }
    writer.flush().await?;
    writer.file.purpose = files::MESSAGES_PURPOSE.to_owned();
    shared.store.complete_file(&writer.file).await.map_err(database_error)?;
    // If the writer is dropped here, its file is purged as soon as no batch reads it.
    let batch = create::store_batch(request, batch, writer.file.id, input).await?;
    writer.persist();
    Ok(json_reply(&to_json(&batch)))
}

pub(crate) async fn list_batches(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    let is_ascending = request.query_parameter("before_id").is_some();
    let page = request.parse_page(if is_ascending { "before_id" } else { "after_id" }, Batch::parse_id, [20, 1_000])?;
    let page = Page { is_ascending, ..page };
    let found = request.shared.store.batches(Some((request.owner, Dialect::Anthropic)), page, now()).await;
    Ok(list_response(found.map_err(database_error)?.iter().map(to_json).collect(), page, is_ascending))
}

pub(crate) async fn retrieve(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    Ok(json_reply(&to_json(&request.load_batch(Dialect::Anthropic).await?)))
}

pub(crate) async fn cancel(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    Ok(json_reply(&to_json(&request.cancel(Dialect::Anthropic).await?)))
}

pub(crate) async fn results(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    let file = load_finished(request).await?.progress.output_file.unwrap_or_default();
    let file = request.shared.store.file(request.owner, file, now()).await.map_err(database_error)?;
    let file = file.ok_or_else(|| Error::UnknownObject { object_type: "batch", id: request.id.clone() })?;
    content::download_response(&request.shared.chunks, &file).await
}

pub(crate) async fn delete(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    let batch = load_finished(request).await?;
    let store = &request.shared.store;
    for file in batch.progress.output_file.into_iter().chain([batch.input_file]) {
        store.expire_file(file).await.map_err(database_error)?;
    }
    store.mark_expired(batch.id).await.map_err(database_error)?;
    request.shared.sweep.notify_one();
    Ok(json_reply(&json!({ "id": batch.name(), "message_batch_id": batch.name(), "type": "message_batch_deleted" })))
}

async fn load_finished(request: &BatchApiRequest) -> Result<Batch, Error> {
    let batch = Some(request.load_batch(Dialect::Anthropic).await?).filter(|batch| batch.progress.ended_at.is_some());
    let message = "This batch is still in progress. Wait for it to finish, or cancel it.".to_owned();
    batch.ok_or(Error::Invalid { message, param: None })
}

fn to_json(batch: &Batch) -> Value {
    let progress = &batch.progress;
    let totals = &batch.progress.totals;
    let reason = progress.ending.map(|(reason, _)| reason);
    let has_ended = progress.ended_at.is_some();
    let rest = batch.params.lines.saturating_sub(totals.finished_lines());
    let rest_as = |this: EndReason| if has_ended && reason == Some(this) { rest } else { 0 };
    let cancelled_at = progress.ending.filter(|(reason, _)| *reason == EndReason::Cancelled).map(|(_, at)| rfc3339(at));
    let status = match (has_ended, reason) {
        (true, _) => "ended",
        (false, Some(EndReason::Cancelled)) => "canceling",
        (false, _) => "in_progress",
    };
    json!({
        "id": batch.name(), "type": "message_batch", "processing_status": status,
        "created_at": rfc3339(batch.created_at), "expires_at": rfc3339(batch.params.expires_at),
        "ended_at": progress.ended_at.map(rfc3339), "cancel_initiated_at": cancelled_at, "archived_at": null,
        // The URL is relative because a gateway behind a proxy does not know its own host. The SDKs resolve it against
        // their base URL.
        "results_url": has_ended.then(|| format!("{ENDPOINT}/batches/{}/results", batch.name())),
        "request_counts": {
            "processing": if has_ended { 0 } else { rest }, "succeeded": totals.answered,
            "errored": totals.failed + rest_as(EndReason::Failed),
            "canceled": rest_as(EndReason::Cancelled), "expired": rest_as(EndReason::Expired),
        },
        "tokligence": batch.extensions_json(),
    })
}
