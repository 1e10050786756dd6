//! The gateway's request path: HTTP handling, admission, upstream calls and settlement.

mod azure;
pub mod batches;
mod billing;
mod boxed_future;
mod buyer_requests;
mod conversations;
mod cors;
mod cost_estimate;
mod cost_markers;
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
mod prompt_tokens;
mod quota_shortfall;
mod rate_limit_tokens;
mod realtime_route;
mod referenced_files;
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
mod stream_keepalive;
mod target_prices;
#[cfg(test)]
mod tests;
mod tool_costs;
mod unsupported_routes;

pub use routes::router;
pub use server::{DrainOutcome, serve};
