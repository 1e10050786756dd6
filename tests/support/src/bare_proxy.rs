//! `bare-proxy`: hyper's server connected directly to its client. Benchmarks use it as the baseline for the minimum
//! cost of a Rust proxy.

use anyhow::ensure;
use clap::Parser;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::header::HOST;
use hyper::service::service_fn;
use hyper::{Request, Response, Uri};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::ServerName;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use support::certificates::client_config;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Forward every request to one upstream server.
#[derive(Debug, Parser)]
struct Command {
    /// Address of the upstream server as HOST:PORT, e.g. 127.0.0.1:9999.
    upstream: String,
    /// The file that the listen address is written to.
    #[arg(long)]
    address_file: PathBuf,
    /// Connect to the upstream server with TLS and HTTP/2, and trust the CA certificate in this file.
    #[arg(long)]
    ca_file: Option<PathBuf>,
    /// Use HTTP/1.1 instead of HTTP/2 with TLS.
    #[arg(long, requires = "ca_file")]
    http1: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Command { upstream, address_file, ca_file, http1 } = Command::parse();
    if let Some(ca_file) = ca_file.as_ref().filter(|_| !http1) {
        let sender = connect_http2(&upstream, ca_file).await?;
        let send = move |mut request: Request<Incoming>| {
            request.headers_mut().remove(HOST);
            let response = sender.clone().send_request(request);
            async { Ok(response.await?) }
        };
        return serve(&address_file, format!("https://{upstream}"), send).await;
    }
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let Some(ca_file) = ca_file else {
        return serve_http1(&address_file, format!("http://{upstream}"), connector).await;
    };
    connector.enforce_http(false);
    let tls = HttpsConnectorBuilder::new().with_tls_config(client_config(&ca_file)?).https_only().enable_http1();
    serve_http1(&address_file, format!("https://{upstream}"), tls.wrap_connector(connector)).await
}

/// Forwards each request on a connection from a pool.
async fn serve_http1<C>(address_file: &Path, origin: String, connector: C) -> anyhow::Result<()>
where
    C: Connect + Clone + Send + Sync + 'static,
{
    let client: Client<C, Incoming> = Client::builder(TokioExecutor::new()).build(connector);
    let send = move |request| {
        let response = client.request(request);
        async { Ok(response.await?) }
    };
    serve(address_file, origin, send).await
}

/// Opens the one HTTP/2 connection that carries all requests.
async fn connect_http2(upstream: &str, ca_file: &Path) -> anyhow::Result<http2::SendRequest<Incoming>> {
    let mut config = client_config(ca_file)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    let stream = TcpStream::connect(upstream).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::from(stream.peer_addr()?.ip());
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
    ensure!(stream.get_ref().1.alpn_protocol() == Some(b"h2"), "{upstream} does not support HTTP/2");
    let mut builder = http2::Builder::new(TokioExecutor::new());
    // h2 closes a connection whose unread small frames exceed a budget of half this window. With the default window,
    // that happens as soon as the proxy falls behind on thousands of streams.
    builder.initial_connection_window_size(1 << 30);
    let (sender, driver) = builder.handshake(TokioIo::new(stream)).await?;
    // The sender reports any error of the connection.
    tokio::spawn(driver);
    Ok(sender)
}

async fn serve<S, F>(address_file: &Path, origin: String, send: S) -> anyhow::Result<()>
where
    S: Fn(Request<Incoming>) -> F + Clone + Send + 'static,
    F: Future<Output = anyhow::Result<Response<Incoming>>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    std::fs::write(address_file, listener.local_addr()?.to_string())?;
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let send = send.clone();
        let origin = origin.clone();
        let service = service_fn(move |mut request: Request<Incoming>| {
            let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
            let response = Uri::try_from(format!("{origin}{path}")).map(|uri| {
                *request.uri_mut() = uri;
                send(request)
            });
            async move { response?.await }
        });
        // A client disconnect ends only that client's connection.
        tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}
