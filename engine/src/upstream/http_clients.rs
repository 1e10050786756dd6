//! Which connection a call takes. Over HTTP/1.1 each call has one of its own. Over HTTP/2 the calls to a host share one, and
//! the host bounds how many may run there; the others would wait on it, out of everybody's sight. So calls behind TLS go over
//! several clients, each with its own connections and with no more calls than a host takes.

use super::Answer;
use super::direct::{self, DirectClient};
use super::gated::GatedBody;
use super::opening::Opening;
use crate::cloud::TokenClient;
use crate::cores;
use crate::routing::CallFailure;
use futures_util::FutureExt;
use futures_util::future::{Either, ready};
use http::HeaderValue;
use http::header::ACCEPT;
use ipnet::IpNet;
use net::SupplierClient;
use net::tls;
use reqwest::{ClientBuilder, Proxy, Url};
use rustls::ClientConfig;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::config::{self, Secret};

/// Calls of one client; hosts take 100 at least. Source: RFC 9113, 6.5.2, which recommends that much.
const CALLS_MAX: usize = 90;

/// Most clients; calls beyond theirs share the last one.
const CLIENTS_MAX: usize = 200;

/// The clients of all upstreams.
#[derive(Debug)]
pub(super) struct HttpClients {
    config: config::Upstream,
    tls: ClientConfig,
    way: ProxyChoice,
    /// For calls without TLS, which are never HTTP/2.
    plain: reqwest::Client,
    /// The same for calls to models: one for each core, and the first for all other threads.
    direct: Vec<DirectClient>,
    /// Whether calls behind TLS go past every proxy, too.
    is_direct: bool,
    shared: Vec<SharedClient>,
    /// For WebSockets behind TLS, which begin as HTTP/1.1.
    of_sockets: OnceLock<reqwest::Client>,
    /// For suppliers of the marketplace, whom strangers name.
    pub(super) to_suppliers: SupplierClient,
}

#[derive(Debug, Default)]
struct SharedClient {
    client: OnceLock<reqwest::Client>,
    direct: OnceLock<DirectClient>,
    calls: Arc<AtomicUsize>,
}

/// A call's place on a connection, until it is dropped.
#[derive(Debug)]
pub(super) struct CallSlot(Arc<AtomicUsize>);

impl Drop for CallSlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl HttpClients {
    pub(super) fn new(config: &config::Upstream, networks: Vec<IpNet>) -> Result<Self, String> {
        let mut tls = tls::config()?;
        let of_core = config::Upstream {
            pool_idle_connections: config.pool_idle_connections.div_ceil(cores::number()),
            ..config.clone()
        };
        let configs = std::iter::once(config).chain(std::iter::repeat_n(&of_core, cores::number()));
        let direct = configs.map(|config| DirectClient::new(config, tls.clone())).collect();
        // The upstream chooses; many calls share a connection where it takes HTTP/2.
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let way = ProxyChoice::of(&config.proxy)?;
        // Servers without TLS are on this machine or in this network.
        let plain = client(config, tls.clone(), &ProxyChoice::Direct)?;
        let shared = std::iter::repeat_with(SharedClient::default).take(CLIENTS_MAX).collect();
        let to_suppliers = SupplierClient::of(builder(config, tls.clone()), networks)?;
        let is_direct = way.is_direct();
        Ok(Self {
            config: config.clone(),
            tls,
            way,
            plain,
            direct,
            is_direct,
            shared,
            of_sockets: OnceLock::new(),
            to_suppliers,
        })
    }

    /// The client for a call, and the call's place, which is to live as long as its answer.
    pub(super) fn take(&self, is_tls: bool) -> (&reqwest::Client, Option<CallSlot>) {
        let Some((shared, slot)) = self.slot(is_tls) else { return (&self.plain, None) };
        // It was made from the same settings before.
        let make = || client(&self.config, self.tls.clone(), &self.way).unwrap_or_else(|_| self.plain.clone());
        (shared.client.get_or_init(make), Some(slot))
    }

    /// The client that opens WebSockets.
    pub(super) fn for_sockets(&self, is_tls: bool) -> &reqwest::Client {
        let make = || {
            let mut tls = self.tls.clone();
            tls.alpn_protocols = vec![b"http/1.1".to_vec()];
            // It was made from the same settings before.
            client(&self.config, tls, &self.way).unwrap_or_else(|_| self.plain.clone())
        };
        if is_tls { self.of_sockets.get_or_init(make) } else { &self.plain }
    }

    /// The client of the clouds' token services.
    pub(super) fn for_tokens(&self) -> TokenClient {
        TokenClient { plain: self.plain.clone(), tls: self.take(true).0.clone() }
    }

    /// As [`Self::take`] for a call to a model, which takes the shortest way.
    pub(super) fn way(&self, is_tls: bool) -> (Way<'_>, Option<CallSlot>) {
        if is_tls && !self.is_direct {
            let (client, slot) = self.take(is_tls);
            return (Way::Around(client), slot);
        }
        let Some((shared, slot)) = self.slot(is_tls) else { return (Way::Direct(&self.direct[cores::here()]), None) };
        let make = || {
            // It says itself which protocols it speaks.
            let mut tls = self.tls.clone();
            tls.alpn_protocols.clear();
            DirectClient::new(&self.config, tls)
        };
        (Way::Direct(shared.direct.get_or_init(make)), Some(slot))
    }

    /// A place on a connection that several calls share; none without TLS.
    fn slot(&self, is_tls: bool) -> Option<(&SharedClient, CallSlot)> {
        let has_room = |shared: &&SharedClient| shared.calls.load(Ordering::Relaxed) < CALLS_MAX;
        let shared = self.shared.iter().find(has_room).or(self.shared.last()).filter(|_| is_tls)?;
        shared.calls.fetch_add(1, Ordering::Relaxed);
        Some((shared, CallSlot(shared.calls.clone())))
    }
}

/// How a call is sent.
pub(super) enum Way<'a> {
    Direct(&'a DirectClient),
    /// Through a proxy, or to a supplier.
    Around(&'a reqwest::Client),
}

impl Way<'_> {
    /// Sends a request to a path behind a base URL. What waits for the answer is small, since every call moves it.
    pub(super) fn send(
        &self,
        (base, path): (&Url, &str),
        mut request: http::Request<GatedBody>,
    ) -> impl Future<Output = Result<Answer, CallFailure>> + Send + use<> {
        request.headers_mut().entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        let http = match self {
            Self::Around(http) => http,
            Self::Direct(client) => {
                *request.uri_mut() = match direct::address(base, path) {
                    Ok(address) => address,
                    Err(cause) => return Either::Right(ready(Err(cause.into())).boxed()),
                };
                return Either::Left(client.send(request).map(|answer| Ok(answer?.map(reqwest::Body::wrap))));
            }
        };
        let (head, body) = request.into_parts();
        let mut request = reqwest::Request::new(head.method, super::address(base, path));
        (*request.headers_mut(), *request.body_mut()) = (head.headers, Some(reqwest::Body::wrap(body)));
        Either::Right(http.execute(request).map(|answer| Ok(answer?.into())).boxed())
    }
}

/// How providers behind TLS are reached.
#[derive(Clone, Debug)]
enum ProxyChoice {
    Direct,
    /// Through the proxy that the environment names, if it does.
    Environment,
    Proxy(Box<Proxy>),
}

/// Variables that name a proxy for calls behind TLS.
const PROXIES: [&str; 4] = ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"];

impl ProxyChoice {
    fn is_direct(&self) -> bool {
        match self {
            Self::Direct => true,
            Self::Environment => !PROXIES.iter().any(|name| std::env::var_os(name).is_some_and(|url| !url.is_empty())),
            Self::Proxy(_) => false,
        }
    }

    fn of(proxy: &Secret) -> Result<Self, String> {
        let url = if proxy.is_empty() { String::new() } else { proxy.reveal().map_err(|cause| cause.to_string())? };
        match url.as_str() {
            "" => Ok(Self::Environment),
            "none" => Ok(Self::Direct),
            // Its password is not shown.
            url => Proxy::all(url)
                .map(|proxy| Self::Proxy(Box::new(proxy)))
                .map_err(|_| "upstream.proxy is no URL of a proxy".to_owned()),
        }
    }
}

fn builder(config: &config::Upstream, tls: ClientConfig) -> ClientBuilder {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .connect_timeout(Duration::from_millis(config.connect_timeout_ms))
        .pool_max_idle_per_host(config.pool_idle_connections)
        .pool_idle_timeout(Duration::from_millis(config.pool_idle_timeout_ms))
        .tcp_nodelay(true)
        .tcp_keepalive(Duration::from_secs(30))
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .referer(false)
        .connector_layer(Opening)
}

fn client(config: &config::Upstream, tls: ClientConfig, way: &ProxyChoice) -> Result<reqwest::Client, String> {
    let builder = builder(config, tls);
    let builder = match way {
        ProxyChoice::Direct => builder.no_proxy(),
        ProxyChoice::Environment => builder,
        ProxyChoice::Proxy(proxy) => builder.proxy((**proxy).clone()),
    };
    builder.build().map_err(|cause| cause.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_connection_has_more_calls_than_a_host_takes() {
        let lines = HttpClients::new(&config::Upstream::default(), Vec::new()).unwrap();
        let calls =
            || lines.shared.iter().map(|shared| shared.calls.load(Ordering::Relaxed)).take(4).collect::<Vec<_>>();
        let mut taken: Vec<Option<CallSlot>> = (0..200).map(|_| lines.take(true).1).collect();
        assert_eq!(calls(), [90, 90, 20, 0]);
        taken.drain(..50);
        taken.push(lines.take(true).1);
        assert_eq!(calls(), [41, 90, 20, 0], "those that ended made room");
        assert!(lines.take(false).1.is_none());
        drop(taken);
        assert_eq!(calls(), [0; 4]);
    }
}
