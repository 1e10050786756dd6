//! Where answers are kept: files in folders by the hour of their requests, on the disk of the node that made them. A file
//! is whole or none: it begins with its checksum. Other nodes fetch it from here, and wait while its request runs.

mod cached;
mod copied;
mod disk_space;

pub use cached::Cached;
pub use copied::CopiedBody;

use crate::error::Error;
use axum::body::Body;
use base::clock;
use disk_space::{DiskSpace, Name, Owner};
use http::header::{HeaderMap, HeaderName, HeaderValue};
use http::{Response, StatusCode, response};
use jobs::{Job, Schedule};
use ledger::entry::{Op, Outcome};
use ledger::model::NodeId;
use ledger::state::IdempotencyClaim;
use raft::{Leader, Unproposed};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::config;
use store::seal;
use store::usage::RequestId;
use tokio::sync::watch;

const HOUR_US: u64 = 3_600_000_000;
const LOOK_EVERY: Duration = Duration::from_secs(600);

/// What stands in the place of the status of an answer that is sealed.
const SEALED: u16 = 0;

/// How long a failed proposal waits for the next.
const AGAIN: Duration = Duration::from_millis(100);

/// The time for which a request retries the claim on its idempotency key while there is no leader. It covers an election at the largest
/// supported distance between nodes (150 ms), and never cancels a proposal.
const DECIDED_WITHIN: Duration = Duration::from_secs(6);

/// The maximum time that a response waits for its idempotency key to be released. One decision by the leader takes under 400 ms at the largest
/// supported distance (150 ms), and a slower release continues in the background.
const RELEASED_WITHIN: Duration = Duration::from_secs(1);

/// A key and what is asked under it, as the ledger compares them.
#[derive(Clone, Copy, Debug)]
pub struct KeyedRequest {
    /// The API key that it came with.
    pub owner: [u8; 16],
    pub key: [u8; 16],
    pub asked: [u8; 16],
}

/// The answers under idempotency keys. Clones share them.
#[derive(Clone, Debug)]
pub struct Answers(Option<Arc<AnswerStore>>);

impl Answers {
    /// Without a ledger: every request is served, whatever its key.
    pub fn off() -> Self {
        Self(None)
    }

    /// Keeps answers in a folder of the node, and lets the other nodes fetch them.
    pub fn start(leader: Leader, node: NodeId, folder: PathBuf, config: &config::Idempotency) -> Self {
        let store = Arc::new(AnswerStore {
            leader,
            node,
            folder,
            hours: config.ttl_hours,
            bytes_max: config.max_bytes,
            room: DiskSpace::new(config.max_total_mb.saturating_mul(1 << 20)),
            running: Mutex::default(),
            misses: AtomicUsize::new(0),
            is_full: AtomicBool::new(false),
        });
        store.leader.group().keep(store.clone());
        tokio::task::spawn_blocking({
            let store = store.clone();
            move || {
                if let Err(error) = store.room.look(&store.folder) {
                    tracing::warn!(%error, "answers of before are not all counted in idempotency.max_total_mb");
                }
            }
        });
        let schedule = Schedule::every(LOOK_EVERY).first_after(Duration::ZERO);
        let jobs = store.leader.group().jobs();
        jobs.schedule(Job::new("cache-cleanup"), schedule, store.clone(), |store| Box::pin(store.sweep()));
        Self(Some(store))
    }

    pub fn store(&self) -> Option<&Arc<AnswerStore>> {
        self.0.as_ref()
    }
}

/// This node's answers, and the way to those of others.
pub struct AnswerStore {
    leader: Leader,
    node: NodeId,
    folder: PathBuf,
    hours: u64,
    bytes_max: usize,
    room: DiskSpace,
    /// Requests of this node that have a key, or try to. Their senders go when they are over.
    running: Mutex<HashMap<[u8; 16], watch::Receiver<()>>>,
    /// How often the cache had nothing, and whether it has all the claims that it may.
    misses: AtomicUsize,
    is_full: AtomicBool,
}

impl fmt::Debug for AnswerStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnswerStore").field("folder", &self.folder).finish_non_exhaustive()
    }
}

/// The form of an answer's file.
const VERSION: u8 = 1;

/// Files of the first release do not say which form they have.
fn first_version() -> u8 {
    1
}

/// The head of an answer.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoredAnswer {
    #[serde(default = "first_version")]
    version: u8,
    /// The API key that it belongs to, in hexadecimal. Earlier builds have not noted it. It stands at the beginning, where it is looked for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    owner: String,
    status: u16,
    headers: Vec<(String, String)>,
    request: String,
    #[serde(skip)]
    body: Vec<u8>,
}

/// Whose answer a file holds, by its first bytes.
pub(crate) fn owner_in(bytes: &[u8]) -> Option<Owner> {
    const MARK: &[u8] = br#""owner":""#;
    let head = bytes.get(4..)?.split(|byte| *byte == b'\n').next()?;
    let text = head.get(memchr::memmem::find(head, MARK)? + MARK.len()..)?.get(..32)?;
    let mut owner = Owner::default();
    hex::decode_to_slice(text, &mut owner).ok().map(|()| owner)
}

impl StoredAnswer {
    /// The head of a request's answer.
    pub fn of(head: &response::Parts, request: RequestId) -> Self {
        let text =
            |(name, value): (&HeaderName, &HeaderValue)| Some((name.to_string(), value.to_str().ok()?.to_owned()));
        let headers = head.headers.iter().filter_map(text).collect();
        let (status, request) = (head.status.as_u16(), request.to_string());
        Self { version: VERSION, owner: String::new(), status, headers, request, body: Vec::new() }
    }

    /// The answer as a reply to a retry, which names the request that made it.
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

    /// Shape: 4 bytes of CRC-32 (little-endian) over the rest, the head as a line of JSON, the body.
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
            tracing::error!(version = head.version, "an answer was kept by a newer gatewayd, and is of no use here");
            return None;
        }
        Some(Self { body: body[1..].to_vec(), ..head })
    }
}

impl AnswerStore {
    fn running(&self) -> MutexGuard<'_, HashMap<[u8; 16], watch::Receiver<()>>> {
        // What is kept there stays right when a thread panics beside it.
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Who answers under a key, as far as this node knows.
    pub fn standing(&self, key: [u8; 16]) -> Option<IdempotencyClaim> {
        let now = self.leader.stamp();
        self.leader.with_state(|state| state.claim_of(&key, now))
    }

    /// Has the ledger decide who answers under a key.
    pub async fn claim(self: &Arc<Self>, keyed: KeyedRequest, id: RequestId) -> Result<ClaimResult, Error> {
        self.claim_for(keyed, id, self.hours.saturating_mul(HOUR_US)).await
    }

    async fn claim_for(
        self: &Arc<Self>,
        keyed: KeyedRequest,
        id: RequestId,
        ttl_us: u64,
    ) -> Result<ClaimResult, Error> {
        // It is known here before others get it from the ledger.
        let right = AnswerRight::begin(self, keyed, id);
        let KeyedRequest { key, asked, .. } = keyed;
        let op = Op::Claim { key, node: self.node, request: id.0, asked, ttl_us };
        let deadline = clock::boot() + DECIDED_WITHIN;
        let mut may_be_claimed = false;
        let decided = loop {
            let cause = match self.leader.propose(vec![op.clone()]).await.as_deref() {
                Ok([Outcome::Done]) => return Ok(ClaimResult::AnswerRight(right)),
                Ok([Outcome::Nothing]) => break Ok(self.standing(key).map_or(ClaimResult::Over, ClaimResult::By)),
                Ok(_) => {
                    tracing::error!("more idempotency keys are in use than the ledger holds");
                    break Err(Error::KeysUndecided);
                }
                Err(cause) => cause.clone(),
            };
            may_be_claimed |= cause == Unproposed::Indeterminate;
            // There will be a leader soon, and a claim that came through after all is known as this request's own.
            if matches!(cause, Unproposed::Stopped(_)) || clock::boot() >= deadline {
                break Err(Error::KeysUndecided);
            }
            tokio::time::sleep(AGAIN).await;
        };
        if may_be_claimed {
            // This request may have the key yet, and will not use it.
            tokio::spawn(right.free());
        }
        decided
    }

    /// The answer of a request of some node, once it is there; nothing where there is none.
    pub async fn answer_of(&self, node: NodeId, request: [u8; 16]) -> Result<Option<StoredAnswer>, String> {
        let bytes = match node == self.node {
            true => raft::AnswerSource::fetch(self, request).await,
            false => self.leader.group().fetch(node.0, request).await?,
        };
        Ok(bytes.as_deref().and_then(StoredAnswer::decode))
    }

    /// A request's id begins with the wall clock's milliseconds.
    fn path(&self, request: Name) -> PathBuf {
        let millis = request[..6].iter().fold(0u64, |millis, byte| millis << 8 | u64::from(*byte));
        self.folder.join((millis * 1_000 / HOUR_US).to_string()).join(hex::encode(request))
    }

    /// Deletes the folders whose responses have all expired.
    async fn sweep(&self) -> jobs::Outcome {
        let oldest = (clock::wall_us() / HOUR_US).saturating_sub(self.hours + 1);
        let folder = self.folder.clone();
        let removed = jobs::blocking::run(move || remove_before(&folder, oldest)).await;
        self.room.forget_before(first_name(oldest));
        Ok(removed?)
    }
}

impl raft::AnswerSource for AnswerStore {
    fn fetch(&self, name: [u8; 16]) -> Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send + '_>> {
        Box::pin(async move {
            let running = self.running().get(&name).cloned();
            if let Some(mut running) = running {
                // Nothing is ever sent: the end of the sender is the news.
                let _ = running.changed().await;
            }
            let path = self.path(name);
            let read = move || unsealed(std::fs::read(path).ok()?);
            tokio::task::spawn_blocking(read).await.ok()?
        })
    }
}

/// An answer as it stands on the disk where this process seals such: a head that says whose it is, and the whole sealed behind it.
fn sealed(kept: &StoredAnswer, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    if !seal::is_on() {
        return Ok(bytes);
    }
    let head = StoredAnswer {
        version: kept.version,
        owner: kept.owner.clone(),
        status: SEALED,
        headers: Vec::new(),
        request: kept.request.clone(),
        body: Vec::new(),
    };
    head.encode(&seal::sealed(&kept.request, &bytes))
}

/// An answer as other nodes take it.
fn unsealed(bytes: Vec<u8>) -> Option<Vec<u8>> {
    match StoredAnswer::decode(&bytes) {
        Some(StoredAnswer { status: SEALED, request, body, .. }) => seal::opened(&request, body).ok(),
        _ => Some(bytes),
    }
}

/// What no request of an hour has a smaller id than.
fn first_name(hour: u64) -> Name {
    let mut name = Name::default();
    name[..6].copy_from_slice(&(hour * HOUR_US / 1_000).to_be_bytes()[2..]);
    name
}

/// Removes answers; one that is gone already is none.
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

/// A file is there as a whole, or not at all.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let half = path.with_extension("tmp");
    std::fs::write(&half, bytes)?;
    std::fs::rename(half, path)
}

/// Who answers under a key.
pub enum ClaimResult {
    /// This request.
    AnswerRight(AnswerRight),
    /// Another one.
    By(IdempotencyClaim),
    /// Another one, which has freed the key since.
    Over,
}

/// The right to answer under a key. Whoever waits for the answer looks for it when this is dropped.
pub struct AnswerRight {
    store: Arc<AnswerStore>,
    owner: Owner,
    key: [u8; 16],
    request: RequestId,
    /// Others hold its receivers.
    _running: watch::Sender<()>,
}

impl AnswerRight {
    fn begin(store: &Arc<AnswerStore>, KeyedRequest { owner, key, .. }: KeyedRequest, request: RequestId) -> Self {
        let (sender, receiver) = watch::channel(());
        store.running().insert(request.0, receiver);
        Self { store: store.clone(), owner, key, request, _running: sender }
    }

    /// The request.
    pub fn request(&self) -> RequestId {
        self.request
    }

    /// The largest answer that is kept.
    pub fn bytes_max(&self) -> usize {
        self.store.bytes_max
    }

    /// Keeps the answer, for which the oldest go where there is no room for all. What cannot be kept is in the log; the client has its
    /// answer all the same.
    pub async fn keep(self, kept: StoredAnswer, body: &[u8]) {
        let path = self.store.path(self.request.0);
        let kept = StoredAnswer { owner: hex::encode(self.owner), ..kept };
        let written = match kept.encode(body).and_then(|bytes| sealed(&kept, bytes)) {
            Ok(bytes) => {
                let Some(gone) = self.store.room.take(self.owner, self.request.0, bytes.len() as u64) else {
                    let request_id = self.request;
                    tracing::warn!(%request_id, "an answer is not kept for its idempotency key: there is no room for it within idempotency.max_total_mb");
                    return;
                };
                let gone: Vec<_> = gone.into_iter().map(|name| self.store.path(name)).collect();
                let write = move || {
                    remove(&gone);
                    write(&path, &bytes)
                };
                tokio::task::spawn_blocking(write).await
            }
            Err(error) => Ok(Err(error)),
        };
        if let Ok(Err(error)) = written {
            tracing::error!(request_id = %self.request, %error, "an answer is not kept for its idempotency key");
        }
    }

    /// Frees the key, so that a retry runs.
    pub async fn release(self) {
        let freeing = tokio::spawn(self.free());
        // It goes on by itself.
        let _ = tokio::time::timeout(RELEASED_WITHIN, freeing).await;
    }

    async fn free(self) {
        loop {
            let op = Op::Release { key: self.key, request: self.request.0 };
            match self.store.leader.propose(vec![op]).await {
                Ok(_) | Err(Unproposed::Stopped(_)) => return,
                Err(_) => tokio::time::sleep(AGAIN).await,
            }
        }
    }
}

impl Drop for AnswerRight {
    fn drop(&mut self) {
        self.store.running().remove(&self.request.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept() -> StoredAnswer {
        let headers = vec![("content-type".to_owned(), "text/event-stream".to_owned())];
        let owner = hex::encode([7; 16]);
        StoredAnswer { version: VERSION, owner, status: 200, headers, request: "req_1".to_owned(), body: Vec::new() }
    }

    #[test]
    fn answers_of_before_a_restart_count_for_their_owners() {
        let dir = tempfile::tempdir().unwrap();
        let named = |number: u8| hex::encode([number; 16]);
        let with_trap = kept().encode(br#"{"owner":"00000000000000000000000000000000"}"#).unwrap();
        assert_eq!(owner_in(&with_trap), Some([7; 16]));
        for number in 1..=4 {
            write(&dir.path().join("9").join(named(number)), &with_trap).unwrap();
        }
        let room = DiskSpace::new(10 * 4_096);
        room.look(dir.path()).unwrap();
        assert_eq!(room.take([7; 16], [5; 16], 1), Some(vec![]));
        assert_eq!(room.take([7; 16], [6; 16], 1), Some(vec![[1; 16]]));
    }

    #[test]
    fn what_earlier_builds_kept_is_told_again() {
        for stored in support::Stored::all().unwrap() {
            let dir = tempfile::tempdir().unwrap();
            stored.unpack(dir.path()).unwrap();
            let hour = std::fs::read_dir(dir.path().join("answers")).unwrap().next().unwrap().unwrap().path();
            let file = std::fs::read_dir(hour).unwrap().next().unwrap().unwrap().path();
            let kept = StoredAnswer::decode(&std::fs::read(file).unwrap()).unwrap();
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
    fn an_answer_of_a_newer_build_is_none() {
        assert!(StoredAnswer::decode(&StoredAnswer { version: VERSION + 1, ..kept() }.encode(b"").unwrap()).is_none());
    }

    #[tokio::test]
    async fn an_answer_is_told_again_byte_for_byte() {
        let body = b"data: {}\n\ndata: \xff\n\n";
        let response = StoredAnswer::decode(&kept().encode(body).unwrap()).unwrap().into_response();
        assert_eq!(
            (response.status().as_u16(), &response.headers()["content-type"]),
            (200, &"text/event-stream".parse().unwrap())
        );
        assert_eq!(response.headers()["x-tokligence-replay-of"], "req_1");
        assert_eq!(axum::body::to_bytes(response.into_body(), 100).await.unwrap(), &body[..]);
    }

    #[test]
    fn a_file_that_is_not_whole_is_no_answer() {
        let bytes = kept().encode(b"hello").unwrap();
        for length in 0..bytes.len() {
            assert!(StoredAnswer::decode(&bytes[..length]).is_none(), "{length}");
        }
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(StoredAnswer::decode(&damaged).is_none(), "{at}");
        }
    }

    #[test]
    fn answers_go_by_the_hour() {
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
