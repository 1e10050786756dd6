//! Resolves the session in a filter of the request log.

use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::routes::limits::sessions;
use crate::routes::shared::callers::{Id, visible_key};
use crate::state::Admin;
use ledger::model::KeyId;
use store::format::parse_id;
use store::identity::KeyRef;

/// Resolves a session's name, among the sessions of `key` if it is set.
pub(super) async fn find_session(
    admin: &Admin,
    viewer: Viewer<'_>,
    name: &str,
    key: Option<KeyId>,
) -> Result<Id, AdminError> {
    if let Some(scope) = sessions::find_by_id(admin, name) {
        return Ok(scope.id);
    }
    let key = match viewer {
        Viewer::Caller(own, _) if parse_id(name).is_none() => key.or(own.key),
        _ => key,
    };
    let mut visible = Vec::new();
    for session in sessions::list_by_name(admin, name, key) {
        let is_admin = matches!(viewer, Viewer::Admin);
        if is_admin || visible_key(admin, viewer, &KeyRef::Id(session.key)).await?.is_some() {
            visible.push(session);
        }
        // Two sessions already make the name ambiguous.
        if visible.len() > 1 {
            break;
        }
    }
    Ok(sessions::select_one(name, &visible)?.id)
}
