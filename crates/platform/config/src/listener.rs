//! The settings of the HTTP listener.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The `[http]` section, which configures the listener and the limits on client requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Http {
    /// The listen address for the inference, admin, metrics and health routes. Port 0 selects any free port.
    pub listen: String,
    /// The URL at which users reach the gateway. If it is empty, links use the address of each request.
    pub public_url: String,
    /// The browser origins that can call models, e.g. `https://chat.example.org`. `*` allows any origin. An API key is
    /// still required.
    pub allowed_origins: Vec<String>,
    /// The hosts from which the metadata documents of MCP clients can be fetched, and the internal networks that these
    /// hosts can be on.
    pub mcp_client_hosts: Vec<String>,
    /// The proxies whose `X-Forwarded-For` header is trusted, as addresses or as networks such as `10.0.0.0/8`.
    pub trusted_proxies: Vec<String>,
    /// The addresses and networks that can use the admin API and the console's admin pages. An empty list allows any
    /// address.
    pub admin_allowed_ips: Vec<String>,
    /// The maximum number of open connections. At the limit, idle connections are closed to admit new clients.
    pub max_connections: usize,
    /// The maximum size of a request body. Larger bodies are rejected with 413.
    pub max_body_bytes: usize,
    /// The maximum size of a form with file uploads, which is buffered on disk. Larger forms are rejected with 413.
    pub max_upload_bytes: usize,
    /// The maximum total disk space for buffered uploads.
    pub max_uploads_mb: u64,
    /// The maximum total memory for requests and responses in progress, in MiB. 0 selects a quarter of the
    /// memory of the machine or container.
    pub max_bodies_mb: u64,
    /// The maximum combined size of the request line and all headers. Larger requests are rejected with 431.
    pub max_header_bytes: usize,
    /// The maximum number of headers in a request. Requests with more headers are rejected with 431.
    pub max_headers: usize,
    /// The maximum time that a client can take to send a request's headers, counted from the first byte.
    pub header_read_timeout_ms: u64,
    /// The time for which an idle HTTP/1.1 connection stays open between requests.
    pub keep_alive_timeout_ms: u64,
    /// The maximum time that a client can take to send a request body.
    pub body_read_timeout_ms: u64,
    /// The maximum time that a client can leave response bytes unread before it counts as disconnected.
    pub write_timeout_ms: u64,
    /// The time in milliseconds for which a stopping node reports that it is not ready, but still accepts connections.
    /// This gives load balancers time to remove the node.
    pub drain_notice_ms: u64,
    /// The time in milliseconds that a stopping node waits for running requests to finish, after it has stopped
    /// accepting connections.
    pub drain_timeout_ms: u64,
}

impl Default for Http {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:8081".into(),
            public_url: String::new(),
            allowed_origins: vec!["*".into()],
            mcp_client_hosts: Vec::new(),
            trusted_proxies: Vec::new(),
            admin_allowed_ips: Vec::new(),
            max_connections: 20_000,
            max_body_bytes: 64 << 20,
            max_upload_bytes: 512 << 20,
            max_uploads_mb: 4_096,
            max_bodies_mb: 0,
            max_header_bytes: 32 << 10,
            max_headers: 100,
            header_read_timeout_ms: 30_000,
            // Google Cloud's load balancers keep idle connections for 600 s, the longest of the common defaults.
            keep_alive_timeout_ms: 620_000,
            body_read_timeout_ms: 60_000,
            write_timeout_ms: 60_000,
            drain_notice_ms: 1_000,
            drain_timeout_ms: 600_000,
        }
    }
}

impl Http {
    /// Returns the networks of the trusted proxies.
    pub fn proxies(&self) -> Vec<IpNet> {
        self.trusted_proxies.iter().filter_map(|proxy| parse_network(proxy)).collect()
    }
}

/// Parses a network in CIDR notation or a single IP address. Returns `None` if `text` is neither.
pub(crate) fn parse_network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| Some(text.parse::<IpAddr>().ok()?.into()))
}
