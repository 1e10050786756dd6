//! A team's default settings for its members' API keys, and the most access that a team lead or member can give a key.

use crate::error::AdminError;
use crate::state::Admin;
use engine::routing::destinations::Restrictions;
use ledger::model::Priority;
use store::identity::{KeyPatch, LimitsChange, MemberKeys, Owner, Tier};
use store::model_patterns::ModelPatterns;

/// Applies the team's default priority and limit profile to a new API key if the request does not set them. The team's
/// list of allowed models is not copied, because a key without its own list always follows the team's current list.
pub(crate) fn apply_defaults(change: &mut KeyPatch, members: &MemberKeys) {
    let MemberKeys { profile, priority, .. } = members;
    if change.tier.is_none() {
        change.priority = change.priority.or(*priority);
    }
    if change.profile.is_none() && change.limits == LimitsChange::default() && !profile.is_empty() {
        change.profile = Some(profile.clone());
    }
}

/// Rejects a change that would give a key more than its team allows: a higher priority or additional models.
pub(crate) fn check_team_bounds(admin: &Admin, team: &Owner, change: &KeyPatch) -> Result<(), AdminError> {
    let ceiling = team.members.priority.unwrap_or(Priority(admin.default_priority));
    let requested = [change.tier.map(Tier::priority), change.priority, change.ceiling];
    if requested.into_iter().flatten().any(|priority| priority < ceiling) {
        let problem = format!(
            "The highest priority allowed for keys in team \"{}\" is {}. A lower number is a higher priority, from 0 \
             (highest) to 9 (lowest). Ask an admin if you need a higher priority.",
            team.name, ceiling.0
        );
        return Err(AdminError::Forbidden(problem));
    }
    let list = ModelPatterns::new(&team.members.models);
    let allowed = Restrictions::new([&list], None);
    let pools = &admin.app.pools;
    let is_allowed = |name: &String| {
        list.allows(name) || pools.find(name).is_some_and(|found| allowed.check_lists(pools, &found).is_ok())
    };
    if let Some(models) = &change.models
        && !models.iter().all(is_allowed)
    {
        let models = team.members.models.join(", ");
        return Err(AdminError::Forbidden(format!(
            "Keys in team \"{}\" can only use these models: {models}. Ask an admin if you need other models.",
            team.name
        )));
    }
    Ok(())
}
