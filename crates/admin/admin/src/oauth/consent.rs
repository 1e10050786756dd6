//! The authorization code grant for MCP clients: validates a request, and turns the user's consent into a code.
//!
//! A code is the encrypted consent, so an unfinished sign-in stores nothing. An invalid request is never redirected,
//! because anyone can register a redirect URI (RFC 9700, section 4.11.2).

use super::clients::OAuthClient;
use super::error::ErrorCode;
use crate::auth::authentication::bearer;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::mcp::definition::check_name;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::mcp::connections::{AuthorizeMcpClientRequest, MCP_CLIENT_PERMISSIONS, McpAuthorization};
use axum::extract::State;
use axum::response::Redirect;
use base::clock::cluster_wall_us;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway_config::encryption::Cipher;
use http::Uri;
use reqwest::Url;
use serde::{Deserialize, Serialize};
use store::identity::{KeyHash, LedgerView, MCP_TOKEN_PREFIX, McpClient, McpConsent};

const CODE_TTL_US: u64 = 300_000_000;
const QUERY_BYTES_MAX: usize = 4_096;
/// The length of a SHA-256 hash in Base64.
const CHALLENGE_CHARS: usize = 43;

/// The parameters of an authorization request. A missing parameter is empty.
#[derive(Default, Deserialize)]
#[serde(default)]
struct AuthorizationRequest {
    response_type: String,
    client_id: String,
    redirect_uri: String,
    code_challenge: String,
    code_challenge_method: String,
    resource: String,
    state: Option<String>,
}

/// The parameters of a token request that redeems an authorization code.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct CodeRequest {
    code: String,
    code_verifier: String,
    client_id: String,
    /// OAuth 2.1 clients can omit the redirect URI.
    redirect_uri: Option<String>,
    resource: Option<String>,
}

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
    admin.capacity.require_ledger_state()?;
    let request = parse_request(&query)?;
    let issuer = admin.app.public_url.for_request(&input.head.headers, &input.head.uri);
    let server = requested_server(&issuer, &request.resource)?;
    let client = OAuthClient::find(&admin, &request.client_id).await?;
    let mut redirect = client.redirect(&request.redirect_uri).ok_or_else(|| {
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
            client: McpClient { id: request.client_id, name: client.name.clone(), server: server.clone() },
        };
        let code = Code {
            consent,
            redirect_uri: request.redirect_uri,
            challenge: request.code_challenge,
            issuer: issuer.clone(),
            session_hash: hex::encode(KeyHash::from_secret(bearer(&input.head.headers).unwrap_or_default()).0),
            expires_at: session_ends_at.min(cluster_wall_us() + CODE_TTL_US),
        };
        redirect.query_pairs_mut().append_pair("code", &cipher(&admin).encrypt(&serde_json::json!(code).to_string()));
    } else {
        redirect.query_pairs_mut().append_pair("error", "access_denied");
    }
    redirect.query_pairs_mut().extend_pairs(request.state.map(|state| ("state", state))).append_pair("iss", &issuer);
    Ok(Reply::ok(&McpAuthorization {
        client: client.name,
        publisher: client.publisher,
        destination: format!("{}://{}", redirect.scheme(), redirect.authority()),
        is_local: redirect.scheme() == "http",
        server,
        permissions: MCP_CLIENT_PERMISSIONS.iter().map(ToString::to_string).collect(),
        redirect_url: allow.map(|_| redirect.into()),
    }))
}

/// Returns the consent in a token request's code.
pub(super) fn read_code(admin: &Admin, request: &CodeRequest) -> Result<McpConsent, ErrorCode> {
    let is_valid = |code: &Code| {
        let mut session = [0; 32];
        code.expires_at > cluster_wall_us()
            && code.challenge == URL_SAFE_NO_PAD.encode(KeyHash::from_secret(&request.code_verifier).0)
            && code.consent.client.id == request.client_id
            && request.redirect_uri.as_ref().is_none_or(|uri| *uri == code.redirect_uri)
            && hex::decode_to_slice(&code.session_hash, &mut session).is_ok()
            && !admin.keys.is_revoked(&session, &[])
    };
    let code = cipher(admin).decrypt(&request.code).and_then(|text| serde_json::from_str(&text).ok());
    let Code { consent, issuer, .. } = code.filter(is_valid).ok_or(ErrorCode::InvalidGrant)?;
    let is_consented = |url: &String| requested_server(&issuer, url).is_ok_and(|name| name == consent.client.server);
    if request.resource.as_ref().is_none_or(is_consented) { Ok(consent) } else { Err(ErrorCode::InvalidTarget) }
}

fn cipher(admin: &Admin) -> Cipher {
    Cipher::derive("authorization codes", &hex::encode(admin.key.hash.0))
}

fn parse_request(query: &str) -> Result<AuthorizationRequest, AdminError> {
    let invalid = |problem: &str| Err(AdminError::invalid("query", format!("The application's request {problem}.")));
    if query.len() > QUERY_BYTES_MAX {
        return invalid("is longer than 4,096 bytes");
    }
    let mut parameters = JsonObject::new();
    for (name, value) in base::query::pairs(query) {
        if parameters.insert(name.into_owned(), value.to_string().into()).is_some_and(|earlier| earlier != *value) {
            return invalid("has two values for one parameter");
        }
    }
    let request = AuthorizationRequest::deserialize(parameters).map_err(|_| AdminError::Internal)?;
    if request.response_type != "code" {
        return invalid("must have the response type `code`");
    }
    if request.code_challenge_method != "S256" || request.code_challenge.len() != CHALLENGE_CHARS {
        return invalid("must use PKCE with the method S256");
    }
    Ok(request)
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
