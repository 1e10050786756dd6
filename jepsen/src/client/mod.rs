//! HTTP clients for the gateways. The clients classify every outcome as succeeded, failed or unknown.

mod admin;
mod chat;

pub(crate) use admin::{Admin, CreatedKey, set_limits};
pub(crate) use chat::{ChatClient, PROBE_TOKENS, PURSE_OUTPUT_TOKENS, PURSE_REQUEST_TOKENS, PURSE_TOKENS};

/// Creates an HTTP client that ignores the environment's proxy settings.
pub(crate) fn http() -> anyhow::Result<reqwest::Client> {
    Ok(reqwest::Client::builder().tcp_nodelay(true).no_proxy().build()?)
}
