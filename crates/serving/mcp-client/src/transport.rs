//! The HTTP clients for MCP servers, and the address check for URLs that an administrator did not choose.

use crate::failure::Cause;
use crate::memory::MessageMemory;
use crate::server::Server;
use bytes::Bytes;
use ipnet::IpNet;
use mcp_protocol::Object;
use reqwest::{ClientBuilder, Url};
use std::time::Duration;

/// The time after which an idle connection is no longer reused. Node.js and Uvicorn close idle connections after 5
/// seconds, and a tool call that is sent at that moment fails and cannot be repeated.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The maximum size of a metadata document, a token response or an error body, in bytes.
const DOCUMENT_BYTES_MAX: usize = 256 << 10;

/// The HTTP clients that all servers share.
pub(crate) struct Transport {
    /// The client for the origins of configured server URLs.
    pub(crate) http: reqwest::Client,
    new_builder: Box<dyn Fn() -> ClientBuilder + Send + Sync>,
    pub(crate) message_bytes_max: usize,
    pub(crate) new_memory: NewMemory,
}

/// Creates an empty reservation for a message to an account.
type NewMemory = Box<dyn Fn([u8; 16]) -> Box<dyn MessageMemory> + Send + Sync>;

impl Transport {
    pub(crate) fn new(
        new_builder: impl Fn() -> ClientBuilder + Send + Sync + 'static,
        message_bytes_max: usize,
        new_memory: NewMemory,
    ) -> Result<Self, reqwest::Error> {
        let new_builder = Box::new(move || {
            new_builder()
                .redirect(reqwest::redirect::Policy::none())
                .retry(reqwest::retry::never())
                .pool_idle_timeout(IDLE_TIMEOUT)
                .user_agent(concat!("tokligence-gateway/", env!("CARGO_PKG_VERSION")))
        });
        Ok(Self { http: new_builder().build()?, new_builder, message_bytes_max, new_memory })
    }

    /// Reads a metadata document, a token response or an error body, and passes it to `parse`.
    pub(crate) async fn read_document<T>(
        &self,
        response: reqwest::Response,
        parse: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, Cause> {
        let mut memory = (self.new_memory)([0; 16]);
        Ok(parse(&read_body(response, DOCUMENT_BYTES_MAX, &mut *memory).await?))
    }

    /// Sends a request for JSON. Returns the status and the document, which is empty unless the body is an object.
    pub(crate) async fn request_json(
        &self,
        request: reqwest::RequestBuilder,
    ) -> Result<(http::StatusCode, Object), Cause> {
        let response = request.header(http::header::ACCEPT, "application/json").send().await.map_err(unreachable)?;
        let status = response.status();
        let parse = |body: &[u8]| Object::parse(&String::from_utf8_lossy(body)).unwrap_or_default();
        Ok((status, self.read_document(response, parse).await?))
    }

    /// Returns a client for a metadata or token URL of `server`.
    ///
    /// Unless the URL has the server's own origin, its host must resolve to a public or allowed address. The client
    /// connects only to the addresses that were checked, so a second DNS response cannot change the destination.
    pub(crate) async fn guarded_client(&self, server: &Server, url: &Url) -> Result<reqwest::Client, Cause> {
        if url.origin() == server.url.origin() {
            return Ok(self.http.clone());
        }
        self.public_client(url, &server.settings().allowed_networks).await
    }

    /// Returns a client that connects only to the addresses of `url` that are public or in `networks`.
    pub(crate) async fn public_client(&self, url: &Url, networks: &[IpNet]) -> Result<reqwest::Client, Cause> {
        let host = url.host_str().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
        let addresses = net::resolve_supplier(host, 0, networks).await;
        let addresses = addresses.map_err(|error| match error.kind() {
            std::io::ErrorKind::Other => Cause::AddressNotAllowed { host: host.to_owned() },
            _ => Cause::Unreachable(format!("{host}: {error}")),
        })?;
        (self.new_builder)().resolve_to_addrs(host, &addresses).build().map_err(unreachable)
    }
}

/// Describes a failed HTTP request without its URL, which can contain a secret.
pub(crate) fn unreachable(error: reqwest::Error) -> Cause {
    Cause::Unreachable(net::root_cause(&error.without_url()))
}

/// Reads a response body of at most `limit` bytes, and reserves the memory for parsing it.
pub(crate) async fn read_body(
    mut response: reqwest::Response,
    limit: usize,
    memory: &mut dyn MessageMemory,
) -> Result<Bytes, Cause> {
    if response.content_length().is_some_and(|length| length > limit as u64) {
        return Err(Cause::TooLarge { limit });
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|_| Cause::Interrupted)? {
        if body.len() + chunk.len() > limit {
            return Err(Cause::TooLarge { limit });
        }
        memory.reserve_buffer(body.len() + chunk.len()).await?;
        body.extend_from_slice(&chunk);
    }
    let body = Bytes::from(body);
    memory.reserve_message(&body).await?;
    Ok(body)
}

/// Returns the target of a redirect.
pub(crate) fn redirect_target(response: &reqwest::Response) -> Option<Url> {
    let location = response.headers().get(http::header::LOCATION).filter(|_| response.status().is_redirection())?;
    response.url().join(location.to_str().ok()?).ok()
}
