//! Sends requests to upstream providers. The caller supplies the encoded body and the headers.

mod address;
pub mod attempts;
mod batch_service;
mod bedrock;
mod cloud_request;
mod error_normalization;
mod event_stream;
mod exchange;
mod headers;
pub mod health_check;
mod http_clients;
mod key_check;
mod loopback;
mod model_check;
mod model_discovery;
mod model_reports;
mod payload;
mod pool;
mod proxy;
mod s3_bucket;
mod secret_masking;
pub mod send_gate;
mod side_requests;
mod socket;

pub use batch_service::BatchServiceError;
pub use cloud_request::CloudResponseMarker;
pub use error_normalization::{ErrorClass, RequestErrorBody};
pub use event_stream::as_one_event;
pub use exchange::{Checkout, Destination};
pub use headers::{WithheldHeaders, for_target, forwardable_headers, headers_for_client, provider_request_id};
pub use key_check::KeyCheckResult;
pub use loopback::{SimulatedRequest, Simulation, Simulator};
pub use model_check::{CheckOutcome, CheckStatus, FullCheck, ModelCheckResult, SpendingCap};
pub use model_discovery::DiscoveryError;
pub use payload::{Files, Payload};
pub use s3_bucket::{Bucket, BucketConfigError, BucketError, ObjectBody};
pub use socket::{ProviderSocket, take_socket};

use crate::admission::Admission;
use crate::error::Error;
use crate::resources::memory::BodyMemory;
use crate::routing::credential::Credential;
use crate::routing::destinations::AllowedDestination;
use crate::routing::replicas::Replica;
use crate::routing::{Pool, Target, TargetLocation, pacing};
use address::join_url;
use exchange::Exchange;
use gateway_config::Dialect;
use http::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue};
use http::{Response, StatusCode};
use http_clients::HttpClients;
use ipnet::IpNet;
use ledger::entry::ProviderReport;
use pool::ConnectionPool;
use proxy::ProxyRules;
use send_gate::{GateStatus, SendGate};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// An upstream response whose body has not been read yet.
pub type UpstreamResponse = Response<reqwest::Body>;

/// The client for all upstreams. Clones share its connections.
#[derive(Clone, Debug)]
pub struct Client {
    pool: base::OpaqueArc<ConnectionPool>,
    http_clients: HttpClients,
    /// The client for MCP servers.
    pub mcp: mcp_client::Client,
    /// The job runner on which the access tokens of cloud identities are renewed.
    jobs: jobs::Jobs,
    /// The source of the built-in upstream's responses in demo mode. It is set once at startup.
    pub simulator: Arc<OnceLock<Simulator>>,
    pub first_byte_max: Duration,
    pub idle_max: Duration,
    pub ping_after: Duration,
    pub response_bytes_max: usize,
    pub event_bytes_max: usize,
    pub cancel_grace: Duration,
}

impl Client {
    /// Creates the client. `networks` lists the private networks in which marketplace suppliers are allowed.
    pub(crate) fn new(
        config: &gateway_config::Upstream,
        networks: Vec<IpNet>,
        jobs: jobs::Jobs,
        budget: BodyMemory,
    ) -> Result<Self, String> {
        let millis = Duration::from_millis;
        let tls = net::tls::config().map_err(|error| error.to_string())?;
        let proxies = ProxyRules::from_config(&config.proxy)?;
        Ok(Self {
            http_clients: HttpClients::new(config, tls.clone(), &proxies)?,
            mcp: http_clients::mcp_client(config, tls.clone(), proxies.clone(), budget)?,
            pool: base::OpaqueArc::new(ConnectionPool::new(config, tls, proxies, networks, jobs.clone())),
            jobs,
            simulator: Arc::default(),
            first_byte_max: millis(config.first_byte_timeout_ms),
            idle_max: millis(config.idle_timeout_ms),
            ping_after: millis(config.ping_interval_ms),
            response_bytes_max: config.max_response_bytes,
            event_bytes_max: config.max_event_bytes,
            cancel_grace: millis(config.cancel_grace_ms),
        })
    }

    /// Sends a request to `path` at the upstream and waits for the response headers. The request is sent only if `gate`
    /// confirms that its admission is still valid and the target can be called. `headers` must come from
    /// [`for_target`].
    ///
    /// Dropping the future cancels the request. If the provider rejects a new API key, the previous key is tried
    /// immediately.
    ///
    /// # Errors
    ///
    /// - Returns [`Error::UpstreamUnreachable`] if no connection can be opened.
    /// - Returns [`Error::UpstreamInterrupted`] if the connection breaks.
    /// - Returns [`Error::UpstreamClosed`] if the upstream closed the connection as the request was sent.
    /// - Returns [`Error::UpstreamTimeout`] if no response arrives in time.
    pub fn send<'a>(
        &'a self,
        (target, replica, checkout): (AllowedDestination<&'a Target>, Option<&'a Replica>, Option<Checkout>),
        path: &'a str,
        headers: HeaderMap,
        body: Payload,
        gate: SendGate,
        deadline: Instant,
    ) -> impl Future<Output = Result<UpstreamResponse, Error>> {
        self.send_to((Destination { target: target.get(), replica }, checkout), path, headers, body, gate, deadline)
    }

    /// Sends a request like [`Self::send`]. Health checks call this directly, because they contain no caller's data.
    async fn send_to(
        &self,
        (destination, checkout): (Destination<'_>, Option<Checkout>),
        path: &str,
        headers: HeaderMap,
        body: Payload,
        gate: SendGate,
        deadline: Instant,
    ) -> Result<UpstreamResponse, Error> {
        let target = destination.target;
        let (base, credentials) = match (destination.base(), &target.address) {
            (Some(base), TargetLocation::Http { credentials, .. }) => (base, credentials),
            (_, TargetLocation::Loopback) if gate.try_pass() => {
                return Ok(match self.simulator.get() {
                    Some(simulator) => Box::pin(loopback::simulate(body.to_bytes(), *simulator)).await,
                    None => loopback::respond(&body.to_bytes()),
                });
            }
            _ => return Err(Error::UpstreamUnreachable),
        };
        if let Some(cloud) = &target.cloud {
            let request = cloud_request::CloudRequest { target, cloud, base, path, headers, body };
            if cloud.is_converse {
                return Box::pin(self.send_to_bedrock(request, checkout, gate, deadline)).await;
            }
            return Box::pin(self.send_to_cloud(request, checkout, gate, deadline)).await;
        }
        let exchange = |credential: Option<&Credential>, mut headers: HeaderMap, body: Payload, checkout| {
            if let Some(credential) = credential {
                credential.add_header(&mut headers);
            }
            add_required_headers(target.dialect, &mut headers);
            Exchange { target, base, path, headers, body, signer: None, checkout }
        };
        let (sent, second) = credentials.primary_and_fallback();
        let spare = second.map(|second| Box::new((second, headers.clone(), body.clone(), gate.clone())));
        let response = self.execute(exchange(sent.as_ref(), headers, body, checkout), gate, deadline).await?;
        let Some(spare) = spare.filter(|_| response.status() == StatusCode::UNAUTHORIZED) else {
            return Ok(secret_masking::mask_credential(response, sent.as_ref(), base));
        };
        // This frees the connection for the second request.
        drop(response);
        let again = async move {
            let (sent, headers, body, gate) = *spare;
            let again = self.execute(exchange(Some(&sent), headers, body, None), gate.clone(), deadline).await;
            credentials.record_fallback(&target.name, &sent, gate.lock().status == GateStatus::Expired);
            Ok(secret_masking::mask_credential(again?, Some(&sent), base))
        };
        Box::pin(again).await
    }
}

/// Returns whether a response reports a lack of funds. Its 429 status and its limits then say nothing about the rate.
fn is_unfunded(response: &UpstreamResponse) -> bool {
    response.extensions().get::<ErrorClass>().is_some_and(|error| error.class.is_unfunded())
}

/// Updates the target's rate limit state with the limits that a response reports.
fn record_rate_limits(target: &Target, response: &UpstreamResponse) {
    if !is_unfunded(response) {
        let status = response.status().as_u16();
        target.pacer.record_response(status, response.headers(), Instant::now(), base::clock::wall_us());
    }
}

/// Sends the rate limits in a provider's response headers to the replicated ledger, so that all nodes respect them.
/// Does nothing if the provider has never reported limits or the account is out of credit.
pub async fn record_provider_limits(
    admission: &Admission,
    pool: &Pool,
    target: &Target,
    outcome: &Result<UpstreamResponse, Error>,
) {
    let response =
        outcome.as_ref().ok().filter(|response| target.pacer.has_reported_limits() && !is_unfunded(response));
    let Some(response) = response else { return };
    let status = response.status().as_u16();
    let report = pacing::provider_report(status, response.headers(), target.pacer.windows, base::clock::wall_us());
    if report != ProviderReport::default() {
        Box::pin(admission.report_provider(&target.provider_pool, pool.request_max, report)).await;
    }
}

/// Adds the headers that a provider requires, unless the client sent them, and disables compression.
///
/// Responses are parsed as they are relayed, and a request without `Accept-Encoding` would accept any encoding (RFC
/// 9110, 12.5.3).
fn add_required_headers(dialect: Dialect, headers: &mut HeaderMap) {
    headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    if let Some((name, value)) = dialect.family().vendor().required_header {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}
