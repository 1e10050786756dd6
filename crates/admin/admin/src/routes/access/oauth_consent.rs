//! The authorization code grant for MCP clients: validates a request, and turns the user's consent into a code.
//!
//! A code is the encrypted consent, so an unfinished sign-in stores nothing. An invalid request is never redirected,
//! because anyone can register a redirect URI (RFC 9700, section 4.11.2).

use super::oauth_clients::OAuthClient;
use crate::auth::authentication::bearer;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::mcp::definition::check_name;
use crate::state::Admin;
use admin_api::mcp::connections::{AuthorizeMcpClientRequest, McpAuthorization};
use axum::extract::State;
use axum::response::Redirect;
use base::clock::cluster_wall_us;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway_config::encryption::Cipher;
use http::Uri;
use reqwest::Url;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use store::identity::{KeyHash, LedgerView, MCP_TOKEN_PREFIX, McpClient, McpConsent};

const CODE_TTL_US: u64 = 300_000_000;
const QUERY_BYTES_MAX: usize = 4_096;
/// The length of a SHA-256 hash in Base64.
const CHALLENGE_CHARS: usize = 43;

/// The contents of an authorization code.
#[derive(Serialize, Deserialize)]
struct Code {
    consent: McpConsent,
    redirect_uri: String,
    challenge: String,
    issuer: String,
    /// The hexadecimal hash of the session's secret, so that signing out invalidates the code.
    session_hash: String,
    expires_at: u64,
}

/// Sends the browser to the consent page, because the session cookie applies only below `/console`.
pub(crate) async fn open_console(uri: Uri) -> Redirect {
    Redirect::to(&format!("/console/authorize?{}", uri.query().unwrap_or_default()))
}

pub(crate) async fn decide(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<AuthorizeMcpClientRequest>,
) -> Outcome<McpAuthorization> {
    let AuthorizeMcpClientRequest { query, allow } = input.body().await?;
    admin.require_release("MCP sign-in", 5)?;
    let parameters = parse_request(&query)?;
    let field = |name: &str| parameters.get(name).map_or("", String::as_str);
    let issuer = admin.app.public_url.for_request(&input.head.headers, &input.head.uri);
    let server = requested_server(&issuer, field("resource"))?;
    let client = OAuthClient::find(&admin, field("client_id")).await?;
    let mut redirect = client.redirect(field("redirect_uri")).ok_or_else(|| {
        AdminError::invalid("redirect_uri", "The redirect URI is not one that the application registered.")
    })?;
    if allow == Some(true) {
        let caller = principal.caller.as_ref().ok_or(AdminError::Unauthorized)?;
        let session_ends_at = caller.expires_at.ok_or(AdminError::Unauthorized)?;
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|_| AdminError::Internal)?;
        let consent = McpConsent {
            family: format!("{MCP_TOKEN_PREFIX}{}", hex::encode(random)),
            session_key: caller.key_id(),
            session_ends_at,
            client: McpClient { id: field("client_id").to_owned(), name: client.name.clone(), server: server.clone() },
        };
        let code = Code {
            consent,
            redirect_uri: field("redirect_uri").to_owned(),
            challenge: field("code_challenge").to_owned(),
            issuer: issuer.clone(),
            session_hash: hex::encode(KeyHash::from_secret(bearer(&input.head.headers).unwrap_or_default()).0),
            expires_at: session_ends_at.min(cluster_wall_us() + CODE_TTL_US),
        };
        redirect.query_pairs_mut().append_pair("code", &cipher(&admin).encrypt(&serde_json::json!(code).to_string()));
    } else {
        redirect.query_pairs_mut().append_pair("error", "access_denied");
    }
    redirect.query_pairs_mut().extend_pairs(parameters.get_key_value("state")).append_pair("iss", &issuer);
    Ok(Reply::ok(&McpAuthorization {
        client: client.name,
        publisher: client.publisher,
        destination: format!("{}://{}", redirect.scheme(), redirect.authority()),
        is_local: redirect.scheme() == "http",
        server,
        redirect_url: allow.map(|_| redirect.into()),
    }))
}

/// Returns the consent in a token request's code, or an OAuth error code.
pub(super) fn read_code(admin: &Admin, form: &HashMap<String, String>) -> Result<McpConsent, &'static str> {
    let field = |name: &str| form.get(name).map_or("", String::as_str);
    let is_valid = |code: &Code| {
        let mut session = [0; 32];
        code.expires_at > cluster_wall_us()
            && code.challenge == URL_SAFE_NO_PAD.encode(KeyHash::from_secret(field("code_verifier")).0)
            && code.consent.client.id == field("client_id")
            // OAuth 2.1 clients can omit the redirect URI.
            && form.get("redirect_uri").is_none_or(|uri| *uri == code.redirect_uri)
            && hex::decode_to_slice(&code.session_hash, &mut session).is_ok()
            && !admin.keys.is_revoked(&session, &[])
    };
    let code = cipher(admin).decrypt(field("code")).and_then(|text| serde_json::from_str(&text).ok());
    let Code { consent, issuer, .. } = code.filter(is_valid).ok_or("invalid_grant")?;
    let is_consented = |url: &String| requested_server(&issuer, url).is_ok_and(|name| name == consent.client.server);
    if form.get("resource").is_none_or(is_consented) { Ok(consent) } else { Err("invalid_target") }
}

fn cipher(admin: &Admin) -> Cipher {
    Cipher::derive("authorization codes", &hex::encode(admin.key.hash.0))
}

fn parse_request(query: &str) -> Result<HashMap<String, String>, AdminError> {
    let invalid = |problem: &str| Err(AdminError::invalid("query", format!("The application's request {problem}.")));
    if query.len() > QUERY_BYTES_MAX {
        return invalid("is longer than 4,096 bytes");
    }
    let mut parameters = HashMap::new();
    for (name, value) in base::query::pairs(query) {
        if parameters.insert(name.into_owned(), value.to_string()).is_some_and(|earlier| earlier != value) {
            return invalid("has two values for one parameter");
        }
    }
    let field = |name: &str| parameters.get(name).map_or("", String::as_str);
    if field("response_type") != "code" {
        return invalid("must have the response type `code`");
    }
    if field("code_challenge_method") != "S256" || field("code_challenge").len() != CHALLENGE_CHARS {
        return invalid("must use PKCE with the method S256");
    }
    Ok(parameters)
}

/// Returns the server that `resource` (RFC 8707) specifies, or `None` for `/mcp`. Clients of revision 2025-03-26 send no
/// resource.
fn requested_server(issuer: &str, resource: &str) -> Result<Option<String>, AdminError> {
    let own = Url::parse(issuer).ok().map(|url| url.origin());
    let url = Url::parse(if resource.is_empty() { issuer } else { resource }).ok();
    let path = url.as_ref().filter(|url| Some(url.origin()) == own).map(|url| url.path().trim_end_matches('/'));
    if matches!(path, Some("" | "/mcp")) {
        return Ok(None);
    }
    let name = path.and_then(|path| path.strip_prefix("/mcp/")).filter(|name| check_name(name).is_ok());
    let problem = format!("The application requests access to another address. Configure it with {issuer}/mcp.");
    name.map(|name| Some(name.to_owned())).ok_or_else(|| AdminError::invalid("resource", problem))
}
