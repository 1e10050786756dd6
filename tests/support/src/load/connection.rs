//! Sends one request at a time on an HTTP/1.1 connection, and checks that the response is complete.

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use memchr::memmem::{self, Finder};
use rustls::ClientConfig;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The text in a request body that is replaced with the request's number.
const MARKER: &[u8; 12] = b"@@@@@@@@@@@@";

/// The text of each token that the scripted upstream generates.
const TOKEN: &[u8] = b"word";

/// The last event of a complete stream.
const DONE: &[u8] = b"[DONE]";

/// The requests of a run.
pub(crate) struct Workload {
    address: SocketAddr,
    tls: Option<TlsConnector>,
    host: HeaderValue,
    body: Bytes,
    markers: Vec<usize>,
    credentials: Vec<HeaderValue>,
    next_number: AtomicU64,
    pub(crate) output_tokens: u64,
    is_stream: bool,
    token_finder: Finder<'static>,
}

impl Workload {
    pub(crate) fn new(
        address: SocketAddr,
        tls: Option<ClientConfig>,
        body: String,
        keys: &str,
        first_number: u64,
    ) -> anyhow::Result<Self> {
        let parsed: serde_json::Value = serde_json::from_str(&body).context("the request body is not valid JSON")?;
        let credentials = keys.lines().map(|key| HeaderValue::try_from(format!("Bearer {key}")));
        let credentials: Vec<HeaderValue> = credentials.collect::<Result<_, _>>()?;
        ensure!(!credentials.is_empty(), "the key file is empty");
        Ok(Self {
            address,
            tls: tls.map(|config| Arc::new(config).into()),
            host: HeaderValue::try_from(address.to_string())?,
            markers: memmem::find_iter(body.as_bytes(), MARKER).collect(),
            body: body.into(),
            credentials,
            next_number: AtomicU64::new(first_number),
            output_tokens: parsed["max_tokens"].as_u64().context("the request body must set max_tokens")?,
            is_stream: parsed["stream"] == true,
            token_finder: Finder::new(TOKEN),
        })
    }

    fn next_request(&self) -> anyhow::Result<Request<Full<Bytes>>> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let mut body = self.body.clone();
        if !self.markers.is_empty() {
            let digits = format!("{:012}", number % 1_000_000_000_000);
            let mut copy = body.to_vec();
            for &at in &self.markers {
                copy[at..at + MARKER.len()].copy_from_slice(digits.as_bytes());
            }
            body = copy.into();
        }
        let request = Request::post("/v1/chat/completions")
            .header(HOST, &self.host)
            .header(AUTHORIZATION, &self.credentials[(number % self.credentials.len() as u64) as usize])
            .header(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Ok(request.body(Full::new(body))?)
    }

    async fn connect(&self) -> anyhow::Result<SendRequest<Full<Bytes>>> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        match &self.tls {
            Some(tls) => start_http1(tls.connect(self.address.ip().into(), stream).await?).await,
            None => start_http1(stream).await,
        }
    }
}

async fn start_http1(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> anyhow::Result<SendRequest<Full<Bytes>>> {
    let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
    // The sender reports any error of the connection.
    tokio::spawn(driver);
    Ok(sender)
}

/// A connection to the gateway, which is opened again if the gateway closes it.
pub(crate) struct Connection {
    workload: Arc<Workload>,
    sender: SendRequest<Full<Bytes>>,
}

impl Connection {
    pub(crate) async fn open(workload: Arc<Workload>) -> anyhow::Result<Self> {
        Ok(Self { sender: workload.connect().await?, workload })
    }

    /// Sends the next request and reads its response. Calls `on_tokens` with the number of tokens in each part of the
    /// body as it arrives.
    pub(crate) async fn call(&mut self, mut on_tokens: impl FnMut(u64)) -> anyhow::Result<()> {
        let workload = &self.workload;
        if self.sender.ready().await.is_err() {
            self.sender = workload.connect().await?;
        }
        let (head, mut body) = self.sender.send_request(workload.next_request()?).await?.into_parts();
        if head.status != StatusCode::OK {
            let text = body.collect().await?.to_bytes();
            bail!("HTTP {}: {}", head.status.as_u16(), String::from_utf8_lossy(&text[..text.len().min(200)]));
        }
        let mut tokens = 0;
        let mut is_done = !workload.is_stream;
        // The end of the previous part stays in the buffer, because a part can end anywhere.
        let mut buffer = Vec::new();
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame?.into_data() else { continue };
            let unread = buffer.len().saturating_sub(TOKEN.len() - 1);
            buffer.extend_from_slice(&data);
            let found = workload.token_finder.find_iter(&buffer[unread..]).count() as u64;
            tokens += found;
            on_tokens(found);
            is_done = is_done || (tokens >= workload.output_tokens && memmem::find(&buffer, DONE).is_some());
            buffer.drain(..buffer.len().saturating_sub(DONE.len() - 1));
        }
        ensure!(tokens == workload.output_tokens, "the response has {tokens} of {} tokens", workload.output_tokens);
        ensure!(is_done, "the stream ended without [DONE]");
        Ok(())
    }
}
