//! Fetches and caches an issuer's discovery document and signing keys. Cached keys remain trusted while the issuer is
//! unavailable.
//!
//! Source: OpenID Connect Discovery 1.0; RFC 7517 (key sets).

use super::token::TokenMetadata;
use base::clock::boot_us;
use engine::resources::memory::read_document;
use gateway_config::KUBERNETES;
use parking_lot::Mutex;
use reqwest::{Client, Response};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use store::identity::LookupError;

/// The timeout for one HTTP request to a token issuer. The related `BYTES_MAX` is the maximum size of the response.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const BYTES_MAX: usize = 1 << 20;

/// The minimum time between two fetches of an issuer's signing keys, in microseconds. It throttles the fetches that are
/// triggered by a token with an unknown key ID, and retries after a failed fetch.
const REFETCH_INTERVAL_US: u64 = 5_000_000;
/// The time for which an issuer's cached signing keys are considered fresh, in microseconds. After that, verifying a
/// token triggers a background refresh. A key that the issuer has withdrawn stays trusted until a refresh succeeds.
const CACHE_TTL_US: u64 = 600_000_000;

/// The address of the Kubernetes API from inside a pod. Source: kubernetes.io, "Accessing the Kubernetes API from a
/// Pod", 2026-12.
const KUBERNETES_URL: &str = "https://kubernetes.default.svc";
const KUBERNETES_CA_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt";
const KUBERNETES_TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// The cached OpenID Connect discovery document and signing keys of one issuer. Clones share the same cache.
#[derive(Clone)]
pub(super) struct DiscoveryCache(Arc<DiscoveryInner>);

struct DiscoveryInner {
    http: Client,
    address: String,
    /// The `iss` claim that this issuer's tokens must have, or `None` if the expected value is taken from the discovery
    /// document.
    issuer: Option<String>,
    token_file: String,
    cached: Mutex<CachedDocuments>,
    /// The lock that lets one task fetch the documents while the others wait for the result.
    fetch_lock: tokio::sync::Mutex<()>,
}

#[derive(Clone, Default)]
struct CachedDocuments {
    discovery: Arc<Value>,
    keys: Arc<Vec<Value>>,
    /// The time of the last attempt to fetch the issuer's documents, in microseconds since boot, or `None` before the
    /// first attempt. The `last_success_us` field is the same for the last successful fetch.
    last_attempt_us: Option<u64>,
    last_success_us: Option<u64>,
}

impl CachedDocuments {
    fn has_key(&self, token: &TokenMetadata) -> bool {
        match &token.key {
            Some(name) => self.keys.iter().any(|key| key["kid"] == **name),
            None => !self.keys.is_empty(),
        }
    }

    fn can_fetch(&self) -> bool {
        self.last_attempt_us.is_none_or(|at| boot_us() >= at + REFETCH_INTERVAL_US)
    }
}

impl DiscoveryCache {
    pub(super) fn from_config(config: &gateway_config::Issuer) -> Result<Self, String> {
        let is_cluster = config.issuer == KUBERNETES;
        let or = |given: &str, kubernetes_default: &str| match (given, is_cluster) {
            ("", true) => kubernetes_default.to_owned(),
            (given, _) => given.to_owned(),
        };
        let ca_file = or(&config.ca_file, KUBERNETES_CA_PATH);
        let ca_certificates = match ca_file.as_str() {
            "" => Vec::new(),
            path => CertificateDer::pem_file_iter(path)
                .and_then(Iterator::collect)
                .map_err(|error| format!("cannot read {path}: {error}"))?,
        };
        let tls = net::tls::config_with(&ca_certificates).map_err(|error| error.to_string())?;
        let http = Client::builder().tls_backend_preconfigured(tls).timeout(FETCH_TIMEOUT);
        Ok(Self(Arc::new(DiscoveryInner {
            http: http.build().map_err(|error| error.to_string())?,
            address: if is_cluster { KUBERNETES_URL.to_owned() } else { config.issuer.clone() },
            issuer: (!is_cluster).then(|| config.issuer.clone()),
            token_file: or(&config.token_file, KUBERNETES_TOKEN_PATH),
            cached: Mutex::default(),
            fetch_lock: tokio::sync::Mutex::default(),
        })))
    }

    /// Returns the HTTP client for this issuer.
    pub(super) fn http_client(&self) -> &Client {
        &self.0.http
    }

    fn snapshot(&self) -> CachedDocuments {
        self.0.cached.lock().clone()
    }

    /// Returns the keys that might have signed a token. Returns `Err(None)` if the token is from another issuer.
    pub(super) async fn signing_keys(&self, token: &TokenMetadata) -> Result<Arc<Vec<Value>>, Option<LookupError>> {
        if self.0.issuer.as_ref().is_some_and(|issuer| *issuer != token.issuer) {
            return Err(None);
        }
        let mut known = self.snapshot();
        if !known.has_key(token) {
            known = self.refresh_if(|known| !known.has_key(token)).await;
        } else if known.last_success_us.is_none_or(|at| boot_us() >= at + CACHE_TTL_US) && known.can_fetch() {
            let documents = self.clone();
            tokio::spawn(async move { documents.refresh_if(CachedDocuments::can_fetch).await });
        }
        if known.last_success_us.is_none() {
            return Err(Some(LookupError::StoresDown));
        }
        // A Kubernetes cluster specifies its issuer name in its discovery document.
        if self.0.issuer.is_none() && known.discovery["issuer"] != *token.issuer {
            return Err(None);
        }
        Ok(known.keys)
    }

    /// Returns the discovery document, which contains the authorization and token endpoints.
    pub(super) async fn discovery_document(&self) -> Result<Arc<Value>, String> {
        let mut known = self.snapshot();
        if known.last_success_us.is_none() {
            // The fetch continues if the caller stops waiting, so that a slow issuer's document is cached for the next
            // visit.
            let documents = self.clone();
            let fetch =
                tokio::spawn(async move { documents.refresh_if(|known| known.last_success_us.is_none()).await });
            known = fetch.await.unwrap_or(known);
        }
        known
            .last_success_us
            .map(|_| known.discovery)
            .ok_or_else(|| "the identity provider is not responding".to_owned())
    }

    /// Fetches the issuer's discovery document and signing keys, and returns the resulting cache contents. The fetch is
    /// skipped if `is_needed` returns false after the fetch lock is acquired, or if the last attempt was within
    /// `REFETCH_INTERVAL_US`.
    async fn refresh_if(&self, is_needed: impl Fn(&CachedDocuments) -> bool) -> CachedDocuments {
        let _turn = self.0.fetch_lock.lock().await;
        let mut known = self.snapshot();
        if !is_needed(&known) || !known.can_fetch() {
            return known;
        }
        let read = self.0.fetch_documents().await;
        // Measure from the end of the fetch, so that tasks that waited for a hanging fetch do not each try again.
        known.last_attempt_us = Some(boot_us());
        match read {
            Ok((discovery, keys)) => {
                (known.discovery, known.keys) = (Arc::new(discovery), Arc::new(keys));
                known.last_success_us = Some(boot_us());
            }
            Err(why) => {
                tracing::warn!(issuer = self.0.address, why, "failed to fetch the signing keys of a token issuer")
            }
        }
        *self.0.cached.lock() = known.clone();
        known
    }
}

impl DiscoveryInner {
    async fn fetch_documents(&self) -> Result<(Value, Vec<Value>), String> {
        let address = format!("{}/.well-known/openid-configuration", self.address.trim_end_matches('/'));
        let discovery = self.fetch_json(&address).await?;
        if let Some(issuer) = self.issuer.as_ref().filter(|issuer| discovery["issuer"] != **issuer) {
            return Err(format!(
                "the discovery document specifies the issuer {}, but the configuration specifies {issuer}",
                discovery["issuer"]
            ));
        }
        let keys = discovery["jwks_uri"].as_str().ok_or("the discovery document has no `jwks_uri`")?;
        // A cluster can advertise an external address, which must not receive this pod's token.
        let kubernetes_keys_url = self.issuer.is_none().then(|| format!("{KUBERNETES_URL}/openid/v1/jwks"));
        let mut keys = self.fetch_json(kubernetes_keys_url.as_deref().unwrap_or(keys)).await?;
        let keys = keys["keys"].take();
        let keys = keys
            .as_array()
            .cloned()
            .filter(|keys| !keys.is_empty())
            .ok_or("the identity provider published no signing keys")?;
        Ok((discovery, keys))
    }

    async fn fetch_json(&self, address: &str) -> Result<Value, String> {
        let mut request = self.http.get(address);
        if !self.token_file.is_empty() {
            let token = tokio::fs::read_to_string(&self.token_file).await;
            request = request.bearer_auth(token.map_err(|error| format!("{}: {error}", self.token_file))?.trim());
        }
        read_json_body(request.send().await).await
    }
}

/// Parses the body of an issuer's response as JSON. Returns an error message if the request failed, the status is not a
/// success, or the body exceeds `BYTES_MAX` or the memory budget.
pub(super) async fn read_json_body(response: reqwest::Result<Response>) -> Result<Value, String> {
    let describe_error = |error: reqwest::Error| net::root_cause(&error.without_url());
    let response = response.map_err(describe_error)?;
    let status = response.status();
    let text = read_document(response, BYTES_MAX).await.map_err(|cause| format!("the response {cause}"))?;
    let read: Value = serde_json::from_slice(&text).unwrap_or_default();
    match (status.is_success(), &read) {
        (true, Value::Object(_)) => Ok(read),
        (true, _) => Err("the response is not valid JSON".to_owned()),
        // The error fields describe the problem for developers (RFC 6749, 5.2).
        (false, _) => {
            let reason = ["error_description", "error"].into_iter().find_map(|name| read[name].as_str());
            Err(reason.map_or_else(
                || format!("the server returned HTTP status {status}"),
                |reason| format!("the server returned HTTP status {status}: {reason}"),
            ))
        }
    }
}
