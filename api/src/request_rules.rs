//! Rules on what requests say. Each refuses, or notes something for the reply, before capacity is asked for. A rule is a file in
//! `request_rules/` and a line in [`check`]. One on texts finds them with `dialects::json::texts`, whatever the dialect.

mod firewall;
mod tags;
mod tool_loops;

pub(crate) use firewall::{screen_for, screened};
pub(crate) use tags::tag;

use bytes::Bytes;
use dialects::asked::RequestOutline;
use engine::app::App;
use engine::error::Error;
use engine::request_context::RequestContext;
use std::sync::Arc;

/// Holds a request against all rules.
///
/// # Errors
/// That of the first one that refuses it.
pub(crate) async fn check(
    app: &App,
    asked: &Arc<RequestOutline>,
    body: &Bytes,
    context: &mut RequestContext,
) -> Result<(), Error> {
    tags::look(context)?;
    tool_loops::look(app, asked, body, context).await?;
    Ok(())
}
