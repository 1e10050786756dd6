//! Reads a server's messages from response bodies and event streams.

use crate::failure::Cause;
use crate::link::{Link, Secrets};
use crate::memory::MessageMemory;
use crate::sessions::Session;
use bytes::{Buf, Bytes};
use http::Method;
use http::header::CONTENT_TYPE;
use mcp_protocol::{Message, Request, sse};
use std::time::Duration;

/// The time to wait for a session's stream to open, and for a completed stream to end.
const STREAM_TIMEOUT: Duration = Duration::from_secs(1);

/// The messages in a response of type `text/event-stream`.
pub(crate) struct EventStream {
    response: reqwest::Response,
    secrets: Secrets,
    decoder: sse::Decoder,
    unread: Bytes,
    /// A complete message that is waiting for its memory.
    unparsed: Option<Bytes>,
    memory: Box<dyn MessageMemory>,
    limit: usize,
}

pub(crate) fn is_event_stream(response: &reqwest::Response) -> bool {
    let content_type = response.headers().get(CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().to_ascii_lowercase().starts_with(b"text/event-stream"))
}

impl EventStream {
    pub(crate) fn new(link: &Link, response: reqwest::Response, secrets: Secrets) -> Box<Self> {
        let limit = link.transport.message_bytes_max;
        let decoder = sse::Decoder::new(limit);
        let memory = link.new_memory();
        Box::new(Self { response, secrets, decoder, unread: Bytes::new(), unparsed: None, memory, limit })
    }

    /// Opens the stream on which a legacy server sends messages that belong to no request. Returns `None` if the server
    /// does not offer it, which is not retried.
    pub(crate) async fn open_for_session(link: &Link, session: &Session) -> Option<Box<Self>> {
        let opening = link.send(Method::GET, session.headers(), Bytes::new());
        let (response, secrets) = tokio::time::timeout(STREAM_TIMEOUT, opening).await.ok()?.ok()?;
        (response.status().is_success() && is_event_stream(&response)).then(|| Self::new(link, response, secrets))
    }

    /// Returns the next message. No message is lost if the future is dropped.
    pub(crate) async fn read(&mut self) -> Result<Message, Cause> {
        loop {
            if let Some(data) = &self.unparsed {
                self.memory.reserve_message(data).await?;
                return parse_message(&self.unparsed.take().unwrap_or_default(), &self.secrets);
            }
            let buffered = self.decoder.buffered_bytes() + self.unread.len();
            self.memory.reserve_buffer(buffered).await?;
            let mut rest = &self.unread[..];
            let data = self.decoder.read(&mut rest).map_err(|_| Cause::TooLarge { limit: self.limit })?;
            self.unread.advance(self.unread.len() - rest.len());
            match data {
                Some(data) => self.unparsed = Some(data.into()),
                None => self.unread = self.response.chunk().await.ok().flatten().ok_or(Cause::Interrupted)?,
            }
        }
    }

    /// Waits briefly for the end of a completed stream, because only then can its HTTP/1.1 connection be reused.
    /// Returns the reservation for its last message.
    pub(crate) fn drain(self) -> Box<dyn MessageMemory> {
        let mut response = self.response;
        let rest = async move { while let Ok(Some(_)) = response.chunk().await {} };
        tokio::spawn(tokio::time::timeout(STREAM_TIMEOUT, rest));
        self.memory
    }
}

/// Returns the next request on a session's stream. It never completes if there is no such stream or the stream ends.
pub(crate) async fn next_session_request(stream: &mut Option<Box<EventStream>>) -> Request {
    while let Some(events) = stream {
        match events.read().await {
            Ok(Message::Request(request)) => return request,
            Ok(_) => {}
            Err(_) => *stream = None,
        }
    }
    std::future::pending().await
}

/// Parses a message, and masks the credentials in it.
pub(crate) fn parse_message(data: &[u8], secrets: &Secrets) -> Result<Message, Cause> {
    let parse = |data: &[u8]| Message::parse(data).map_err(|error| Cause::InvalidResponse(error.to_string()));
    match parse(data)? {
        Message::Response(response) if response.outcome.is_err() || response.is_tool_error() => {
            parse(secrets.mask(data).as_bytes())
        }
        message => secrets.mask_message(data).map_or(Ok(message), |masked| parse(masked.as_bytes())),
    }
}
