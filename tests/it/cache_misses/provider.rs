//! A provider with the prefix cache of Anthropic's Messages API, which keeps its own bill.
//!
//! A prompt is a list of blocks: tools, system prompt and messages. A mark writes the prefix that ends at its block,
//! and reads the longest written prefix among the 20 blocks up to it. Each URL and each model has a separate cache.

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::{Json, Router};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// The price of an input token, in nano-USD.
pub(super) const INPUT: u64 = 3_000;
/// The default lifetime at URLs that start with `/brief`.
pub(super) const BRIEF_LIFETIME: Duration = Duration::from_secs(1);
const LOOKBACK_BLOCKS: usize = 20;
const CACHED_TOKENS_MIN: u64 = 1_024;

#[derive(Default)]
pub(super) struct Account {
    /// The time at which each cached prefix expires.
    pub(super) cache: HashMap<u64, Instant>,
    /// Whether a URL is unavailable for the prompts that it has cached.
    pub(super) has_outage: bool,
    pub(super) last_bill: u64,
    pub(super) last_request: Value,
}

#[derive(Clone)]
pub(crate) struct Provider {
    pub(super) url: String,
    pub(super) account: Arc<Mutex<Account>>,
}

impl Provider {
    pub(crate) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let provider = Self { url: format!("http://{}", listener.local_addr().unwrap()), account: Arc::default() };
        let routes = Router::new().fallback(respond).with_state(provider.clone());
        tokio::spawn(async move { axum::serve(listener, routes).await });
        provider
    }
}

struct Prefix {
    hash: u64,
    tokens: u64,
    mark: Option<Value>,
}

fn prefixes(path: &str, request: &Value) -> Vec<Prefix> {
    let blocks = |content: &Value| match content {
        Value::String(text) => vec![json!({ "type": "text", "text": text })],
        other => other.as_array().cloned().unwrap_or_default(),
    };
    let messages = request["messages"].as_array().unwrap().iter().map(|message| &message["content"]);
    let mut hasher = DefaultHasher::new();
    (path, request["model"].as_str()).hash(&mut hasher);
    let mut tokens = 0;
    let extend = |mut block: Value| {
        let mark = block.as_object_mut().unwrap().remove("cache_control");
        let text = block.to_string();
        text.hash(&mut hasher);
        tokens += text.len() as u64 / 4;
        Prefix { hash: hasher.finish(), tokens, mark }
    };
    [&request["tools"], &request["system"]].into_iter().chain(messages).flat_map(blocks).map(extend).collect()
}

async fn respond(State(provider): State<Provider>, uri: Uri, Json(request): Json<Value>) -> (StatusCode, Json<Value>) {
    let mut account = provider.account.lock().unwrap();
    let now = Instant::now();
    account.cache.retain(|_, expires_at| *expires_at > now);
    let prefixes = prefixes(uri.path(), &request);
    let is_marked = |prefix: &Prefix| prefix.mark.is_some() && prefix.tokens >= CACHED_TOKENS_MIN;
    let hit = (0..prefixes.len()).rfind(|&at| {
        account.cache.contains_key(&prefixes[at].hash) && prefixes[at..].iter().take(LOOKBACK_BLOCKS).any(is_marked)
    });
    if account.has_outage && hit.is_some() {
        let error = json!({ "type": "error", "error": { "type": "overloaded_error", "message": "Overloaded" } });
        return (StatusCode::SERVICE_UNAVAILABLE, Json(error));
    }
    let read = hit.map_or(0, |at| prefixes[at].tokens);
    let default = if uri.path().starts_with("/brief") { BRIEF_LIFETIME } else { Duration::from_secs(300) };
    let mut written = 0;
    let mut long = 0;
    for prefix in prefixes.iter().filter(|prefix| is_marked(prefix)) {
        let is_long = prefix.mark.as_ref().is_some_and(|mark| mark["ttl"] == "1h");
        account.cache.insert(prefix.hash, now + if is_long { Duration::from_secs(3_600) } else { default });
        written = prefix.tokens.saturating_sub(read);
        long = if is_long { written } else { long };
    }
    let uncached = prefixes.last().unwrap().tokens - read - written;
    let response = json!({
        "id": "msg_1", "type": "message", "role": "assistant", "model": request["model"],
        "content": [{ "type": "text", "text": "OK" }], "stop_reason": "end_turn",
        "usage": {
            "input_tokens": uncached, "output_tokens": 1,
            "cache_read_input_tokens": read, "cache_creation_input_tokens": written,
            "cache_creation": { "ephemeral_5m_input_tokens": written - long, "ephemeral_1h_input_tokens": long },
        },
    });
    // The gateway's health checks have no tools.
    if request["tools"].is_array() {
        account.last_bill = INPUT * (100 * uncached + 10 * read + 125 * (written - long) + 200 * long) / 100;
        account.last_request = request;
    }
    (StatusCode::OK, Json(response))
}
