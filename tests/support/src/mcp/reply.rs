//! Builds the HTTP responses of the scripted MCP server.

use axum::body::Body;
use futures_util::{Stream, StreamExt, stream};
use serde_json::{Value, json};
use std::convert::Infallible;

pub(super) type HttpReply = hyper::Response<Body>;

fn build(status: u16, content_type: &str, body: Body) -> HttpReply {
    hyper::Response::builder().status(status).header("content-type", content_type).body(body).expect("a valid status")
}

pub(super) fn empty(status: u16) -> HttpReply {
    build(status, "text/plain", Body::empty())
}

pub(super) fn json(status: u16, body: &Value) -> HttpReply {
    build(status, "application/json", body.to_string().into())
}

pub(super) fn with_header(mut reply: HttpReply, name: &'static str, value: &str) -> HttpReply {
    reply.headers_mut().insert(name, value.parse().expect("a valid header value"));
    reply
}

pub(super) fn error(status: u16, id: &Value, code: i64, message: &str) -> HttpReply {
    json(status, &json!({"jsonrpc": "2.0", "id": id, "error": {"code": code, "message": message}}))
}

/// Returns an event stream. Like the official SDKs, it starts with an event that has no data.
pub(super) fn events(messages: impl Stream<Item = Value> + Send + 'static) -> HttpReply {
    let events = messages.map(|message| format!("event: message\r\ndata: {message}\r\n\r\n"));
    let events = stream::iter(["id: 0\ndata: \n\n".to_owned()]).chain(events);
    build(200, "text/event-stream", Body::from_stream(events.map(Ok::<_, Infallible>)))
}

/// Builds the response to one JSON-RPC request.
#[derive(Clone)]
pub(super) struct Responder {
    pub(super) id: Value,
    pub(super) is_modern: bool,
    pub(super) is_stream: bool,
}

impl Responder {
    pub(super) fn message(&self, mut result: Value) -> Value {
        if self.is_modern && result.get("resultType").is_none() {
            result["resultType"] = "complete".into();
        }
        json!({"jsonrpc": "2.0", "id": self.id, "result": result})
    }

    pub(super) fn result(&self, result: Value) -> HttpReply {
        let message = self.message(result);
        if self.is_stream { events(stream::iter([message])) } else { json(200, &message) }
    }

    /// Returns a result with `count` empty objects. It is written as text, because its tree could take gigabytes.
    pub(super) fn rows(&self, count: usize) -> HttpReply {
        let message = self.message(json!({"content": [], "structuredContent": {"rows": "@"}})).to_string();
        let message = message.replace("\"@\"", &format!("[{}{{}}]", "{},".repeat(count - 1)));
        match self.is_stream {
            true => build(200, "text/event-stream", format!("data: {message}\n\n").into()),
            false => build(200, "application/json", message.into()),
        }
    }

    /// Returns a result that a modern client may share with other users.
    pub(super) fn cacheable(&self, mut result: Value) -> HttpReply {
        if self.is_modern {
            result["ttlMs"] = 60_000.into();
            result["cacheScope"] = "public".into();
        }
        self.result(result)
    }
}
