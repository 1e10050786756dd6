//! An OpenID provider on loopback that signs any claims. The certified provider cannot produce other vendors' tokens and endpoints.

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

/// The client's credentials have the shape of Google's, which does not percent-decode them.
pub(crate) const CLIENT_ID: &str = "1234567890-abc.apps.googleusercontent.com";
pub(crate) const CLIENT_SECRET: &str = "made-up_secret~1";
pub(crate) const AUDIENCE: &str = "llm-gateway";
const ACCESS_TOKEN: &str = "access-token-for-graph";

#[derive(Clone)]
pub(crate) struct Issuer {
    pub(crate) url: String,
    key: Arc<EcdsaKeyPair>,
    /// The response of Microsoft Graph's `getMemberObjects`. Without it, Graph denies access.
    pub(crate) graph_groups: Arc<Mutex<Option<Vec<&'static str>>>>,
}

pub(crate) fn now_s() -> u64 {
    base::clock::wall_us() / 1_000_000
}

/// Returns `claims` with the members of `more` added.
pub(crate) fn merged(mut claims: Value, more: &Value) -> Value {
    claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    claims
}

impl Issuer {
    pub(crate) async fn start() -> Self {
        let random = SystemRandom::new();
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, document.as_ref(), &random).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let issuer = Self { url, key: Arc::new(key), graph_groups: Arc::default() };
        let router = axum::Router::new().fallback(serve).with_state(issuer.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        issuer
    }

    /// Returns an access token with these claims.
    pub(crate) fn token(&self, claims: &Value) -> String {
        let defaults = json!({ "iss": self.url, "aud": AUDIENCE, "iat": now_s(), "exp": now_s() + 3_600 });
        let parts = [json!({ "alg": "ES256", "kid": "1" }), merged(defaults, claims)];
        let text = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.key.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// Returns the body of `POST /api/v1/sign-in` for a user with these claims. The authorization code is the ID token itself.
    pub(crate) fn sign_in_body(&self, name: &str, claims: &Value) -> Value {
        let code = self.token(&merged(json!({ "aud": CLIENT_ID, "nonce": "n" }), claims));
        json!({ "issuer": name, "code": code, "verifier": "v", "redirect_uri": "http://127.0.0.1/", "nonce": "n" })
    }

    /// Returns the issuer's configuration table, extended with `settings`.
    pub(crate) fn table(&self, settings: &str) -> toml::Value {
        let url = &self.url;
        let common = format!(
            "issuer = '{url}'\nclient_id = '{CLIENT_ID}'\nclient_secret = '{CLIENT_SECRET}'\naudiences = ['{AUDIENCE}']"
        );
        toml::Value::Table(format!("{common}\n{settings}").parse().unwrap())
    }
}

async fn serve(State(issuer): State<Issuer>, uri: Uri, headers: HeaderMap, body: Bytes) -> (StatusCode, Json<Value>) {
    let url = &issuer.url;
    let authorization = headers.get("authorization").map_or("", |value| value.to_str().unwrap());
    let has_access_token = authorization == format!("Bearer {ACCESS_TOKEN}");
    let response = match uri.path() {
        "/.well-known/openid-configuration" => Some(json!({
            "issuer": url, "jwks_uri": format!("{url}/keys"), "authorization_endpoint": format!("{url}/authorize"),
            "token_endpoint": format!("{url}/token"), "userinfo_endpoint": format!("{url}/oidc/userinfo"),
            "token_endpoint_auth_methods_supported": ["client_secret_post", "client_secret_basic"],
        })),
        "/keys" => {
            let (x, y) = issuer.key.public_key().as_ref()[1..].split_at(32);
            let key = json!({ "kty": "EC", "crv": "P-256", "kid": "1", "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y) });
            Some(json!({ "keys": [key] }))
        }
        "/token" if authorization == format!("Basic {}", STANDARD.encode(format!("{CLIENT_ID}:{CLIENT_SECRET}"))) => {
            let form = String::from_utf8_lossy(&body);
            let code = form.split('&').find_map(|pair| pair.strip_prefix("code=")).unwrap();
            Some(json!({ "id_token": code, "access_token": ACCESS_TOKEN, "token_type": "Bearer" }))
        }
        "/v1.0/me/getMemberObjects" if has_access_token && body.starts_with(br#"{"securityEnabledOnly":"#) => {
            issuer.graph_groups.lock().unwrap().as_ref().map(|groups| json!({ "value": groups }))
        }
        _ => None,
    };
    match response {
        Some(response) => (StatusCode::OK, Json(response)),
        None => (StatusCode::UNAUTHORIZED, Json(json!({ "error": "invalid_client" }))),
    }
}
