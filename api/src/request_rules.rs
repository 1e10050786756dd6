//! Rules on request content. Each rule runs before admission, and either rejects the request or records something for
//! the response.
//!
//! To add a rule, add a file in `request_rules/` and a line in [`check`]. A rule that inspects text can find it in any
//! API format with `dialects::json::texts`.

mod firewall;
mod tags;
mod tool_loops;

pub(crate) use firewall::{rules_for_request, screen_request};
pub(crate) use tags::tag;

use bytes::Bytes;
use dialects::request_outline::RequestOutline;
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use std::sync::Arc;

/// Runs the checks on a request's content that precede admission: tag validation and tool call loop detection.
pub(crate) async fn check(
    app: &App,
    outline: &Arc<RequestOutline>,
    body: &Bytes,
    context: &mut RequestContext,
) -> Result<(), Error> {
    tags::validate(context)?;
    tool_loops::check_request(app, outline, body, context).await?;
    Ok(())
}
