//! The gateway's request path: HTTP handling, admission, upstream calls and settlement.

mod azure;
pub mod batches;
mod boxed_future;
mod budget_headers;
mod buyer_requests;
mod conversations;
mod cors;
mod cost;
mod count_tokens;
mod credential;
mod health;
mod idempotency;
mod inference;
mod marketplace_body;
mod model_policy;
mod models;
mod origin;
mod pipeline;
mod prompt_files;
mod prompt_turn;
mod realtime_route;
mod relay;
mod request_encoding;
mod request_rules;
mod response_headers;
mod responses;
mod routes;
mod scaler;
mod server;
mod settlement;
mod sockets;
mod state_access;
mod stream_keepalive;
#[cfg(test)]
mod tests;
mod unsupported_routes;
mod wake_filter;

pub use routes::router;
pub use server::{DrainOutcome, serve};
