//! The provider API key of a target, which can be rotated while the target is serving.
//!
//! Running requests keep the key that they started with. The previous key is kept for a while as a fallback in case the
//! provider rejects the new key.

use gateway_config::{Dialect, Secret};
use http::header::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::RwLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// The minimum interval, in microseconds, between log messages about falling back to a target's previous provider API
/// key.
const LOG_INTERVAL_US: u64 = 60_000_000;

/// The time, in microseconds, for which requests try the previous provider API key before the new one. This order is
/// used after a provider rejected the new key so slowly that the request's admission expired before it could retry with
/// the previous key.
const PREFER_PREVIOUS_US: u64 = 10_000_000;

/// The header name and value prefix with which a target expects its API key.
#[derive(Clone, Debug)]
pub struct KeyHeaderFormat {
    name: HeaderName,
    prefix: &'static str,
}

impl KeyHeaderFormat {
    /// Returns the key header format of an API format. Azure's variant of the OpenAI API uses a different header.
    pub fn for_dialect(dialect: Dialect, is_azure: bool) -> Self {
        let (name, prefix) = match dialect.family().vendor().key_header {
            _ if is_azure => ("api-key", ""),
            key => key,
        };
        Self { name: HeaderName::from_static(name), prefix }
    }

    /// Builds the header for `key`. Returns `None` if the key is empty.
    ///
    /// # Errors
    ///
    /// Returns an error if the key contains characters that are not allowed in a header.
    pub fn credential(&self, key: &str) -> Result<Option<Credential>, &'static str> {
        if key.is_empty() {
            return Ok(None);
        }
        let text = format!("{}{key}", self.prefix);
        let mut value =
            HeaderValue::try_from(text).map_err(|_| "contains characters that are not allowed in an HTTP header")?;
        value.set_sensitive(true);
        Ok(Some(Credential { name: self.name.clone(), value, key_offset: self.prefix.len() }))
    }
}

/// A header that carries an API key. The value is marked as sensitive, so `Debug` hides it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    name: HeaderName,
    value: HeaderValue,
    key_offset: usize,
}

impl Credential {
    pub(crate) fn add_header(&self, headers: &mut HeaderMap) {
        headers.insert(self.name.clone(), self.value.clone());
    }

    /// Returns the API key without its prefix.
    pub fn key(&self) -> &[u8] {
        &self.value.as_bytes()[self.key_offset..]
    }

    /// Returns the API key as a string, without the header's prefix such as `Bearer `.
    pub fn key_text(&self) -> String {
        String::from_utf8_lossy(self.key()).into_owned()
    }
}

/// The API key that was in use before the last rotation.
#[derive(Clone, Debug)]
pub struct PreviousCredential {
    /// The previous API key.
    pub credential: Credential,
    /// The wall-clock time until which the previous key can be used as a fallback, in microseconds since the Unix
    /// epoch.
    pub until_us: u64,
}

/// The API keys that are in effect for a target.
#[derive(Clone, Debug, Default)]
pub struct ActiveKeys {
    /// The current key, or `None` if the target needs no key.
    pub credential: Option<Credential>,
    /// The previous key, while it is still available as a fallback.
    pub previous: Option<PreviousCredential>,
}

/// The provider API keys with which a target is called, including the previous key after a rotation.
#[derive(Debug)]
pub struct Credentials {
    /// The header format in which the target expects a key.
    pub header_format: KeyHeaderFormat,
    /// The key from the configuration.
    pub configured: Option<Credential>,
    /// The current and previous provider API keys. The lock is rarely contended, because it is written only when a key
    /// is rotated and readers only make a cheap clone.
    active: RwLock<ActiveKeys>,
    logged_us: AtomicU64,
    /// The wall-clock time, in microseconds since the Unix epoch, until which requests try the previous provider API
    /// key before the current one.
    previous_first_until_us: AtomicU64,
}

impl Credentials {
    pub(crate) fn new(header_format: KeyHeaderFormat, configured: Option<Credential>) -> Self {
        let active = ActiveKeys { credential: configured.clone(), previous: None };
        let logged_us = AtomicU64::new(0);
        let previous_first_until_us = AtomicU64::new(0);
        Self { header_format, configured, active: RwLock::new(active), logged_us, previous_first_until_us }
    }

    /// Returns the keys that are currently in effect.
    pub fn active(&self) -> ActiveKeys {
        self.active.read().clone()
    }

    /// Replaces the keys for future requests.
    pub fn set(&self, active: ActiveKeys) {
        *self.active.write() = active;
    }

    /// Returns `(key to try first, key to retry with if the provider rejects the first)`. The first is `None` if the
    /// target needs no API key. The second is `None` unless a previous key is still usable after a rotation.
    pub(crate) fn primary_and_fallback(&self) -> (Option<Credential>, Option<Credential>) {
        let ActiveKeys { credential, previous: before } = self.active();
        let Some(before) = before else { return (credential, None) };
        match base::clock::wall_us() {
            now_us if now_us >= before.until_us => (credential, None),
            now_us if now_us < self.previous_first_until_us.load(Ordering::Relaxed) => {
                (Some(before.credential), credential)
            }
            _ => (credential, Some(before.credential)),
        }
    }

    /// Records that the provider rejected a request's first API key, and that the request fell back to the key
    /// `second`.
    ///
    /// `was_late` means that the request's admission had expired by the time of the fallback. Later requests then try
    /// `second` first, so that their admissions do not expire in the same way.
    pub(crate) fn record_fallback(&self, target: &str, second: &Credential, was_late: bool) {
        let is_previous = self.active().previous.is_some_and(|before| before.credential == *second);
        let now_us = base::clock::wall_us();
        if is_previous {
            self.log_previous_key_use(target, now_us);
        }
        if was_late {
            let until_us = if is_previous { now_us + PREFER_PREVIOUS_US } else { 0 };
            self.previous_first_until_us.store(until_us, Ordering::Relaxed);
        }
    }

    /// Logs that the provider rejected the new API key and that the previous key is in use. Logs at most once per
    /// `LOG_INTERVAL_US`.
    fn log_previous_key_use(&self, target: &str, now_us: u64) {
        let logged_us = self.logged_us.load(Ordering::Relaxed);
        let is_due = logged_us == 0 || now_us >= logged_us.saturating_add(LOG_INTERVAL_US);
        let is_first =
            || self.logged_us.compare_exchange(logged_us, now_us, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        if is_due && is_first() {
            tracing::error!(
                provider = %target,
                "the provider rejected this target's new API key; using the previous key for up to one hour after \
                 the change"
            );
        }
    }
}

/// Resolves a configured API key and builds its header.
pub(crate) fn resolve_key(header_format: &KeyHeaderFormat, key: &Secret) -> Result<Option<Credential>, String> {
    let key = key.provider_key().reveal().map_err(|cause| format!("api_key: {cause}"))?;
    header_format.credential(&key).map_err(|problem| format!("api_key: {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_dialect_has_its_auth_header_and_no_key_is_exposed() {
        for (dialect, is_azures, name, value) in [
            (Dialect::Openai, false, "authorization", "Bearer sk-hunter2"),
            (Dialect::Openai, true, "api-key", "sk-hunter2"),
            (Dialect::Anthropic, false, "x-api-key", "sk-hunter2"),
            (Dialect::Gemini, false, "x-goog-api-key", "sk-hunter2"),
        ] {
            let credential =
                KeyHeaderFormat::for_dialect(dialect, is_azures).credential("sk-hunter2").unwrap().unwrap();
            let mut headers = HeaderMap::new();
            credential.add_header(&mut headers);
            assert_eq!((&headers[name], credential.key()), (&HeaderValue::from_static(value), &b"sk-hunter2"[..]));
            let credentials = Credentials::new(KeyHeaderFormat::for_dialect(dialect, is_azures), Some(credential));
            assert!(!format!("{credentials:?} {headers:?}").contains("hunter2"));
        }
        let form = KeyHeaderFormat::for_dialect(Dialect::Openai, false);
        assert_eq!(form.credential(""), Ok(None));
        assert!(form.credential("a\nb").is_err());
    }
}
