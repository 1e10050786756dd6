//! Fakes for replica tests: an engine with vLLM's metrics whose responses a test can hold back, and the Kubernetes API.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// A fake engine with a KV cache of 16,000 tokens.
pub(super) struct Engine {
    pub(super) address: String,
    pub(super) shared: Arc<EngineState>,
    server: JoinHandle<()>,
}

pub(super) struct EngineState {
    pub(super) is_healthy: AtomicBool,
    /// Whether the engine fails every request while still passing its health checks.
    pub(super) fails: AtomicBool,
    /// The permits to respond. Each response consumes one permit.
    pub(super) response_permits: Semaphore,
    /// The last message of each request, in order of arrival.
    pub(super) prompts: Mutex<Vec<String>>,
    pub(super) running: AtomicU64,
    pub(super) max_running: AtomicU64,
}

/// A guard that counts a request as running until it gets a response or its connection closes.
struct RunningGuard(Arc<EngineState>);

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Engine {
    /// Starts an engine that holds back every response.
    pub(super) async fn start() -> Self {
        let (fails, prompts, running, max_running) = Default::default();
        let shared = Arc::new(EngineState {
            is_healthy: true.into(),
            fails,
            response_permits: Semaphore::new(0),
            prompts,
            running,
            max_running,
        });
        let routes = Router::new()
            .route("/health", get(health))
            .route("/metrics", get(metrics))
            .route("/v1/chat/completions", post(chat));
        let (address, server) = serve(routes.with_state(shared.clone())).await;
        Self { address, shared, server }
    }

    /// Makes the engine respond immediately from now on.
    pub(super) fn release_all(&self) {
        self.shared.response_permits.add_permits(1_000_000);
    }

    pub(super) fn prompts(&self) -> Vec<String> {
        self.shared.prompts.lock().unwrap().clone()
    }

    pub(super) fn running(&self) -> u64 {
        self.shared.running.load(Ordering::SeqCst)
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn serve(routes: Router) -> (String, JoinHandle<()>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    (listener.local_addr().unwrap().to_string(), tokio::spawn(async { axum::serve(listener, routes).await.unwrap() }))
}

async fn health(State(shared): State<Arc<EngineState>>) -> StatusCode {
    if shared.is_healthy.load(Ordering::SeqCst) { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

async fn metrics(State(shared): State<Arc<EngineState>>) -> String {
    let running = shared.running.load(Ordering::SeqCst);
    format!(
        "vllm:num_requests_running{{engine=\"0\"}} {running}.0\nvllm:cache_config_info{{block_size=\"16\",num_gpu_blocks=\"1000\"}} 1.0\n"
    )
}

async fn chat(State(shared): State<Arc<EngineState>>, Json(body): Json<Value>) -> Response {
    let last = &body["messages"].as_array().unwrap().last().unwrap()["content"];
    shared.prompts.lock().unwrap().push(last.as_str().unwrap().to_owned());
    if shared.fails.load(Ordering::SeqCst) {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    }
    shared.max_running.fetch_max(shared.running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
    let _running = RunningGuard(shared.clone());
    shared.response_permits.acquire().await.unwrap().forget();
    let message = json!({"role": "assistant", "content": "word"});
    let usage = json!({"prompt_tokens": 5, "completion_tokens": 1});
    if body["stream"] == true {
        let chunk = json!({"choices": [{"index": 0, "delta": message, "finish_reason": "stop"}], "usage": usage});
        return ([("content-type", "text/event-stream")], format!("data: {chunk}\n\ndata: [DONE]\n\n")).into_response();
    }
    Json(json!({"choices": [{"index": 0, "message": message, "finish_reason": "stop"}], "usage": usage}))
        .into_response()
}

/// Starts a fake Kubernetes API that returns `items` as the `EndpointSlices` of `models/llama` to callers with `token`.
pub(super) async fn kubernetes(token: &'static str, items: Arc<Mutex<Value>>) -> (String, JoinHandle<()>) {
    let list = move |uri: Uri, headers: HeaderMap| async move {
        assert_eq!(uri.query(), Some("labelSelector=kubernetes.io%2Fservice-name%3Dllama"));
        match headers.get("authorization").is_some_and(|header| *header == format!("Bearer {token}")) {
            true => Json(json!({"kind": "EndpointSliceList", "items": *items.lock().unwrap()})).into_response(),
            false => StatusCode::FORBIDDEN.into_response(),
        }
    };
    serve(Router::new().route("/apis/discovery.k8s.io/v1/namespaces/models/endpointslices", get(list))).await
}
