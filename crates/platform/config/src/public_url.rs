//! The URL at which users reach the gateway, for links and OAuth metadata.

use crate::{Config, request_base_url};
use http::uri::Authority;
use http::{HeaderMap, Uri};

/// The gateway's public URL, without a trailing slash.
#[derive(Clone, Debug, Default)]
pub struct PublicUrl(Option<String>);

impl PublicUrl {
    /// Reads `http.public_url`, or else the `address` of an issuer.
    pub fn new(config: &Config) -> Self {
        let of_issuers = config.issuers.values().map(|issuer| &issuer.address).max();
        let url = [Some(&config.http.public_url), of_issuers].into_iter().flatten().find(|url| !url.is_empty());
        Self(url.map(|url| url.trim_end_matches('/').to_owned()))
    }

    /// Returns the configured URL. A link that is sent to another person must use only this URL, because a client can
    /// choose its `Host` header.
    pub fn configured(&self) -> Option<&str> {
        self.0.as_deref()
    }

    /// Returns the configured URL, or else the URL that a request was sent to.
    pub fn for_request(&self, headers: &HeaderMap, uri: &Uri) -> String {
        self.0.clone().unwrap_or_else(|| request_base_url(headers, uri.authority().map(Authority::as_str)))
    }
}
