//! Adds an error body to the response for oversized headers. The HTTP library rejects such requests with a bare status
//! before the gateway sees them.

use crate::azure;
use dialects::Family;
use engine::app::App;
use engine::error::{Error, envelope};
use gateway_config::Http;
use std::str::from_utf8;
use std::sync::Arc;

/// The data needed to build the gateway's 431 response for a request whose headers are too large.
pub(super) struct HeaderRejection {
    app: Arc<App>,
    bytes: usize,
    count: usize,
}

impl HeaderRejection {
    pub(super) fn new(app: Arc<App>, config: &Http) -> Self {
        Self { app, bytes: config.max_header_bytes, count: config.max_headers }
    }

    /// Returns the bytes of the complete 431 response. `first` contains the connection's first bytes, whose request
    /// path determines the API format of the error body.
    pub(super) fn http_response(&self, first: &[u8]) -> Vec<u8> {
        let path = from_utf8(first).ok().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
        let family = if azure::is_azure_path(path) { Family::Openai } else { Family::detect(path, None, |_| false) };
        let id = self.app.request_ids.next();
        let body =
            envelope::error_body_text(&Error::HeadersTooLarge { bytes: self.bytes, count: self.count }, family, id);
        let length = body.len();
        format!(
            "HTTP/1.1 431 Request Header Fields Too Large\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\
             x-request-id: {id}\r\nconnection: close\r\n\r\n{body}"
        )
        .into_bytes()
    }
}

/// Returns whether `reply` is the bare 431 response that hyper itself writes for oversized headers. It is recognized by
/// its missing request ID, which every response from the gateway has.
pub(super) fn is_bare_rejection(reply: &[u8]) -> bool {
    reply.get(9..13) == Some(b"431 ") && memchr::memmem::find(reply, b"x-request-id").is_none()
}
