//! Single sign-on through the company's identity provider.
//!
//! The console redirects the browser to the identity provider with a PKCE challenge, and the browser returns with an
//! authorization code. The gateway exchanges the code for a key that expires with the session.
//!
//! Source: OpenID Connect Core 1.0, 3.1, and RFC 7636 (PKCE). The state of a sign-in is stored in an encrypted cookie,
//! so that any node can complete it.

use crate::admin::url_segment;
use crate::cookie_auth::{self, SessionLength, random_token, safe_redirect};
use crate::view::Account;
use crate::{Caller, Console};
use admin_api::access::sign_in::{self, IdentityProvider, SignInRequest};
use axum::extract::{Extension, Path, Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use base::clock::wall_us;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway_config::request_base_url;
use http::HeaderMap;
use http::header::{COOKIE, SET_COOKIE};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

const COOKIE_NAME: &str = "tokligence_sign_in";
/// The time that a user has to complete a sign-in, in seconds.
const TIMEOUT_S: u64 = 900;
/// The maximum length of the URL to which the user returns. Browsers would discard the cookie for a longer one.
const RETURN_BYTES_MAX: usize = 1_600;

/// The state of a single sign-on that is waiting for the user to return from the identity provider. It is stored in an
/// encrypted cookie.
#[derive(Debug, Serialize, Deserialize)]
struct PendingSignIn {
    issuer: String,
    state: String,
    nonce: String,
    verifier: String,
    redirect_uri: String,
    to: String,
    until_s: u64,
}

/// Starts a single sign-on by redirecting the browser to the identity provider `issuer`.
pub(crate) async fn start(State(console): State<Console>, Path(issuer): Path<String>, request: Request) -> Response {
    let providers = console.issuers().await;
    let provider = providers.iter().find(|provider| provider.name == issuer);
    let Some(provider @ IdentityProvider { authorization_endpoint: Some(endpoint), .. }) = provider else {
        return cookie_auth::page(&console, &request, Some("This identity provider is unavailable. Try again later."))
            .await;
    };
    let address = match provider.address.as_str() {
        "" => request_base_url(request.headers(), request.uri().authority().map(http::uri::Authority::as_str)),
        address => address.to_owned(),
    };
    let query = request.uri().query().unwrap_or_default();
    let to = base::query::get_with_literal_plus(query, "to").filter(|to| to.len() <= RETURN_BYTES_MAX);
    let pending = PendingSignIn {
        issuer,
        state: random_token(),
        nonce: random_token(),
        verifier: random_token(),
        redirect_uri: format!("{address}/console/signed-in"),
        to: safe_redirect(to.as_deref().unwrap_or("/console")).to_owned(),
        until_s: wall_us() / 1_000_000 + TIMEOUT_S,
    };
    let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&pending.verifier));
    let parameters = [
        ("response_type", "code"),
        ("client_id", &provider.client_id),
        ("redirect_uri", &pending.redirect_uri),
        ("scope", &provider.scope),
        ("state", &pending.state),
        ("nonce", &pending.nonce),
        ("code_challenge", &challenge),
        ("code_challenge_method", "S256"),
    ];
    let parameters: Vec<String> =
        parameters.into_iter().map(|(name, value)| format!("{name}={}", url_segment(value))).collect();
    let sign = if endpoint.contains('?') { '&' } else { '?' };
    let encrypted = console.auth.encrypt(&json!(pending).to_string());
    let secure = if address.starts_with("https:") { "; Secure" } else { "" };
    // Use `SameSite=Lax`, because the browser returns from another site.
    let cookie =
        format!("{COOKIE_NAME}={encrypted}; Path=/console; HttpOnly; SameSite=Lax; Max-Age={TIMEOUT_S}{secure}");
    ([(SET_COOKIE, cookie)], Redirect::to(&format!("{endpoint}{sign}{}", parameters.join("&")))).into_response()
}

/// Handles the redirect back from the identity provider. Exchanges the authorization code for a console session, or
/// shows the sign-in page with an error.
pub(crate) async fn callback(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Response {
    let query = request.uri().query().unwrap_or_default();
    let parameter = |name: &str| base::query::get(query, name).map(String::from);
    let pending = read_cookie(&console, request.headers()).filter(|pending| pending.until_s > wall_us() / 1_000_000);
    let pending = pending.filter(|pending| parameter("state").as_deref() == Some(&pending.state));
    let Some(pending) = pending else {
        return cookie_auth::page(
            &console,
            &request,
            Some("This sign-in has expired or was started in another browser. Try again."),
        )
        .await;
    };
    let Some(code) = parameter("code") else {
        let reason = parameter("error_description").or_else(|| parameter("error")).unwrap_or_default();
        return cookie_auth::page(
            &console,
            &request,
            Some(&format!("{} did not sign you in: {reason}", pending.issuer)),
        )
        .await;
    };
    let PendingSignIn { issuer, verifier, redirect_uri, nonce, to, .. } = pending;
    let is_https = redirect_uri.starts_with("https:");
    let body = SignInRequest { issuer, code, verifier, redirect_uri, nonce };
    let anonymous = crate::admin::Admin::new(console.routes.clone(), console.cache.clone(), String::new(), caller);
    match anonymous.call(sign_in::SIGN_IN.with_body(&body)).await {
        Ok(session) => {
            // A member of several teams first sees which team pays, and can change it there.
            let to = if to == "/console" && session.teams.len() > 1 { "/console/me" } else { &to };
            let account = Account { role: Some(session.role), name: Some(session.user) };
            console.auth.start_session(&session.key, &account, SessionLength::WorkingDay, is_https, to)
        }
        Err(error) => cookie_auth::page(&console, &request, Some(&error.message)).await,
    }
}

fn read_cookie(console: &Console, headers: &HeaderMap) -> Option<PendingSignIn> {
    base::header::elements(headers.get_all(COOKIE), b';').find_map(|cookie| {
        let encrypted = cookie.strip_prefix(COOKIE_NAME)?.strip_prefix('=')?;
        serde_json::from_str(&console.auth.decrypt(encrypted)?).ok()
    })
}

impl Console {
    /// Returns the identity providers that users can sign in with.
    pub(crate) async fn issuers(&self) -> Vec<IdentityProvider> {
        let anonymous =
            crate::admin::Admin::new(self.routes.clone(), self.cache.clone(), String::new(), Caller::default());
        anonymous.call(sign_in::LIST_PROVIDERS.request()).await.unwrap_or_default().issuers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_browser_returns_to_its_original_page() {
        let base_url = |sent: &[(&'static str, &'static str)]| {
            request_base_url(
                &sent.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect(),
                None,
            )
        };
        assert_eq!(base_url(&[("host", "127.0.0.1:8081")]), "http://127.0.0.1:8081");
        assert_eq!(base_url(&[("host", "[::1]:8081")]), "http://[::1]:8081");
        assert_eq!(base_url(&[("host", "llm.example.com")]), "https://llm.example.com");
        assert_eq!(base_url(&[("host", "a:1"), ("x-forwarded-host", "b"), ("x-forwarded-proto", "http")]), "http://b");
    }
}
