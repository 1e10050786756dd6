//! An MCP server with a strict authorization server, which revokes everything if a refresh token is used twice.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::{Json, Router};
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard};
use support::mcp::{Generation, McpServer};

pub(super) struct ProtectedServer {
    pub(super) server: McpServer,
    pub(super) address: std::net::SocketAddr,
    /// While a test holds this lock, tokens are issued but their responses wait.
    pub(super) responses: tokio::sync::Mutex<()>,
    state: Mutex<Issuer>,
}

#[derive(Default)]
pub(super) struct Issuer {
    /// The document that every other path returns.
    pub(super) metadata: Value,
    pub(super) refresh_tokens: HashSet<String>,
    pub(super) issued: usize,
    pub(super) is_down: bool,
    /// The `Authorization` header and the body of the last token request.
    pub(super) last_request: String,
}

impl ProtectedServer {
    pub(super) async fn start() -> Arc<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let url = format!("http://{address}");
        let metadata = json!({
            "issuer": url, "authorization_endpoint": format!("{url}/authorize"),
            "token_endpoint": format!("{url}/token"), "registration_endpoint": format!("{url}/register"),
            "revocation_endpoint": format!("{url}/revoke"), "code_challenge_methods_supported": ["S256"],
        });
        let server = McpServer::start(Generation::Legacy).await;
        server.script(|script| {
            script.oauth_client = Some(Default::default());
            script.authorization_server = Some(url);
        });
        let state = Mutex::new(Issuer { metadata, ..Issuer::default() });
        let protected = Arc::new(Self { server, address, responses: tokio::sync::Mutex::default(), state });
        tokio::spawn(axum::serve(listener, Router::new().fallback(serve).with_state(protected.clone())).into_future());
        protected
    }

    pub(super) fn issuer(&self) -> MutexGuard<'_, Issuer> {
        self.state.lock().unwrap()
    }

    fn issue(&self, headers: &HeaderMap, form: &str) -> (StatusCode, Value) {
        let mut issuer = self.issuer();
        issuer.last_request = format!("{:?} {form}", headers.get("authorization"));
        if issuer.is_down {
            return (StatusCode::BAD_REQUEST, json!({ "error": "never_seen_before", "error_description": form }));
        }
        if base::query::get(form, "refresh_token").is_some_and(|token| !issuer.refresh_tokens.remove(&*token)) {
            issuer.refresh_tokens.clear();
            self.server.revoke_tokens();
            return (StatusCode::BAD_REQUEST, json!({ "error": "invalid_grant" }));
        }
        issuer.issued += 1;
        let [access, refresh] = ["access", "refresh"].map(|kind| format!("upstream-{kind}-{}", issuer.issued));
        self.server.accept_token(&access);
        issuer.refresh_tokens.insert(refresh.clone());
        (StatusCode::OK, json!({ "access_token": access, "refresh_token": refresh, "expires_in": 3600 }))
    }
}

async fn serve(
    State(own): State<Arc<ProtectedServer>>,
    uri: Uri,
    headers: HeaderMap,
    form: String,
) -> (StatusCode, Json<Value>) {
    let (status, body) = match uri.path() {
        "/token" => own.issue(&headers, &form),
        "/register" => (StatusCode::CREATED, json!({ "client_id": "registered" })),
        "/revoke" => {
            own.issuer().refresh_tokens.remove(&*base::query::get(&form, "token").unwrap());
            (StatusCode::OK, json!({}))
        }
        _ => (StatusCode::OK, own.issuer().metadata.clone()),
    };
    drop(own.responses.lock().await);
    (status, Json(body))
}

/// Returns a parameter of the URL in a JSON string.
pub(super) fn parameter(url: &Value, name: &str) -> String {
    base::query::get(url.as_str().unwrap().split_once('?').unwrap().1, name).unwrap_or_default().into_owned()
}
