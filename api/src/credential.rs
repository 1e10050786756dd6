//! Extracts the API key from a request's headers and looks up its owner in the identity store. The key itself is never
//! logged.

use crate::azure;
use engine::admission::Rejection;
use engine::error::Error;
use engine::request::payer_header::payer_name;
use http::header::AUTHORIZATION;
use http::{HeaderMap, Uri};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use store::identity::{Caller, Identity, KeyHash, LookupError, PayerError, RouteGroup, TEAM_HEADER};

/// The value of an API key's `people_by` setting which means that requests identify their end user in the body, not in
/// a header.
pub(crate) const END_USER_IN_BODY: &str = "user";

/// Authenticates the caller, trying the in-memory cache first, and checks that the key may use the route group. Headers
/// may specify the user or team that pays.
///
/// # Errors
/// Returns [`Error::NoKey`], [`Error::BadKey`], [`Error::RouteNotAllowed`], [`Error::AddressNotAllowed`] or
/// [`Error::KeysUnavailable`] if the corresponding check fails.
pub(crate) async fn authenticate(
    identity: &Identity,
    headers: &HeaderMap,
    uri: &Uri,
    group: RouteGroup,
    client: Option<IpAddr>,
) -> Result<Arc<Caller>, Error> {
    let caller = authenticate_key(identity, headers, uri, client).await?;
    if !caller.scopes.allows(group) {
        return Err(Error::RouteNotAllowed { group: group.as_str() });
    }
    // The team that pays can have an allow-list too.
    check_address(resolve_payer(identity, caller, headers).await?, client)
}

/// Returns `caller` if its IP allow-lists permit the `client` address, and `Error::AddressNotAllowed` otherwise.
pub(crate) fn check_address(caller: Arc<Caller>, client: Option<IpAddr>) -> Result<Arc<Caller>, Error> {
    if caller.allows_address(client) {
        return Ok(caller);
    }
    let address = client.map_or_else(|| "an unknown address".to_owned(), |client| client.to_string());
    Err(Error::AddressNotAllowed { address })
}

/// Authenticates the caller from the API key alone.
pub(crate) async fn authenticate_key(
    identity: &Identity,
    headers: &HeaderMap,
    uri: &Uri,
    client: Option<IpAddr>,
) -> Result<Arc<Caller>, Error> {
    let presented = key_from_headers(headers).or_else(|| key_from_query(uri)).ok_or(Error::NoKey)?;
    let lookup = match identity.lookup_cached(presented) {
        Some(lookup) => lookup,
        None => identity.lookup(presented).await,
    };
    accept_lookup(identity, lookup, presented, client)
}

/// Authenticates a request to `/mcp` or `/mcp/NAME`. Only these endpoints accept an MCP client's token. The token of a
/// device login belongs to the same key, but its user consented only to models.
pub(crate) async fn authenticate_mcp(
    identity: &Identity,
    head: &http::request::Parts,
    client: Option<IpAddr>,
) -> Result<Arc<Caller>, Error> {
    let presented = key_from_headers(&head.headers).ok_or(Error::NoKey)?;
    let server = head.uri.path().trim_end_matches('/').strip_prefix("/mcp/");
    if let Some(hash) = KeyHash::from_mcp_token(presented, server) {
        return accept_lookup(identity, identity.lookup_hash(hash).await, presented, client);
    }
    let caller = authenticate_key(identity, &head.headers, &head.uri, client).await?;
    let reason = "a device login can only call models. Sign in from your MCP client to call tools";
    if caller.scopes.is_program() { Err(Error::BadToken { reason }) } else { Ok(caller) }
}

fn accept_lookup(
    identity: &Identity,
    lookup: Result<Arc<Caller>, LookupError>,
    presented: &str,
    client: Option<IpAddr>,
) -> Result<Arc<Caller>, Error> {
    match lookup {
        Ok(caller) => check_address(caller, client),
        Err(LookupError::Unknown | LookupError::Revoked | LookupError::Expired) => Err(Error::BadKey),
        Err(LookupError::Token(reason)) => Err(Error::BadToken { reason }),
        Err(LookupError::StoresDown) => identity.fail_open_caller(presented, client).ok_or(Error::KeysUnavailable),
        Err(LookupError::NodeStarting) => {
            Err(Error::Rejected(Rejection::Unavailable { retry_after: Duration::from_secs(1) }))
        }
    }
}

/// Determines who pays for the request. Returns `caller` acting as the end user, or in the team, that the headers
/// specify, or `caller` unchanged if they specify neither. Every model and tool endpoint calls this function, so it also
/// rejects a caller without access.
pub(crate) async fn resolve_payer(
    identity: &Identity,
    caller: Arc<Caller>,
    headers: &HeaderMap,
) -> Result<Arc<Caller>, Error> {
    if !caller.has_access() {
        return Err(PayerError::NoAccess.into());
    }
    if let Some(header) = caller.end_user_source().filter(|by| *by != END_USER_IN_BODY)
        && let Some(name) = payer_name(headers, header)?
    {
        return Ok(Box::pin(identity.caller_for_end_user(&caller, &name)).await?);
    }
    if caller.user().is_some()
        && let Some(team) = payer_name(headers, TEAM_HEADER)?
    {
        return Ok(Box::pin(identity.caller_for_team(&caller, &team)).await?);
    }
    Ok(caller)
}

pub(crate) fn key_from_headers(headers: &HeaderMap) -> Option<&str> {
    let bearer = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).and_then(|value| {
        let (scheme, key) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| key.trim())
    });
    let named = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    // This header takes precedence, because a client that sends it uses the other headers for a proxy's credentials.
    let foreign = named("x-litellm-api-key").map(|key| key.strip_prefix("Bearer ").unwrap_or(key).trim());
    let vendor = || ["x-api-key", "x-goog-api-key", azure::KEY_HEADER].into_iter().find_map(named);
    foreign.or(bearer).or_else(vendor).filter(|key| !key.is_empty())
}

/// Returns the API key in the `key` query parameter, where Gemini clients may put it. Returns `None` if the parameter
/// is missing or empty, or if the path is not a Gemini model or file route.
fn key_from_query(uri: &Uri) -> Option<&str> {
    const GEMINI_PATHS: [&str; 4] = ["/v1beta/models", "/v1/models", "/v1beta/files", "/upload/"];
    let is_gemini = GEMINI_PATHS.iter().any(|start| uri.path().starts_with(start));
    base::query::get_raw(uri.query().filter(|_| is_gemini)?, "key").filter(|key| !key.is_empty())
}
