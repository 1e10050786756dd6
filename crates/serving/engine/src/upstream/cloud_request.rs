//! Calls a target at a cloud provider, with its API key if it has one and otherwise with the machine's access token.
//! Responses are normalized to the model vendor's format.

use super::exchange::{Checkout, Exchange};
use super::payload::Payload;
use super::{Client, UpstreamResponse, add_required_headers, event_stream, secret_masking};
use crate::error::Error;
use crate::resources::blocking_work::off_reactor;
use crate::routing::cloud::{AuthSecret, Signer, Token, body_hash};
use crate::routing::credential::Credential;
use crate::routing::{BETA_HEADER, CloudSettings, Target, TargetLocation, VERSION_HEADER};
use crate::upstream::send_gate::{GateStatus, SendGate};
use dialects::cloud::{Cloud, INVOKE_PATH};
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, StatusCode};
use http_body_util::BodyExt;
use reqwest::Url;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The prefixes of AWS error types that indicate invalid credentials rather than missing permissions. Source: AWS,
/// "Common Errors" for Bedrock and STS.
const CREDENTIAL_ERROR_PREFIXES: [&str; 5] =
    ["ExpiredToken", "InvalidSignature", "UnrecognizedClient", "IncompleteSignature", "InvalidClientTokenId"];

/// The size in bytes up to which a 200 response from Bedrock is inspected for an `UnknownOperationException`. Bedrock
/// returns that error with status 200 for an unknown path. Real model responses are always longer.
const SHORT_BODY_BYTES_MAX: usize = 128;
/// The timeout for reading a very short Bedrock response body to check whether it is an error. It does not need to
/// allow for network latency, because it starts when the response headers arrive, and such a short body arrives with
/// them.
const SHORT_BODY_TIMEOUT: Duration = Duration::from_secs(2);

/// An HTTP response extension which marks a response as coming from a cloud provider (Vertex AI, Azure or Bedrock).
/// Errors in such a response can use the cloud's own JSON format instead of the model vendor's.
#[derive(Clone, Copy, Debug)]
pub struct CloudResponseMarker;

/// The credential that is presented to a cloud provider.
pub(super) enum CloudCredential {
    Key(Credential),
    Token(Arc<Token>),
}

impl CloudCredential {
    /// Returns the secret that must be masked in error responses.
    pub(super) fn secret(&self) -> &[u8] {
        match self {
            Self::Key(key) => key.key(),
            Self::Token(token) => token.secret.sent_secret().as_bytes(),
        }
    }
}

/// A request to a cloud provider, before authentication is added.
pub(super) struct CloudRequest<'a> {
    pub(super) target: &'a Target,
    pub(super) cloud: &'a CloudSettings,
    pub(super) base: &'a Url,
    pub(super) path: &'a str,
    pub(super) headers: HeaderMap,
    pub(super) body: Payload,
}

impl Client {
    /// Starts renewing the target's access token in the background, if it uses one.
    pub fn start_token_renewal(&self, target: &Target) {
        if let Some(identity) = target.identity() {
            identity.start_renewal(&self.jobs, || self.http_clients.for_tokens());
        }
    }

    /// Returns this machine's cloud identity for the auth method `auth`, and starts renewing its token in the
    /// background. `within` is the token scope for Azure, or the region for AWS.
    pub(crate) fn machine_identity(
        &self,
        auth: gateway_config::Auth,
        within: &str,
        variables: &gateway_config::CloudVariables,
    ) -> std::sync::Arc<crate::routing::cloud::CloudIdentity> {
        let identity = crate::routing::cloud::machine_identity(auth, within, variables);
        identity.start_renewal(&self.jobs, || self.http_clients.for_tokens());
        identity
    }

    /// Returns this machine's AWS identity for signing S3 requests, and starts renewing its credentials in the
    /// background.
    pub(super) fn identity_for_s3(
        &self,
        region: &str,
        variables: &gateway_config::CloudVariables,
    ) -> Arc<crate::routing::cloud::CloudIdentity> {
        let identity = crate::routing::cloud::s3_identity(region, variables);
        identity.start_renewal(&self.jobs, || self.http_clients.for_tokens());
        identity
    }

    /// Waits for the first access token of a target that needs one.
    ///
    /// # Errors
    ///
    /// Returns [`Error::UpstreamToken`] if the cloud provider issues no token.
    pub async fn await_token(&self, target: &Target) -> Result<(), Error> {
        self.cloud_credential(target).await.map(drop)
    }

    /// Returns the credential with which to call a cloud target: its API key if it has one, whether configured or set
    /// by command, and otherwise an access token from the machine's cloud identity.
    pub(super) async fn cloud_credential(&self, target: &Target) -> Result<CloudCredential, Error> {
        if let TargetLocation::Http { credentials, .. } = &target.address
            && let Some(key) = credentials.active().credential
        {
            return Ok(CloudCredential::Key(key));
        }
        self.start_token_renewal(target);
        let token = target.identity().ok_or(Error::UpstreamToken)?.token().await;
        token.map(CloudCredential::Token).ok_or(Error::UpstreamToken)
    }

    /// Sends a request like [`Client::send`]. If the cloud provider rejects a token, fetches a new token and retries
    /// once.
    pub(super) async fn send_to_cloud(
        &self,
        request: CloudRequest<'_>,
        checkout: Option<Checkout>,
        gate: SendGate,
        deadline: Instant,
    ) -> Result<UpstreamResponse, Error> {
        let target = request.target;
        let keys =
            if let TargetLocation::Http { credentials, .. } = &target.address { Some(credentials) } else { None };
        let (credential, second) = match keys.map(|keys| keys.primary_and_fallback()) {
            Some((Some(first), second)) => (CloudCredential::Key(first), second),
            _ => (gate.hold_during(Box::pin(self.cloud_credential(target))).await?, None),
        };
        let response = self.send_once(&request, &credential, checkout, gate.clone(), deadline).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        let other = match (&credential, target.identity()) {
            (CloudCredential::Token(rejected), Some(identity)) => {
                identity.replace_rejected(rejected).await.map(CloudCredential::Token)
            }
            _ => second.map(CloudCredential::Key),
        };
        let Some(other) = other else { return Ok(response) };
        drop(response);
        let again = self.send_once(&request, &other, None, gate.clone(), deadline).await;
        if let (CloudCredential::Key(second), Some(keys)) = (&other, keys) {
            keys.record_fallback(&target.name, second, gate.lock().status == GateStatus::Expired);
        }
        again
    }

    async fn send_once(
        &self,
        request: &CloudRequest<'_>,
        credential: &CloudCredential,
        checkout: Option<Checkout>,
        gate: SendGate,
        deadline: Instant,
    ) -> Result<UpstreamResponse, Error> {
        let (base, path, headers) = request.url_and_headers(credential)?;
        let signer = request.signer(credential).await?;
        let signer = signer.as_ref();
        let body = request.body.clone();
        let exchange = Exchange { target: request.target, base, path: &path, headers, body, signer, checkout };
        let response = self.execute(exchange, gate, deadline).await?;
        Ok(secret_masking::mask_key(response, credential.secret(), request.base))
    }
}

impl CloudRequest<'_> {
    /// Returns the request's base URL, full path and headers. An API key is among the headers.
    pub(super) fn url_and_headers(&self, credential: &CloudCredential) -> Result<(&Url, String, HeaderMap), Error> {
        let token = if let CloudCredential::Token(token) = credential { Some(token) } else { None };
        let project = token.and_then(|token| token.project.as_deref());
        let (base, path) = self.cloud.base_and_path(self.base, self.path, project).ok_or(Error::UpstreamProject)?;
        let mut headers = self.dialect_headers();
        let token = match credential {
            CloudCredential::Token(token) => token,
            CloudCredential::Key(key) => {
                key.add_header(&mut headers);
                return Ok((base, path, headers));
            }
        };
        headers.extend(
            token.quota_project.clone().map(|project| (http::HeaderName::from_static("x-goog-user-project"), project)),
        );
        Ok((base, path, headers))
    }

    /// Returns the signer for a `credential` that is not an API key.
    pub(super) async fn signer<'a>(&'a self, credential: &'a CloudCredential) -> Result<Option<Signer<'a>>, Error> {
        let CloudCredential::Token(token) = credential else { return Ok(None) };
        let body_hash = match token.secret {
            AuthSecret::Keys(_) => off_reactor(&self.body.to_bytes(), body_hash).await?,
            AuthSecret::Bearer(_) => String::new(),
        };
        Ok(Some(signer(self.cloud, token, body_hash)))
    }

    /// Returns the request headers to send to the cloud provider. Adds the headers that the API format requires, and
    /// removes those that the cloud does not support or expects in the body instead.
    fn dialect_headers(&self) -> HeaderMap {
        let mut headers = self.headers.clone();
        let is_invoked = self.path.starts_with(INVOKE_PATH);
        add_required_headers(self.target.dialect, &mut headers);
        let is_form = headers.get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"multipart/"));
        if !is_form {
            headers.insert(CONTENT_TYPE, JSON);
        }
        let betas = self.cloud.claude_headers(&headers).betas.join(",");
        headers.remove(BETA_HEADER);
        if let Some(betas) = HeaderValue::from_str(&betas).ok().filter(|betas| !betas.is_empty() && !is_invoked) {
            headers.insert(BETA_HEADER, betas);
        }
        if is_invoked || self.cloud.api == Cloud::Vertex {
            headers.remove(VERSION_HEADER);
        }
        if is_invoked {
            headers.insert(ACCEPT, JSON);
        }
        headers
    }
}

/// Returns the signer for a request to `cloud` whose body has the hash `body_hash`.
pub(super) fn signer<'a>(cloud: &'a CloudSettings, token: &'a Token, body_hash: String) -> Signer<'a> {
    let service = if cloud.api == Cloud::BedrockMantle { "bedrock-mantle" } else { "bedrock" };
    Signer { secret: &token.secret, region: &cloud.region, service, body_hash }
}

/// Adds a `CloudResponseMarker` to a cloud provider's response. For Bedrock, also converts the status code and stream
/// encoding to those that the model vendor's own API would return.
pub(super) async fn normalize_response(cloud: &CloudSettings, mut response: UpstreamResponse) -> UpstreamResponse {
    response.extensions_mut().insert(CloudResponseMarker);
    if !matches!(cloud.api, Cloud::Bedrock | Cloud::BedrockMantle) {
        return response;
    }
    let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_credential_error =
        CREDENTIAL_ERROR_PREFIXES.iter().any(|start| header("x-amzn-errortype").starts_with(start));
    let is_short = header(CONTENT_LENGTH.as_str()).parse().is_ok_and(|bytes: usize| bytes <= SHORT_BODY_BYTES_MAX);
    let means = match response.status() {
        StatusCode::OK if header(CONTENT_TYPE.as_str()) == event_stream::CONTENT_TYPE => {
            return event_stream::as_sse(response, cloud.is_converse);
        }
        StatusCode::OK if is_short => {
            let body = tokio::time::timeout(SHORT_BODY_TIMEOUT, std::mem::take(response.body_mut()).collect()).await;
            let body = body.ok().and_then(Result::ok).map(|body| body.to_bytes());
            let body = body.filter(|body| memchr::memmem::find(body, b"UnknownOperationException").is_none());
            let unknown = r#"{"message":"Bedrock does not recognize this path (UnknownOperationException). Check `base_url` and `api`."}"#;
            let means = if body.is_some() { StatusCode::OK } else { StatusCode::BAD_GATEWAY };
            response.headers_mut().remove(CONTENT_LENGTH);
            *response.body_mut() = body.unwrap_or(unknown.into()).into();
            means
        }
        StatusCode::FORBIDDEN if is_credential_error => StatusCode::UNAUTHORIZED,
        // The request is valid, and can succeed later or at another target. Source: botocore's service model.
        StatusCode::BAD_REQUEST if header("x-amzn-errortype").starts_with("ServiceQuotaExceeded") => {
            StatusCode::TOO_MANY_REQUESTS
        }
        // This is a `ModelErrorException`, which a retry may resolve.
        StatusCode::FAILED_DEPENDENCY => StatusCode::BAD_GATEWAY,
        status => status,
    };
    *response.status_mut() = means;
    response
}
