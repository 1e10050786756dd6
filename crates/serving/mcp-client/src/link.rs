//! Sends HTTP requests to one server for one caller: adds the credentials, follows safe redirects and applies the
//! deadline.

use crate::context::{Context, PersonalToken};
use crate::discovery;
use crate::failure::{Cause, Failure, excerpt};
use crate::memory::MessageMemory;
use crate::server::{Server, parse_header};
use crate::transport::{self, Transport};
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const REDIRECTS_MAX: usize = 3;

/// The longest timeout. It keeps the deadline from overflowing.
const TIMEOUT_MAX: Duration = Duration::from_secs(30 * 86_400);

/// The timeout for a cancellation or for closing a session.
pub(crate) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum length of a secret that is masked in a server's errors. Shorter values could match ordinary words.
const SECRET_BYTES_MIN: usize = 8;

/// The minimum length of a value outside the `Authorization` header that is masked in other messages. Shorter values
/// are usually settings, such as a tenant name or an API version, which results can legitimately contain.
const LONG_SECRET_BYTES_MIN: usize = 16;

/// The route of one operation to a server.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) transport: Arc<Transport>,
    pub(crate) server: Arc<Server>,
    pub(crate) context: Arc<Context>,
    deadline: Instant,
}

impl Link {
    pub(crate) fn new(transport: &Arc<Transport>, server: &Arc<Server>, context: &Context) -> Self {
        Self {
            transport: transport.clone(),
            server: server.clone(),
            context: Arc::new(context.clone()),
            deadline: Instant::now() + context.timeout.min(TIMEOUT_MAX),
        }
    }

    /// Creates an empty reservation for a message from the server.
    pub(crate) fn new_memory(&self) -> Box<dyn MessageMemory> {
        (self.transport.new_memory)(self.context.account)
    }

    /// Runs `work` until the deadline.
    pub(crate) async fn within<T>(&self, work: impl Future<Output = Result<T, Cause>>) -> Result<T, Cause> {
        tokio::time::timeout_at(self.deadline, work).await.unwrap_or(Err(Cause::Timeout(self.context.timeout)))
    }

    /// Returns the headers with the credentials for this caller, and whether they include an OAuth access token. An
    /// access token that equals `rejected` is renewed.
    pub(crate) async fn credentials(&self, rejected: Option<&HeaderValue>) -> Result<(HeaderMap, bool), Cause> {
        let mut headers = self.server.headers.clone();
        if let Some(PersonalToken::Connection(connection)) = &self.context.personal_token {
            let header = tokio::time::timeout_at(self.deadline, connection.clone().header(rejected.cloned())).await;
            headers.insert(AUTHORIZATION, header.map_err(|_| Cause::Refresh("the refresh timed out".to_owned()))??);
            return Ok((headers, true));
        }
        if let Some(PersonalToken::Header(name, value)) = &self.context.personal_token {
            // A token that cannot be sent needs the same remedy as one that the server rejects.
            let (name, value) = parse_header(name, value).map_err(|_| Cause::Unauthorized { status: 401 })?;
            // The server could prefer the shared identity to the user's own.
            headers.remove(AUTHORIZATION);
            headers.insert(name, value);
            return Ok((headers, false));
        }
        let Some(token) = self.server.token.as_ref().filter(|_| !headers.contains_key(AUTHORIZATION)) else {
            return Ok((headers, false));
        };
        headers.insert(AUTHORIZATION, self.within(token.header(&self.transport, &self.server, rejected)).await?);
        Ok((headers, true))
    }

    /// Sends a request and waits for the response headers. Also returns the credentials that were sent.
    pub(crate) async fn send(
        &self,
        method: Method,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<(reqwest::Response, Secrets), Failure> {
        headers.insert(ACCEPT, HeaderValue::from_static("application/json, text/event-stream"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let mut rejected = None;
        // A user's first replacement can be another node's token, which has expired too.
        let mut renewals_left = if self.context.personal_token.is_some() { 2 } else { 1 };
        loop {
            let (credentials, has_token) = self.credentials(rejected.as_ref()).await.map_err(Failure::NotRun)?;
            headers.extend(credentials.clone());
            let response = self.follow_redirects(&method, &headers, &body).await?;
            if response.status() == StatusCode::FORBIDDEN
                && let Some(PersonalToken::Connection(connection)) = &self.context.personal_token
                && let Some(scopes) = discovery::missing_scopes(response.headers())
            {
                connection.require_scopes(scopes).await;
            }
            if response.status() != StatusCode::UNAUTHORIZED || !has_token || renewals_left == 0 {
                return Ok((response, Secrets { credentials, server: self.server.clone() }));
            }
            renewals_left -= 1;
            rejected = credentials.get(AUTHORIZATION).cloned();
        }
    }

    /// Sends a request without waiting for its outcome. It has its own deadline, because the caller has left.
    pub(crate) fn send_detached(&self, method: Method, headers: HeaderMap, body: Bytes) {
        let link = Self { deadline: Instant::now() + CLEANUP_TIMEOUT, ..self.clone() };
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                if let Err(failure) = link.send(method, headers, body).await {
                    tracing::debug!(server = link.server.name(), %failure, "failed to clean up at an MCP server");
                }
            });
        }
    }

    /// Follows only redirects that repeat the request on the same origin. Another origin would receive the credentials
    /// and the arguments, and could be on an internal network.
    async fn follow_redirects(
        &self,
        method: &Method,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Result<reqwest::Response, Failure> {
        let mut url = self.server.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            if Instant::now() >= self.deadline {
                return Err(Failure::NotRun(Cause::Timeout(self.context.timeout)));
            }
            let request = self.transport.http.request(method.clone(), url).headers(headers.clone()).body(body.clone());
            let response = match tokio::time::timeout_at(self.deadline, request.send()).await {
                Ok(Ok(response)) => response,
                Ok(Err(error)) if error.is_connect() || error.is_builder() => {
                    return Err(Failure::NotRun(transport::unreachable(error)));
                }
                Ok(Err(_)) => return Err(Failure::MayHaveRun(Cause::Interrupted)),
                Err(_) => return Err(Failure::MayHaveRun(Cause::Timeout(self.context.timeout))),
            };
            let Some(target) = transport::redirect_target(&response) else { return Ok(response) };
            let cause = Cause::Redirect(excerpt(&(target.origin().ascii_serialization() + target.path())));
            match response.status().as_u16() {
                307 | 308 if target.origin() == self.server.url.origin() => url = target,
                301 | 307 | 308 => return Err(Failure::NotRun(cause)),
                // Servers also use the other statuses to point to the outcome of a request that they processed.
                _ => return Err(Failure::MayHaveRun(cause)),
            }
        }
        Err(Failure::NotRun(Cause::InvalidResponse("it redirects more than 3 times".into())))
    }
}

/// The credentials of one request, which some servers repeat in their messages.
pub(crate) struct Secrets {
    credentials: HeaderMap,
    server: Arc<Server>,
}

impl Secrets {
    /// Replaces the credentials and the query values of the server's URL in the error `text`.
    pub(crate) fn mask(&self, text: &[u8]) -> String {
        let text = String::from_utf8_lossy(text);
        self.replace(&text, SECRET_BYTES_MIN).unwrap_or_else(|| text.into_owned())
    }

    /// Replaces the secrets in a message that reports no error. Returns `None` if it contains none.
    pub(crate) fn mask_message(&self, message: &[u8]) -> Option<String> {
        self.replace(std::str::from_utf8(message).ok()?, LONG_SECRET_BYTES_MIN)
    }

    fn replace(&self, text: &str, bytes_min: usize) -> Option<String> {
        let mut secrets = Vec::new();
        for (name, value) in &self.credentials {
            let bytes_min = if name == AUTHORIZATION { SECRET_BYTES_MIN } else { bytes_min };
            let value = base::header::text(value.as_bytes());
            let words = value.split([' ', ';']);
            secrets.extend(words.filter(|word| word.len() >= bytes_min).map(str::to_owned));
        }
        for pair in self.server.url.query().unwrap_or_default().split('&') {
            let encoded = pair.split_once('=').map_or(pair, |(_, value)| value);
            let decoded = form_urlencoded::parse(pair.as_bytes())
                .map(|(name, value)| if pair.contains('=') { value } else { name });
            let spellings = decoded.map(String::from).chain([encoded.to_owned()]);
            secrets.extend(spellings.filter(|secret| secret.len() >= bytes_min));
        }
        // Some JSON encoders escape slashes, which are common in Base64 keys.
        let escaped: Vec<String> =
            secrets.iter().filter(|it| it.contains('/')).map(|it| it.replace('/', "\\/")).collect();
        secrets.extend(escaped);
        secrets.retain(|secret| text.contains(secret.as_str()));
        // The longest comes first, so that a secret that contains another is removed whole.
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        (!secrets.is_empty()).then(|| secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***")))
    }
}
