//! Sends one request of the full model check to a target, within the spending cap, and reads the response as a client
//! would receive it.

use super::anonymize::{anonymize, remove_key};
use super::canceled_stream::{ReceivedBody, read_and_cancel};
use super::probes::{OUTPUT_TOKENS, Probe};
use super::spending_cap::SpendingCap;
use super::{CheckRequest, Client, MESSAGE_CHARS_MAX, REQUEST_TIMEOUT, SendFailure, read_body};
use crate::routing::{Target, TargetLocation, pacing};
use base::clock::wall_us;
use base::format::money;
use bytes::Bytes;
use dialects::chat::{Event, EventAction, ModelResponse, Usage};
use dialects::sse::{EventInspector, Scanner};
use dialects::{Reader, ResponseMeta, Route, Wire, Writer};
use gateway_config::prices::{BillingTerms, Charge, Price};
use gateway_config::redact::SentSecrets;
use http::{HeaderMap, HeaderValue, StatusCode};
use ledger::entry::ProviderReport;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// The longest `Retry-After` that a rate-limited request waits for before its only retry.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(30);
/// The longest wait for a provider to release a canceled request, which keeps a check within the CLI's timeout.
const CANCEL_WAIT_MAX: Duration = Duration::from_secs(5);

/// A successful response to a test request.
#[derive(Debug)]
pub(super) struct Reply {
    /// The response as the client receives it.
    pub(super) response: ModelResponse,
    /// The body that the client receives.
    pub(super) body: Bytes,
    pub(super) headers: HeaderMap,
    /// The usage that the provider reported.
    pub(super) usage: Option<Usage>,
    /// The cost that the provider reported, in nano-USD.
    pub(super) reported_cost: Option<u64>,
    /// Whether the gateway closed the response before its end.
    pub(super) is_canceled: bool,
}

/// The reason that a test request has no [`Reply`], with a message for the user.
#[derive(Debug)]
pub(super) enum ProbeError {
    /// The request was not sent, because it could exceed the spending cap.
    NotSent(String),
    /// The request was rejected as invalid.
    Rejected(String),
    Failed(String),
}

/// An upstream response that has been read.
struct RawResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: ReceivedBody,
}

/// Sends test requests to one target.
pub(super) struct ProbeSender {
    client: Client,
    pub(super) target: Arc<Target>,
    /// The model's name at the provider.
    pub(super) model: Arc<str>,
    pub(super) price: Price,
    /// The reason that the cost of further requests cannot be bounded, if there is one.
    pub(super) unbounded: Option<String>,
    /// The credentials that have been sent, which a provider might echo.
    secrets: Vec<SentSecrets>,
}

impl ProbeSender {
    pub(super) fn new(client: Client, target: Arc<Target>, model: &Arc<str>, price: Price) -> Self {
        let model = target.upstream_model(model);
        Self { client, target, model, price, unbounded: None, secrets: Vec::new() }
    }

    /// Returns the terms at which usage counts against the cap. Usage without a price counts at the conservative rates.
    pub(super) fn billing_terms(&self) -> BillingTerms {
        let wire = self.target.upstream_wire(Wire::Chat).unwrap_or(Wire::Chat);
        let cache_write_percent = self.target.profile(Wire::Chat, wire, &self.model).1.cache_write_percent();
        BillingTerms { cache_write_percent, kind: None, is_conservative: true }
    }

    /// Returns the highest possible cost of `probe`, in nano-USD.
    fn max_cost(&self, probe: &Probe) -> u64 {
        let in_region = self.target.is_regional(&self.model);
        let usage =
            Usage { prompt: probe.input_tokens_max(), completion: OUTPUT_TOKENS, in_region, ..Usage::default() };
        self.price.max_cost(&usage, self.billing_terms())
    }

    /// Checks that `probe` can be sent `times` times without exceeding the cap.
    pub(super) fn admit(&self, probe: &Probe, times: u64, cap: &mut SpendingCap) -> Result<(), ProbeError> {
        let needed = self.max_cost(probe).saturating_mul(times);
        match &self.unbounded {
            Some(reason) if needed > 0 => {
                Err(ProbeError::NotSent(format!("The spending cap cannot be guaranteed, because {reason}.")))
            }
            _ if cap.admits(needed) => Ok(()),
            _ => Err(ProbeError::NotSent(format!(
                "This check could cost up to {}, and {} of the spending cap is left. Raise the cap{}.",
                money(needed),
                money(cap.remaining()),
                if self.price.is_known() { "" } else { ", or set the model's price" }
            ))),
        }
    }

    /// Sends `probe`, and charges its cost to `cap`.
    pub(super) async fn send(&mut self, probe: &Probe, cap: &mut SpendingCap) -> Result<Reply, ProbeError> {
        self.admit(probe, 1, cap)?;
        let model = Some(self.model.to_string()).filter(|_| probe.format == Wire::Gemini);
        let route = Route { model, stream: probe.is_stream, ..Route::from_wire(probe.format) };
        let body = probe.body_for(&self.model);
        let request =
            CheckRequest::new(&self.target, &self.model, &route, &body, Some(probe.output_max), probe.caching())
                .map_err(|reason| {
                    ProbeError::Rejected(format!("The gateway cannot translate the request: {reason}"))
                })?;
        let max_cost = self.max_cost(probe);
        let mut received = self.exchange(&request, probe.cancels).await;
        if let Some(wait) = received.as_ref().ok().and_then(|received| self.retry_delay(received)) {
            tokio::time::sleep(wait).await;
            received = self.exchange(&request, probe.cancels).await;
        }
        // A provider does not charge for a request that it rejects.
        let is_free =
            received.as_ref().map_or_else(|failure| !failure.was_sent, |received| received.status.is_client_error());
        let reply = match received {
            Ok(received) => read_reply(probe, request, received),
            Err(failure) => Err(ProbeError::Failed(format!("The request failed: {}.", failure.message))),
        };
        let cost = reply.as_ref().ok().and_then(|reply| self.cost(reply));
        let cost = cost.unwrap_or(if is_free { 0 } else { max_cost });
        // The usage of a canceled stream is incomplete, and the provider may generate the whole response.
        let cost = if reply.as_ref().is_ok_and(|reply| reply.is_canceled) { cost.max(max_cost) } else { cost };
        cap.charge(cost);
        if cost > max_cost {
            self.unbounded = Some(format!("a request cost {} instead of at most {}", money(cost), money(max_cost)));
        }
        reply
    }

    /// Returns the time after which the gateway reuses the concurrency slot of a canceled request.
    pub(super) fn cancel_grace(&self) -> Duration {
        self.client.cancel_grace.min(CANCEL_WAIT_MAX)
    }

    async fn exchange(&mut self, request: &CheckRequest, cancels: bool) -> Result<RawResponse, SendFailure> {
        let exchange = async {
            let content = (HeaderValue::from_static("application/json"), request.body.clone());
            let (mut response, secrets) = self.client.post(&self.target, &request.path, content).await?;
            self.secrets.push(secrets);
            let status = response.status();
            let headers = std::mem::take(response.headers_mut());
            let body = if cancels && status.is_success() {
                read_and_cancel(response, request.wire).await.map_err(SendFailure::sent)?
            } else {
                ReceivedBody { bytes: read_body(response).await.map_err(SendFailure::sent)?, is_canceled: false }
            };
            Ok(RawResponse { status, headers, body })
        };
        let timed_out = || SendFailure::sent(format!("timed out after {} s", REQUEST_TIMEOUT.as_secs()));
        tokio::time::timeout(REQUEST_TIMEOUT, exchange).await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Parses the rate limit headers of a response as the gateway does for this target.
    pub(super) fn rate_limits(&self, status: StatusCode, headers: &HeaderMap) -> ProviderReport {
        pacing::provider_report(status.as_u16(), headers, self.target.pacer.windows, wall_us())
    }

    /// Returns how long to wait before retrying a rate-limited request, or `None` if the request should not be retried.
    fn retry_delay(&self, received: &RawResponse) -> Option<Duration> {
        let wait = self.rate_limits(received.status, &received.headers).rest_us.map(Duration::from_micros);
        wait.filter(|wait| *wait <= RETRY_WAIT_MAX)
    }

    /// Returns the cost of a response in nano-USD, or `None` if the provider did not report its usage.
    fn cost(&self, reply: &Reply) -> Option<u64> {
        let usage = reply.usage.clone().filter(|usage| usage.prompt > 0 && usage.completion > 0)?;
        let usage = Usage { in_region: usage.in_region || self.target.is_regional(&self.model), ..usage };
        Some(self.price.bill(&usage, self.billing_terms()).nano_usd.max(reply.reported_cost.unwrap_or(0)))
    }

    /// Returns the cost that the gateway would record for `usage`.
    pub(super) fn recorded_cost(&self, usage: &Usage) -> Charge {
        let usage = Usage { in_region: usage.in_region || self.target.is_regional(&self.model), ..usage.clone() };
        self.price.bill(&usage, BillingTerms { is_conservative: false, ..self.billing_terms() })
    }

    /// Returns `text` without credentials, account details and control characters, shortened to a readable length.
    pub(super) fn publishable(&self, text: &str) -> String {
        let mut text = self.secrets.iter().fold(text.to_owned(), |text, secrets| secrets.remove_from(&text));
        if let TargetLocation::Http { credentials, .. } = &self.target.address
            && let Some(credential) = credentials.active().credential
        {
            text = remove_key(&text, &credential.key_text());
        }
        let host = self.target.base().and_then(reqwest::Url::host_str);
        let project = self.target.cloud.as_ref().and_then(|cloud| cloud.project.as_deref());
        let private: Vec<String> = project.into_iter().map(str::to_lowercase).collect();
        let text = anonymize(&text, &private, host, &self.model);
        text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MESSAGE_CHARS_MAX).collect()
    }
}

fn read_reply(probe: &Probe, request: CheckRequest, received: RawResponse) -> Result<Reply, ProbeError> {
    let RawResponse { status, headers, body: ReceivedBody { bytes: body, is_canceled } } = received;
    let wire = request.wire;
    if !status.is_success() {
        let message = dialects::parse_error(wire.family(), status.as_u16(), &body).message;
        let message = format!("The provider returned HTTP status {}: {message}", status.as_u16());
        let is_invalid = matches!(status.as_u16(), 400 | 413 | 415 | 422);
        return Err(if is_invalid { ProbeError::Rejected(message) } else { ProbeError::Failed(message) });
    }
    let reader = Reader::new(wire, "check").with_rewrites(request.rewrites);
    let events = read_events(reader, &body, probe.is_stream).map_err(ProbeError::Failed)?;
    let upstream = ModelResponse::from_events(events.clone());
    let usage = upstream.usage.clone();
    let reported_cost = reported_cost(&body);
    if wire == probe.format || is_canceled {
        return Ok(Reply { response: upstream, body, headers, usage, reported_cost, is_canceled });
    }
    let body = translate(probe, events, &upstream);
    let translated = read_events(Reader::new(probe.format, "check"), &body, probe.is_stream)
        .map_err(|problem| ProbeError::Failed(format!("The gateway could not translate the response. {problem}")))?;
    // A writer always completes its stream, so only the upstream's events show whether the response was complete.
    let response = ModelResponse { stop: upstream.stop, ..ModelResponse::from_events(translated) };
    Ok(Reply { response, body, headers, usage, reported_cost, is_canceled })
}

/// Collects the data of each server-sent event.
#[derive(Default)]
struct EventData(Vec<Vec<u8>>);

impl EventInspector for EventData {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        self.0.push(data.to_vec());
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        false
    }
}

fn read_events(mut reader: Reader, body: &Bytes, is_stream: bool) -> Result<Vec<Event>, String> {
    let mut events = Vec::new();
    if is_stream {
        let mut data = EventData::default();
        let mut scanner = Scanner::new(super::BYTES_MAX);
        scanner.push(body.clone(), &mut data).map_err(|_| "A stream event is too large.")?;
        scanner.finish(&mut data);
        for data in &data.0 {
            reader.parse_event(data, &mut events).map_err(|problem| format!("A stream event {problem}."))?;
        }
        if events.is_empty() {
            return Err("The provider did not stream the response.".to_owned());
        }
    } else {
        reader.parse_response(body, &mut events).map_err(|problem| format!("The response {problem}."))?;
    }
    match events.iter().find_map(|event| if let Event::Failed(failure) = event { Some(failure) } else { None }) {
        Some(failure) => Err(format!("The response contains an error: {}", failure.message)),
        None => Ok(events),
    }
}

/// Writes a response in the client's API format.
fn translate(probe: &Probe, events: Vec<Event>, response: &ModelResponse) -> Bytes {
    let meta = ResponseMeta {
        id: "check".to_owned(),
        created_s: wall_us() / 1_000_000,
        model: "check".to_owned(),
        prompt_tokens: 0,
        wants_usage: true,
        is_array: false,
        echoed_fields: Vec::new(),
        namespaces: Vec::new(),
        custom_tools: Vec::new(),
    };
    if !probe.is_stream {
        return dialects::write_response(probe.format, response, &meta).into();
    }
    let mut writer = Writer::new(probe.format, meta);
    let mut body = Vec::new();
    for event in events {
        writer.write_event(event, &mut body);
    }
    writer.end(&mut body);
    body.into()
}

/// Returns the cost in nano-USD that `OpenRouter` (`usage.cost`) or Perplexity (`usage.cost.total_cost`) reports in a
/// non-streaming response. With the customer's own provider key, `OpenRouter` reports only its fee.
fn reported_cost(body: &[u8]) -> Option<u64> {
    let response: Value = dialects::json_limits::parse_tree(std::str::from_utf8(body).ok()?)?;
    let usage = Some(&response["usage"]).filter(|usage| usage["is_byok"] != true)?;
    let dollars = usage["cost"].as_f64().or_else(|| usage["cost"]["total_cost"].as_f64())?;
    Some((dollars * 1e9).round() as u64)
}
