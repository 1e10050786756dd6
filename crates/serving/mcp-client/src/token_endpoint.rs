//! Calls an OAuth token endpoint (RFC 6749, section 3.2), in the variations that authorization servers require.

use crate::discovery::checked_url;
use crate::failure::{Cause, excerpt};
use crate::server::Server;
use crate::transport::Transport;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use mcp_protocol::Object;
use serde::{Deserialize, Serialize};

/// The errors for a code or refresh token that will never work. The second is GitHub's.
const INVALID_GRANT: [&str; 2] = ["invalid_grant", "bad_refresh_token"];

/// A token endpoint, with the gateway's client there.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct TokenEndpoint {
    pub(crate) url: String,
    pub(crate) client_id: String,
    pub(crate) client_secret: Option<String>,
    pub(crate) has_secret_in_body: bool,
    /// The identifier of the MCP server, unless the endpoint has rejected it.
    pub(crate) resource: Option<String>,
}

/// A successful token response.
pub(crate) struct TokenResponse {
    pub(crate) access_token: String,
    pub(crate) refresh_token: Option<String>,
    pub(crate) lifetime_s: Option<u64>,
}

/// A failed token request.
pub(crate) struct TokenError {
    pub(crate) cause: Cause,
    /// Whether the code or the refresh token has expired or was revoked.
    pub(crate) is_grant_invalid: bool,
}

impl From<Cause> for TokenError {
    fn from(cause: Cause) -> Self {
        Self { cause, is_grant_invalid: false }
    }
}

impl TokenEndpoint {
    /// Requests tokens for the grant in `fields`, and keeps the variation that the endpoint accepted.
    pub(crate) async fn request(
        &mut self,
        transport: &Transport,
        server: &Server,
        fields: &[(&str, &str)],
    ) -> Result<TokenResponse, TokenError> {
        loop {
            let resource = self.resource.as_deref().map(|resource| ("resource", resource));
            let form = [fields, resource.as_slice()].concat();
            let (status, document) = self.post(transport, server, &self.url, &form).await?;
            // GitHub and Slack report errors with status 200.
            let error = document.string("error").unwrap_or_default();
            if status.is_success() && error.is_empty() {
                return Ok(read_tokens(&document).ok_or_else(invalid_token)?);
            }
            let reason = format!("{error} {}", document.string("error_description").unwrap_or_default());
            let is_grant_invalid = !status.is_server_error() && INVALID_GRANT.contains(&error.as_str());
            let can_vary = matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED) && !is_grant_invalid;
            if can_vary && resource.is_some() && (reason.contains("invalid_target") || reason.contains("'resource'")) {
                self.resource = None;
            } else if can_vary && self.client_secret.is_some() && !self.has_secret_in_body {
                self.has_secret_in_body = true;
            } else {
                let sent = fields.iter().filter(|(name, _)| ["refresh_token", "code", "code_verifier"].contains(name));
                let secrets = sent.map(|(_, value)| *value).chain(self.client_secret.as_deref());
                let reason = secrets.filter(|it| !it.is_empty()).fold(reason, |text, it| text.replace(it, "***"));
                let cause = Cause::Token(excerpt(&format!("HTTP {} {reason}", status.as_u16())));
                return Err(TokenError { cause, is_grant_invalid });
            }
        }
    }

    /// Posts a form to `url` as the client.
    pub(crate) async fn post(
        &self,
        transport: &Transport,
        server: &Server,
        url: &str,
        fields: &[(&str, &str)],
    ) -> Result<(StatusCode, Object), Cause> {
        let url = checked_url(server, url)?;
        let mut request = transport.guarded_client(server, &url).await?.post(url);
        let mut fields = fields.to_vec();
        let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
        match self.client_secret.as_deref() {
            None => fields.push(("client_id", &self.client_id)),
            Some(secret) if self.has_secret_in_body => {
                fields.extend([("client_id", self.client_id.as_str()), ("client_secret", secret)]);
            }
            Some(secret) => request = request.basic_auth(encode(&self.client_id), Some(encode(secret))),
        }
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        transport.request_json(request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(body)).await
    }
}

fn read_tokens(document: &Object) -> Option<TokenResponse> {
    if document.string("token_type").is_some_and(|name| !name.eq_ignore_ascii_case("bearer")) {
        return None;
    }
    let token = |name| document.string(name).filter(|token| !token.is_empty());
    Some(TokenResponse {
        access_token: token("access_token").filter(|token| bearer_header(token).is_ok())?,
        refresh_token: token("refresh_token"),
        lifetime_s: document.decode("expires_in").or_else(|| document.string("expires_in")?.parse().ok()),
    })
}

/// Returns the value of the `Authorization` header for an access token.
pub(crate) fn bearer_header(token: &str) -> Result<HeaderValue, Cause> {
    let mut header = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| invalid_token())?;
    header.set_sensitive(true);
    Ok(header)
}

fn invalid_token() -> Cause {
    Cause::Token("the response contains no valid bearer token".into())
}
