//! The way to providers without a proxy: hyper's pooled client, with nothing around it. Every request takes it, and what a general client does
//! for each (an address read twice, redirects, retries) cost a tenth of its processor time.

use super::gated::GatedBody;
use super::opening::{Opener, Opening};
use http::Uri;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use reqwest::Url;
use rustls::ClientConfig;
use std::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use store::config;
use tokio::net::TcpStream;
use tower::{Layer, Service, ServiceExt};

/// The client. Clones share its connections.
#[derive(Clone, Debug)]
pub(super) struct DirectClient(Client<Opener<Connector>, Box<GatedBody>>);

impl DirectClient {
    /// `tls` names no protocols yet.
    pub(super) fn new(config: &config::Upstream, tls: ClientConfig) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(Duration::from_secs(30)));
        tcp.set_keepalive_interval(Some(Duration::from_secs(15)));
        tcp.set_keepalive_retries(Some(3));
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(Some(Duration::from_secs(30)));
        let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        let https = https.enable_http1().enable_http2().wrap_connector(tcp);
        let within = Duration::from_millis(config.connect_timeout_ms);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(Duration::from_millis(config.pool_idle_timeout_ms))
            .pool_max_idle_per_host(config.pool_idle_connections)
            .build(Opening.layer(Connector(https, within)));
        Self(client)
    }

    pub(super) fn send(&self, request: http::Request<GatedBody>) -> ResponseFuture {
        // Each connection has room for 32 requests.
        self.0.request(request.map(Box::new))
    }
}

/// Opens connections, each within the time that one may take.
#[derive(Clone, Debug)]
struct Connector(HttpsConnector<HttpConnector>, Duration);

type Cause = Box<dyn Error + Send + Sync>;
type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = Cause;
    type Future = Pin<Box<dyn Future<Output = Result<Stream, Cause>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Cause>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let (https, within) = (self.0.clone(), self.1);
        Box::pin(async move {
            let late = |_| std::io::Error::from(std::io::ErrorKind::TimedOut);
            tokio::time::timeout(within, https.oneshot(to)).await.map_err(late)?
        })
    }
}

/// The address of a path behind a base URL. One with letters that need care is written as browsers do.
pub(super) fn address(base: &Url, path: &str) -> Result<Uri, http::uri::InvalidUri> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/:-_~.?=&%".contains(&byte);
    if base.query().is_some() || !path.bytes().all(is_plain) || path.contains("/.") {
        return super::address(base, path).as_str().parse();
    }
    Uri::try_from([base.as_str().trim_end_matches('/'), path].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_the_same_on_both_ways() {
        for base in ["http://a:1", "http://a:1/", "https://a/v1/", "https://a/v1?k=2", "https://bücher.example/v1"] {
            let base = Url::parse(base).unwrap();
            for path in ["/chat/completions", "/models/x%2Fy:stream?alt=sse", "/models/a b/../ü", "/x?a=b c"] {
                assert_eq!(address(&base, path).unwrap().to_string(), super::super::address(&base, path).as_str());
            }
        }
    }
}
