//! Obtains and caches a server's access token with the OAuth client credentials grant (RFC 6749, section 4.4).

use crate::failure::{Cause, excerpt};
use crate::server::{ClientCredentials, Server};
use crate::transport::{self, Transport};
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use mcp_protocol::Object;
use reqwest::Url;
use std::time::Duration;
use tokio::time::Instant;

/// The assumed lifetime of a token whose response has no `expires_in`, in seconds.
const DEFAULT_LIFETIME_SECS: u64 = 300;
const LIFETIME_SECS_MAX: u64 = 86_400;

/// The time for which a failure is reused, so that waiting requests do not each call a failing token endpoint.
const FAILURE_LIFETIME: Duration = Duration::from_secs(1);

/// The access token of one server.
pub(crate) struct TokenCache {
    url: Url,
    credentials: ClientCredentials,
    /// The last outcome and the time until which it is used. The lock is held during a token request, so concurrent
    /// requests share one token.
    current: tokio::sync::Mutex<Option<(Result<HeaderValue, Cause>, Instant)>>,
}

/// The variations of a token request that authorization servers require.
#[derive(Clone, Copy)]
struct RequestForm {
    has_secret_in_body: bool,
    has_resource: bool,
}

impl TokenCache {
    pub(crate) fn new(url: Url, credentials: ClientCredentials) -> Self {
        Self { url, credentials, current: tokio::sync::Mutex::default() }
    }

    /// Returns the value of the `Authorization` header. A cached value that equals `rejected` is replaced.
    pub(crate) async fn header(
        &self,
        transport: &Transport,
        server: &Server,
        rejected: Option<&HeaderValue>,
    ) -> Result<HeaderValue, Cause> {
        let mut current = self.current.lock().await;
        if let Some((outcome, expiry)) = &*current
            && Instant::now() < *expiry
            && rejected.is_none_or(|rejected| outcome.as_ref().ok() != Some(rejected))
        {
            return outcome.clone();
        }
        let (outcome, lifetime) = match Box::pin(self.fetch(transport, server)).await {
            Ok((header, lifetime)) => (Ok(header), lifetime.mul_f32(0.9)),
            Err(cause @ (Cause::Token(_) | Cause::AddressNotAllowed { .. })) => (Err(cause), FAILURE_LIFETIME),
            Err(cause) => (Err(Cause::Token(cause.to_string())), FAILURE_LIFETIME),
        };
        *current = Some((outcome.clone(), Instant::now() + lifetime));
        outcome
    }

    async fn fetch(&self, transport: &Transport, server: &Server) -> Result<(HeaderValue, Duration), Cause> {
        let http = transport.guarded_client(server, &self.url).await?;
        let mut form = RequestForm { has_secret_in_body: false, has_resource: true };
        loop {
            let response = self.build_request(&http, server, form).send().await.map_err(transport::unreachable)?;
            let status = response.status();
            let parse = |body: &[u8]| Object::parse(&String::from_utf8_lossy(body)).unwrap_or_default();
            let document = transport.read_document(response, parse).await?;
            if status.is_success() {
                let invalid = || Cause::Token("the response contains no valid bearer token".into());
                return read_token(&document).ok_or_else(invalid);
            }
            let reason = ["error", "error_description"].map(|key| document.string(key).unwrap_or_default()).join(" ");
            let is_rejection = matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED);
            if is_rejection && form.has_resource && (reason.contains("invalid_target") || reason.contains("'resource'"))
            {
                form.has_resource = false;
            } else if is_rejection && !form.has_secret_in_body {
                form.has_secret_in_body = true;
            } else {
                let secret = &self.credentials.client_secret;
                let reason = if secret.is_empty() { reason } else { reason.replace(secret, "***") };
                return Err(Cause::Token(excerpt(&format!("HTTP {} {reason}", status.as_u16()))));
            }
        }
    }

    fn build_request(&self, http: &reqwest::Client, server: &Server, form: RequestForm) -> reqwest::RequestBuilder {
        let ClientCredentials { client_id, client_secret, scope, .. } = &self.credentials;
        let mut request = http.post(self.url.clone());
        let mut body = form_urlencoded::Serializer::new(String::new());
        body.append_pair("grant_type", "client_credentials");
        body.extend_pairs(scope.iter().map(|scope| ("scope", scope)));
        if form.has_resource {
            body.append_pair("resource", &server.resource());
        }
        if form.has_secret_in_body {
            body.append_pair("client_id", client_id).append_pair("client_secret", client_secret);
        } else {
            let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
            request = request.basic_auth(encode(client_id), Some(encode(client_secret)));
        }
        request
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(body.finish())
    }
}

/// Returns the header value and the lifetime of the token in a token response.
fn read_token(document: &Object) -> Option<(HeaderValue, Duration)> {
    if document.string("token_type").is_some_and(|name| !name.eq_ignore_ascii_case("bearer")) {
        return None;
    }
    let token = document.string("access_token").filter(|token| !token.is_empty())?;
    let mut header = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
    header.set_sensitive(true);
    let seconds = document.decode("expires_in").or_else(|| document.string("expires_in")?.parse().ok());
    Some((header, Duration::from_secs(seconds.unwrap_or(DEFAULT_LIFETIME_SECS).min(LIFETIME_SECS_MAX))))
}
