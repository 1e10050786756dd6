//! The scripted upstream: a real HTTP/1.1 server that responds according to a script and records the requests that it
//! receives.
//!
//! It supports OpenAI chat completions and responses, Anthropic messages and Gemini's `generateContent`. It runs inside
//! a test, or as the `scripted-upstream` process with control routes. Benchmarks also use it as their mock, with
//! `counters_only` set to disable request recording.

mod chat;
mod control;
mod formats;
mod playback;
mod rate_limits;
mod record;
mod responses;
mod script;
mod tls;
mod wire;

pub use rate_limits::ProviderLimits;
pub use record::{Call, ModelStats, Stats};
pub use script::{Reply, ReplyAction, Rule, Script, Usage};

use crate::certificates::CertificateFiles;
use playback::ConnAction;
use rate_limits::Buckets;
use record::Recorder;
use std::borrow::Cow;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use wire::{Conn, DisconnectError, Request};

/// The `User-Agent` of the gateway's health checks.
pub const HEALTH_CHECK_AGENT: &str = "tokligence-health-check";

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Options for starting an [`Upstream`].
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The address to bind, by default `127.0.0.1:0`. Port 0 selects a free port.
    pub listen: Option<SocketAddr>,
    /// Whether to keep only counters and discard headers, bodies and call records.
    pub counters_only: bool,
    /// The initial script.
    pub script: Script,
}

/// A running upstream. Dropping it closes its port and every connection.
#[derive(Debug)]
pub struct Upstream {
    addr: SocketAddr,
    shared: Arc<UpstreamState>,
    server: JoinHandle<()>,
    tls_servers: JoinSet<()>,
}

impl Upstream {
    /// Starts an upstream on a free loopback port that records all requests and responds normally.
    ///
    /// # Panics
    /// Panics if no port can be bound.
    pub async fn start() -> Self {
        Self::start_with(Options::default()).await.expect("a free port on loopback")
    }

    /// Starts an upstream with the given options.
    pub async fn start_with(options: Options) -> io::Result<Self> {
        let listen = options.listen.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 0)));
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(listen)?;
        let listener = socket.listen(16 * 1024)?;
        let addr = listener.local_addr()?;
        let shared = Arc::new(UpstreamState {
            recorder: Arc::new(Recorder::new(options.counters_only)),
            health_checks: Arc::new(Recorder::new(options.counters_only)),
            script: RwLock::new(Arc::new(ActiveScript::new(options.script))),
            gates: Gates::default(),
        });
        let server = tokio::spawn(accept(listener, Arc::clone(&shared)));
        Ok(Self { addr, shared, server, tls_servers: JoinSet::new() })
    }

    /// Also serves normal responses over TLS and the HTTP `version` on a free loopback port, and returns that address.
    ///
    /// # Errors
    /// Returns an error if the certificate files are invalid or no port can be bound.
    pub async fn listen_tls(
        &mut self,
        files: &CertificateFiles,
        version: hyper::Version,
    ) -> anyhow::Result<SocketAddr> {
        let acceptor = tls::acceptor(files, version)?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let addr = listener.local_addr()?;
        self.tls_servers.spawn(tls::accept(listener, acceptor, version, Arc::clone(&self.shared)));
        Ok(addr)
    }

    /// Returns the address that the upstream listens on.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the base URL for a provider configuration, `http://ADDR/v1`.
    pub fn base_url(&self) -> String {
        format!("http://{}/v1", self.addr)
    }

    /// Replaces the script. Requests that are already in progress keep using the old script.
    pub fn set(&self, script: impl Into<Script>) {
        self.shared.set(script.into());
    }

    /// Returns all recorded calls in arrival order.
    pub fn calls(&self) -> Vec<Call> {
        self.shared.recorder.calls()
    }

    /// Returns the gateway's health checks, which no other list or counter includes.
    pub fn health_checks(&self) -> Vec<Call> {
        self.shared.health_checks.calls()
    }

    /// Returns the current counters.
    pub fn stats(&self) -> Stats {
        self.shared.recorder.stats()
    }

    /// Clears the recorded calls and counters, except for requests in flight.
    pub fn clear(&self) {
        self.shared.recorder.clear();
    }

    /// Releases `count` held requests from the `main` gate in arrival order (see [`Reply::held`]). If fewer are
    /// waiting, the remainder applies to later requests.
    pub fn release(&self, count: usize) {
        self.shared.gates.release("main", count);
    }

    /// Opens the `main` gate permanently, which releases all held and future requests.
    pub fn open(&self) {
        self.shared.gates.open("main");
    }

    /// Opens the named gate permanently.
    pub fn open_at(&self, gate: &str) {
        self.shared.gates.open(gate);
    }

    /// Waits until the counters satisfy `condition`.
    ///
    /// # Panics
    /// Panics if the condition is not met within 20 seconds. The message includes the current counters.
    pub async fn wait_until(&self, description: &str, condition: impl Fn(&Stats) -> bool) -> Stats {
        let waiting = async {
            loop {
                let changed = self.shared.recorder.changed.notified();
                tokio::pin!(changed);
                changed.as_mut().enable();
                let stats = self.stats();
                if condition(&stats) {
                    return stats;
                }
                changed.await;
            }
        };
        match tokio::time::timeout(WAIT_TIMEOUT, waiting).await {
            Ok(stats) => stats,
            Err(_) => panic!("the upstream never saw: {description}; it saw {:?}", self.stats()),
        }
    }

    /// Waits until at least `count` requests have arrived.
    pub async fn wait_arrived(&self, count: u64) -> Stats {
        self.wait_until(&format!("{count} arrivals"), |stats| stats.requests >= count).await
    }

    /// Waits until at least `count` requests have ended.
    pub async fn wait_ended(&self, count: u64) -> Stats {
        self.wait_until(&format!("{count} ends"), |stats| stats.ended >= count).await
    }

    /// Waits until exactly `count` requests are in flight.
    pub async fn wait_in_flight(&self, count: u64) -> Stats {
        self.wait_until(&format!("{count} in flight"), |stats| stats.in_flight == count).await
    }

    /// Serves requests until the process exits.
    pub async fn serve_forever(mut self) {
        // The server task ends only when it is aborted.
        let _ = (&mut self.server).await;
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.server.abort();
    }
}

#[derive(Debug)]
pub(crate) struct UpstreamState {
    pub(crate) recorder: Arc<Recorder>,
    health_checks: Arc<Recorder>,
    script: RwLock<Arc<ActiveScript>>,
    pub(crate) gates: Gates,
}

impl UpstreamState {
    pub(crate) fn set(&self, script: Script) {
        *self.script.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(ActiveScript::new(script));
    }

    fn active_script(&self) -> Arc<ActiveScript> {
        Arc::clone(&self.script.read().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A script, with the number of remaining uses of each rule.
#[derive(Debug)]
struct ActiveScript {
    script: Script,
    remaining_uses: Mutex<Vec<u64>>,
    rate_limits: Option<Buckets>,
}

impl ActiveScript {
    fn new(script: Script) -> Self {
        let left = script.rules.iter().map(|rule| rule.times.unwrap_or(u64::MAX)).collect();
        let allowance = script.allowance.map(Buckets::new);
        Self { script, remaining_uses: Mutex::new(left), rate_limits: allowance }
    }

    fn choose(&self, request: &Request, model: &str) -> &Reply {
        if self.script.rules.is_empty() {
            return &self.script.otherwise;
        }
        let mut left = self.remaining_uses.lock().unwrap_or_else(PoisonError::into_inner);
        for (rule, left) in self.script.rules.iter().zip(left.iter_mut()) {
            if *left > 0 && matches(rule, request, model) {
                *left -= u64::from(!is_health_check(request));
                return &rule.reply;
            }
        }
        &self.script.otherwise
    }
}

/// Returns whether the gateway sent `request` on its own. It gets the reply that the next client would get.
fn is_health_check(request: &Request) -> bool {
    request.header("user-agent") == Some(HEALTH_CHECK_AGENT)
}

fn matches(rule: &Rule, request: &Request, model: &str) -> bool {
    rule.model.as_deref().is_none_or(|wanted| wanted == model)
        && rule.header.as_ref().is_none_or(|(name, value)| request.header(name) == Some(value))
        && rule.body_contains.as_ref().is_none_or(|t| memchr::memmem::find(&request.body, t.as_bytes()).is_some())
}

/// The named semaphores on which held responses wait.
#[derive(Debug, Default)]
pub(crate) struct Gates(Mutex<HashMap<String, Arc<Semaphore>>>);

impl Gates {
    pub(crate) fn get(&self, name: &str) -> Arc<Semaphore> {
        let mut gates = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(gates.entry(name.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(0))))
    }

    pub(crate) fn release(&self, name: &str, count: usize) {
        self.get(name).add_permits(count);
    }

    pub(crate) fn open(&self, name: &str) {
        self.get(name).close();
    }
}

async fn accept(listener: TcpListener, shared: Arc<UpstreamState>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    shared.recorder.count_connection();
                    connections.spawn(serve_connection(Conn::new(stream), Arc::clone(&shared)));
                }
                // The process may be out of file descriptors, so retry after a short delay.
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve_connection(mut conn: Conn, shared: Arc<UpstreamState>) {
    while let Ok(Some(request)) = conn.read().await {
        match respond(&mut conn, &shared, &request).await {
            Ok(ConnAction::KeepOpen) if request.keep_alive => {}
            Ok(_) | Err(DisconnectError) => return,
        }
    }
}

async fn respond(conn: &mut Conn, shared: &UpstreamState, request: &Request) -> Result<ConnAction, DisconnectError> {
    let path = request.path.split('?').next().unwrap_or_default();
    let out = if path.starts_with("/_control/") {
        control::respond(shared, request)
    } else if request.method == "POST"
        && (path.ends_with("/chat/completions") || formats::ApiFormat::from_path(path) != formats::ApiFormat::Openai)
    {
        return respond_to_chat(conn, shared, request).await;
    } else if request.method == "GET" && path.ends_with("/models") {
        control::reply(200, chat::models_body(&shared.active_script().script.models))
    } else {
        control::reply(404, chat::error_body(404, "no such route"))
    };
    conn.write(&out).await?;
    Ok(ConnAction::KeepOpen)
}

async fn respond_to_chat(
    conn: &mut Conn,
    shared: &UpstreamState,
    request: &Request,
) -> Result<ConnAction, DisconnectError> {
    let once;
    let mut parsed: Result<chat::ChatParams<'_>, _> = serde_json::from_slice(&request.body);
    if parsed.is_err() {
        once = chat::dedup_keys(&request.body);
        if let Some(once) = &once {
            parsed = serde_json::from_slice(once);
        }
    }
    if let (Ok(params), Some(model)) = (&mut parsed, formats::model_from_path(&request.path)) {
        params.model = model.to_owned().into();
        params.stream = Some(request.path.contains(":stream"));
    }
    let mut call = Call { arrived_us: request.arrived_us, ..Call::default() };
    if let Ok(params) = &parsed {
        call.model = params.model.to_string();
        call.stream = params.stream.unwrap_or(false);
        call.max_tokens = params.output_limit();
    }
    if !shared.recorder.counters_only {
        call.path.clone_from(&request.path);
        call.headers.clone_from(&request.headers);
        call.body = request.body.to_vec();
    }
    // A held health check must not take a client's place at the gate.
    let closed = Gates::default();
    let (recorder, gates) =
        if is_health_check(request) { (&shared.health_checks, &closed) } else { (&shared.recorder, &shared.gates) };
    let mut open = recorder.record_arrival(call);
    let script = shared.active_script();
    match parsed {
        Ok(params) => {
            let mut reply = Cow::Borrowed(script.choose(request, &params.model));
            if let Some(allowance) = &script.rate_limits {
                let (fits, headers) = allowance.try_admit();
                let reply = reply.to_mut();
                reply.headers.extend(headers);
                if !fits {
                    reply.act = ReplyAction::Status { status: 429, body: None };
                }
            }
            playback::play(conn, request, &params, &reply, gates, &mut open).await
        }
        Err(error) => {
            open.sent.status = 400;
            open.finish();
            conn.write(&control::reply(400, chat::error_body(400, &error.to_string()))).await?;
            Ok(ConnAction::KeepOpen)
        }
    }
}
