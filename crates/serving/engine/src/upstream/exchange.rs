//! Sends one model request on one connection: checks out the connection, checks that the admission is still valid,
//! sends the request, and records the outcome in the target's health.

use super::payload::{Payload, PayloadBody};
use super::pool::{Connection, Trust};
use super::{Client, UpstreamResponse, address, cloud_request, error_normalization, record_rate_limits};
use crate::error::Error;
use crate::routing::cloud::Signer;
use crate::routing::replicas::Replica;
use crate::routing::{CallFailure, Cause, FailureKind, Target, TargetLocation};
use crate::upstream::send_gate::SendGate;
use http::{HeaderMap, Method, Request, StatusCode};
use reqwest::Url;
use tokio::time::Instant;

/// The error codes for a process or system that has run out of file descriptors (errno(3): EMFILE, ENFILE).
const FD_EXHAUSTED_ERRNOS: [i32; 2] = [24, 23];

/// The result of checking out an upstream connection from the pool. If that failed, the error is kept and reported only
/// when the request is sent, like any other upstream failure.
#[derive(Debug)]
pub struct Checkout(Result<Connection, CallFailure>);

impl Checkout {
    /// Returns whether a connection was obtained.
    pub fn is_connected(&self) -> bool {
        self.0.is_ok()
    }
}

/// The destination of an upstream request: a target and, if the target has several replicas, the chosen replica.
#[derive(Clone, Copy, Debug)]
pub struct Destination<'a> {
    pub target: &'a Target,
    /// The replica that admission chose, if the target has replicas.
    pub replica: Option<&'a Replica>,
}

impl<'a> Destination<'a> {
    /// Returns the base URL, or `None` if the target is not reached over HTTP.
    pub(super) fn base(self) -> Option<&'a Url> {
        let TargetLocation::Http { base, .. } = &self.target.address else { return None };
        Some(self.replica.map_or(base, |replica| &replica.base))
    }

    /// Returns whether requests to this destination need a connection.
    pub fn is_remote(self) -> bool {
        self.base().is_some()
    }
}

fn address_trust(target: &Target) -> Trust {
    if target.supplier.is_some() { Trust::Supplier } else { Trust::Configured }
}

/// An upstream HTTP request that is ready to be sent.
pub(super) struct Exchange<'a> {
    pub(super) target: &'a Target,
    pub(super) base: &'a Url,
    pub(super) path: &'a str,
    pub(super) headers: HeaderMap,
    pub(super) body: Payload,
    /// The cloud identity that authenticates the request, unless `headers` contains an API key.
    pub(super) signer: Option<&'a Signer<'a>>,
    /// The connection that was checked out for the request, if any.
    pub(super) checkout: Option<Checkout>,
}

impl Client {
    /// Returns a connection to `destination` without waiting, or `None` if none is available. Reuses `kept`, a
    /// connection from an earlier checkout, if it is still usable, and otherwise takes a free connection from the pool.
    pub fn try_checkout(&self, destination: Destination<'_>, kept: Option<Checkout>) -> Option<Checkout> {
        self.reuse_or_checkout(destination.base()?, address_trust(destination.target), kept)
    }

    /// Checks out a connection to `destination`, waiting up to about `upstream.connect_timeout_ms` for one. Returns
    /// `None` if the destination is not reached over HTTP and so needs no connection.
    pub async fn checkout(&self, destination: Destination<'_>) -> Option<Checkout> {
        Some(Checkout(self.pool.checkout(destination.base()?, address_trust(destination.target)).await))
    }

    /// Returns whether a request to the destination would most likely have to open a connection.
    pub fn needs_new_connection(&self, destination: Destination<'_>) -> bool {
        destination.base().is_some_and(|base| !self.pool.has_open_connection(base, address_trust(destination.target)))
    }

    /// Opens one connection to the destination without reserving it. Concurrent callers wait for the same connection.
    pub async fn warm_up(&self, destination: Destination<'_>) {
        if let Some(base) = destination.base() {
            self.pool.warm_up(base, address_trust(destination.target)).await;
        }
    }

    fn reuse_or_checkout(&self, base: &Url, trust: Trust, kept: Option<Checkout>) -> Option<Checkout> {
        let mut kept = kept;
        let is_stale =
            |kept: &mut Checkout| kept.0.as_mut().is_ok_and(|connection| !connection.is_usable_for(base, trust));
        drop(kept.take_if(is_stale));
        kept.or_else(|| self.pool.try_checkout(base, trust).map(Ok).map(Checkout))
    }

    /// Sends a request upstream and waits for the response headers. The request is sent only if `gate` confirms that
    /// its admission is still valid and the target can be called.
    pub(super) async fn execute(
        &self,
        exchange: Exchange<'_>,
        gate: SendGate,
        deadline: Instant,
    ) -> Result<UpstreamResponse, Error> {
        let Exchange { target, base, path, mut headers, body, signer, checkout } = exchange;
        if let Some(signer) = signer {
            signer
                .sign(&Method::POST, &address::join_url(base, path), &mut headers)
                .map_err(|_| Error::UpstreamToken)?;
        }
        let started = Instant::now();
        let until = deadline.min(started + self.first_byte_max);
        let mut request = Request::new(reqwest::Body::wrap(PayloadBody::new(body)));
        *request.method_mut() = Method::POST;
        *request.headers_mut() = headers;
        *request.uri_mut() = address::request_target(base, path).map_err(|cause| {
            // The path can contain a model name that the client chose.
            gate.exclude_failure();
            record_failure(target, &gate, &CallFailure::connect(cause))
        })?;
        let connection = match self.reuse_or_checkout(base, address_trust(target), checkout) {
            Some(checkout) => checkout.0,
            None if gate.has_closed() => return Err(Error::UpstreamUnreachable),
            None => gate.hold_during(Box::pin(self.pool.checkout(base, address_trust(target)))).await,
        };
        let connection = connection.map_err(|failure| record_failure(target, &gate, &failure))?;
        // Nothing may wait between the gate and the first poll of `send`. If the gate is closed, the connection returns
        // to the pool.
        if !gate.try_pass() {
            return Err(Error::UpstreamUnreachable);
        }
        match tokio::time::timeout_at(until, connection.send(request, Some(gate.clone()))).await {
            Ok(Ok(response)) => {
                let is_counted = !gate.lock().is_failure_excluded;
                Ok(record_response(target, response, started, is_counted).await)
            }
            Ok(Err(failure)) => Err(record_failure(target, &gate, &failure)),
            Err(_) => {
                target.supplier.iter().for_each(|supplier| supplier.record_call(None));
                target.failures.record_failure(
                    Cause::Timeout,
                    format!("timed out after {:.0} s", started.elapsed().as_secs_f64()),
                );
                Err(Error::UpstreamTimeout)
            }
        }
    }
}

/// Records an upstream response in the target's health and rate limit state. Returns the response with
/// provider-specific errors normalized, e.g. with Cloudflare's 5xx statuses changed to 502. An error
/// affects the target's failure statistics only if it `is_counted`.
async fn record_response(
    target: &Target,
    mut response: UpstreamResponse,
    started: Instant,
    is_counted: bool,
) -> UpstreamResponse {
    if let Some(supplier) = &target.supplier {
        supplier.record_call(response.status().is_success().then(|| started.elapsed()));
    }
    if let Some(cloud) = &target.cloud {
        response = Box::pin(cloud_request::normalize_response(cloud, response)).await;
    }
    let status = response.status().as_u16();
    match status {
        300.. if !is_counted => {}
        401 | 500.. => target.failures.record_failure(Cause::Status, format!("HTTP status {status}")),
        _ => target.failures.record_success(),
    }
    let mut response = error_normalization::normalize(response, target).await;
    let normalized = if is_cloudflare_error(status) { StatusCode::BAD_GATEWAY } else { response.status() };
    *response.status_mut() = normalized;
    record_rate_limits(target, &response);
    response
}

/// Returns whether the status is Cloudflare's report that the provider behind it did not respond properly.
///
/// 529 is excluded because it is Anthropic's overload status. Source: developers.cloudflare.com, "Cloudflare 5xx
/// errors".
fn is_cloudflare_error(status: u16) -> bool {
    matches!(status, 520..=527 | 530)
}

/// Records a failed upstream request in the target's failure statistics and in the request's `SendGate`, and returns
/// the error for the client. Failures that are not the target's fault do not count against it.
fn record_failure(target: &Target, gate: &SendGate, failure: &CallFailure) -> Error {
    let os_error = |cause: &(dyn std::error::Error + 'static)| cause.downcast_ref::<std::io::Error>()?.raw_os_error();
    let error = match failure.kind {
        FailureKind::Unprocessed(reason) => {
            gate.mark_unprocessed(reason);
            return Error::UpstreamClosed;
        }
        FailureKind::IdleClose | FailureKind::EarlyClose => {
            gate.lock().is_unread = failure.kind == FailureKind::IdleClose;
            return Error::UpstreamClosed;
        }
        // This node is at fault, not the target.
        _ if failure.causes().filter_map(os_error).any(|code| FD_EXHAUSTED_ERRNOS.contains(&code)) => {
            return Error::NoFileDescriptors;
        }
        FailureKind::Connect => Error::UpstreamUnreachable,
        FailureKind::Broken if failure.is_timeout() => Error::UpstreamTimeout,
        FailureKind::Broken => Error::UpstreamInterrupted,
    };
    if failure.is_duplicate {
        gate.exclude_failure();
    }
    target.supplier.iter().for_each(|supplier| supplier.record_call(None));
    target.failures.record_failure(Cause::from_failure(failure), failure.root_cause());
    error
}
