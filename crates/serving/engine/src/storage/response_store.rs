//! Stores responses on the disk of the node that produced them, in one directory per hour of request time.
//!
//! Each file starts with a checksum, so an incomplete file is treated as missing. Other nodes fetch responses from this
//! store, and wait if the request is still running.

mod cache;
mod disk_space;
mod plaintext;
mod tee_body;

pub use cache::CacheLookup;
pub use plaintext::encrypt_plaintext;
pub use tee_body::TeeBody;

use crate::admission::claims::{ClaimOutcome, propose_claim};
use crate::error::Error;
use axum::body::Body;
use base::atomic_file::{AtomicFile, Durability};
use base::clock::{self, HOUR_US};
use disk_space::{DiskSpace, Owner, ResponseFileId};
use gateway_config::encryption;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use http::{Response, StatusCode, response};
use jobs::{Job, Schedule};
use ledger::entry::Op;
use ledger::model::NodeId;
use ledger::state::IdempotencyClaim;
use parking_lot::Mutex;
use raft::{FetchError, Leader, ProposeError};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;
use store::usage::RequestId;
use tokio::sync::watch;

const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

/// A placeholder HTTP status that marks a stored response file as encrypted. It is written to the file's plaintext
/// metadata in place of the real status.
const ENCRYPTED_STATUS: u16 = 0;

/// The delay before a failed Raft proposal to release an idempotency key is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The maximum time to delay a response while its idempotency key is being released. A slower release continues in the
/// background.
///
/// A release normally takes under 400 ms, even at the highest supported round-trip time between nodes (150 ms).
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Identifies a request that has an idempotency key. The ledger compares `key` to detect a retry, and `request_hash` to
/// detect that the key was reused for a different request.
#[derive(Clone, Copy, Debug)]
pub struct KeyedRequest {
    /// The ID of the API key that sent the request.
    pub owner: [u8; 16],
    pub key: [u8; 16],
    pub request_hash: [u8; 16],
}

/// A handle to the responses stored under idempotency keys. Clones share the same store.
#[derive(Clone, Debug)]
pub struct ResponseStoreHandle(Option<Arc<ResponseStore>>);

impl ResponseStoreHandle {
    /// Creates a disabled store, for use when there is no ledger to track idempotency keys. Every request is then
    /// served regardless of its idempotency key.
    pub fn disabled() -> Self {
        Self(None)
    }

    /// Starts a store that keeps responses in `folder` and serves them to other nodes.
    pub fn start(leader: Leader, node: NodeId, folder: PathBuf, config: &gateway_config::Idempotency) -> Self {
        let store = Arc::new(ResponseStore {
            leader,
            node,
            folder,
            retention_hours: config.ttl_hours,
            bytes_max: config.max_bytes,
            disk_space: DiskSpace::new(config.max_total_mb.saturating_mul(1 << 20)),
            running: Mutex::default(),
            misses: AtomicUsize::new(0),
            is_full: AtomicBool::new(false),
        });
        store.leader.group().set_response_source(store.clone());
        tokio::task::spawn_blocking({
            let store = store.clone();
            move || {
                if let Err(error) = store.disk_space.scan(&store.folder) {
                    tracing::warn!(%error, "failed to count some previously stored responses toward idempotency.max_total_mb");
                }
            }
        });
        let schedule = Schedule::every(SWEEP_INTERVAL).first_after(Duration::ZERO);
        let jobs = store.leader.group().jobs();
        jobs.schedule(Job::new("cache-cleanup"), schedule, store.clone(), |store| Box::pin(store.delete_expired()));
        Self(Some(store))
    }

    pub fn store(&self) -> Option<&Arc<ResponseStore>> {
        self.0.as_ref()
    }
}

/// This node's stored responses, with access to the responses on other nodes.
pub struct ResponseStore {
    leader: Leader,
    node: NodeId,
    folder: PathBuf,
    retention_hours: u64,
    bytes_max: usize,
    disk_space: DiskSpace,
    /// The requests on this node that hold or are claiming an idempotency key, by request ID. Each channel closes when
    /// its request finishes, which wakes the tasks that are waiting for the response.
    running: Mutex<HashMap<[u8; 16], watch::Receiver<()>>>,
    /// The number of response cache misses so far. Every `MISSES_PER_RECOUNT` misses, the store recounts the cluster's
    /// active cache entries and idempotency keys to update `is_full`.
    misses: AtomicUsize,
    is_full: AtomicBool,
}

impl fmt::Debug for ResponseStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnswerStore").field("folder", &self.folder).finish_non_exhaustive()
    }
}

/// The format version of a response file.
const VERSION: u8 = 1;

/// Returns the format version of files from the first release, which have no version field.
fn first_version() -> u8 {
    1
}

/// A response that is stored for idempotent replay or for the response cache. Serde serializes only the metadata and
/// headers, because the body is written to the file separately.
#[derive(Debug, Serialize, Deserialize)]
pub struct SavedResponse {
    #[serde(default = "first_version")]
    version: u8,
    /// The hex-encoded ID of the API key that owns the response. Earlier builds did not record it. This field must stay
    /// near the start of the file, where `parse_owner` looks for it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    owner: String,
    status: u16,
    headers: Vec<(String, String)>,
    request: String,
    #[serde(skip)]
    body: Vec<u8>,
}

/// Extracts the ID of the API key that owns a stored response from the first bytes of the response's file.
pub(crate) fn parse_owner(bytes: &[u8]) -> Option<Owner> {
    const OWNER_FIELD: &[u8] = br#""owner":""#;
    let head = bytes.get(4..)?.split(|byte| *byte == b'\n').next()?;
    let text = head.get(memchr::memmem::find(head, OWNER_FIELD)? + OWNER_FIELD.len()..)?.get(..32)?;
    let mut owner = Owner::default();
    hex::decode_to_slice(text, &mut owner).ok().map(|()| owner)
}

impl SavedResponse {
    /// Creates a `SavedResponse` with the status and headers in `head` and an empty body. `request` is the ID of the
    /// request that produced the response.
    pub fn from_head(head: &response::Parts, request: RequestId) -> Self {
        let text =
            |(name, value): (&HeaderName, &HeaderValue)| Some((name.to_string(), value.to_str().ok()?.to_owned()));
        let headers = head.headers.iter().filter_map(text).collect();
        let status = head.status.as_u16();
        let request = request.to_string();
        Self { version: VERSION, owner: String::new(), status, headers, request, body: Vec::new() }
    }

    /// Converts the stored response into the response to a retry, with a header that identifies the original request.
    pub fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::from(self.body));
        *response.status_mut() = StatusCode::from_u16(self.status).unwrap_or(StatusCode::OK);
        let replayed = ("x-tokligence-replay-of".to_owned(), self.request);
        let mut headers = HeaderMap::with_capacity(self.headers.len() + 18);
        for (name, value) in self.headers.into_iter().chain([replayed]) {
            if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) {
                headers.append(name, value);
            }
        }
        *response.headers_mut() = headers;
        response
    }

    /// Returns the contents of the response's file: a 4-byte little-endian CRC-32 of everything after it, the status,
    /// headers and metadata as one line of JSON, and `body`.
    fn encode(&self, body: &[u8]) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; 4];
        serde_json::to_writer(&mut bytes, self)?;
        bytes.push(b'\n');
        bytes.extend_from_slice(body);
        let crc = crc32fast::hash(&bytes[4..]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        Ok(bytes)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (crc, rest) = bytes.split_first_chunk::<4>()?;
        if crc32fast::hash(rest) != u32::from_le_bytes(*crc) {
            return None;
        }
        let (head, body) = rest.split_at(memchr::memchr(b'\n', rest)?);
        let head: Self = serde_json::from_slice(head).ok()?;
        if head.version > VERSION {
            tracing::error!(
                version = head.version,
                "cannot read a response that was stored by a newer version of gatewayd"
            );
            return None;
        }
        Some(Self { body: body[1..].to_vec(), ..head })
    }
}

impl ResponseStore {
    /// Returns which request currently holds the idempotency key `key`, according to this node's copy of the replicated
    /// ledger, or `None` if the key is free.
    pub fn current_claim(&self, key: [u8; 16]) -> Option<IdempotencyClaim> {
        let now = self.leader.ledger_time();
        self.leader.with_state(|state| state.active_claim(&key, now))
    }

    /// Tries to claim an idempotency key for the request `id`, which gives it the exclusive right to produce the
    /// response. If several requests compete, the replicated ledger decides which one gets the key.
    pub async fn claim(self: &Arc<Self>, keyed: KeyedRequest, id: RequestId) -> Result<ClaimResult, Error> {
        self.claim_with_ttl(keyed, id, self.retention_hours.saturating_mul(HOUR_US)).await
    }

    async fn claim_with_ttl(
        self: &Arc<Self>,
        keyed: KeyedRequest,
        id: RequestId,
        ttl_us: u64,
    ) -> Result<ClaimResult, Error> {
        // Register the request locally before other nodes can see its claim in the ledger.
        let claim = ResponseClaim::new(self, keyed, id);
        let KeyedRequest { key, request_hash: asked, .. } = keyed;
        let op = Op::Claim { key, node: self.node, request: id.0, asked, ttl_us };
        let proposed = propose_claim(&self.leader, op).await;
        let decided = match proposed.outcome {
            ClaimOutcome::Acquired => return Ok(ClaimResult::Acquired(claim)),
            ClaimOutcome::Taken => Ok(self.current_claim(key).map_or(ClaimResult::Released, ClaimResult::HeldBy)),
            ClaimOutcome::Unavailable => Err(Error::IdempotencyUnavailable),
        };
        if proposed.may_apply_later {
            // This request might still get the key but will not use it, so release the key.
            tokio::spawn(claim.propose_release());
        }
        decided
    }

    /// Fetches the stored response to the request with the ID `request` from the node `node`, which can be this node.
    /// Waits if that request is still running. Returns `None` if no response was stored.
    pub async fn fetch_response(&self, node: NodeId, request: [u8; 16]) -> Result<Option<SavedResponse>, FetchError> {
        let bytes = match node == self.node {
            true => raft::ResponseSource::fetch(self, request).await,
            false => self.leader.group().fetch_stored_response(node.0, request).await?,
        };
        Ok(bytes.as_deref().and_then(SavedResponse::decode))
    }

    /// Returns the path of a request's response file. Files are grouped into one directory per hour, based on the
    /// millisecond timestamp at the start of the request ID.
    fn path(&self, request: ResponseFileId) -> PathBuf {
        let millis = request[..6].iter().fold(0u64, |millis, byte| millis << 8 | u64::from(*byte));
        self.folder.join((millis * 1_000 / HOUR_US).to_string()).join(hex::encode(request))
    }

    /// Deletes the hourly response directories in which all responses have expired.
    async fn delete_expired(&self) -> jobs::Outcome {
        let oldest = (clock::wall_us() / HOUR_US).saturating_sub(self.retention_hours + 1);
        let folder = self.folder.clone();
        let removed = jobs::blocking::run(move || remove_before(&folder, oldest)).await;
        self.disk_space.remove_before(first_id_in_hour(oldest));
        Ok(removed?)
    }
}

impl raft::ResponseSource for ResponseStore {
    fn fetch(&self, name: [u8; 16]) -> Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send + '_>> {
        Box::pin(async move {
            let running = self.running.lock().get(&name).cloned();
            if let Some(mut running) = running {
                // No value is ever sent. Dropping the sender signals that the request has finished.
                let _ = running.changed().await;
            }
            let path = self.path(name);
            let read = move || decrypt(std::fs::read(path).ok()?);
            jobs::blocking::try_run(read).await.ok()?
        })
    }
}

/// Encrypts the encoded response `bytes`, or returns them unchanged if encryption is disabled. The encrypted file
/// starts with plaintext metadata that identifies the owning API key, followed by the ciphertext of the whole response.
fn encrypt(response: &SavedResponse, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    if !encryption::is_enabled() {
        return Ok(bytes);
    }
    let head = SavedResponse {
        version: response.version,
        owner: response.owner.clone(),
        status: ENCRYPTED_STATUS,
        headers: Vec::new(),
        request: response.request.clone(),
        body: Vec::new(),
    };
    head.encode(&encryption::encrypt(&response.request, &bytes))
}

/// Decrypts the contents of a response file, or returns them unchanged if they are not encrypted. Returns `None` if
/// decryption fails. Responses are sent to other nodes in this decrypted form.
fn decrypt(bytes: Vec<u8>) -> Option<Vec<u8>> {
    match SavedResponse::decode(&bytes) {
        Some(SavedResponse { status: ENCRYPTED_STATUS, request, body, .. }) => encryption::decrypt(&request, body)
            .inspect_err(|error| tracing::error!(request_id = request, %error, "failed to read a stored response"))
            .ok(),
        _ => Some(bytes),
    }
}

/// Returns the smallest possible request ID in `hour`, which counts hours since the Unix epoch. Request IDs start with
/// a timestamp, so they sort by time.
fn first_id_in_hour(hour: u64) -> ResponseFileId {
    let mut name = ResponseFileId::default();
    name[..6].copy_from_slice(&(hour * HOUR_US / 1_000).to_be_bytes()[2..]);
    name
}

/// Deletes response files, ignoring files that no longer exist.
fn remove(paths: &[PathBuf]) {
    paths.iter().for_each(|path| drop(std::fs::remove_file(path)));
}

fn remove_before(folder: &Path, oldest: u64) -> io::Result<()> {
    let Ok(hours) = std::fs::read_dir(folder) else { return Ok(()) };
    for hour in hours {
        let hour = hour?;
        let number = hour.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
        if number.is_some_and(|number| number < oldest) {
            std::fs::remove_dir_all(hour.path())?;
        }
    }
    Ok(())
}

/// Writes a file atomically.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    AtomicFile::new(path, Durability::Unsynced).write(bytes)
}

/// The result of claiming an idempotency key.
pub enum ClaimResult {
    /// This request acquired the idempotency key.
    Acquired(ResponseClaim),
    /// Another request holds the idempotency key.
    HeldBy(IdempotencyClaim),
    /// Another request held the idempotency key but has since released it.
    Released,
}

/// The exclusive right to produce the response for an idempotency key. When this value is dropped, waiting requests
/// look for the stored response.
pub struct ResponseClaim {
    store: Arc<ResponseStore>,
    owner: Owner,
    key: [u8; 16],
    request: RequestId,
    /// The sender of a channel that is never written to. Dropping it wakes the requests that are waiting for this
    /// response.
    _running: watch::Sender<()>,
}

impl ResponseClaim {
    fn new(store: &Arc<ResponseStore>, KeyedRequest { owner, key, .. }: KeyedRequest, request: RequestId) -> Self {
        let (sender, receiver) = watch::channel(());
        store.running.lock().insert(request.0, receiver);
        Self { store: store.clone(), owner, key, request, _running: sender }
    }

    /// Returns the ID of the request that holds the key.
    pub fn request(&self) -> RequestId {
        self.request
    }

    /// Returns the maximum size of a stored response, in bytes.
    pub fn bytes_max(&self) -> usize {
        self.store.bytes_max
    }

    /// Stores the response, evicting the oldest responses if there is not enough space.
    ///
    /// A response that cannot be stored is logged, and the client still receives it.
    pub async fn save(self, response: SavedResponse, body: &[u8]) {
        let path = self.store.path(self.request.0);
        let response = SavedResponse { owner: hex::encode(self.owner), ..response };
        let written = match response.encode(body).and_then(|bytes| encrypt(&response, bytes)) {
            Ok(bytes) => {
                let Some(gone) = self.store.disk_space.allocate(self.owner, self.request.0, bytes.len() as u64) else {
                    let request_id = self.request;
                    tracing::warn!(%request_id, "did not store the response for an idempotency key because idempotency.max_total_mb has \
                        been reached");
                    return;
                };
                let gone: Vec<_> = gone.into_iter().map(|name| self.store.path(name)).collect();
                let write = move || {
                    remove(&gone);
                    write(&path, &bytes)
                };
                jobs::blocking::try_run(write).await
            }
            Err(error) => Ok(Err(error)),
        };
        if let Ok(Err(error)) = written {
            tracing::error!(request_id = %self.request, %error, "failed to store the response for an idempotency key");
        }
    }

    /// Releases the idempotency key so that a retry runs the request again.
    pub async fn release(self) {
        let freeing = tokio::spawn(self.propose_release());
        // After a timeout, the release continues in the background.
        let _ = tokio::time::timeout(RELEASE_TIMEOUT, freeing).await;
    }

    async fn propose_release(self) {
        loop {
            let op = Op::Release { key: self.key, request: self.request.0 };
            match self.store.leader.propose(vec![op]).await {
                Ok(_) | Err(ProposeError::Stopped(_)) => return,
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }
}

impl Drop for ResponseClaim {
    fn drop(&mut self) {
        self.store.running.lock().remove(&self.request.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept() -> SavedResponse {
        let headers = vec![("content-type".to_owned(), "text/event-stream".to_owned())];
        let owner = hex::encode([7; 16]);
        SavedResponse { version: VERSION, owner, status: 200, headers, request: "req_1".to_owned(), body: Vec::new() }
    }

    #[test]
    fn responses_stored_before_a_restart_count_for_their_owners() {
        let dir = tempfile::tempdir().unwrap();
        let named = |number: u8| hex::encode([number; 16]);
        let with_trap = kept().encode(br#"{"owner":"00000000000000000000000000000000"}"#).unwrap();
        assert_eq!(parse_owner(&with_trap), Some([7; 16]));
        for number in 1..=4 {
            write(&dir.path().join("9").join(named(number)), &with_trap).unwrap();
        }
        let room = DiskSpace::new(10 * 4_096);
        room.scan(dir.path()).unwrap();
        assert_eq!(room.allocate([7; 16], [5; 16], 1), Some(vec![]));
        assert_eq!(room.allocate([7; 16], [6; 16], 1), Some(vec![[1; 16]]));
    }

    #[test]
    fn responses_stored_by_earlier_builds_are_replayed() {
        for stored in support::StorageFixture::all().unwrap() {
            let dir = tempfile::tempdir().unwrap();
            stored.unpack(dir.path()).unwrap();
            let hour = std::fs::read_dir(dir.path().join("answers")).unwrap().next().unwrap().unwrap().path();
            let file = std::fs::read_dir(hour).unwrap().next().unwrap().unwrap().path();
            let kept = SavedResponse::decode(&std::fs::read(file).unwrap()).unwrap();
            let seen: serde_json::Value = serde_json::from_str(&stored.text("seen.json").unwrap()).unwrap();
            assert_eq!(serde_json::from_slice::<serde_json::Value>(&kept.body).unwrap(), seen["again"]["once"]);
            let response = kept.into_response();
            assert_eq!(
                (response.status().as_u16(), &response.headers()["content-type"]),
                (200, &"application/json".parse().unwrap())
            );
        }
    }

    #[test]
    fn a_response_stored_by_a_newer_build_is_ignored() {
        assert!(
            SavedResponse::decode(&SavedResponse { version: VERSION + 1, ..kept() }.encode(b"").unwrap()).is_none()
        );
    }

    #[tokio::test]
    async fn a_response_is_replayed_byte_for_byte() {
        let body = b"data: {}\n\ndata: \xff\n\n";
        let response = SavedResponse::decode(&kept().encode(body).unwrap()).unwrap().into_response();
        assert_eq!(
            (response.status().as_u16(), &response.headers()["content-type"]),
            (200, &"text/event-stream".parse().unwrap())
        );
        assert_eq!(response.headers()["x-tokligence-replay-of"], "req_1");
        assert_eq!(axum::body::to_bytes(response.into_body(), 100).await.unwrap(), &body[..]);
    }

    #[test]
    fn an_incomplete_file_is_ignored() {
        let bytes = kept().encode(b"hello").unwrap();
        for length in 0..bytes.len() {
            assert!(SavedResponse::decode(&bytes[..length]).is_none(), "{length}");
        }
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(SavedResponse::decode(&damaged).is_none(), "{at}");
        }
    }

    #[test]
    fn responses_expire_by_the_hour() {
        let dir = tempfile::tempdir().unwrap();
        for hour in ["7", "8", "9", "other"] {
            write(&dir.path().join(hour).join("a"), b"x").unwrap();
        }
        remove_before(dir.path(), 9).unwrap();
        let mut left: Vec<_> = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["9", "other"]);
    }
}
