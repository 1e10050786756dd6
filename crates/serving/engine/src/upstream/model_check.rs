//! Tests a model at its provider the way clients use it: a plain response, a stream and a tool call. Each test uses
//! only a few tokens. `full_check.rs` runs a more thorough check under a spending cap.

mod anonymize;
mod canceled_stream;
mod converse;
mod full_check;
mod other_endpoints;
mod probe_sender;
mod probes;
mod spending_cap;
mod verdicts;

pub use full_check::{CheckOutcome, FullCheck};
pub(super) use other_endpoints::test_request_body;
pub use spending_cap::SpendingCap;
pub use verdicts::CheckStatus;

use super::cloud_request::{CloudRequest, normalize_response};
use super::{Client, UpstreamResponse, add_required_headers, join_url, loopback, secret_masking};
use crate::resources::memory::read_document;
use crate::routing::cloud::Signer;
use crate::routing::credential::Credential;
use crate::routing::{Target, TargetLocation};
use bytes::Bytes;
use dialects::chat::{Block, Event, PromptCaching, RequestChanges};
use dialects::cloud::ClaudeHeaders;
use dialects::{Reader, Rewrites, Route, Wire};
use gateway_config::redact::SentSecrets;
use http::Method;
use http::header::{CONTENT_TYPE, HeaderValue};
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for each test request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum size of a test response. A larger response cannot be a valid reply to the test.
const BYTES_MAX: usize = 1 << 20;

/// The maximum number of characters of a provider's error message that a test result includes.
const MESSAGE_CHARS_MAX: usize = 320;

/// The result of one test request.
#[derive(Clone, Debug, Serialize)]
pub struct ModelCheckResult {
    /// The name of the test: `plain`, `stream`, `tool`, `embeddings`, or another endpoint type.
    pub call: &'static str,
    /// Whether the model returned the expected result.
    pub works: bool,
    /// The reason that the test failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// The duration of the test request, in milliseconds.
    pub took_ms: u64,
}

/// A test request that is encoded for a target.
pub(super) struct CheckRequest {
    /// The target's API format.
    wire: Wire,
    pub(super) path: String,
    pub(super) body: Bytes,
    rewrites: Rewrites,
}

impl CheckRequest {
    /// Encodes the `body` of a client's request to `route` for the upstream model `model`.
    pub(super) fn new(
        target: &Target,
        model: &str,
        route: &Route,
        body: &Value,
        output_max: Option<u64>,
        caching: PromptCaching<'_>,
    ) -> Result<Self, String> {
        let body = Bytes::from(body.to_string());
        let outline = dialects::parse_outline(route, &body).map_err(|error| error.to_string())?;
        let wire = target.upstream_wire(route.wire).ok_or("the provider does not support this endpoint")?;
        let (wire, profile) = target.profile(route.wire, wire, model);
        let changes = RequestChanges { model, output_max, output_field: target.output_field, profile, caching };
        let written =
            dialects::build_upstream_body(&outline, &body, wire, changes).map_err(|error| error.to_string())?;
        let api = target.cloud.as_ref().map(|cloud| cloud.api);
        let body = written.body.to_bytes();
        let fitted = api
            .map(|api| dialects::cloud::adapt_request(api, wire, model, &body, &ClaudeHeaders::default()))
            .transpose();
        let body = fitted.map_err(|error| error.to_string())?.flatten().map_or(body, Bytes::from);
        let is_stream = outline.params.stream;
        let path = api.map_or_else(|| wire.path(model, is_stream), |api| api.path(wire, model, is_stream));
        Ok(Self { wire, path, body, rewrites: written.rewrites })
    }
}

/// The reason that a test request got no response.
struct SendFailure {
    message: String,
    /// Whether the provider may have received the request, and may therefore charge for it.
    was_sent: bool,
}

impl SendFailure {
    fn sent(message: impl Into<String>) -> Self {
        Self { message: message.into(), was_sent: true }
    }

    fn unsent(message: impl Into<String>) -> Self {
        Self { message: message.into(), was_sent: false }
    }
}

impl Client {
    /// Runs all chat tests on a target's model. If they all fail, tries embeddings and then other endpoint types.
    pub async fn check_model(&self, target: &Target, model: &str) -> Vec<ModelCheckResult> {
        let model = &*target.upstream_model(&model.into());
        let mut bodies = vec![json!({}), json!({ "stream": true }), json!({})];
        let parameters =
            json!({ "type": "object", "properties": { "word": { "type": "string" } }, "required": ["word"] });
        let tool = json!({ "name": "say", "description": "Says a word.", "parameters": parameters });
        bodies[2]["tools"] = json!([{ "type": "function", "function": tool }]);
        bodies[2]["tool_choice"] = json!({ "type": "function", "function": { "name": "say" } });
        let calls = ["plain", "stream", "tool"].into_iter().zip(bodies).map(|(call, mut body)| {
            body["model"] = model.into();
            body["messages"] = json!([{ "role": "user", "content": "Say the word OK." }]);
            self.run_check(target, model, (call, Wire::Chat), body)
        });
        let tried = futures_util::future::join_all(calls).await;
        if tried.iter().any(|tried| tried.works) || target.upstream_wire(Wire::Embeddings).is_none() {
            return tried;
        }
        let body = json!({ "model": model, "input": "OK" });
        let embeds = self.run_check(target, model, ("embeddings", Wire::Embeddings), body).await;
        if embeds.works {
            return vec![embeds];
        }
        // Try other endpoint types only if the server rejected this type. A wrong key or an unavailable server would
        // just fail again.
        let is_other = |reason: &String| {
            ["400", "403", "404", "405", "422", "501"]
                .iter()
                .any(|status| reason.starts_with(&format!("HTTP status {status}")))
        };
        if !tried.iter().all(|tried| tried.why.as_ref().is_some_and(is_other)) {
            return tried;
        }
        self.check_other_endpoints(target, model).await.map_or(tried, |other| vec![other])
    }

    async fn run_check(
        &self,
        target: &Target,
        model: &str,
        check: (&'static str, Wire),
        body: Value,
    ) -> ModelCheckResult {
        let started_at = Instant::now();
        let outcome = match tokio::time::timeout(REQUEST_TIMEOUT, self.call(target, model, check, &body)).await {
            Ok(outcome) => outcome,
            Err(_) => Err(format!("timed out after {} s", REQUEST_TIMEOUT.as_secs())),
        };
        let duration_ms = u64::try_from(started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        ModelCheckResult { call: check.0, works: outcome.is_ok(), why: outcome.err(), took_ms: duration_ms }
    }

    async fn call(
        &self,
        target: &Target,
        model: &str,
        (call, client_wire): (&str, Wire),
        body: &Value,
    ) -> Result<(), String> {
        let route = Route::from_wire(client_wire);
        let CheckRequest { wire, path, body, rewrites } =
            CheckRequest::new(target, model, &route, body, None, PromptCaching::Off)?;
        let sent = self.post(target, &path, (HeaderValue::from_static("application/json"), body)).await;
        let (response, secrets) = sent.map_err(|failure| failure.message)?;
        let status = response.status();
        let whole = read_body(response).await?;
        let outcome = if !status.is_success() {
            let message = dialects::parse_error(wire.family(), status.as_u16(), &whole).message;
            Err(format!("HTTP status {}: {message}", status.as_u16()))
        } else if let Some(failed) = dialects::detect_failed_response(client_wire, wire, &whole, &target.failure_rules)
            .filter(|_| call != "stream")
        {
            Err(failed.failure.message)
        } else if wire.is_embedding() {
            Ok(())
        } else {
            validate_response(call, wire, rewrites, &whole)
        };
        // The body is already masked, but decoding its JSON escapes can reveal another copy of a secret.
        outcome.map_err(|reason| {
            secrets.remove_from(&reason).chars().filter(|c| !c.is_control()).take(MESSAGE_CHARS_MAX).collect()
        })
    }

    /// Sends a POST request to a target for a model test. Returns the response and the secrets that were sent with the
    /// request. The secrets are already masked in the response body, but the caller also needs them to redact error
    /// messages after decoding.
    async fn post(
        &self,
        target: &Target,
        path: &str,
        (media_type, body): (HeaderValue, Bytes),
    ) -> Result<(UpstreamResponse, SentSecrets), SendFailure> {
        let (base, credentials) = match &target.address {
            TargetLocation::Http { base, credentials } => (base, credentials),
            TargetLocation::Loopback => return Ok((loopback::respond(&body), SentSecrets::default())),
            TargetLocation::Marketplace => {
                return Err(SendFailure::unsent(
                    "marketplace models cannot be tested because a supplier is chosen for each request",
                ));
            }
        };
        if let Some(cloud) = &target.cloud {
            let headers = http::HeaderMap::from_iter([(CONTENT_TYPE, media_type)]);
            let body = dialects::SegmentedBytes::from(body).into();
            let request = CloudRequest { target, cloud, base, path, headers, body };
            if cloud.is_converse {
                return self.post_to_converse(request).await;
            }
            return self.post_to_cloud(request).await;
        }
        let mut request = reqwest::Request::new(Method::POST, join_url(base, path));
        request.headers_mut().insert(CONTENT_TYPE, media_type);
        let credential = credentials.active().credential;
        if let Some(credential) = &credential {
            credential.add_header(request.headers_mut());
        }
        add_required_headers(target.dialect, request.headers_mut());
        *request.body_mut() = Some(body.into());
        let secrets = SentSecrets::new(credential.as_ref().map_or(&[], Credential::key), base);
        Ok((secret_masking::mask_secrets(self.send_check_request(request, None).await?, &secrets), secrets))
    }

    async fn post_to_cloud(
        &self,
        cloud_request: CloudRequest<'_>,
    ) -> Result<(UpstreamResponse, SentSecrets), SendFailure> {
        let failure_reason = || Some(cloud_request.target.identity()?.failure()?.message);
        let credential = self.cloud_credential(cloud_request.target).await;
        let credential = credential.map_err(|_| {
            SendFailure::unsent(format!(
                "cannot get a cloud access token: {}",
                failure_reason().as_deref().unwrap_or("the request timed out")
            ))
        })?;
        let unsent = |error: crate::error::Error| SendFailure::unsent(error.to_string());
        let (base, path, headers) = cloud_request.url_and_headers(&credential).map_err(unsent)?;
        let signer = cloud_request.signer(&credential).await.map_err(unsent)?;
        let mut request = reqwest::Request::new(Method::POST, join_url(base, &path));
        (*request.headers_mut(), *request.body_mut()) = (headers, Some(cloud_request.body.to_bytes().into()));
        let response = self.send_check_request(request, signer.as_ref()).await?;
        let response = normalize_response(cloud_request.cloud, response).await;
        let secrets = SentSecrets::new(credential.secret(), cloud_request.base);
        Ok((secret_masking::mask_secrets(response, &secrets), secrets))
    }

    async fn send_check_request(
        &self,
        request: reqwest::Request,
        signer: Option<&Signer<'_>>,
    ) -> Result<UpstreamResponse, SendFailure> {
        self.send_signed_request(request, signer).await.map_err(|cause| match cause.is_connect() {
            true => SendFailure::unsent("cannot connect to the provider; check the base URL"),
            false => SendFailure::sent("the provider closed the connection"),
        })
    }
}

pub(super) async fn read_body(response: UpstreamResponse) -> Result<Bytes, String> {
    read_document(response.into_body(), BYTES_MAX).await.map_err(|cause| format!("the provider's response {cause}"))
}

/// Checks that the response body `whole` contains what the test named `call` requested, e.g. a tool call. Returns a
/// description of the problem otherwise.
fn validate_response(call: &str, wire: Wire, rewrites: Rewrites, whole: &[u8]) -> Result<(), String> {
    let mut reader = Reader::new(wire, "trial").with_rewrites(rewrites);
    let mut events = Vec::new();
    if call == "stream" {
        for data in dialects::sse::data(whole) {
            reader.parse_event(&data, &mut events).map_err(|problem| format!("a stream event {problem}"))?;
        }
    } else {
        reader.parse_response(whole, &mut events).map_err(|problem| format!("the response {problem}"))?;
    }
    let failed = events.iter().find_map(|event| if let Event::Failed(failed) = event { Some(failed) } else { None });
    if let Some(failed) = failed {
        return Err(failed.message.clone());
    }
    let is_tool = |event: &Event| matches!(event, Event::Open(Block::Tool { .. }));
    let has_content = |event: &Event| matches!(event, Event::Open(_) | Event::Delta(_));
    match call {
        "tool" if !events.iter().any(is_tool) => Err("the model responded without calling the tool".to_owned()),
        "stream" if events.is_empty() => Err("the provider did not stream the response".to_owned()),
        _ if !events.iter().any(has_content) => Err("the response is empty".to_owned()),
        _ => Ok(()),
    }
}
