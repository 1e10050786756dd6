//! The legacy sessions that this node has with one server.

use crate::context::{Context, PersonalToken};
use crate::server::Server;
use http::{HeaderMap, HeaderValue};
use lru::LruCache;
use mcp_protocol::{Object, header};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of sessions per server and node. The least recently used session is closed first.
const SESSIONS_MAX: usize = 10_000;

/// The maximum number of one account's sessions per server and node.
const ACCOUNT_SESSIONS_MAX: usize = 1_000;

/// The number of sessions above which an account cannot displace another account's session from a full table.
const ACCOUNT_SESSIONS_SHARE: usize = 100;

/// The number of handshakes that an account can start at once, per server and node.
const HANDSHAKE_BURST: u32 = 300;

/// The time in which an account earns another handshake.
const HANDSHAKE_INTERVAL: Duration = Duration::from_millis(200);

/// The time after which an unused session is closed. Most clients never end their sessions.
const IDLE_MAX: Duration = Duration::from_secs(6 * 3600);

/// A session with a legacy server. Any node can send messages in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The session ID, or `None` if the server assigns none.
    pub(crate) id: Option<String>,
    /// The protocol version that the server selected, or `None` during the handshake.
    pub(crate) version: Option<String>,
}

impl Session {
    pub(crate) fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        self.add_headers(&mut headers);
        headers
    }

    pub(crate) fn add_headers(&self, headers: &mut HeaderMap) {
        for (name, text) in [(header::SESSION_ID, &self.id), (header::PROTOCOL_VERSION, &self.version)] {
            if let Some(value) = text.as_deref().and_then(|text| HeaderValue::try_from(text).ok()) {
                headers.insert(name, value);
            }
        }
    }

    /// Returns the value for a [`crate::SessionStore`].
    pub(crate) fn to_stored(&self) -> String {
        serde_json::to_string(self).expect("a session contains only strings")
    }
}

/// The place of one caller's session.
pub(crate) struct Slot {
    pub(crate) key: String,
    /// The context with which the session is closed.
    pub(crate) owner: Context,
    /// The session, and the time at which it was opened or last compared with the shared store. The lock is held during
    /// the handshake, so concurrent requests of the caller share one session.
    pub(crate) current: tokio::sync::Mutex<Option<(Session, Instant)>>,
    /// The session whose stream a listener is reading.
    pub(crate) listener: tokio::sync::Mutex<Weak<Session>>,
}

/// The sessions of one server.
pub(crate) struct Sessions(parking_lot::Mutex<Table>);

struct Table {
    /// The slots by key, each with the time of its last use.
    slots: LruCache<String, (Arc<Slot>, Instant)>,
    /// The keys of each account's slots, in order of use.
    accounts: HashMap<[u8; 16], LruCache<String, ()>>,
    /// The time at which each account has its full burst of handshakes again.
    refilled_at: LruCache<[u8; 16], Instant>,
}

impl Table {
    fn remove(&mut self, key: &str) -> Option<Arc<Slot>> {
        let (slot, _) = self.slots.pop(key)?;
        let own = self.accounts.get_mut(&slot.owner.account)?;
        own.pop(key);
        if own.is_empty() {
            self.accounts.remove(&slot.owner.account);
        }
        Some(slot)
    }
}

impl Default for Sessions {
    fn default() -> Self {
        let table =
            Table { slots: LruCache::unbounded(), accounts: HashMap::new(), refilled_at: LruCache::unbounded() };
        Self(parking_lot::Mutex::new(table))
    }
}

impl Sessions {
    /// Returns the caller's slot. It also evicts and returns the least recently used slot if that is idle or there are
    /// too many. An account with many slots loses its own. Each call adds at most one slot, so one eviction is enough.
    pub(crate) fn slot(&self, key: String, context: &Context, now: Instant) -> (Arc<Slot>, Option<Arc<Slot>>) {
        let table = &mut *self.0.lock();
        let (slot, used_at) = table.slots.get_or_insert_mut(key.clone(), || {
            let owner = Context { headers: HeaderMap::new(), capabilities: Object::new(), ..context.clone() };
            (Arc::new(Slot { key: key.clone(), owner, current: Default::default(), listener: Default::default() }), now)
        });
        *used_at = now;
        let slot = slot.clone();
        let own = table.accounts.entry(slot.owner.account).or_insert_with(LruCache::unbounded);
        own.put(key, ());
        let is_full = table.slots.len() > SESSIONS_MAX;
        let oldest = if own.len() > ACCOUNT_SESSIONS_MAX || is_full && own.len() > ACCOUNT_SESSIONS_SHARE {
            own.peek_lru().map(|(key, _)| key.clone())
        } else {
            let oldest = table.slots.peek_lru();
            let surplus = oldest.filter(|(_, (_, used_at))| is_full || now.duration_since(*used_at) >= IDLE_MAX);
            surplus.map(|(key, _)| key.clone())
        };
        (slot, oldest.and_then(|key| table.remove(&key)))
    }

    /// Counts a handshake of `account`. Returns `false` if the account has exceeded its rate.
    pub(crate) fn allow_handshake(&self, account: [u8; 16], now: Instant) -> bool {
        let times = &mut self.0.lock().refilled_at;
        let refilled_at = times.get(&account).map_or(now, |time| now.max(*time)) + HANDSHAKE_INTERVAL;
        if refilled_at > now + HANDSHAKE_INTERVAL * HANDSHAKE_BURST {
            return false;
        }
        times.put(account, refilled_at);
        if times.peek_lru().is_some_and(|(_, time)| *time <= now) {
            times.pop_lru();
        }
        true
    }

    /// Removes and returns the slots of `caller`.
    pub(crate) fn take(&self, caller: &str) -> Vec<Arc<Slot>> {
        let mut table = self.0.lock();
        let owned = table.slots.iter().filter(|(_, (slot, _))| slot.owner.caller == caller);
        let keys: Vec<String> = owned.map(|(key, _)| key.clone()).collect();
        keys.iter().filter_map(|key| table.remove(key)).collect()
    }
}

/// Returns the key of a session. It covers everything that the handshake or the server binds the session to.
pub(crate) fn session_key(server: &Server, context: &Context, capabilities: &Object) -> String {
    let token = match &context.personal_token {
        Some(PersonalToken::Header(_, token)) => token,
        Some(PersonalToken::Connection(connection)) => connection.id(),
        None => "",
    };
    let capabilities = capabilities.to_json();
    let mut digest = Sha256::new();
    for part in [server.name(), server.url.as_str(), &context.caller, context.revision.as_str(), &capabilities, token] {
        digest.update((part.len() as u64).to_le_bytes());
        digest.update(part);
    }
    hex::encode(digest.finalize())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_and_surplus_sessions_are_evicted_oldest_first() {
        let sessions = Sessions::default();
        let start = Instant::now();
        let evicted_by = |key: usize, after: Duration| {
            // The first 1,000 keys have separate accounts, and each following 1,000 share one.
            let first = if key < 1_000 { key } else { key / 1_000 * 1_000 };
            let account = (first as u128).to_le_bytes();
            let context = Context { account, ..Context::gateway(Duration::ZERO) };
            sessions.slot(key.to_string(), &context, start + after).1.map(|slot| slot.key.clone())
        };
        assert!((0..SESSIONS_MAX).all(|key| evicted_by(key, Duration::ZERO).is_none()));
        assert_eq!(evicted_by(0, IDLE_MAX / 2), None);
        assert_eq!(evicted_by(SESSIONS_MAX, IDLE_MAX / 2).as_deref(), Some("1"));
        assert_eq!(evicted_by(2, IDLE_MAX).as_deref(), Some("3"));
        let over_share = SESSIONS_MAX + ACCOUNT_SESSIONS_SHARE;
        (SESSIONS_MAX + 1..over_share).for_each(|key| _ = evicted_by(key, IDLE_MAX / 2));
        assert_eq!(
            evicted_by(over_share, IDLE_MAX / 2).as_deref(),
            Some("10000"),
            "a full table costs a large account its own session"
        );
    }

    #[test]
    fn an_account_has_limited_sessions_and_handshakes() {
        let sessions = Sessions::default();
        let now = Instant::now();
        let evicted_by = |key: usize, account: u8| {
            let context = Context { account: [account; 16], ..Context::gateway(Duration::ZERO) };
            sessions.slot(key.to_string(), &context, now).1.map(|slot| slot.key.clone())
        };
        assert_eq!(evicted_by(0, 1), None);
        assert!((1..=ACCOUNT_SESSIONS_MAX).all(|key| evicted_by(key, 2).is_none()));
        assert_eq!(evicted_by(ACCOUNT_SESSIONS_MAX + 1, 2).as_deref(), Some("1"));

        let allowed = |account: u8, at| (0..1_000).filter(|_| sessions.allow_handshake([account; 16], at)).count();
        assert_eq!([allowed(1, now), allowed(2, now), allowed(1, now + Duration::from_secs(1))], [300, 300, 5]);
    }
}
