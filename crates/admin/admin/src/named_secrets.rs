//! Resolves the `secret:NAME` references of alert destinations and MCP servers in this node's `[secrets]`.
//!
//! The value is stored alongside its reference, so every node can use it, including nodes of 0.3.0. The job in
//! `secret_rotation.rs` keeps the value up to date.

use crate::error::AdminError;
use crate::input::validation::sanitize_name;
use engine::App;
use gateway_config::Secret;

const PREFIX: &str = "secret:";

pub(crate) fn is_reference(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// Returns the source of the secret that the setting `field` refers to, without reading the secret. Fails if `text` is
/// not a reference.
pub(crate) fn find(app: &App, field: &str, text: &str) -> Result<Secret, AdminError> {
    let problem = "is a secret. Write `secret:NAME` for an entry of `[secrets]`, or omit it to keep the stored secret";
    let name = text.strip_prefix(PREFIX).ok_or_else(|| AdminError::invalid(field, problem))?;
    app.pools.served_config().file.secrets.get(name).cloned().ok_or_else(|| {
        let problem = format!(
            "The secret \"{}\" is not defined. Add it to `[secrets]` in the configuration file of every node.",
            sanitize_name(name)
        );
        AdminError::invalid(field, problem)
    })
}

/// Returns the value of a reference. This can run a command, so the caller must be a root admin and not a dry run.
pub(crate) async fn fetch(app: &App, field: &str, reference: &str) -> Result<String, AdminError> {
    let value = find(app, field, reference)?.fetch().await;
    value.map_err(|error| AdminError::invalid(field, format!("Cannot read `{reference}`: {error}.")))
}
