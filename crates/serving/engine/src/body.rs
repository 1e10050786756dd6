//! Reads a client's body: bounded in size, time and memory; a large one that came in one piece is not copied.

mod machine;
mod parsing;
mod recording;
mod rest;
mod room;
mod upload;

pub use parsing::{ParsingCost, ParsingMemory, reserve_for_parsing};
pub use rest::WatchedBody;
pub use room::{ArrivingMemory, BodyMemory, HeldMemory};
pub use upload::{Upload, broken_form, collect_any, large};

use crate::error::Error;
use crate::request_context::RequestContext;
use axum::body::Body;
use bytes::Bytes;
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http_body::Body as _;
use http_body_util::BodyExt;
use room::SMALL_MAX;
use std::path::PathBuf;
use std::time::Duration;
use store::config;
use tokio::time::Instant;

/// A body without a stated length takes room in steps of this.
const STEP: usize = 1 << 20;

/// Whoever sends more than this goes on, however long it takes. Units: bytes a second.
const SLOWEST: u64 = 16 << 10;

/// What all bodies together, and each of them, may take.
pub struct BodyLimits {
    pub bytes_max: usize,
    /// The longest silence.
    time_max: Duration,
    pub memory: BodyMemory,
    /// The same for forms with files, which wait in this folder.
    upload_bytes_max: usize,
    disk: BodyMemory,
    folder: PathBuf,
}

impl BodyLimits {
    pub(crate) fn new(config: &config::Http, folder: PathBuf) -> Self {
        let (memory, disk) = (BodyMemory::new(config.max_bodies_mb), BodyMemory::new(config.max_uploads_mb));
        Self {
            upload_bytes_max: config.max_upload_bytes.min(disk.largest()),
            disk,
            folder,
            // What never fits is refused for good, not for a while.
            bytes_max: config.max_body_bytes.min(memory.largest()),
            time_max: Duration::from_millis(config.body_read_timeout_ms),
            memory,
        }
    }
}

/// Reads the body to its end.
///
/// # Errors
/// [`Error::BodyTooLarge`] as soon as that is known, [`Error::NoMemory`], [`Error::BodyTimeout`], [`Error::BodyBroken`],
/// [`Error::Invalid`] for a packed one.
pub async fn collect(
    limits: &BodyLimits,
    headers: &HeaderMap,
    body: Body,
    context: &mut RequestContext,
) -> Result<Bytes, Error> {
    if let Some(body) = context.body.take() {
        return Ok(body);
    }
    refuse_packed(headers)?;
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

fn refuse_packed(headers: &HeaderMap) -> Result<(), Error> {
    let encoding = headers.get(CONTENT_ENCODING).filter(|value| !value.as_bytes().eq_ignore_ascii_case(b"identity"));
    if let Some(encoding) = encoding {
        let name = String::from_utf8_lossy(encoding.as_bytes());
        return Err(Error::invalid(
            "Content-Encoding",
            format!("a body packed with `{name}` is not read: send it as it is"),
        ));
    }
    Ok(())
}

async fn read(mut body: Body, stated: Option<usize>, limits: &BodyLimits, key: [u8; 16]) -> Result<Bytes, Error> {
    let (began, limit) = (Instant::now(), limits.bytes_max);
    // A client that says how much it sends is refused at once where there is no room.
    let (mut held, mut room): (Option<HeldMemory>, usize) = match stated {
        Some(length) if length > SMALL_MAX => (Some(limits.memory.take(key, length)?), length),
        _ => (None, SMALL_MAX),
    };
    let (mut first, mut all, mut came) = (Bytes::new(), Vec::<u8>::new(), 0);
    while !body.is_end_stream() {
        let until = patience(began, limits.time_max, came as u64);
        let frame = tokio::time::timeout_at(until, body.frame()).await.map_err(|_| Error::BodyTimeout)?;
        let Some(frame) = frame else { break };
        let Ok(data) = frame.map_err(|_| Error::BodyBroken)?.into_data() else { continue };
        came += data.len();
        if came > limit {
            return Err(Error::BodyTooLarge { limit });
        }
        if came > room {
            let step = (came - room).max(STEP);
            match &mut held {
                Some(held) => held.grow(step)?,
                None => held = Some(limits.memory.take(key, room + step)?),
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
    if all.is_empty() && came <= SMALL_MAX {
        // It is copied out of its connection's read buffer, which a request that waits would keep.
        return Ok(Bytes::copy_from_slice(&first));
    }
    all.shrink_to_fit();
    Ok(match held {
        Some(held) if all.is_empty() => held.over(first),
        Some(held) => held.over(all),
        None => all.into(),
    })
}

/// Until when the next bytes of a body have to come, of which so many have: no silence is longer than `time_max`, and no trickle goes
/// on for ever.
fn patience(began: Instant, time_max: Duration, came: u64) -> Instant {
    let by_rate = began + time_max + Duration::from_millis(came.saturating_mul(1_000) / SLOWEST);
    by_rate.min(Instant::now() + time_max)
}
