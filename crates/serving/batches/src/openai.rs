//! Implements `/v1/batches`. Source: `resources/batches.py` and `types/batch.py` in OpenAI's Python SDK 3.76.

use crate::api_request::{BatchApiRequest, json_reply, list_response};
use crate::chunk_store::CHUNK_BYTES;
use crate::context::{WINDOW_US_MAX, database_error, now};
use crate::input::{self, InputReader};
use crate::{create, files};
use axum::body::Body;
use base::clock::SECOND_US;
use engine::error::{Error, truncate_input};
use engine::request::body::stream_large_body;
use futures_util::TryStreamExt;
use http::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::batches::{Batch, BatchParams, Dialect, EndReason};

const BODY_MAX: usize = 64 << 10;

#[derive(Deserialize)]
struct CreateBatchRequest {
    input_file_id: Option<String>,
    endpoint: Option<String>,
    completion_window: Option<String>,
    metadata: Option<BTreeMap<String, String>>,
    output_expires_after: Option<Expiry>,
}

#[derive(Deserialize)]
struct Expiry {
    seconds: u64,
}

pub(crate) async fn create(request: &BatchApiRequest, body: Body) -> Result<Response<Body>, Error> {
    let shared = &request.shared;
    let chunks: Vec<_> =
        stream_large_body(&shared.app.body_limits, BODY_MAX, (&request.head.headers, body), Arc::default())?
            .try_collect()
            .await?;
    let params: CreateBatchRequest = serde_json::from_slice(&chunks.concat()).map_err(|cause| Error::Invalid {
        message: format!("The request body is invalid: {}.", truncate_input(&cause.to_string())),
        param: None,
    })?;
    let missing = |name: &'static str| Error::invalid(name, format!("Missing required parameter: '{name}'."));
    let input_file_id = params.input_file_id.ok_or_else(|| missing("input_file_id"))?;
    let endpoint = params.endpoint.ok_or_else(|| missing("endpoint"))?;
    let route = input::route_for_endpoint(&endpoint).ok_or_else(|| {
        let message = format!(
            "Batches do not support the endpoint \"{}\". Set `endpoint` to a supported path, such as \
             /v1/chat/completions, /v1/responses or /v1/embeddings.",
            truncate_input(&endpoint)
        );
        Error::invalid("endpoint", message)
    })?;
    let window = params.completion_window.unwrap_or_else(|| "24h".to_owned());
    // `humantime` can panic on a longer text that overflows.
    let duration = (window.len() <= 24).then(|| humantime::parse_duration(&window).ok()).flatten();
    let window_us = duration.and_then(|duration| u64::try_from(duration.as_micros()).ok());
    let window_us = window_us.filter(|us| (SECOND_US..=WINDOW_US_MAX).contains(us)).ok_or_else(|| {
        Error::invalid(
            "completion_window",
            "`completion_window` must be a duration of at most 7 days, e.g. `24h` or `30m`.",
        )
    })?;
    let is_short = |(name, value): (&String, &String)| name.chars().count() <= 64 && value.chars().count() <= 512;
    if params.metadata.as_ref().is_some_and(|notes| notes.len() > 16 || !notes.iter().all(is_short)) {
        return Err(Error::invalid(
            "metadata",
            "`metadata` can have at most 16 entries, with keys of up to 64 characters and string values of up to \
             512 characters.",
        ));
    }
    let seconds = params.output_expires_after.map(|expiry| expiry.seconds);
    let results_kept_us = files::file_retention_us(request, "output_expires_after", seconds)?;
    let file = files::load_file(request, &input_file_id).await?;
    if file.purpose != files::INPUT_PURPOSE {
        return Err(Error::invalid(
            "input_file_id",
            "This file is not a batch input file. Set `input_file_id` to a file with the purpose `batch`.",
        ));
    }
    let mut reader = InputReader::new(Dialect::Openai, &endpoint, shared.app.body_limits.bytes_max);
    let terms = BatchParams { endpoint, window, metadata: params.metadata, results_kept_us, ..BatchParams::default() };
    let batch = create::prepare_batch(request, Dialect::Openai, &route, terms, window_us).await?;
    let mut buffer = shared.app.body_limits.memory.buffer_reservation(request.caller.key_id());
    for number in 0..file.bytes.div_ceil(CHUNK_BYTES as u64) {
        if !reader.is_stopped() {
            reader = create::parse_chunk(reader, shared.chunks.get(file.id, number).await?).await?;
            buffer.fill_to(reader.buffered_bytes())?;
        }
    }
    let input = create::validate_input(request, reader).await?;
    Ok(json_reply(&to_json(&create::store_batch(request, batch, file.id, input).await?)))
}

pub(crate) async fn list_batches(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    let page = request.parse_page("after", Batch::parse_id, [20, 100])?;
    let found = request.shared.store.batches(Some((request.owner, Dialect::Openai)), page, now()).await;
    Ok(list_response(found.map_err(database_error)?.iter().map(to_json).collect(), page, false))
}

pub(crate) async fn retrieve(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    Ok(json_reply(&to_json(&request.load_batch(Dialect::Openai).await?)))
}

pub(crate) async fn cancel(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    Ok(json_reply(&to_json(&request.cancel(Dialect::Openai).await?)))
}

fn to_json(batch: &Batch) -> Value {
    let terms = &batch.params;
    let progress = &batch.progress;
    let totals = &batch.progress.totals;
    let status = batch.status();
    let seconds = |at: Option<u64>| at.map(|at| at / SECOND_US);
    let ended_as = |this: &str| seconds(progress.ended_at.filter(|_| status == this));
    let cancelling_at = progress.ending.filter(|(reason, _)| *reason == EndReason::Cancelled).map(|(_, at)| at);
    // Lines that did not run are in the error file, so they count as failed.
    let failed = if progress.ended_at.is_some() { terms.lines - totals.answered } else { totals.failed };
    let errors = (!progress.problems.is_empty()).then(|| json!({ "object": "list", "data": progress.problems }));
    let usage = json!({
        "input_tokens": totals.input_tokens, "input_tokens_details": { "cached_tokens": totals.cached_tokens },
        "output_tokens": totals.output_tokens, "output_tokens_details": { "reasoning_tokens": totals.reasoning_tokens },
        "total_tokens": totals.input_tokens.saturating_add(totals.output_tokens),
    });
    json!({
        "id": batch.name(), "object": "batch", "endpoint": terms.endpoint, "model": batch.model, "status": status,
        "completion_window": terms.window, "metadata": terms.metadata, "errors": errors, "usage": usage,
        "input_file_id": files::format_file_id(batch.input_file),
        "output_file_id": progress.output_file.map(files::format_file_id), "error_file_id": progress.error_file.map(files::format_file_id),
        "created_at": batch.created_at / SECOND_US, "expires_at": terms.expires_at / SECOND_US,
        "in_progress_at": seconds((terms.lines > 0).then_some(batch.created_at)),
        "finalizing_at": seconds(progress.finalizing_at), "cancelling_at": seconds(cancelling_at),
        "completed_at": ended_as("completed"), "failed_at": ended_as("failed"),
        "expired_at": ended_as("expired"), "cancelled_at": ended_as("cancelled"),
        "request_counts": { "total": terms.lines, "completed": totals.answered, "failed": failed },
        "tokligence": batch.extensions_json(),
    })
}
