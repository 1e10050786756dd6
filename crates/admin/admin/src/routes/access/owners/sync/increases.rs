//! Prevents a sync from ending temporary quota increases.

use super::FieldChanges;
use crate::error::AdminError;
use crate::state::Admin;
use admin_api::JsonObject;
use store::identity::{Owner, quota_name};

/// Removes from `fields` and `changes` each quota that differs from the current value only by a temporary increase.
pub(super) async fn keep_increases(
    admin: &Admin,
    owner: Option<&Owner>,
    fields: &mut JsonObject,
    changes: &mut FieldChanges,
) -> Result<(), AdminError> {
    let Some(owner) = owner.filter(|_| !changes.is_empty()) else { return Ok(()) };
    for increase in admin.identity.quota_increases(owner.scope).await? {
        let name = quota_name(increase.quota);
        let is_active = owner.limits.quota(increase.quota) == increase.raised_to;
        let permanent = increase.raised_to.saturating_sub(increase.amount);
        if is_active && fields.get(name).is_some_and(|requested| *requested == permanent) {
            fields.remove(name);
            changes.remove(name);
        }
    }
    Ok(())
}
