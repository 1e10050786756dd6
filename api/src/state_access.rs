//! Rejects requests that use another team's state at a provider. Teams share provider accounts, so the provider would
//! serve such a request.

use bytes::Bytes;
use dialects::Wire;
use dialects::conversation::{CreatedState, Fingerprint, UsedState};
use engine::app::App;
use engine::error::Error;
use engine::resources::blocking_work::{is_large, scan_off_reactor};
use store::identity::Caller;

/// Checks that every ID in the request `body` belongs to the caller or has no owner. Returns the reader for the state
/// that the response will create, or `None` if it cannot create any.
///
/// # Errors
/// Returns [`Error::UnknownObject`] for another owner's ID, as if it did not exist, and
/// [`Error::StateOwnersUnavailable`] if the owners cannot be read.
pub(crate) async fn check(
    app: &App,
    caller: &Caller,
    wire: Wire,
    body: &Bytes,
) -> Result<Option<Box<CreatedState>>, Error> {
    if wire != Wire::Responses && !is_large(body) && !UsedState::may_be_in(wire, body) {
        return Ok(None);
    }
    Box::pin(check_ids(app, caller, wire, body)).await
}

async fn check_ids(app: &App, caller: &Caller, wire: Wire, body: &Bytes) -> Result<Option<Box<CreatedState>>, Error> {
    let used = scan_off_reactor(body, move |body| UsedState::find(wire, body)).await?;
    let used =
        used.ok_or_else(|| Error::Invalid { message: "The request is not valid JSON.".to_owned(), param: None })?;
    let ids: Vec<Fingerprint> = used.ids.keys().copied().collect();
    let ownership = app.state_owners.find(caller, &ids).await.map_err(|_| Error::StateOwnersUnavailable)?;
    if let Some((kind, id)) = ownership.foreign.first().and_then(|id| used.ids.get(id)) {
        return Err(Error::UnknownObject { object_type: kind.name(), id: id.to_string() });
    }
    let can_create = wire == Wire::Responses || used.creates_state;
    Ok(can_create.then(|| Box::new(CreatedState::new(&used, &ownership.own))))
}
