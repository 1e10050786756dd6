//! Obtains and caches a server's access token with the OAuth client credentials grant (RFC 6749, section 4.4).

use crate::failure::Cause;
use crate::server::{ClientCredentials, Server};
use crate::token_endpoint::{TokenEndpoint, bearer_header};
use crate::transport::Transport;
use http::HeaderValue;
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
        let ClientCredentials { client_id, client_secret, scope, .. } = &self.credentials;
        let mut endpoint = TokenEndpoint {
            url: self.url.to_string(),
            client_id: client_id.clone(),
            client_secret: Some(client_secret.clone()),
            has_secret_in_body: false,
            resource: Some(server.resource()),
        };
        let mut fields = vec![("grant_type", "client_credentials")];
        fields.extend(scope.as_deref().map(|scope| ("scope", scope)));
        let issued = endpoint.request(transport, server, &fields).await.map_err(|error| error.cause)?;
        let seconds = issued.lifetime_s.unwrap_or(DEFAULT_LIFETIME_SECS).min(LIFETIME_SECS_MAX);
        Ok((bearer_header(&issued.access_token)?, Duration::from_secs(seconds)))
    }
}
