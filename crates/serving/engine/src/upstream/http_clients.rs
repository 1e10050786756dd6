//! General HTTP clients for the jobs that do not use the connection pool: opening WebSockets, fetching cloud tokens and
//! calling MCP servers.

use super::proxy::ProxyRules;
use crate::resources::memory::{BodyMemory, ResponseMemory};
use crate::routing::cloud::TokenClient;
use bytes::Bytes;
use dialects::json_limits::Input;
use futures_util::future::BoxFuture;
use ledger::model::KeyId;
use mcp_client::{Cause, MessageMemory};
use rustls::ClientConfig;
use std::time::Duration;

/// The HTTP client for requests that bypass the upstream connection pool: opening WebSockets and fetching cloud tokens.
/// It follows the proxy rules, and uses HTTP/1.1 because a WebSocket cannot be opened over HTTP/2.
#[derive(Clone, Debug)]
pub(super) struct HttpClients(base::OpaqueArc<reqwest::Client>);

impl HttpClients {
    pub(super) fn new(
        config: &gateway_config::Upstream,
        tls: ClientConfig,
        proxies: &ProxyRules,
    ) -> Result<Self, String> {
        builder(config, tls, proxies).build().map(base::OpaqueArc::new).map(Self).map_err(|cause| cause.to_string())
    }

    /// Returns the client that opens WebSockets.
    pub(super) fn for_sockets(&self) -> &reqwest::Client {
        &self.0
    }

    /// Returns the client for the cloud providers' token services. It uses a proxy only for HTTPS requests, so the
    /// plain HTTP metadata services are reached directly.
    pub(super) fn for_tokens(&self) -> TokenClient {
        TokenClient { plain: (*self.0).clone(), tls: (*self.0).clone() }
    }
}

/// Creates the client for MCP servers.
pub(super) fn mcp_client(
    config: &gateway_config::Upstream,
    tls: ClientConfig,
    proxies: ProxyRules,
    budget: BodyMemory,
) -> Result<mcp_client::Client, String> {
    let message_bytes_max = config.max_response_bytes;
    let config = config.clone();
    let new_memory = move |key| Box::new(budget.for_response(KeyId(key))) as Box<dyn MessageMemory>;
    mcp_client::Client::new(move || builder(&config, tls.clone(), &proxies), message_bytes_max, new_memory)
        .map_err(|cause| cause.to_string())
}

impl MessageMemory for ResponseMemory {
    fn reserve_buffer(&mut self, bytes: usize) -> BoxFuture<'_, Result<(), Cause>> {
        Box::pin(async move { self.resize(bytes, None).await.map_err(|cause| Cause::Unprocessed(cause.to_string())) })
    }

    fn reserve_message<'a>(&'a mut self, message: &'a Bytes) -> BoxFuture<'a, Result<(), Cause>> {
        Box::pin(async move {
            self.reserve_for_parsing(Input::Response, message, None)
                .await
                .map_err(|cause| Cause::Unprocessed(cause.to_string()))
        })
    }
}

fn builder(config: &gateway_config::Upstream, mut tls: ClientConfig, proxies: &ProxyRules) -> reqwest::ClientBuilder {
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .connect_timeout(Duration::from_millis(config.connect_timeout_ms))
        .pool_max_idle_per_host(config.pool_idle_connections)
        .pool_idle_timeout(Duration::from_millis(config.pool_idle_timeout_ms))
        .tcp_nodelay(true)
        .tcp_keepalive(Duration::from_secs(30))
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .referer(false);
    proxies.apply(builder)
}
