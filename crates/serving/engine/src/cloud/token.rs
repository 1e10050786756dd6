//! What a cloud gives as proof of who the machine is, and for how long.

use http::HeaderValue;
use serde_json::Value;
use std::fmt;
use std::time::Duration;

/// A token, or the keys of a session.
#[derive(Debug)]
pub(crate) struct Token {
    pub(crate) proof: Proof,
    /// When it ends, by the boot clock; never, for keys of a file or of the environment.
    pub(super) ends: Option<Duration>,
    /// The project that Google knows the identity in.
    pub(crate) project: Option<String>,
    /// The project that a person's calls count in at Google.
    pub(crate) quota_project: Option<HeaderValue>,
}

/// What a request carries of it. `Debug` shows none of that.
#[derive(PartialEq, Eq)]
pub(crate) enum Proof {
    /// Goes with it as it is.
    Bearer(String),
    /// Signs it.
    Keys(AwsKeys),
}

/// Credentials of AWS.
#[derive(PartialEq, Eq)]
pub(crate) struct AwsKeys {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) session: Option<String>,
}

impl fmt::Debug for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

impl Proof {
    /// Keys of AWS that the configuration names.
    pub(crate) fn of_keys(id: String, secret: String) -> Self {
        Self::Keys(AwsKeys { id, secret, session: None })
    }

    /// The secret that a request carries, and a refusal may repeat.
    pub(crate) fn sent(&self) -> &str {
        match self {
            Self::Bearer(token) => token,
            Self::Keys(keys) => keys.session.as_deref().unwrap_or_default(),
        }
    }
}

impl Token {
    pub(super) fn new(proof: Proof, life: Option<Duration>) -> Self {
        let ends = life.map(|life| base::clock::boot().saturating_add(life));
        Self { proof, ends, project: None, quota_project: None }
    }

    /// Reads an answer of OAuth 2.0 (RFC 6749, 5.1). Azure's metadata services write numbers as texts, and some say the end alone.
    pub(super) fn of_oauth(who: &str, answer: &Value) -> Result<Self, String> {
        let number = |name: &str| answer[name].as_u64().or_else(|| answer[name].as_str()?.parse().ok());
        let until = number("expires_on").map(|end| end.saturating_sub(now_s()));
        let life = number("expires_in").into_iter().chain(until).min().map(Duration::from_secs);
        Self::bearer(who, &answer["access_token"], life)
    }

    pub(super) fn bearer(who: &str, token: &Value, life: Option<Duration>) -> Result<Self, String> {
        let token = token.as_str().filter(|token| !token.is_empty());
        let (token, life) =
            token.zip(life).ok_or_else(|| format!("{who} answers without a token, or without its end"))?;
        Ok(Self::new(Proof::Bearer(token.to_owned()), Some(life)))
    }

    /// For how long it still holds.
    pub(super) fn left(&self) -> Duration {
        self.ends.map_or(Duration::MAX, |ends| ends.saturating_sub(base::clock::boot()))
    }
}

/// Units: seconds of the wall clock since the Unix epoch.
pub(super) fn now_s() -> u64 {
    base::clock::wall_us() / 1_000_000
}

/// How long it is until a moment of RFC 3339.
pub(super) fn until(moment: &str) -> Option<Duration> {
    let end = u64::try_from(moment.parse::<jiff::Timestamp>().ok()?.as_second()).ok()?;
    Some(Duration::from_secs(end.saturating_sub(now_s())))
}

/// Reads a file that may hold a secret. It is read for each token, since the platform replaces it.
pub(super) async fn read(path: impl AsRef<std::path::Path>) -> Result<String, String> {
    let path = path.as_ref();
    let text = tokio::fs::read_to_string(path).await;
    text.map(|text| text.trim().to_owned()).map_err(|cause| format!("{} cannot be read: {cause}", path.display()))
}
