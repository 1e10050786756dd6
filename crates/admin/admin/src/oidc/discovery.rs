//! What an issuer publishes of itself: where people sign in, and the keys that it signs with. Keys that are known go on being believed while it
//! is away.
//!
//! Source: OpenID Connect Discovery 1.0; RFC 7517 (sets of keys).

use super::token::Head;
use base::clock::boot_us;
use futures_util::StreamExt;
use reqwest::{Client, Response};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use store::config::{self, KUBERNETES};
use store::identity::LookupError;

/// How long an answer may take, and how long it may be.
const WITHIN: Duration = Duration::from_secs(5);
const BYTES_MAX: usize = 1 << 20;

/// An issuer is asked again for a key that it did not name before, or after a failure, so often at the most.
const AGAIN_US: u64 = 5_000_000;
/// Keys that it has withdrawn are believed for so long.
const FRESH_US: u64 = 600_000_000;

/// Where pods find their cluster. Source: kubernetes.io, "Accessing the Kubernetes API from a Pod", 2026-12.
const CLUSTER: &str = "https://kubernetes.default.svc";
const CLUSTER_CA: &str = "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt";
const CLUSTER_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// What is known of one issuer. Clones share it.
#[derive(Clone)]
pub(super) struct Documents(Arc<Shared>);

struct Shared {
    http: Client,
    address: String,
    /// As its tokens have it; none where it says so itself.
    issuer: Option<String>,
    token_file: String,
    known: Mutex<Known>,
    /// One asks, and the others wait for the answer.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Clone, Default)]
struct Known {
    discovery: Arc<Value>,
    keys: Arc<Vec<Value>>,
    /// When it was asked last, and when it answered.
    asked_us: Option<u64>,
    answered_us: Option<u64>,
}

impl Known {
    fn has_key(&self, token: &Head) -> bool {
        match &token.key {
            Some(name) => self.keys.iter().any(|key| key["kid"] == **name),
            None => !self.keys.is_empty(),
        }
    }

    fn may_ask(&self) -> bool {
        self.asked_us.is_none_or(|at| boot_us() >= at + AGAIN_US)
    }
}

impl Documents {
    pub(super) fn of(config: &config::Issuer) -> Result<Self, String> {
        let is_cluster = config.issuer == KUBERNETES;
        let or = |given: &str, of_cluster: &str| match (given, is_cluster) {
            ("", true) => of_cluster.to_owned(),
            (given, _) => given.to_owned(),
        };
        let ca_file = or(&config.ca_file, CLUSTER_CA);
        let authorities = match ca_file.as_str() {
            "" => Vec::new(),
            path => CertificateDer::pem_file_iter(path)
                .and_then(Iterator::collect)
                .map_err(|error| format!("{path} cannot be read: {error}"))?,
        };
        let http = Client::builder().tls_backend_preconfigured(net::tls::config_with(&authorities)?).timeout(WITHIN);
        Ok(Self(Arc::new(Shared {
            http: http.build().map_err(|error| error.to_string())?,
            address: if is_cluster { CLUSTER.to_owned() } else { config.issuer.clone() },
            issuer: (!is_cluster).then(|| config.issuer.clone()),
            token_file: or(&config.token_file, CLUSTER_TOKEN),
            known: Mutex::default(),
            asking: tokio::sync::Mutex::default(),
        })))
    }

    /// The client that speaks with it.
    pub(super) fn http(&self) -> &Client {
        &self.0.http
    }

    fn known(&self) -> Known {
        self.0.known.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The keys that may have signed a token. `None` as an error: it is of another issuer.
    pub(super) async fn keys_of(&self, token: &Head) -> Result<Arc<Vec<Value>>, Option<LookupError>> {
        if self.0.issuer.as_ref().is_some_and(|issuer| *issuer != token.issuer) {
            return Err(None);
        }
        let mut known = self.known();
        if !known.has_key(token) {
            known = self.ask(|known| !known.has_key(token)).await;
        } else if known.answered_us.is_none_or(|at| boot_us() >= at + FRESH_US) && known.may_ask() {
            let documents = self.clone();
            tokio::spawn(async move { documents.ask(Known::may_ask).await });
        }
        if known.answered_us.is_none() {
            return Err(Some(LookupError::StoresDown));
        }
        // A cluster says itself how it is called.
        if self.0.issuer.is_none() && known.discovery["issuer"] != *token.issuer {
            return Err(None);
        }
        Ok(known.keys)
    }

    /// Where people sign in, and where codes become tokens.
    pub(super) async fn discovery(&self) -> Result<Arc<Value>, String> {
        let mut known = self.known();
        if known.answered_us.is_none() {
            // It goes on when whoever asked has stopped waiting, so that a slow issuer is known at the next visit.
            let documents = self.clone();
            let asked = tokio::spawn(async move { documents.ask(|known| known.answered_us.is_none()).await });
            known = asked.await.unwrap_or(known);
        }
        known.answered_us.map(|_| known.discovery).ok_or_else(|| "it does not answer".to_owned())
    }

    /// Asks the issuer, where that is still needed when it is this one's turn. Gives what is known then.
    async fn ask(&self, is_needed: impl Fn(&Known) -> bool) -> Known {
        let _turn = self.0.asking.lock().await;
        let mut known = self.known();
        if !is_needed(&known) || !known.may_ask() {
            return known;
        }
        let read = self.0.read().await;
        // From its end on: behind one that hangs, those who waited do not ask in turn.
        known.asked_us = Some(boot_us());
        match read {
            Ok((discovery, keys)) => {
                (known.discovery, known.keys) = (Arc::new(discovery), Arc::new(keys));
                known.answered_us = Some(boot_us());
            }
            Err(why) => {
                tracing::warn!(issuer = self.0.address, why, "the keys of an issuer of tokens cannot be read now")
            }
        }
        *self.0.known.lock().unwrap_or_else(PoisonError::into_inner) = known.clone();
        known
    }
}

impl Shared {
    async fn read(&self) -> Result<(Value, Vec<Value>), String> {
        let address = format!("{}/.well-known/openid-configuration", self.address.trim_end_matches('/'));
        let discovery = self.get(&address).await?;
        if let Some(issuer) = self.issuer.as_ref().filter(|issuer| discovery["issuer"] != **issuer) {
            return Err(format!("it calls itself {}, and the configuration {issuer}", discovery["issuer"]));
        }
        let keys = discovery["jwks_uri"].as_str().ok_or("it does not say where its keys are")?;
        // A cluster may name an address outside, which is not to see this pod's token.
        let of_cluster = self.issuer.is_none().then(|| format!("{CLUSTER}/openid/v1/jwks"));
        let mut keys = self.get(of_cluster.as_deref().unwrap_or(keys)).await?;
        let keys = keys["keys"].take();
        let keys = keys.as_array().cloned().filter(|keys| !keys.is_empty()).ok_or("it has no keys")?;
        Ok((discovery, keys))
    }

    async fn get(&self, address: &str) -> Result<Value, String> {
        let mut request = self.http.get(address);
        if !self.token_file.is_empty() {
            let token = tokio::fs::read_to_string(&self.token_file).await;
            request = request.bearer_auth(token.map_err(|error| format!("{}: {error}", self.token_file))?.trim());
        }
        json(request.send().await).await
    }
}

/// The JSON of an answer that is a success.
pub(super) async fn json(answer: reqwest::Result<Response>) -> Result<Value, String> {
    let said = |error: reqwest::Error| net::root_cause(&error.without_url());
    let answer = answer.map_err(said)?;
    let status = answer.status();
    let (mut text, mut body) = (Vec::new(), answer.bytes_stream());
    while let Some(piece) = body.next().await {
        text.extend_from_slice(&piece.map_err(said)?);
        if text.len() > BYTES_MAX {
            return Err("its answer is longer than 1 MB".to_owned());
        }
    }
    let read: Value = serde_json::from_slice(&text).unwrap_or_default();
    match (status.is_success(), &read) {
        (true, Value::Object(_)) => Ok(read),
        (true, _) => Err("its answer is no JSON".to_owned()),
        // RFC 6749, 5.2: what went wrong, in words for developers.
        (false, _) => {
            let why = ["error_description", "error"].into_iter().find_map(|name| read[name].as_str());
            Err(why.map_or_else(|| format!("it answers {status}"), |why| format!("it answers {status}: {why}")))
        }
    }
}
