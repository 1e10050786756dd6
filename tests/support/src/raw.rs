//! A client that sends arbitrary bytes and reads the response, for requests that a conforming HTTP client would not
//! send.

use bytes::{Buf, BytesMut};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// A raw TCP connection.
#[derive(Debug)]
pub struct RawConn {
    reader: OwnedReadHalf,
    writer: OwnedWriteHalf,
    read_buffer: BytesMut,
}

/// An HTTP response as it was received.
#[derive(Clone, Debug)]
pub struct RawReply {
    /// The HTTP status code.
    pub status: u16,
    /// The response headers, with lowercase names.
    pub headers: Vec<(String, String)>,
    /// The response body, with any chunks joined.
    pub body: Vec<u8>,
}

impl RawReply {
    /// Returns the value of a header, or an empty string if the header is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    /// Parses the body as JSON. Returns null if the body is not valid JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

impl RawConn {
    /// Connects to `ADDR:PORT`.
    pub async fn open(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (reader, writer) = stream.into_split();
        Ok(Self { reader, writer, read_buffer: BytesMut::new() })
    }

    /// Sends bytes.
    ///
    /// # Errors
    /// Returns an error if the peer has disconnected.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer.write_all(bytes).await
    }

    /// Sends `piece` up to `times` times, stopping early if the peer responds or disconnects.
    pub async fn send_repeated(&mut self, piece: &[u8], times: usize) {
        for _ in 0..times {
            let Self { reader, writer, read_buffer: ahead } = self;
            tokio::select! {
                biased;
                _ = reader.read_buf(ahead) => return,
                sent = writer.write_all(piece) => if sent.is_err() { return },
            }
        }
    }

    /// Sends `piece` at intervals of `every` until the peer responds or disconnects.
    pub async fn send_slowly(&mut self, piece: &[u8], every: Duration) -> Option<RawReply> {
        loop {
            match tokio::time::timeout(every, self.read_head()).await {
                Ok(head) => {
                    let (head, length) = head?;
                    let body = self.read_body(length).await?;
                    return Some(RawReply { body, ..head });
                }
                Err(_) => self.writer.write_all(piece).await.ok()?,
            }
        }
    }

    /// Shuts down the write half of the connection. The read half stays open.
    ///
    /// # Errors
    /// Returns an error if the peer has disconnected.
    pub async fn shut_down_write(&mut self) -> io::Result<()> {
        self.writer.shutdown().await
    }

    /// Closes the connection with a TCP reset.
    pub fn reset(self) -> io::Result<()> {
        self.reader.reunite(self.writer).map_err(io::Error::other)?.set_zero_linger()
    }

    /// Reads the next response, skipping interim (1xx) responses. Returns `None` if the connection ends before the
    /// response is complete.
    pub async fn reply(&mut self) -> Option<RawReply> {
        loop {
            let (head, length) = self.read_head().await?;
            if head.status >= 200 {
                let body = self.read_body(length).await?;
                return Some(RawReply { body, ..head });
            }
        }
    }

    /// Waits until `count` bytes have arrived or the peer closes the connection.
    pub async fn wait_bytes(&mut self, count: usize) {
        while self.read_buffer.len() < count && self.read_more().await.is_some() {}
    }

    /// Waits until the peer closes the connection, and returns the remaining bytes.
    pub async fn read_until_closed(&mut self) -> Vec<u8> {
        while self.read_more().await.is_some() {}
        std::mem::take(&mut self.read_buffer).to_vec()
    }

    async fn read_head(&mut self) -> Option<(RawReply, BodyLength)> {
        loop {
            let mut slots = [httparse::EMPTY_HEADER; 128];
            let mut parsed = httparse::Response::new(&mut slots);
            if let httparse::Status::Complete(len) = parsed.parse(&self.read_buffer).ok()? {
                let headers: Vec<(String, String)> = parsed
                    .headers
                    .iter()
                    .map(|h| (h.name.to_ascii_lowercase(), String::from_utf8_lossy(h.value).into_owned()))
                    .collect();
                let head = RawReply { status: parsed.code?, headers, body: Vec::new() };
                self.read_buffer.advance(len);
                let length = match (head.header("content-length").parse(), head.header("transfer-encoding")) {
                    (_, "chunked") => BodyLength::Chunked,
                    (Ok(bytes), _) => BodyLength::Bytes(bytes),
                    _ if head.status < 200 || head.status == 204 => BodyLength::Bytes(0),
                    _ => BodyLength::UntilClosed,
                };
                return Some((head, length));
            }
            self.read_more().await?;
        }
    }

    async fn read_body(&mut self, length: BodyLength) -> Option<Vec<u8>> {
        match length {
            BodyLength::Bytes(bytes) => self.take(bytes).await,
            BodyLength::UntilClosed => Some(self.read_until_closed().await),
            BodyLength::Chunked => {
                let mut body = Vec::new();
                loop {
                    let line = self.read_line().await?;
                    let size = usize::from_str_radix(line.split(';').next()?.trim(), 16).ok()?;
                    body.extend_from_slice(&self.take(size).await?);
                    self.read_line().await?;
                    if size == 0 {
                        return Some(body);
                    }
                }
            }
        }
    }

    async fn take(&mut self, bytes: usize) -> Option<Vec<u8>> {
        while self.read_buffer.len() < bytes {
            self.read_more().await?;
        }
        Some(self.read_buffer.split_to(bytes).to_vec())
    }

    async fn read_line(&mut self) -> Option<String> {
        loop {
            if let Some(end) = memchr::memmem::find(&self.read_buffer, b"\r\n") {
                let line = self.read_buffer.split_to(end);
                self.read_buffer.advance(2);
                return Some(String::from_utf8_lossy(&line).into_owned());
            }
            self.read_more().await?;
        }
    }

    async fn read_more(&mut self) -> Option<()> {
        match self.reader.read_buf(&mut self.read_buffer).await {
            Ok(0) | Err(_) => None,
            Ok(_) => Some(()),
        }
    }
}

enum BodyLength {
    Bytes(usize),
    Chunked,
    UntilClosed,
}
