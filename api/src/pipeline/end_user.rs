//! A part of the second step, for keys whose requests name people: who asks counts here, and goes to no provider.

use crate::credential::IN_BODY;
use bytes::Bytes;
use dialects::person::without_person;
use engine::app::App;
use engine::error::Error;
use engine::off_reactor::off_reactor;
use engine::request_context::RequestContext;
use http::HeaderMap;
use std::sync::Arc;
use store::identity::Caller;

/// Takes the person out of headers and body, and has the caller be that person where the body names it. Returns the person's name.
pub(crate) async fn take_out(
    app: &App,
    caller: &mut Arc<Caller>,
    headers: &mut HeaderMap,
    body: &mut Bytes,
    context: &mut RequestContext,
) -> Result<Option<String>, Error> {
    let Some(by) = caller.people_by() else { return Ok(None) };
    let is_in_body = by == IN_BODY;
    // Also where a target lets headers of clients through.
    let in_header = headers.remove(by).filter(|_| !is_in_body);
    let in_header = in_header.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let Some((name, without)) = off_reactor(body, without_person).await? else { return Ok(in_header) };
    *body = without.into();
    let Some(name) = name.filter(|_| is_in_body) else { return Ok(in_header) };
    *caller = app.identity.as_person(caller, &name).await?;
    context.caller = Some(caller.clone());
    Ok(Some(name))
}
