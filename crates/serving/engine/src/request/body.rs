//! Reads request bodies within size, time and memory limits. A large body that arrives in one chunk is not copied.

mod audio_duration;
mod drain;
mod parsing;
mod upload;

pub use drain::DrainOnDropBody;
pub use parsing::{ParsingCost, ParsingMemory, reserve_for_parsing};
pub use upload::{Upload, collect_body_or_form, multipart_error, stream_large_body};

use crate::error::Error;
use crate::request::context::RequestContext;
use crate::resources::memory::{BodyMemory, MemoryReservation, SMALL_BODY_BYTES_MAX};
use axum::body::Body;
use bytes::Bytes;
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http_body::Body as _;
use http_body_util::BodyExt;
use ledger::model::KeyId;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

/// The increment in which memory is reserved for a body without a `Content-Length`.
const RESERVE_STEP_BYTES: usize = 1 << 20;

/// The minimum average rate, in bytes per second, at which a client must send a request body. A client that keeps up
/// this rate has no total time limit.
const BYTES_PER_SEC_MIN: u64 = 16 << 10;

/// The limits on request bodies, individually and in total.
pub struct BodyLimits {
    pub bytes_max: usize,
    /// The maximum time to wait for the next chunk of a request body.
    idle_timeout: Duration,
    pub memory: BodyMemory,
    /// The maximum size of a multipart form with file uploads, in bytes. The files are stored in `upload_dir` and count
    /// toward the `disk` budget instead of memory.
    upload_bytes_max: usize,
    disk: BodyMemory,
    upload_dir: PathBuf,
}

impl BodyLimits {
    pub(crate) fn new(config: &gateway_config::Http, folder: PathBuf) -> Self {
        let memory = BodyMemory::new(config.max_bodies_mb);
        memory.install();
        let disk = BodyMemory::new(config.max_uploads_mb);
        Self {
            upload_bytes_max: config.max_upload_bytes.min(disk.body_bytes_max()),
            disk,
            upload_dir: folder,
            // A body that can never fit gets a permanent rejection instead of a temporary one.
            bytes_max: config.max_body_bytes.min(memory.body_bytes_max()),
            idle_timeout: Duration::from_millis(config.body_read_timeout_ms),
            memory,
        }
    }
}

/// Reads the whole request body.
///
/// # Errors
/// Returns [`Error::BodyTooLarge`] as soon as the body is known to exceed the limit, and [`Error::Invalid`] if the body
/// is compressed. Returns [`Error::NoMemory`], [`Error::BodyTimeout`] or [`Error::BodyInterrupted`] if the body does
/// not fit in memory, arrives too slowly or is interrupted.
pub async fn collect(
    limits: &BodyLimits,
    headers: &HeaderMap,
    body: Body,
    context: &mut RequestContext,
) -> Result<Bytes, Error> {
    if let Some(body) = context.body.take() {
        return Ok(body);
    }
    reject_compressed(headers)?;
    let started_us = base::clock::boot_us();
    let limit = limits.bytes_max;
    let content_length = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if content_length.is_some_and(|length| length > limit) {
        return Err(Error::BodyTooLarge { limit });
    }
    let key = context.caller.as_ref().map(|caller| caller.key_id()).unwrap_or_default();
    let bytes = read(body, content_length, limits, key).await;
    context.external_us += base::clock::boot_us().saturating_sub(started_us);
    bytes
}

fn reject_compressed(headers: &HeaderMap) -> Result<(), Error> {
    let encoding = headers.get(CONTENT_ENCODING).filter(|value| !value.as_bytes().eq_ignore_ascii_case(b"identity"));
    if let Some(encoding) = encoding {
        let name = String::from_utf8_lossy(encoding.as_bytes());
        return Err(Error::invalid(
            "Content-Encoding",
            format!("Content-Encoding \"{name}\" is not supported. Send the request body uncompressed."),
        ));
    }
    Ok(())
}

async fn read(mut body: Body, content_length: Option<usize>, limits: &BodyLimits, key: KeyId) -> Result<Bytes, Error> {
    let started_at = Instant::now();
    let limit = limits.bytes_max;
    // If the client declares the length, reject the request immediately when there is not enough memory.
    let (mut reservation, mut reserved_bytes): (Option<MemoryReservation>, usize) = match content_length {
        Some(length) if length > SMALL_BODY_BYTES_MAX => (Some(limits.memory.acquire(key, length)?), length),
        _ => (None, SMALL_BODY_BYTES_MAX),
    };
    let mut first = Bytes::new();
    let mut all = Vec::<u8>::new();
    let mut received_bytes = 0;
    while !body.is_end_stream() {
        let until = chunk_deadline(started_at, limits.idle_timeout, received_bytes as u64);
        let frame = tokio::time::timeout_at(until, body.frame()).await.map_err(|_| Error::BodyTimeout)?;
        let Some(frame) = frame else { break };
        let Ok(data) = frame.map_err(|_| Error::BodyInterrupted)?.into_data() else { continue };
        received_bytes += data.len();
        if received_bytes > limit {
            return Err(Error::BodyTooLarge { limit });
        }
        if received_bytes > reserved_bytes {
            let step = (received_bytes - reserved_bytes).max(RESERVE_STEP_BYTES);
            match &mut reservation {
                Some(reservation) => reservation.grow(step)?,
                None => reservation = Some(limits.memory.acquire(key, reserved_bytes + step)?),
            }
            reserved_bytes += step;
        }
        if received_bytes == data.len() {
            first = data;
            continue;
        }
        if all.is_empty() {
            all.reserve_exact(content_length.unwrap_or(0).max(received_bytes));
        }
        all.extend_from_slice(&std::mem::take(&mut first));
        all.extend_from_slice(&data);
    }
    if all.is_empty() && received_bytes <= SMALL_BODY_BYTES_MAX {
        // Copy the bytes so that a queued request does not keep the connection's read buffer alive.
        return Ok(Bytes::copy_from_slice(&first));
    }
    all.shrink_to_fit();
    Ok(match reservation {
        Some(reservation) if all.is_empty() => reservation.attach_to(first),
        Some(reservation) => reservation.attach_to(all),
        None => all.into(),
    })
}

/// Returns the deadline for the next chunk of a body, after `received_bytes` bytes have arrived.
///
/// The deadline limits each pause to `idle_timeout` and prevents a slow trickle from continuing indefinitely.
fn chunk_deadline(started_at: Instant, idle_timeout: Duration, received_bytes: u64) -> Instant {
    let by_rate =
        started_at + idle_timeout + Duration::from_millis(received_bytes.saturating_mul(1_000) / BYTES_PER_SEC_MIN);
    by_rate.min(Instant::now() + idle_timeout)
}
