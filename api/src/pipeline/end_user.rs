//! Extracts the end user during pipeline step 2, for keys whose requests specify end users. The gateway accounts usage
//! to the end user but never forwards the name to a provider.

use crate::credential::END_USER_IN_BODY;
use bytes::Bytes;
use dialects::end_user::strip_end_user;
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::off_reactor;
use http::HeaderMap;
use serde::Deserialize;
use std::sync::Arc;
use store::identity::Caller;

/// Works like [`take_end_user`], but also returns the removed `metadata.user_id` if the caller has session limits.
/// Claude Code specifies its session in that field.
pub(super) async fn take_identifiers(
    app: &App,
    caller: &mut Arc<Caller>,
    headers: &mut HeaderMap,
    body: &mut Bytes,
    context: &mut RequestContext,
) -> Result<(Option<String>, Option<String>), Error> {
    if caller.end_user_source().is_none() {
        return Ok((None, None));
    }
    let original = body.clone();
    let end_user = Box::pin(take_end_user(app, caller, headers, body, context)).await?;
    let is_needed = caller.session.is_some() && body.len() != original.len();
    let user_id = if is_needed { off_reactor(&original, read_user_id).await? } else { None };
    Ok((end_user, user_id))
}

fn read_user_id(body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Request {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        user_id: String,
    }
    serde_json::from_slice::<Request>(body).ok().map(|request| request.metadata.user_id)
}

/// Removes the end user's name from the request's headers and body, and returns it. If the API key takes its end user
/// from the body, `caller` is replaced by a caller that acts as that user. A request without a name is billed to the
/// key's shared end user.
pub(crate) async fn take_end_user(
    app: &App,
    caller: &mut Arc<Caller>,
    headers: &mut HeaderMap,
    body: &mut Bytes,
    context: &mut RequestContext,
) -> Result<Option<String>, Error> {
    let Some(by) = caller.end_user_source() else { return Ok(None) };
    let is_in_body = by == END_USER_IN_BODY;
    // Remove the header even if a target forwards client headers.
    let in_header = headers.remove(by).filter(|_| !is_in_body);
    let in_header = in_header.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let mut in_body = None;
    if let Some((name, without)) = off_reactor(body, strip_end_user).await? {
        *body = without.into();
        in_body = name.filter(|_| is_in_body);
    }
    let named = app.identity.caller_for_end_user(caller, in_body.as_deref().unwrap_or_default()).await?;
    *caller = app.identity.with_shared_end_user(named).await?;
    context.caller = Some(caller.clone());
    Ok(in_body.or(in_header))
}
