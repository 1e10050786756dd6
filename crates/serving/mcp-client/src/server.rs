//! The validated settings of an MCP server, and this node's state for it.

use crate::negotiation::Generations;
use crate::sessions::Sessions;
use crate::token::TokenCache;
use http::{HeaderMap, HeaderName, HeaderValue};
use ipnet::IpNet;
use reqwest::Url;
use std::fmt;

/// The headers that belong to HTTP or the MCP transport. Headers that start with `mcp-` are also reserved.
const RESERVED_HEADERS: [&str; 10] = [
    "accept",
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "host",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// The address and credentials of an MCP server.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ServerSettings {
    /// The server's name in the gateway.
    pub name: String,
    /// The URL of the server's MCP endpoint. It may be on a private network.
    pub url: String,
    /// The headers for every request, such as a shared API key.
    pub headers: Vec<(String, String)>,
    /// The OAuth client that obtains access tokens for the server.
    pub client_credentials: Option<ClientCredentials>,
    /// The private networks to which metadata and token URLs on other origins may point.
    pub allowed_networks: Vec<IpNet>,
}

/// The settings of the OAuth client credentials grant.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClientCredentials {
    /// The URL of the token endpoint.
    pub token_url: String,
    /// The client ID.
    pub client_id: String,
    /// The client secret.
    pub client_secret: String,
    /// The scopes to request, separated by spaces.
    pub scope: Option<String>,
}

impl fmt::Debug for ServerSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ServerSettings").field("name", &self.name).finish_non_exhaustive()
    }
}

impl fmt::Debug for ClientCredentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ClientCredentials").field("client_id", &self.client_id).finish_non_exhaustive()
    }
}

/// The reason that a server's settings are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// The server URL or the token URL is invalid. The value names the setting.
    #[error("The {0} must be an http:// or https:// URL without a user name, password or fragment.")]
    InvalidUrl(&'static str),
    /// The token URL would send the client secret in plaintext, although the server uses TLS.
    #[error("The token URL must use https://, because the server URL does.")]
    InsecureTokenUrl,
    /// A header name is invalid. It is not repeated, because it could be a misplaced secret.
    #[error("A header name is invalid. Use only letters, digits and hyphens.")]
    InvalidHeaderName,
    /// The value of the named header is invalid.
    #[error("The value of the header \"{0}\" contains control characters. Remove them.")]
    InvalidHeaderValue(String),
    /// The named header belongs to the transport.
    #[error("The header \"{0}\" is set by the gateway. Remove it.")]
    ReservedHeader(String),
    /// The named header is set twice.
    #[error("The header \"{0}\" is set more than once. Remove the duplicate.")]
    DuplicateHeader(String),
    /// Both an `Authorization` header and client credentials are set.
    #[error("Client credentials replace the Authorization header. Remove the header or the client credentials.")]
    ConflictingCredentials,
}

/// An MCP server. It caches the server's generation, access token and legacy sessions, so reuse it while its settings
/// are unchanged.
pub struct Server {
    settings: ServerSettings,
    pub(crate) url: Url,
    pub(crate) headers: HeaderMap,
    pub(crate) token: Option<TokenCache>,
    pub(crate) generations: Generations,
    pub(crate) sessions: Sessions,
}

impl Server {
    /// Validates the settings. It does not contact the server.
    pub fn new(settings: ServerSettings) -> Result<Self, SettingsError> {
        let url = parse_url(&settings.url).ok_or(SettingsError::InvalidUrl("server URL"))?;
        let mut headers = HeaderMap::new();
        for (name, value) in &settings.headers {
            let (name, value) = parse_header(name, value)?;
            if headers.insert(&name, value).is_some() {
                return Err(SettingsError::DuplicateHeader(name.to_string()));
            }
        }
        let mut token = None;
        if let Some(credentials) = &settings.client_credentials {
            let token_url = parse_url(&credentials.token_url).ok_or(SettingsError::InvalidUrl("token URL"))?;
            if is_downgrade(&url, &token_url) {
                return Err(SettingsError::InsecureTokenUrl);
            }
            if headers.contains_key(http::header::AUTHORIZATION) {
                return Err(SettingsError::ConflictingCredentials);
            }
            token = Some(TokenCache::new(token_url, credentials.clone()));
        }
        Ok(Self { settings, url, headers, token, generations: Generations::default(), sessions: Sessions::default() })
    }

    /// Returns the settings.
    pub fn settings(&self) -> &ServerSettings {
        &self.settings
    }

    /// Returns the server's name in the gateway.
    pub fn name(&self) -> &str {
        &self.settings.name
    }

    /// Returns the server's OAuth resource identifier: its URL without a query, and without a slash after a bare host.
    pub(crate) fn resource(&self) -> String {
        let path = Some(self.url.path()).filter(|path| *path != "/").unwrap_or_default();
        self.url.origin().ascii_serialization() + path
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.settings.fmt(formatter)
    }
}

pub(crate) fn parse_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_plain = url.username().is_empty() && url.password().is_none() && url.fragment().is_none();
    (is_plain && matches!(url.scheme(), "http" | "https")).then_some(url)
}

/// Returns whether `from` uses TLS and `to` does not.
pub(crate) fn is_downgrade(from: &Url, to: &Url) -> bool {
    from.scheme() == "https" && to.scheme() != "https"
}

/// Parses a header that carries a credential.
pub(crate) fn parse_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), SettingsError> {
    let name = HeaderName::try_from(name).map_err(|_| SettingsError::InvalidHeaderName)?;
    if RESERVED_HEADERS.contains(&name.as_str()) || name.as_str().starts_with("mcp-") {
        return Err(SettingsError::ReservedHeader(name.to_string()));
    }
    let mut value =
        HeaderValue::try_from(value.trim()).map_err(|_| SettingsError::InvalidHeaderValue(name.to_string()))?;
    value.set_sensitive(true);
    Ok((name, value))
}
