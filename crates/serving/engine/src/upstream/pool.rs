//! The pool of upstream connections.
//!
//! Three rules keep network latency from causing failures:
//!
//! 1. A connection is opened by its own task, limited only by `upstream.connect_timeout_ms`. A request that stops
//!    waiting never cancels it.
//! 2. A request checks a [`Connection`] out before it sends anything. Dropping an unused connection returns it to the
//!    pool intact.
//! 3. A checked-out connection can send immediately. Requests never queue behind an HTTP/2 stream limit.

mod dialer;
mod happy_eyeballs;
mod http1;
mod http2;
mod origin;

use super::UpstreamResponse;
use super::proxy::ProxyRules;
use crate::routing::CallFailure;
use crate::upstream::send_gate::SendGate;
use dialer::{Dialer, Endpoint};
use http::header::ACCEPT;
use http::{HeaderValue, Request};
use ipnet::IpNet;
use jobs::{Job, Jobs, Reporter};
use origin::{Origin, Transport};
use parking_lot::RwLock;
use reqwest::Url;
use rustls::ClientConfig;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The interval between checks for expired idle connections. The check involves no network traffic, so the interval
/// need not allow for latency.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// Whether an upstream address came from the operator or from a marketplace supplier. Supplier addresses are untrusted,
/// so connections to them are restricted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    /// The address was configured by an operator.
    Configured,
    /// The address was published by a marketplace supplier. No proxy is used, and private addresses are rejected unless
    /// the operator allows that network.
    Supplier,
}

/// The per-origin connection pools, keyed by URL scheme and authority. There is one map for each [`Trust`] variant.
type Origins = [RwLock<HashMap<Box<str>, Arc<Origin>>>; 2];

/// The pool of reusable HTTP connections to all upstreams.
pub(super) struct ConnectionPool {
    origins: Arc<Origins>,
    dialer: Arc<Dialer>,
    idle_max: usize,
    idle_timeout: Duration,
    jobs: Jobs,
}

impl ConnectionPool {
    pub(super) fn new(
        config: &gateway_config::Upstream,
        tls: ClientConfig,
        proxies: ProxyRules,
        supplier_networks: Vec<IpNet>,
        jobs: Jobs,
    ) -> Self {
        let connect_timeout = Duration::from_millis(config.connect_timeout_ms);
        Self {
            origins: Arc::default(),
            dialer: Arc::new(Dialer::new(tls, proxies, supplier_networks, connect_timeout)),
            idle_max: config.pool_idle_connections,
            idle_timeout: Duration::from_millis(config.pool_idle_timeout_ms),
            jobs,
        }
    }

    /// Returns a connection to the origin of `url` if one is free right now.
    pub(super) fn try_checkout(&self, url: &Url, trust: Trust) -> Option<Connection> {
        let origins = self.origins[trust as usize].read();
        origins.get(origin_of(url))?.try_checkout()
    }

    /// Waits for a connection to the origin of `url`: a new one, or one that another request releases first.
    pub(super) async fn checkout(&self, url: &Url, trust: Trust) -> Result<Connection, CallFailure> {
        match self.try_checkout(url, trust) {
            Some(connection) => Ok(connection),
            None => self.origin(url, trust)?.checkout().await,
        }
    }

    /// Returns whether the origin of `url` has an idle or shared connection.
    pub(super) fn has_open_connection(&self, url: &Url, trust: Trust) -> bool {
        let origins = self.origins[trust as usize].read();
        origins.get(origin_of(url)).is_some_and(|origin| origin.has_open_connection())
    }

    /// Opens a connection to the origin of `url` in advance and leaves it in the pool. Errors are ignored here, because
    /// the request that needs the connection will report them.
    pub(super) async fn warm_up(&self, url: &Url, trust: Trust) {
        if let Ok(origin) = self.origin(url, trust) {
            origin.warm_up().await;
        }
    }

    fn origin(&self, url: &Url, trust: Trust) -> Result<Arc<Origin>, CallFailure> {
        let mut origins = self.origins[trust as usize].write();
        if let Some(origin) = origins.get(origin_of(url)) {
            return Ok(origin.clone());
        }
        let endpoint = Endpoint::new(url, trust).map_err(CallFailure::connect)?;
        let origin = Arc::new(Origin::new(endpoint, self.dialer.clone(), self.idle_max, self.idle_timeout));
        origins.insert(origin_of(url).into(), origin.clone());
        let state = (Arc::downgrade(&self.origins), origin.clone());
        self.jobs.supervise(Job::new("idle-connections"), state, |(origins, origin), reporter| {
            Box::pin(sweep(origins, origin, reporter))
        });
        Ok(origin)
    }
}

impl fmt::Debug for ConnectionPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionPool").finish_non_exhaustive()
    }
}

/// Runs the background loop that periodically closes the expired idle connections to one origin (scheme, host and
/// port). Once the origin is unused, removes it from the pool and returns.
async fn sweep(origins: &Weak<Origins>, origin: &Arc<Origin>, reporter: &Reporter) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(origins) = origins.upgrade() else { return };
        let endpoint = origin.endpoint();
        let is_unused = origin.close_expired();
        reporter.success();
        if !is_unused {
            continue;
        }
        let mut origins = origins[endpoint.trust as usize].write();
        // Only the map and this task refer to the origin, and the lock prevents any new reference.
        if Arc::strong_count(origin) == 2 && origin.close_expired() {
            origins.remove(&endpoint.origin);
            return;
        }
    }
}

/// Returns the scheme and authority of a URL, without allocating.
fn origin_of(url: &Url) -> &str {
    let text = url.as_str();
    let authority_at = url.scheme().len() + "://".len();
    let path_at = text.get(authority_at..).and_then(|rest| rest.find('/'));
    path_at.map_or(text, |path_at| &text[..authority_at + path_at])
}

/// An HTTP/1.1 connection, or one stream of an HTTP/2 connection, reserved for one request.
pub(super) struct Connection {
    origin: Arc<Origin>,
    /// The underlying transport. It is always `Some` until `drop` takes it.
    transport: Option<Transport>,
}

impl Connection {
    /// Returns whether the connection leads to the origin of `url` and is still open.
    pub(super) fn is_usable_for(&mut self, url: &Url, trust: Trust) -> bool {
        let endpoint = self.origin.endpoint();
        endpoint.trust == trust
            && *endpoint.origin == *origin_of(url)
            && self.transport.as_mut().is_some_and(Transport::is_usable)
    }

    /// Sends a request on this connection and waits for the response headers. The request's URI must consist of only a
    /// path and query. The connection stays reserved until the response body ends.
    ///
    /// The request is handed to the connection when the future is first polled, so the caller must check the request's
    /// admission right before that. `gate` is only used to mark a duplicate failure, when one broken connection fails
    /// the response bodies of several requests.
    pub(super) async fn send(
        self,
        mut request: Request<reqwest::Body>,
        gate: Option<SendGate>,
    ) -> Result<UpstreamResponse, CallFailure> {
        request.headers_mut().entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        match &self.transport {
            Some(Transport::Http2(shared)) => http2::send(shared.clone(), self, request, gate).await,
            _ => http1::send(self, request).await,
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(transport) = self.transport.take() {
            self.origin.release(transport);
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("host", &self.origin.endpoint().host).finish_non_exhaustive()
    }
}

/// Calls `poll` once, and returns its value or `None` if it is pending. Tokio's cooperative scheduling budget is
/// bypassed, so that it cannot make a ready value appear pending.
fn poll_now<T>(poll: impl FnMut(&mut std::task::Context<'_>) -> std::task::Poll<T>) -> Option<T> {
    futures_util::FutureExt::now_or_never(tokio::task::unconstrained(std::future::poll_fn(poll)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_of_one_host_and_port_share_an_origin() {
        for (url, origin) in [
            ("http://a:1", "http://a:1"),
            ("https://a:443/v1/?k=/x", "https://a"),
            ("https://[::1]:8443/v1", "https://[::1]:8443"),
        ] {
            assert_eq!(origin_of(&Url::parse(url).unwrap()), origin);
        }
    }
}
