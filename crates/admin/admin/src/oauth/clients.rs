//! Identifies MCP clients by dynamic registration (RFC 7591) or by a client ID metadata document.
//!
//! A registration stores nothing, because the client ID contains the client's name and redirect URIs. The ID needs no
//! signature: anyone can register any values, and every use validates them again.

use super::error::ErrorCode;
use crate::error::{AdminError, json};
use crate::mcp::checks::CHECK_TIMEOUT;
use crate::state::Admin;
use axum::body::Bytes;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use ipnet::IpNet;
use mcp_client::Cause;
use mcp_protocol::Object;
use reqwest::Url;
use serde_json::json as value;
use std::net::IpAddr;

/// The maximum total length of a registration's redirect URIs. The client ID must fit in a URL and in a cookie.
const REDIRECT_BYTES_MAX: usize = 600;
const NAME_CHARS_MAX: usize = 60;
/// The schemes that a browser handles itself instead of starting an application.
const BROWSER_SCHEMES: [&str; 11] =
    ["about", "blob", "chrome", "data", "file", "filesystem", "ftp", "javascript", "vbscript", "ws", "wss"];

/// The metadata of an MCP client.
pub(super) struct OAuthClient {
    pub(super) name: String,
    /// The host of the client's metadata document.
    pub(super) publisher: Option<String>,
    redirect_uris: Vec<String>,
}

impl OAuthClient {
    /// Returns the client with the ID `id`.
    pub(super) async fn find(admin: &Admin, id: &str) -> Result<Self, AdminError> {
        if let Ok(url) = Url::parse(id) {
            return Self::fetch(admin, id, url).await;
        }
        let text = URL_SAFE_NO_PAD.decode(id).unwrap_or_default();
        let (name, redirect_uris): (String, _) = serde_json::from_slice(&text).map_err(|_| {
            let problem = "The application is not registered with this gateway. Remove the gateway from the \
                           application, and add it again without a client ID.";
            AdminError::invalid("client_id", problem)
        })?;
        Ok(Self { name: display_name(&name), publisher: None, redirect_uris })
    }

    async fn fetch(admin: &Admin, id: &str, url: Url) -> Result<Self, AdminError> {
        let host = url.host_str().unwrap_or_default().to_owned();
        let failed = |reason: &str| {
            let problem = format!("The application's metadata document at {host} cannot be used: {reason}.");
            AdminError::invalid("client_id", problem)
        };
        let allowed = &admin.mcp_client_hosts;
        if !allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(&host)) {
            return Err(failed("an admin must first add that host to `http.mcp_client_hosts`"));
        }
        if url.scheme() != "https" || url.as_str() != id || url.path() == "/" || !is_plain(&url) {
            return Err(failed("its URL must use https://, and have a path but no credentials or fragment"));
        }
        let network = |entry: &String| entry.parse().ok().or_else(|| entry.parse::<IpAddr>().ok().map(IpNet::from));
        let networks: Vec<IpNet> = allowed.iter().filter_map(network).collect();
        let document = admin.app.client.mcp.fetch_client_metadata(url, &networks, CHECK_TIMEOUT).await;
        let document = document.map_err(|cause| match cause {
            Cause::AddressNotAllowed { .. } => failed("its internal network is not in `http.mcp_client_hosts`"),
            cause => failed(&cause.to_string()),
        })?;
        if document.string("client_id").as_deref() != Some(id) {
            return Err(failed("its `client_id` differs from its URL"));
        }
        Ok(Self { publisher: Some(host), ..Self::from_metadata(&document) })
    }

    fn from_metadata(document: &Object) -> Self {
        Self {
            name: display_name(&document.string("client_name").unwrap_or_default()),
            publisher: None,
            redirect_uris: document.decode("redirect_uris").unwrap_or_default(),
        }
    }

    /// Returns `requested` if it is one of the client's redirect URIs. Only a loopback port can differ (RFC 8252).
    pub(super) fn redirect(&self, requested: &str) -> Option<Url> {
        let comparable = |text: &str| {
            let mut url = parse_redirect(text)?;
            if url.scheme() != "http" {
                return Some(text.to_owned());
            }
            url.set_port(None).ok().map(|()| url.into())
        };
        let is_registered = self.redirect_uris.iter().any(|own| comparable(own) == comparable(requested));
        parse_redirect(requested).filter(|_| is_registered)
    }
}

pub(crate) async fn register(body: Bytes) -> Response {
    let reject = |error: ErrorCode, description: &str| {
        json(StatusCode::BAD_REQUEST, &value!({ "error": error, "error_description": description }))
    };
    let Ok(document) = Object::parse(&String::from_utf8_lossy(&body)) else {
        return reject(ErrorCode::InvalidClientMetadata, "The body must be a JSON object.");
    };
    let OAuthClient { name, redirect_uris, .. } = OAuthClient::from_metadata(&document);
    let bytes: usize = redirect_uris.iter().map(String::len).sum();
    if !(1..=REDIRECT_BYTES_MAX).contains(&bytes) || redirect_uris.iter().any(|uri| parse_redirect(uri).is_none()) {
        let description = "List redirect URIs of at most 600 bytes in total. Each must use https://, a loopback \
                           address or an application's own scheme, and have no fragment.";
        return reject(ErrorCode::InvalidRedirectUri, description);
    }
    let client = value!({
        "client_id": URL_SAFE_NO_PAD.encode(value!([name, redirect_uris]).to_string()),
        "client_name": name,
        "redirect_uris": redirect_uris,
        "grant_types": ["authorization_code", "refresh_token"],
        "response_types": ["code"],
        "token_endpoint_auth_method": "none",
    });
    json(StatusCode::CREATED, &client)
}

/// Parses a URI that can safely receive an authorization code.
fn parse_redirect(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok().filter(is_plain)?;
    let is_safe = match url.scheme() {
        "http" => matches!(url.host_str()?, "localhost" | "127.0.0.1" | "[::1]"),
        // A URI such as `microsoft-edge:https://host` would hide its real destination.
        scheme => !BROWSER_SCHEMES.contains(&scheme) && !url.cannot_be_a_base(),
    };
    is_safe.then_some(url)
}

fn is_plain(url: &Url) -> bool {
    url.username().is_empty() && url.password().is_none() && url.fragment().is_none()
}

/// Removes the characters that could hide or reorder the text around a client's name.
fn display_name(name: &str) -> String {
    let visible = name.chars().filter(|letter| letter.is_alphanumeric() || (' '..='~').contains(letter));
    let name: String = visible.take(NAME_CHARS_MAX).collect();
    Some(name.trim()).filter(|name| !name.is_empty()).unwrap_or("Unnamed application").to_owned()
}
