//! Finds a server's OAuth settings through its protected resource metadata (RFC 9728) and the metadata of its
//! authorization server (RFC 8414 or OpenID Connect Discovery). These requests carry no credentials.

use crate::failure::Cause;
use crate::server::{Server, is_downgrade, parse_url};
use crate::transport::{self, Transport};
use http::HeaderMap;
use http::header::{ACCEPT, CONTENT_TYPE, WWW_AUTHENTICATE};
use mcp_protocol::{Object, Request, method};
use reqwest::Url;
use std::collections::BTreeSet;

const REDIRECTS_MAX: usize = 3;

/// The maximum total length of the scopes that a server can advertise, in bytes. They are stored with its settings.
const SCOPES_BYTES_MAX: usize = 2048;

/// The authorization server that issues an MCP server's access tokens.
#[derive(Clone, Debug)]
pub struct AuthorizationServer {
    /// The issuer identifier, exactly as the metadata has it.
    pub issuer: String,
    /// The URL of the token endpoint.
    pub token_url: String,
    /// The sorted scopes. As the MCP specification requires, the server's challenge takes precedence over its metadata.
    pub scopes: Vec<String>,
    /// The identifier of the MCP server (RFC 8707).
    pub(crate) resource: String,
    pub(crate) metadata: Object,
}

impl AuthorizationServer {
    /// Returns whether the metadata's list `name` contains `value`.
    pub(crate) fn lists(&self, name: &str, value: &str) -> bool {
        self.metadata.decode::<Vec<String>>(name).is_some_and(|list| list.iter().any(|item| item == value))
    }
}

pub(crate) async fn discover(transport: &Transport, server: &Server) -> Result<AuthorizationServer, Cause> {
    let missing = |reason: &str| Cause::Discovery(reason.to_owned());
    let challenges = challenges(transport, server).await?;
    let mut locations = Vec::from_iter(parameter(&challenges, "resource_metadata").map(str::to_owned));
    let origin = server.url.origin().ascii_serialization();
    let path = server.url.path().trim_end_matches('/');
    locations.extend([path, ""].map(|path| format!("{origin}/.well-known/oauth-protected-resource{path}")));
    let resource = first_document(transport, server, &locations, "authorization_servers").await?;
    // In revision 2025-03-26, a server has no such document, and is its own authorization server.
    let own = || Object::new().with("resource", &server.resource()).with("authorization_servers", &[&origin]);
    let resource = resource.unwrap_or_else(own);
    let identifier = resource.string("resource").unwrap_or_default();
    let described = parse_url(&identifier).filter(|url| url.origin() == server.url.origin());
    let described = described.ok_or_else(|| missing("the protected resource metadata describes another server"))?;
    // A server must not obtain tokens for another server on its host.
    let covers_server = format!("{path}/").starts_with(&format!("{}/", described.path().trim_end_matches('/')));
    let issuer = resource.decode::<Vec<String>>("authorization_servers").and_then(|all| parse_url(all.first()?));
    let issuer = issuer.ok_or_else(|| missing("the server's metadata lists no valid authorization server"))?;
    let origin = issuer.origin().ascii_serialization();
    let path = issuer.path().trim_end_matches('/');
    let locations = [
        format!("{origin}/.well-known/oauth-authorization-server{path}"),
        format!("{origin}/.well-known/openid-configuration{path}"),
        format!("{origin}{path}/.well-known/openid-configuration"),
    ];
    let metadata = first_document(transport, server, &locations, "token_endpoint").await?;
    let metadata = metadata.ok_or_else(|| missing("no authorization server metadata was found"))?;
    if metadata.string("issuer").and_then(|url| parse_url(&url)) != Some(issuer) {
        return Err(missing("the authorization server's metadata specifies another issuer"));
    }
    let url = checked_url(server, &metadata.string("token_endpoint").unwrap_or_default())?;
    transport.guarded_client(server, &url).await?;
    let supported = resource.decode::<Vec<String>>("scopes_supported").unwrap_or_default().join(" ");
    Ok(AuthorizationServer {
        issuer: metadata.string("issuer").unwrap_or_default(),
        token_url: url.into(),
        scopes: parse_scopes(parameter(&challenges, "scope").unwrap_or(&supported)),
        resource: if covers_server { identifier } else { server.resource() },
        metadata,
    })
}

/// Returns the scopes that a response demands with the error `insufficient_scope`.
pub(crate) fn missing_scopes(headers: &HeaderMap) -> Option<Vec<String>> {
    let challenges = join_challenges(headers);
    let scopes = parameter(&challenges, "scope")?;
    (parameter(&challenges, "error")? == "insufficient_scope").then(|| parse_scopes(scopes))
}

fn parse_scopes(scopes: &str) -> Vec<String> {
    let is_usable = |scope: &&str| scopes.len() <= SCOPES_BYTES_MAX && scope.bytes().all(|it| it.is_ascii_graphic());
    let sorted: BTreeSet<&str> = scopes.split_whitespace().filter(is_usable).collect();
    sorted.into_iter().map(str::to_owned).collect()
}

/// Returns the value of a parameter in `challenges`, without its quotation marks.
fn parameter<'a>(challenges: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = [' ', ','].into_iter().find_map(|before| challenges.split_once(&format!("{before}{name}=")))?;
    rest.strip_prefix('"').map_or_else(|| rest.split([',', ' ']).next(), |quoted| quoted.split('"').next())
}

/// Sends a request without credentials, and returns the server's challenges, separated by commas.
async fn challenges(transport: &Transport, server: &Server) -> Result<String, Cause> {
    let request = transport.http.post(server.url.clone()).header(CONTENT_TYPE, "application/json");
    let request = request.header(ACCEPT, "application/json, text/event-stream");
    let response = request.body(Request::new(0, method::PING, Object::new()).to_json()).send().await;
    let response = response.map_err(transport::unreachable)?;
    Ok(join_challenges(response.headers()))
}

fn join_challenges(headers: &HeaderMap) -> String {
    let all = headers.get_all(WWW_AUTHENTICATE);
    all.iter().map(|challenge| base::header::text(challenge.as_bytes())).collect::<Vec<_>>().join(", ")
}

pub(crate) fn checked_url(server: &Server, text: &str) -> Result<Url, Cause> {
    let url = parse_url(text).filter(|url| !is_downgrade(&server.url, url));
    url.ok_or_else(|| Cause::Discovery("the metadata contains a URL that is invalid or does not use https://".into()))
}

/// Returns the first document at `locations` that has the member `required`.
async fn first_document(
    transport: &Transport,
    server: &Server,
    locations: &[String],
    required: &str,
) -> Result<Option<Object>, Cause> {
    for location in locations {
        if let Some(document) = fetch(transport, server, location).await?.filter(|found| found.contains(required)) {
            return Ok(Some(document));
        }
    }
    Ok(None)
}

/// Fetches a JSON document, and checks the address of every redirect. Returns `None` if there is no such document.
async fn fetch(transport: &Transport, server: &Server, location: &str) -> Result<Option<Object>, Cause> {
    let mut url = checked_url(server, location)?;
    for _ in 0..=REDIRECTS_MAX {
        let request = transport.guarded_client(server, &url).await?.get(url).header(ACCEPT, "application/json");
        let response = request.send().await.map_err(transport::unreachable)?;
        if response.status().is_success() {
            return transport.read_document(response, |body| Object::parse(&String::from_utf8_lossy(body)).ok()).await;
        }
        let Some(target) = transport::redirect_target(&response) else { break };
        url = checked_url(server, target.as_str())?;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_challenge_parameter_is_found_only_by_its_whole_name() {
        let challenges = r#"Bearer x_scope="no",scope="read write", resource_metadata=https://a.test/m, Basic"#;
        let found = ["scope", "resource_metadata", "realm"].map(|name| super::parameter(challenges, name));
        assert_eq!(found, [Some("read write"), Some("https://a.test/m"), None]);
    }
}
