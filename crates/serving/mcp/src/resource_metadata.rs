//! Publishes the protected resource metadata (RFC 9728), from which a client learns where to get an access token.

use gateway_config::{Config, KUBERNETES, PublicUrl};
use http::HeaderValue;
use http::request::Parts;
use serde_json::{Value, json};

/// The path of the metadata. The path of the MCP endpoint is appended to it.
pub(crate) const PATH: &str = "/.well-known/oauth-protected-resource";

/// The gateway's description as an OAuth protected resource.
pub(crate) struct ResourceMetadata {
    /// The URLs of the identity providers whose access tokens the gateway accepts.
    issuers: Vec<String>,
    /// Whether an identity provider has an MCP endpoint as an audience. Clients are then registered with that provider,
    /// and must keep signing in there.
    prefers_issuers: bool,
    address: PublicUrl,
}

impl ResourceMetadata {
    pub(crate) fn new(config: &Config) -> Self {
        let issuers = &config.issuers;
        // Users cannot sign in to a Kubernetes cluster, and an issuer without audiences is only for the console.
        let usable = issuers.values().filter(|issuer| issuer.issuer != KUBERNETES && !issuer.audiences.is_empty());
        let mut usable: Vec<_> = usable.collect();
        // Clients choose the first entry, which should be a provider that signs users in.
        usable.sort_by_key(|issuer| issuer.client_id.is_empty());
        let is_endpoint = |audience: &String| audience.split('/').nth(3) == Some("mcp");
        Self {
            prefers_issuers: usable.iter().any(|issuer| issuer.audiences.iter().any(is_endpoint)),
            issuers: usable.into_iter().map(|issuer| issuer.issuer.clone()).collect(),
            address: PublicUrl::new(config),
        }
    }

    /// Returns the gateway's URL as the client sees it.
    pub(crate) fn base_url(&self, head: &Parts) -> String {
        self.address.for_request(&head.headers, &head.uri)
    }

    /// Returns the document that a request to [`PATH`] receives. It does not reveal whether a server exists.
    pub(crate) fn document(&self, head: &Parts) -> Value {
        let mut servers = self.issuers.clone();
        servers.insert(if self.prefers_issuers { servers.len() } else { 0 }, self.base_url(head));
        let endpoint = head.uri.path().strip_prefix(PATH).unwrap_or_default();
        json!({
            "resource": format!("{}{endpoint}", self.base_url(head)),
            "resource_name": "Tokligence Gateway",
            "authorization_servers": servers,
            "bearer_methods_supported": ["header"],
        })
    }

    /// Returns the `WWW-Authenticate` header of a 401 response from an MCP endpoint.
    pub(crate) fn challenge(&self, head: &Parts, has_credential: bool) -> HeaderValue {
        let mut challenge = r#"Bearer realm="mcp""#.to_owned();
        if has_credential {
            challenge.push_str(r#", error="invalid_token""#);
        }
        let url = format!("{}{PATH}{}", self.base_url(head), head.uri.path());
        if !url.contains(['"', '\\']) {
            challenge.push_str(&format!(r#", resource_metadata="{url}""#));
        }
        HeaderValue::try_from(challenge).unwrap_or(HeaderValue::from_static("Bearer"))
    }
}
