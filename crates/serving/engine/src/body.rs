//! Reads request bodies within size, time and memory limits. A large body that arrives in one chunk is not copied.

mod audio_duration;
mod drain;
mod memory_budget;
mod memory_limit;
mod parsing;
mod upload;

pub use drain::DrainOnDropBody;
pub use memory_budget::{BodyMemory, BufferReservation, MemoryReservation};
pub use parsing::{ParsingCost, ParsingMemory, reserve_for_parsing};
pub use upload::{Upload, collect_any, multipart_error, stream_large_body};

use crate::error::Error;
use crate::request_context::RequestContext;
use axum::body::Body;
use bytes::Bytes;
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http_body::Body as _;
use http_body_util::BodyExt;
use memory_budget::SMALL_BODY_BYTES_MAX;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

/// The increment in which memory is reserved for a body without a `Content-Length`.
const RESERVE_STEP_BYTES: usize = 1 << 20;

/// The minimum transfer rate, in bytes per second. A client that sends faster than this can take as long as it needs.
const BYTES_PER_SEC_MIN: u64 = 16 << 10;

/// The limits on request bodies, individually and in total.
pub struct BodyLimits {
    pub bytes_max: usize,
    /// The maximum time without receiving any data.
    time_max: Duration,
    pub memory: BodyMemory,
    /// The maximum size of a form with files. The files count toward `disk` and are stored in `folder`.
    upload_bytes_max: usize,
    disk: BodyMemory,
    folder: PathBuf,
}

impl BodyLimits {
    pub(crate) fn new(config: &gateway_config::Http, folder: PathBuf) -> Self {
        let memory = BodyMemory::new(config.max_bodies_mb);
        let disk = BodyMemory::new(config.max_uploads_mb);
        Self {
            upload_bytes_max: config.max_upload_bytes.min(disk.body_bytes_max()),
            disk,
            folder,
            // A body that can never fit gets a permanent rejection instead of a temporary one.
            bytes_max: config.max_body_bytes.min(memory.body_bytes_max()),
            time_max: Duration::from_millis(config.body_read_timeout_ms),
            memory,
        }
    }
}

/// Reads the whole request body.
///
/// # Errors
/// Returns [`Error::BodyTooLarge`] as soon as the body is known to exceed the limit, and [`Error::Invalid`] if the body
/// is compressed. Returns [`Error::NoMemory`], [`Error::BodyTimeout`] or [`Error::BodyBroken`] if the body does not fit
/// in memory, arrives too slowly or is interrupted.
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
    let began_us = base::clock::boot_us();
    let limit = limits.bytes_max;
    let stated = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if stated.is_some_and(|length| length > limit) {
        return Err(Error::BodyTooLarge { limit });
    }
    let key = context.caller.as_ref().map_or([0; 16], |caller| caller.key_id);
    let bytes = read(body, stated, limits, key).await;
    context.outside_us += base::clock::boot_us().saturating_sub(began_us);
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

async fn read(mut body: Body, stated: Option<usize>, limits: &BodyLimits, key: [u8; 16]) -> Result<Bytes, Error> {
    let began = Instant::now();
    let limit = limits.bytes_max;
    // If the client declares the length, reject the request immediately when there is not enough memory.
    let (mut held, mut room): (Option<MemoryReservation>, usize) = match stated {
        Some(length) if length > SMALL_BODY_BYTES_MAX => (Some(limits.memory.acquire(key, length)?), length),
        _ => (None, SMALL_BODY_BYTES_MAX),
    };
    let mut first = Bytes::new();
    let mut all = Vec::<u8>::new();
    let mut came = 0;
    while !body.is_end_stream() {
        let until = chunk_deadline(began, limits.time_max, came as u64);
        let frame = tokio::time::timeout_at(until, body.frame()).await.map_err(|_| Error::BodyTimeout)?;
        let Some(frame) = frame else { break };
        let Ok(data) = frame.map_err(|_| Error::BodyBroken)?.into_data() else { continue };
        came += data.len();
        if came > limit {
            return Err(Error::BodyTooLarge { limit });
        }
        if came > room {
            let step = (came - room).max(RESERVE_STEP_BYTES);
            match &mut held {
                Some(held) => held.grow(step)?,
                None => held = Some(limits.memory.acquire(key, room + step)?),
            }
            room += step;
        }
        if came == data.len() {
            first = data;
            continue;
        }
        if all.is_empty() {
            all.reserve_exact(stated.unwrap_or(0).max(came));
        }
        all.extend_from_slice(&std::mem::take(&mut first));
        all.extend_from_slice(&data);
    }
    if all.is_empty() && came <= SMALL_BODY_BYTES_MAX {
        // Copy the bytes so that a queued request does not keep the connection's read buffer alive.
        return Ok(Bytes::copy_from_slice(&first));
    }
    all.shrink_to_fit();
    Ok(match held {
        Some(held) if all.is_empty() => held.attach_to(first),
        Some(held) => held.attach_to(all),
        None => all.into(),
    })
}

/// Returns the deadline for the next chunk of a body, after `came` bytes have arrived.
///
/// The deadline limits each pause to `time_max` and prevents a slow trickle from continuing indefinitely.
fn chunk_deadline(began: Instant, time_max: Duration, came: u64) -> Instant {
    let by_rate = began + time_max + Duration::from_millis(came.saturating_mul(1_000) / BYTES_PER_SEC_MIN);
    by_rate.min(Instant::now() + time_max)
}
