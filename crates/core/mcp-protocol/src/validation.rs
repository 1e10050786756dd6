//! Determines the revision of a client's request, and checks the request against the rules of that revision.

use crate::error::{Rejection, RpcError};
use crate::header;
use crate::message::Request;
use crate::names::{meta, method};
use crate::object::Object;
use crate::revision::Revision;
use http::{HeaderMap, HeaderName, StatusCode};

/// The methods that modern revisions removed.
const LEGACY_METHODS: [&str; 5] = [
    method::INITIALIZE,
    method::PING,
    method::SET_LOG_LEVEL,
    method::RESOURCES_SUBSCRIBE,
    method::RESOURCES_UNSUBSCRIBE,
];

/// Returns the revision of a request. For a legacy `initialize` request, it returns the negotiated revision.
///
/// # Errors
/// Returns a rejection if the revision is not supported, if a modern request lacks required metadata or differs from
/// its headers, or if the method does not exist in the revision.
pub fn validate_request(headers: &HeaderMap, request: &Request) -> Result<Revision, Rejection> {
    let metadata = request.meta();
    let in_header = headers.get(header::PROTOCOL_VERSION).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let revision = match metadata.string(meta::PROTOCOL_VERSION) {
        Some(in_body) if !has_text(headers, &header::PROTOCOL_VERSION, &in_body) => {
            return Err(Rejection::header_mismatch("MCP-Protocol-Version", "the protocol version"));
        }
        Some(in_body) => parse_revision(&in_body)?,
        None if request.method == method::INITIALIZE => Revision::LATEST_LEGACY,
        None => in_header.map_or(Ok(Revision::March2025), |text| parse_revision(text.trim_ascii()))?,
    };
    if revision.is_modern() {
        return validate_modern(headers, request, &metadata).map(|()| revision);
    }
    match request.method.as_str() {
        method::INITIALIZE => {
            Ok(Revision::negotiate_legacy(&request.params.string("protocolVersion").unwrap_or_default()))
        }
        method::DISCOVER | method::LISTEN => {
            let message = format!("The method \"{}\" requires protocol version {}.", request.method, Revision::LATEST);
            Err(Rejection::bad_request(RpcError::invalid_params(message)))
        }
        _ => Ok(revision),
    }
}

fn parse_revision(text: &str) -> Result<Revision, Rejection> {
    Revision::parse(text).ok_or_else(|| Rejection::bad_request(RpcError::unsupported_version(text, &Revision::ALL)))
}

fn has_text(headers: &HeaderMap, name: &HeaderName, expected: &str) -> bool {
    header::single(headers, name).is_some_and(|value| value.as_bytes().trim_ascii() == expected.as_bytes())
}

fn validate_modern(headers: &HeaderMap, request: &Request, metadata: &Object) -> Result<(), Rejection> {
    let missing = |key: &str| {
        let message = format!("The request must include \"{key}\" in params._meta.");
        Rejection::bad_request(RpcError::invalid_params(message))
    };
    metadata.string(meta::PROTOCOL_VERSION).ok_or_else(|| missing(meta::PROTOCOL_VERSION))?;
    metadata.object(meta::CLIENT_CAPABILITIES).ok_or_else(|| missing(meta::CLIENT_CAPABILITIES))?;
    if !has_text(headers, &header::METHOD, &request.method) {
        return Err(Rejection::header_mismatch("Mcp-Method", "the method"));
    }
    if let Some(name) = request.name()
        && header::single(headers, &header::NAME).and_then(header::decode) != Some(name)
    {
        return Err(Rejection::header_mismatch("Mcp-Name", "the name or URI"));
    }
    if LEGACY_METHODS.contains(&request.method.as_str()) {
        return Err(Rejection { status: StatusCode::NOT_FOUND, error: RpcError::method_not_found(&request.method) });
    }
    Ok(())
}
