//! The key with which a target is called. It can be replaced while the target serves: requests that run keep theirs, and the key before
//! it is kept for a while, for when the provider refuses the new one.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};
use store::config::{Dialect, Secret};

/// How often it is logged at the most that the key before serves.
const LOG_EVERY_US: u64 = 60_000_000;

/// For how long calls begin with the key before, once an admission was over before the provider had refused the new one.
const PREVIOUS_FIRST_US: u64 = 10_000_000;

/// How a target wants its key: in which header, and behind which word.
#[derive(Clone, Debug)]
pub struct Form {
    name: HeaderName,
    before: &'static str,
}

impl Form {
    /// As the dialect wants it; Azure's form of OpenAI's has a header of its own.
    pub fn of(dialect: Dialect, is_azures: bool) -> Self {
        let (name, before) = match dialect.family().vendor().key {
            _ if is_azures => ("api-key", ""),
            key => key,
        };
        Self { name: HeaderName::from_static(name), before }
    }

    /// The header that carries a key; none for an empty one.
    ///
    /// # Errors
    /// When no header may hold it.
    pub fn with(&self, key: &str) -> Result<Option<Credential>, &'static str> {
        if key.is_empty() {
            return Ok(None);
        }
        let text = format!("{}{key}", self.before);
        let mut value = HeaderValue::try_from(text).map_err(|_| "holds characters that no header may hold")?;
        value.set_sensitive(true);
        Ok(Some(Credential { name: self.name.clone(), value, key_at: self.before.len() }))
    }
}

/// A header with a key. It is marked sensitive, so that `Debug` hides it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    name: HeaderName,
    value: HeaderValue,
    key_at: usize,
}

impl Credential {
    pub(crate) fn put(&self, headers: &mut HeaderMap) {
        headers.insert(self.name.clone(), self.value.clone());
    }

    /// The key itself.
    pub fn key(&self) -> &[u8] {
        &self.value.as_bytes()[self.key_at..]
    }

    /// The same as text, which it was made of.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.key()).into_owned()
    }
}

/// The key before the present one.
#[derive(Clone, Debug)]
pub struct PreviousCredential {
    /// The key.
    pub credential: Credential,
    /// It counts until then, by the wall clock.
    pub until_us: u64,
}

/// The keys in force.
#[derive(Clone, Debug, Default)]
pub struct InForce {
    /// The key; none where the target needs none.
    pub credential: Option<Credential>,
    /// The one before, while it still serves.
    pub before: Option<PreviousCredential>,
}

/// The keys of a target.
#[derive(Debug)]
pub struct Credentials {
    /// How the target takes keys.
    pub form: Form,
    /// That of the configuration.
    pub configured: Option<Credential>,
    /// Written when a key is replaced, and read for as long as it takes to count two references up.
    in_force: RwLock<InForce>,
    logged_us: AtomicU64,
    /// Until then, by the wall clock, calls begin with the key before.
    previous_first_until_us: AtomicU64,
}

impl Credentials {
    pub(crate) fn new(form: Form, configured: Option<Credential>) -> Self {
        let in_force = InForce { credential: configured.clone(), before: None };
        let (logged_us, previous_first_until_us) = (AtomicU64::new(0), AtomicU64::new(0));
        Self { form, configured, in_force: RwLock::new(in_force), logged_us, previous_first_until_us }
    }

    /// The keys that calls are made with now.
    pub fn in_force(&self) -> InForce {
        self.in_force.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Has calls to come made with others.
    pub fn set(&self, in_force: InForce) {
        *self.in_force.write().unwrap_or_else(PoisonError::into_inner) = in_force;
    }

    /// The key that a call begins with, and the one that it goes on with where that is refused.
    pub(crate) fn in_order(&self) -> (Option<Credential>, Option<Credential>) {
        let InForce { credential, before } = self.in_force();
        let Some(before) = before else { return (credential, None) };
        match base::clock::wall_us() {
            now_us if now_us >= before.until_us => (credential, None),
            now_us if now_us < self.previous_first_until_us.load(Ordering::Relaxed) => {
                (Some(before.credential), credential)
            }
            _ => (credential, Some(before.credential)),
        }
    }

    /// Notes that a call went on with its second key. Where that `was_late` for its admission, the next ones begin with it, or they would
    /// be as late.
    pub(crate) fn note_second(&self, target: &str, second: &Credential, was_late: bool) {
        let is_previous = self.in_force().before.is_some_and(|before| before.credential == *second);
        let now_us = base::clock::wall_us();
        if is_previous {
            self.log_previous(target, now_us);
        }
        if was_late {
            let until_us = if is_previous { now_us + PREVIOUS_FIRST_US } else { 0 };
            self.previous_first_until_us.store(until_us, Ordering::Relaxed);
        }
    }

    /// Says in the log that the provider refuses the new key, and the one before serves.
    fn log_previous(&self, target: &str, now_us: u64) {
        let logged_us = self.logged_us.load(Ordering::Relaxed);
        let is_due = logged_us == 0 || now_us >= logged_us.saturating_add(LOG_EVERY_US);
        let is_first =
            || self.logged_us.compare_exchange(logged_us, now_us, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        if is_due && is_first() {
            tracing::error!(
                provider = %target,
                "the provider refuses the new key of this target; requests go on with the one before, for an hour after the change at the most"
            );
        }
    }
}

/// A key as the configuration has it.
///
/// # Errors
/// When it cannot be had, or no header may hold it.
pub(crate) fn configured(form: &Form, key: &Secret) -> Result<Option<Credential>, String> {
    let key = key.reveal().map_err(|cause| format!("api_key: {cause}"))?;
    form.with(&key).map_err(|problem| format!("api_key: {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_dialect_has_its_header_and_no_key_is_shown() {
        for (dialect, is_azures, name, value) in [
            (Dialect::Openai, false, "authorization", "Bearer sk-hunter2"),
            (Dialect::Openai, true, "api-key", "sk-hunter2"),
            (Dialect::Anthropic, false, "x-api-key", "sk-hunter2"),
            (Dialect::Gemini, false, "x-goog-api-key", "sk-hunter2"),
        ] {
            let credential = Form::of(dialect, is_azures).with("sk-hunter2").unwrap().unwrap();
            let mut headers = HeaderMap::new();
            credential.put(&mut headers);
            assert_eq!((&headers[name], credential.key()), (&HeaderValue::from_static(value), &b"sk-hunter2"[..]));
            let credentials = Credentials::new(Form::of(dialect, is_azures), Some(credential));
            assert!(!format!("{credentials:?} {headers:?}").contains("hunter2"));
        }
        let form = Form::of(Dialect::Openai, false);
        assert_eq!(form.with(""), Ok(None));
        assert!(form.with("a\nb").is_err());
    }
}
