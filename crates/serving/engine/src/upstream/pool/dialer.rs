//! Opens one upstream connection: DNS, TCP, the proxy tunnel, TLS and the HTTP handshake, all within the connect
//! timeout.

use super::http1::Http1;
use super::http2::Http2;
use super::origin::Transport;
use super::{Trust, happy_eyeballs, origin_of};
use crate::upstream::proxy::ProxyRules;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use http::uri::{Authority, Scheme};
use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use ipnet::IpNet;
use reqwest::Url;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tower::ServiceExt;

/// A byte stream to a server.
pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// The address of an origin (scheme, host and port), stored in the different forms that are needed to connect to it and
/// to send requests.
pub(super) struct Endpoint {
    /// The URL's scheme and authority, e.g. `https://api.openai.com`. The connection pool uses this string as its key.
    pub(super) origin: Box<str>,
    pub(super) trust: Trust,
    pub(super) is_tls: bool,
    pub(super) host: Box<str>,
    pub(super) authority: Authority,
    pub(super) host_header: HeaderValue,
    port: u16,
}

impl Endpoint {
    pub(super) fn new(url: &Url, trust: Trust) -> io::Result<Self> {
        let invalid = || io::Error::other("the URL must start with http:// or https:// and have a valid host");
        let host = url.host_str().filter(|_| matches!(url.scheme(), "http" | "https")).ok_or_else(invalid)?;
        let authority = url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        Ok(Self {
            origin: origin_of(url).into(),
            trust,
            is_tls: url.scheme() == "https",
            host: without_brackets(host).into(),
            authority: authority.parse().map_err(|_| invalid())?,
            host_header: authority.parse().map_err(|_| invalid())?,
            port: url.port_or_known_default().ok_or_else(invalid)?,
        })
    }
}

/// Removes the brackets around an IPv6 address.
fn without_brackets(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Opens new upstream connections, using the configured TLS settings, proxy rules and connect timeout.
pub(super) struct Dialer {
    tls: TlsConnector,
    /// The TLS connector for proxies. It offers only HTTP/1.1, which the CONNECT request uses.
    proxy_tls: TlsConnector,
    proxies: ProxyRules,
    supplier_networks: Vec<IpNet>,
    timeout: Duration,
}

impl Dialer {
    pub(super) fn new(
        tls: ClientConfig,
        proxies: ProxyRules,
        supplier_networks: Vec<IpNet>,
        timeout: Duration,
    ) -> Self {
        let offering = |protocols: &[&[u8]]| {
            let mut tls = tls.clone();
            tls.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            TlsConnector::from(Arc::new(tls))
        };
        let proxy_tls = offering(&[b"http/1.1"]);
        Self { tls: offering(&[b"h2", b"http/1.1"]), proxy_tls, proxies, supplier_networks, timeout }
    }

    /// Opens a connection that is ready for a request. Also returns the duration of a handshake, which is at least one
    /// round trip to the server.
    pub(super) async fn open(&self, endpoint: &Endpoint) -> io::Result<(Transport, Duration)> {
        tokio::time::timeout(self.timeout, self.handshake(endpoint)).await.unwrap_or_else(|_| {
            let message =
                format!("connection timed out after {} ms (upstream.connect_timeout_ms)", self.timeout.as_millis());
            Err(io::Error::new(io::ErrorKind::TimedOut, message))
        })
    }

    async fn handshake(&self, endpoint: &Endpoint) -> io::Result<(Transport, Duration)> {
        let started = Instant::now();
        let socket = self.connect_socket(endpoint).await?;
        let tcp_time = started.elapsed();
        if !endpoint.is_tls {
            return Ok((Transport::Http1(Http1::handshake(socket).await?), tcp_time));
        }
        let socket = self.tls.connect(server_name(&endpoint.host)?, socket).await?;
        // Unlike the TCP handshake, the TLS handshake reaches the server through any proxy.
        let tls_time = started.elapsed() - tcp_time;
        let transport = match socket.get_ref().1.alpn_protocol() {
            Some(b"h2") => Transport::Http2(Http2::handshake(Box::new(socket)).await?),
            _ => Transport::Http1(Http1::handshake(Box::new(socket)).await?),
        };
        Ok((transport, tls_time))
    }

    /// Connects to the endpoint directly or through its proxy.
    async fn connect_socket(&self, endpoint: &Endpoint) -> io::Result<Box<dyn Socket>> {
        if endpoint.is_tls && endpoint.trust == Trust::Configured {
            let uri = Uri::builder().scheme(Scheme::HTTPS).authority(endpoint.authority.clone()).path_and_query("/");
            let uri = uri.build().map_err(io::Error::other)?;
            if let Some(proxy) = self.proxies.proxy_for(&uri) {
                return self.connect_via_proxy(&proxy, uri).await;
            }
        }
        Ok(Box::new(self.connect_tcp(&endpoint.host, endpoint.port, endpoint.trust).await?))
    }

    async fn connect_via_proxy(&self, proxy: &Intercept, destination: Uri) -> io::Result<Box<dyn Socket>> {
        let host = without_brackets(proxy.uri().host().unwrap_or_default());
        let port = |default| proxy.uri().port_u16().unwrap_or(default);
        let socket: Box<dyn Socket> = match proxy.uri().scheme_str() {
            Some("http") => Box::new(self.connect_tcp(host, port(80), Trust::Configured).await?),
            Some("https") => {
                let tcp = self.connect_tcp(host, port(443), Trust::Configured).await?;
                Box::new(self.proxy_tls.connect(server_name(host)?, tcp).await?)
            }
            _ => return Err(io::Error::other("SOCKS proxies are not supported; use an http:// or https:// proxy")),
        };
        request_tunnel(socket, proxy, destination).await
    }

    async fn connect_tcp(&self, host: &str, port: u16, trust: Trust) -> io::Result<TcpStream> {
        let addresses = match trust {
            Trust::Configured => tokio::net::lookup_host((host, port)).await?.collect(),
            Trust::Supplier => net::resolve_supplier(host, port, &self.supplier_networks).await?,
        };
        let stream = happy_eyeballs::connect(addresses, self.timeout).await?;
        stream.set_nodelay(true)?;
        // HTTP/1.1 has no PING, so only the kernel can notice a dead connection.
        let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(15));
        let socket = SockRef::from(&stream);
        let _ = socket.set_tcp_keepalive(&keepalive.with_retries(3));
        #[cfg(target_os = "linux")]
        let _ = socket.set_tcp_user_timeout(Some(Duration::from_secs(30)));
        Ok(stream)
    }
}

/// Sends an HTTP CONNECT request on `socket`, an open connection to the proxy, and returns the resulting tunnel to
/// `destination`.
fn request_tunnel(
    socket: Box<dyn Socket>,
    proxy: &Intercept,
    destination: Uri,
) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
    let mut socket = Some(TokioIo::new(socket));
    let connected = tower::service_fn(move |_: Uri| {
        std::future::ready(socket.take().ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
    });
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connected);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    tunnel.oneshot(destination).map_ok(TokioIo::into_inner).map_err(io::Error::other).boxed()
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.to_owned()).map_err(io::Error::other)
}
