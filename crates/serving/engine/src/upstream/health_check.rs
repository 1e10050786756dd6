//! Sends the gateway's own fixed request to a target, to find out whether a failure affects every caller.
//!
//! No part of the request comes from a client. It repeats the model and the endpoint of the target's last success, and
//! it is admitted like any other request, so that the limits of the model and the target hold.

use super::model_check::{CheckRequest, read_body, test_request_body};
use super::send_gate::{GateStatus, SendGate};
use super::{Client, Destination, for_target};
use crate::admission::{Admission, AdmissionPermit, AdmissionRequest, AlternativeTargets};
use crate::error::Error;
use crate::observability::request_log::ProviderError;
use crate::routing::circuits::Circuits;
use crate::routing::confirmation::{CheckResult, CircuitReport, HealthCheck};
use crate::routing::target_health::{Problem, Workload};
use crate::routing::{CallEnd, Pool, Target};
use bytes::Bytes;
use dialects::chat::{Failure, PromptCaching};
use dialects::{FailureClass, Route, SegmentedBytes, Wire};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue, USER_AGENT};
use ledger::holder::Request;
use ledger::model::{PoolId, Priority, Spend};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The `User-Agent` by which a health check can be recognized in a provider's logs.
const AGENT: HeaderValue = HeaderValue::from_static("tokligence-health-check");
/// The lowest output limit that OpenAI's Responses API accepts.
const OUTPUT_TOKENS: u64 = 16;
const INPUT_TOKENS: u64 = 16;
/// The time for which a check waits for capacity.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(5);
/// The time for which a check waits for its whole response. It does not follow the target's usual time to first token,
/// which depends on the clients' requests and can be far shorter than a healthy target needs for the check.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The number of times that a check is sent if it expires or its connection turns out to be closed.
const SENDS_MAX: usize = 3;

/// The sender of all targets' health checks.
#[derive(Debug)]
pub struct HealthChecker {
    pub(crate) client: Client,
    pub(crate) admission: Admission,
}

/// A call to a target, as far as the target's health is concerned.
#[derive(Clone, Debug)]
pub struct CheckedCall {
    pub checker: Arc<HealthChecker>,
    pub pool: Arc<Pool>,
    pub target: Arc<Target>,
    pub workload: Workload,
}

/// The response to one request of a health check.
enum Reply {
    Success,
    Failure(FailureClass, String),
    /// An unexplained 403 before the target's first success. The provider may forbid only the client's endpoint, so it
    /// is reported but affects no other caller.
    Forbidden(FailureClass, String),
    /// The request could not be sent.
    None,
}

impl CheckedCall {
    /// Records that the call ended with `class`. `description` is the provider's error, without any request content.
    pub fn record(self, report: CircuitReport, class: FailureClass, description: Option<String>) {
        let target = self.target.clone();
        target.outcomes.count(CallEnd::from_class(class));
        let is_clients_typo = class == FailureClass::ModelMissing && !target.has_fixed_model();
        let class = if is_clients_typo { FailureClass::Request } else { class };
        if class == FailureClass::Success {
            target.health.record_success(self.workload.clone());
        }
        let suspicion = description.filter(|_| class.needs_operator()).map(|description| (class, description));
        target.health.confirmation.record(report, class, || self.health_check(suspicion));
    }

    /// Returns the target's health check. `suspicion` is reported as a problem unless the check can tell better.
    pub fn health_check(self, suspicion: Option<(FailureClass, String)>) -> HealthCheck {
        Box::pin(async move {
            let (result, problem) = match self.run().await {
                Reply::Success => (CheckResult::Healthy, None),
                Reply::Failure(class, description) => (CheckResult::Failed(class), Some((class, description))),
                Reply::Forbidden(class, description) => (CheckResult::Inconclusive, Some((class, description))),
                Reply::None => (CheckResult::Inconclusive, suspicion),
            };
            let Self { target, pool, .. } = &self;
            tracing::info!(pool = %pool.label, provider = %target.name, ?result, "checked a target's health");
            // A supplier's account is not this gateway's.
            let problem = problem.filter(|(class, _)| class.needs_operator() && target.supplier.is_none());
            if let Some((class, description)) = problem {
                let is_confirmed = result != CheckResult::Inconclusive;
                if target.health.record_problem(Problem { class, description, is_confirmed, at: Instant::now() }) {
                    tracing::error!(pool = %pool.label, provider = %target.name, ?class, "a target needs an operator; run `gateway doctor`");
                }
            }
            result
        })
    }

    /// Returns `Reply::Failure` only for a failure that no client's choice of model or endpoint can explain.
    async fn run(&self) -> Reply {
        let target = &self.target;
        // A supplier charges for every request, and replicas have their own health checks.
        if target.supplier.is_some() || self.pool.replicas.is_some() {
            return Reply::None;
        }
        let known = target.health.last_success();
        let workload = known.as_ref().unwrap_or(&self.workload);
        let reply = self.send(workload).await;
        if matches!(reply, Reply::Success) {
            target.health.record_success(workload.clone());
        }
        let (Reply::Failure(class, _) | Reply::Forbidden(class, _)) = reply else { return reply };
        let is_blamed = match class {
            FailureClass::Target => target.has_fixed_model() || known.is_some(),
            FailureClass::ModelMissing => target.has_fixed_model(),
            _ => class.needs_operator(),
        };
        if !is_blamed {
            return Reply::None;
        }
        // The client may have chosen an endpoint that the model does not serve.
        let mut tried = vec![(workload.wire, workload.kind.is_some())];
        for wire in [Wire::Chat, Wire::Responses, Wire::Embeddings].into_iter().filter(|_| known.is_none()) {
            let Some(wire) = target.upstream_wire(wire).filter(|wire| !tried.contains(&(*wire, false))) else {
                continue;
            };
            tried.push((wire, false));
            let other = Workload { model: workload.model.clone(), wire, kind: None };
            if matches!(self.send(&other).await, Reply::Success) {
                target.health.record_success(other);
                return Reply::Success;
            }
        }
        reply
    }

    async fn send(&self, workload: &Workload) -> Reply {
        let Self { checker, target, pool, .. } = self;
        let Some((path, media_type, body)) = self.encode(workload) else { return Reply::None };
        let mut headers = for_target(&HeaderMap::new(), target, true);
        headers.extend([(CONTENT_TYPE, media_type), (USER_AGENT, AGENT)]);
        let destination = Destination { target, replica: None };
        for _ in 0..SENDS_MAX {
            // A permit is valid only briefly, so the connection comes first.
            checker.client.warm_up(destination).await;
            let Some(permit) = self.admit().await else { break };
            let gate = SendGate::new(permit, (target.clone(), None), Circuits::disabled());
            // The 404 of an endpoint that the model lacks must not look like a recovery.
            gate.exclude_failure();
            let deadline = Instant::now() + TIMEOUT.min(pool.request_max).min(checker.client.first_byte_max);
            let payload = SegmentedBytes::from(body.clone()).into();
            let exchange = async {
                let sending = checker.client.send_to(
                    (destination, None),
                    &path,
                    headers.clone(),
                    payload,
                    gate.clone(),
                    deadline,
                );
                let response = sending.await?;
                let status = response.status().as_u16();
                Ok((status, read_body(response).await.map_err(|_| Error::UpstreamInterrupted)?))
            };
            match tokio::time::timeout_at(deadline, exchange).await.unwrap_or(Err(Error::UpstreamTimeout)) {
                Ok((status, response)) => return self.read_reply(workload, &body, status, &response),
                Err(Error::UpstreamClosed) => {}
                Err(_) if gate.lock().status == GateStatus::Expired => {}
                Err(error @ (Error::UpstreamUnreachable | Error::UpstreamInterrupted | Error::UpstreamTimeout)) => {
                    return Reply::Failure(FailureClass::Target, error.to_string());
                }
                Err(_) => break,
            }
        }
        Reply::None
    }

    /// Returns the `(path, media type, body)` of a request, or `None` if the endpoint has no cheap request.
    fn encode(&self, Workload { model, wire, kind }: &Workload) -> Option<(String, HeaderValue, Bytes)> {
        if let Some(kind) = kind {
            let (media_type, body) = test_request_body(kind, model)?;
            return Some((self.target.endpoint_path(kind, model)?, media_type, body));
        }
        let model = &**model;
        let (wire, body) = match wire {
            _ if wire.is_embedding() => (Wire::Embeddings, json!({ "model": model, "input": "OK" })),
            Wire::Responses => (Wire::Responses, json!({ "model": model, "input": "Say OK.", "store": false })),
            _ => (Wire::Chat, json!({ "model": model, "messages": [{ "role": "user", "content": "Say OK." }] })),
        };
        let limit = (wire != Wire::Embeddings).then_some(OUTPUT_TOKENS);
        let request = CheckRequest::new(&self.target, model, &Route::from_wire(wire), &body, limit, PromptCaching::Off);
        request.ok().map(|request| (request.path, HeaderValue::from_static("application/json"), request.body))
    }

    async fn admit(&self) -> Option<AdmissionPermit> {
        let admission = &self.checker.admission;
        let request = Request {
            pool: PoolId::default(),
            priority: Priority::default(),
            spend: Spend { output_tokens: OUTPUT_TOKENS, ..Spend::tokens(INPUT_TOKENS + OUTPUT_TOKENS) },
            weight: 1,
            tenant: None,
            tenants: [].into_iter().collect(),
            replica: None,
        };
        let pool = self.pool.label.clone();
        let request =
            AdmissionRequest { pool, max_wait: QUEUE_WAIT_MAX, waited: Duration::ZERO, request, renews: None };
        admission.admit_with_target(request, &mut OnlyTarget(&self.target)).await.ok()
    }

    fn read_reply(&self, workload: &Workload, request: &[u8], status: u16, body: &[u8]) -> Reply {
        let rules = &self.target.failure_rules;
        let wire = if workload.kind.is_some() { Wire::Embeddings } else { workload.wire };
        let failure = match dialects::detect_failed_response(wire, wire, body, rules) {
            _ if !(200..300).contains(&status) => rules.parse_error(workload.wire.family(), status, body),
            Some(failed) if !failed.has_output => failed.failure,
            // The default class blames the target.
            None if workload.kind.is_none() && !dialects::json::is_object(body) => Failure::default(),
            _ => return Reply::Success,
        };
        // Until its first success, a wildcard is checked with the client's model, which the provider may forbid.
        let is_ambiguous = failure.is_unclassified && self.target.health.last_success().is_none();
        if is_ambiguous && !self.target.has_fixed_model() {
            return Reply::None;
        }
        let error = ProviderError::new(&failure, &self.target, &workload.model).sanitize(Some(request));
        let reply = if is_ambiguous && status == 403 { Reply::Forbidden } else { Reply::Failure };
        reply(failure.class, format!("HTTP status {status}: {}", error.message))
    }
}

struct OnlyTarget<'a>(&'a Target);

impl AlternativeTargets for OnlyTarget<'_> {
    fn own_pool(&self) -> Option<Arc<str>> {
        self.0.own_pool.clone()
    }

    fn fills_in_order(&self) -> bool {
        false
    }

    fn try_next(&mut self) -> bool {
        false
    }
}
