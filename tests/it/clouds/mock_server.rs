//! A loopback server that mocks all three clouds, and a gateway that cannot reach any other server.
//!
//! Every cloud address points to the mock, which is also the proxy for all TLS traffic. A test fails if the mock
//! receives a request that no real cloud would receive.

use super::{model_services, token_services};
use crate::rig::app;
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use support::TestApp;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// A request that the mock server received.
#[derive(Clone, Debug)]
pub(super) struct ReceivedRequest {
    pub(super) method: String,
    /// The request path, including the query string.
    pub(super) path: String,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: String,
}

impl ReceivedRequest {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    /// Returns a field of the request's query string or form body.
    pub(super) fn field(&self, name: &str) -> String {
        let fields = self.path.split_once('?').map_or(&*self.body, |(_, query)| query).split('&');
        let value = fields.filter_map(|field| field.split_once('=')).find(|(known, _)| *known == name);
        percent_encoding::percent_decode_str(value.map_or("", |(_, value)| value)).decode_utf8_lossy().into_owned()
    }
}

/// A response: status, headers and body.
#[derive(Clone, Debug)]
pub(super) struct MockResponse(pub(super) u16, pub(super) Vec<(&'static str, String)>, pub(super) Vec<u8>);

impl MockResponse {
    pub(super) fn new(status: u16, body: impl ToString) -> Self {
        Self(status, vec![("content-type", "application/json".to_owned())], body.to_string().into_bytes())
    }

    pub(super) fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.1.retain(|(known, _)| *known != name);
        self.1.push((name, value.to_owned()));
        self
    }
}

/// A token that the mock server issued.
#[derive(Clone, Debug)]
pub(super) struct IssuedToken {
    /// The method by which the token was obtained, e.g. `metadata` or `metadata>role`.
    pub(super) auth_method: String,
    pub(super) audience: String,
    pub(super) expires_us: u64,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The lifetime of issued tokens, in seconds.
    pub(super) token_lifetime_s: u64,
    /// Whether every token request is rejected.
    pub(super) rejects_token_requests: bool,
    /// The identity token that the platform currently provides to a pod.
    pub(super) pod_token: String,
    /// The DER-encoded public key that verifies signatures by stored keys.
    pub(super) public_key: Vec<u8>,
    /// The issued tokens, indexed by token value. AWS credentials are indexed by session token.
    pub(super) issued: BTreeMap<String, IssuedToken>,
    /// The requests that models accepted, each with the method by which its token was obtained.
    pub(super) served: Vec<(String, ReceivedRequest)>,
    /// The number of requests that models rejected because of their token.
    pub(super) unauthorized: usize,
    /// The responses that models return next, instead of the default response.
    pub(super) script: VecDeque<MockResponse>,
    unexpected_requests: Vec<String>,
}

pub(super) struct Clouds {
    state: Arc<Mutex<State>>,
    pub(super) address: String,
    folder: tempfile::TempDir,
}

impl Clouds {
    pub(super) async fn start() -> Self {
        let state = Arc::new(Mutex::new(State {
            token_lifetime_s: 3_600,
            pod_token: "secret-of-pod".into(),
            ..State::default()
        }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let shared = state.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, shared.clone()));
            }
        });
        Self { state, address, folder: tempfile::tempdir().unwrap() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Writes a file and returns its path.
    pub(super) fn file(&self, name: &str, text: impl ToString) -> String {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text.to_string()).unwrap();
        path.display().to_string()
    }

    /// Returns the last request that a model accepted, and the method by which its token was obtained.
    pub(super) fn last(&self) -> (String, ReceivedRequest) {
        let last = self.state().served.last().cloned();
        last.expect("a model was asked")
    }

    /// Starts a gateway with `models` as its `provider.local` tables. `URL` is replaced with the mock server's URL.
    pub(super) async fn gateway(&self, models: &str, environment: &[(&str, &str)]) -> TestApp {
        let models: toml::Table = models.replace("URL", &self.url()).parse().unwrap();
        let app = app().set("provider.local", models).set("upstream.proxy", self.url()).set("log.level", "debug");
        let app =
            support::clouds::loopback_env(&self.address).iter().fold(app, |app, (name, value)| app.env(name, value));
        environment.iter().fold(app, |app, (name, value)| app.env(name, value)).start().await.unwrap()
    }

    /// Removes and returns the received requests that no real cloud would receive.
    pub(super) fn take_unexpected_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state().unexpected_requests)
    }
}

impl Drop for Clouds {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            assert_eq!(self.take_unexpected_requests(), [""; 0], "something else than the clouds' services was called");
        }
    }
}

async fn serve(stream: TcpStream, state: Arc<Mutex<State>>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        stream.read_line(&mut head).await.ok().filter(|read| *read > 0)?;
    }
    let mut words = head.split(' ').map(str::to_owned);
    let lines = head.lines().filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<_, _> = lines.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.ok()?;
    let got =
        ReceivedRequest { method: words.next()?, path: words.next()?, headers, body: String::from_utf8(body).unwrap() };
    let MockResponse(status, headers, body) = {
        let state = &mut *state.lock().unwrap();
        token_services::token_response(state, &got)
            .or_else(|| model_services::model_response(state, &got))
            .unwrap_or_else(|| {
                state.unexpected_requests.push(format!("{} {}", got.method, got.path));
                MockResponse::new(404, "")
            })
    };
    let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let head = format!("HTTP/1.1 {status} -\r\n{headers}content-length: {}\r\nconnection: close\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), &body].concat()).await.ok()
}
