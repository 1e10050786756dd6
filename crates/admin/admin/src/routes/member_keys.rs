//! What a team gives the keys of its members, and how far its lead and its members may go.

use super::Admin;
use crate::error::AdminError;
use ledger::model::Priority;
use store::identity::{KeyChange, LimitsChange, MemberKeys, ModelPatterns, Owner, Tier};

/// Sets what the team gives, where nothing was said. Its models are not copied: a key that names none has those of the day.
pub(super) fn given(change: &mut KeyChange, members: &MemberKeys) {
    let MemberKeys { profile, priority, .. } = members;
    if change.tier.is_none() {
        change.priority = change.priority.or(*priority);
    }
    if change.profile.is_none() && change.limits == LimitsChange::default() && !profile.is_empty() {
        change.profile = Some(profile.clone());
    }
}

/// Fails where a key would get more than the team has: more urgent requests, or other models.
pub(super) fn within(admin: &Admin, team: &Owner, change: &KeyChange) -> Result<(), AdminError> {
    let most = team.members.priority.unwrap_or(Priority(admin.default_priority));
    let asked = [change.tier.map(Tier::priority), change.priority, change.ceiling];
    if asked.into_iter().flatten().any(|priority| priority < most) {
        let problem = format!("keys of {} have {} at the most urgent: an admin gives more", team.name, most.0);
        return Err(AdminError::Forbidden(problem));
    }
    let allowed = ModelPatterns::new(&team.members.models);
    if let Some(models) = &change.models
        && models.iter().any(|model| !allowed.allows(model))
    {
        let models = team.members.models.join(", ");
        return Err(AdminError::Forbidden(format!("keys of {} may use {models}: an admin gives more", team.name)));
    }
    Ok(())
}
