//! Control routes for an upstream that runs as a standalone process.
//!
//! | Route | Effect |
//! |---|---|
//! | `PUT /_control/script` | Replaces the [`Script`] with the JSON body |
//! | `GET /_control/record` | Returns every recorded [`super::Call`] |
//! | `DELETE /_control/record` | Clears the recorded calls |
//! | `POST /_control/take` | Removes and returns all ended calls, for recordings that would not fit in memory |
//! | `GET /_control/stats` | Returns the [`super::Stats`] |
//! | `POST /_control/release/{gate}/{n}` | Releases `n` held requests |
//! | `POST /_control/open/{gate}` | Releases all held and future requests |

use super::script::Script;
use super::wire::{self, Framing, Request};
use super::{UpstreamState, chat};

/// Handles a control request and returns the complete HTTP response.
pub(crate) fn respond(shared: &UpstreamState, request: &Request) -> Vec<u8> {
    let path = request.path.trim_start_matches("/_control/");
    let parts: Vec<&str> = path.split('/').collect();
    match (request.method.as_str(), parts.as_slice()) {
        ("PUT", ["script"]) => match serde_json::from_slice::<Script>(&request.body) {
            Ok(script) => {
                shared.set(script);
                reply(204, Vec::new())
            }
            Err(error) => reply(400, chat::error_body(400, &error.to_string())),
        },
        ("GET", ["record"]) => json(&shared.recorder.calls()),
        ("DELETE", ["record"]) => {
            shared.recorder.clear();
            reply(204, Vec::new())
        }
        ("POST", ["take"]) => json(&shared.recorder.take_ended()),
        ("GET", ["stats"]) => json(&shared.recorder.stats()),
        ("POST", ["release", gate, count]) => match count.parse() {
            Ok(count) => {
                shared.gates.release(gate, count);
                reply(204, Vec::new())
            }
            Err(_) => reply(400, chat::error_body(400, "the count is not a number")),
        },
        ("POST", ["open", gate]) => {
            shared.gates.open(gate);
            reply(204, Vec::new())
        }
        _ => reply(404, chat::error_body(404, "no such control route")),
    }
}

fn json<T: serde::Serialize>(value: &T) -> Vec<u8> {
    reply(200, serde_json::to_vec(value).expect("records are JSON"))
}

/// Builds an HTTP response with a JSON body.
pub(crate) fn reply(status: u16, body: Vec<u8>) -> Vec<u8> {
    let mut out = wire::head(status, "application/json", &[], &Framing::Length(body.len()));
    out.extend_from_slice(&body);
    out
}
