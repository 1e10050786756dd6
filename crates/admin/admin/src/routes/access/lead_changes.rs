//! Authorizes a team lead's change of a subteam, or move of a key or user, by its effect on the rules of the keys.
//!
//! The teams' rules are compared without the keys' own, because the lead could remove those in a second step.

use crate::auth::principal::{Action, AdminPrincipal};
use crate::capture_settings;
use crate::error::AdminError;
use crate::settings::rule_edits::tenant_entries;
use crate::state::Admin;
use crate::tenants::{member_key, team_with_ancestors};
use base::clock::wall_us;
use engine::routing::destinations::Restrictions;
use firewall::rules::{Mode, RuleScope, RuleSubject};
use ledger::model::{ScopeKind, TeamId};
use std::sync::Arc;
use store::identity::{Caller, Key, KeyPatch, ListPage, Owner, OwnerPatch, OwnerSettings, Owners};
use store::role::Role;
use tenants::change::Change;
use tenants::narrowing::widened_rule;

/// Checks that a lead's `patch` gives the subteam `team` no access that it lacks.
pub(crate) fn check_subteam(
    admin: &Admin,
    principal: &AdminPrincipal,
    team: &Owner,
    patch: &OwnerPatch,
) -> Result<(), AdminError> {
    if principal.role != Role::TeamLead || team.scope.kind != ScopeKind::Team {
        return Ok(());
    }
    let settings = patch.apply_to(team.settings.clone(), wall_us()).validate()?;
    principal
        .authorize(Action::ChangeAdminsSetting(admins_setting(&Change { old: &team.settings, new: &settings })))?;
    // The ancestors are left out, because an admin who later loosens their rules relies on the subteam's.
    let [old, new] =
        [team.clone(), Owner { settings, ..team.clone() }].map(|team| key_of_team(admin, vec![Arc::new(team)]));
    principal.authorize(Action::Loosen(widened(admin, &old.caller, &new.caller), &team.name))
}

/// Returns the name of a changed setting that is not a rule of the team's keys, but that only an admin can change.
fn admins_setting(Change { old, new }: &Change<&OwnerSettings>) -> Option<&'static str> {
    let changes = [
        // Identity providers assign users to teams by name.
        ("a team's name", old.name != new.name),
        ("a team's parent", old.parent != new.parent),
        ("a team's profile", old.profile != new.profile.trim()),
        ("the profile of a team's members", old.members.profile != new.members.profile.trim()),
        ("a team's suspension", old.suspended_at != new.suspended_at),
        // It also caps the keys that an admin created in the teams below.
        ("a team's priority to none", old.members.priority.is_some() && new.members.priority.is_none()),
    ];
    changes.into_iter().find(|(_, is_changed)| *is_changed).map(|(name, _)| name)
}

/// Checks the profile and the owners that a lead's `patch` gives `key`.
pub(crate) async fn check_key_change(
    admin: &Admin,
    principal: &AdminPrincipal,
    key: &Key,
    patch: &KeyPatch,
) -> Result<(), AdminError> {
    let is_members_profile =
        key.owners.team().is_some_and(|team| !key.profile.is_empty() && team.members.profile == key.profile);
    let leaves_profile = is_members_profile && patch.profile.as_ref().is_some_and(|name| name.trim() != key.profile);
    principal.authorize(Action::ChangeAdminsSetting(leaves_profile.then_some("the profile of a team's members")))?;
    if patch.team.is_some() || patch.user.is_some() {
        check_reissue(admin, principal, key)?;
    }
    let team = patch.team.flatten().filter(|team| principal.role == Role::TeamLead && key.caller.team() != Some(*team));
    let Some(team) = team else { return Ok(()) };
    let teams = team_with_ancestors(admin, Some(team)).await?;
    let mut moved = key.stored.clone();
    moved.settings.delegation = patch.delegation.unwrap_or(key.delegation);
    let moved = Key::new(moved, Owners { teams, ..key.owners.clone() }, wall_us());
    check_teams(admin, principal, &key.owners.teams, &moved.owners.teams).await?;
    check_key(admin, principal, key, &moved)
}

/// Checks that a lead who rotates or reassigns `key` does not pass on a guardrail exception that an admin gave to it.
pub(crate) fn check_reissue(admin: &Admin, principal: &AdminPrincipal, key: &Key) -> Result<(), AdminError> {
    let active = admin.app.firewall.active_rules();
    let mut rules = active.document.iter().flat_map(|document| document.rules.rules.values());
    let has_exception = rules.any(|rule| rule.modes.get(&RuleScope::Tenant(key.id.scope())) == Some(&Mode::Disabled));
    let setting = "the secret or owner of a key that has a guardrail exception";
    principal.authorize(Action::ChangeAdminsSetting(has_exception.then_some(setting)))
}

/// Checks a lead's move of `user` to `team`, for the keys that follow the user now and in the future.
pub(crate) async fn check_user_move(
    admin: &Admin,
    principal: &AdminPrincipal,
    user: &Owner,
    team: Option<TeamId>,
) -> Result<(), AdminError> {
    if principal.role != Role::TeamLead || user.team == team {
        return Ok(());
    }
    let teams = team_with_ancestors(admin, team).await?;
    check_teams(admin, principal, &team_with_ancestors(admin, user.team).await?, &teams).await?;
    let mut page = ListPage { user: user.scope.user(), ..ListPage::default() };
    loop {
        let keys = admin.identity.list_keys(false, page.clone()).await?;
        let Some(last) = keys.last() else { return Ok(()) };
        page.after = Some(last.id.0);
        for key in keys.iter().filter(|key| !key.has_fixed_team() || key.team == user.team && key.needs_membership()) {
            let owners = Owners { teams: teams.clone(), ..key.owners.clone() };
            check_key(admin, principal, key, &Key::new(key.stored.clone(), owners, wall_us()))?;
        }
    }
}

/// Checks a move from the first team of `old` to the first team of `new`. Their ancestors follow them.
async fn check_teams(
    admin: &Admin,
    principal: &AdminPrincipal,
    old: &[Arc<Owner>],
    new: &[Arc<Owner>],
) -> Result<(), AdminError> {
    let captured: Vec<_> = capture_settings::active_policies(admin).await?.iter().map(|policy| policy.scope).collect();
    // These apply only to the team itself, so a move to one of its subteams also leaves them.
    if let Some(team) = old.first() {
        let profile = &team.members.profile;
        let leaves_profile = !profile.is_empty() && new.first().is_none_or(|next| next.members.profile != *profile);
        principal.authorize(Action::Loosen(leaves_profile.then_some("members' profile"), &team.name))?;
        principal.authorize(Action::Loosen(has_routing_rule(admin, team).then_some("routing rules"), &team.name))?;
    }
    for team in old.iter().filter(|team| new.iter().all(|kept| kept.scope != team.scope)) {
        let rules = [
            ("suspension", team.suspended_at.is_some()),
            ("profile", !team.profile.is_empty() && new.iter().all(|other| other.profile != team.profile)),
            ("content capture", captured.contains(&team.scope) && !new.iter().any(|it| captured.contains(&it.scope))),
        ];
        let left = rules.into_iter().find(|(_, is_left)| *is_left).map(|(name, _)| name);
        principal.authorize(Action::Loosen(left, &team.name))?;
    }
    check_key(admin, principal, &key_of_team(admin, old.to_vec()), &key_of_team(admin, new.to_vec()))
}

fn check_key(admin: &Admin, principal: &AdminPrincipal, old: &Key, new: &Key) -> Result<(), AdminError> {
    principal.require_view(new.caller.team())?;
    principal.authorize(Action::Loosen(widened(admin, &old.caller, &new.caller), &old.team_name().unwrap_or_default()))
}

fn key_of_team(admin: &Admin, teams: Vec<Arc<Owner>>) -> Key {
    member_key(admin, Owners { teams, ..Owners::default() })
}

fn widened(admin: &Admin, old: &Caller, new: &Caller) -> Option<&'static str> {
    let pools = &admin.app.pools;
    let lists_allow = |caller: &Caller, name: &str| {
        let found = pools.find(name);
        Restrictions::for_caller(caller).check_name(pools, found.as_ref().map_or(name, |found| &found.model)).is_ok()
    };
    widened_rule(old, new, lists_allow).or_else(|| weakens_guardrail(admin, old, new).then_some("guardrails"))
}

fn weakens_guardrail(admin: &Admin, old: &Caller, new: &Caller) -> bool {
    let active = admin.app.firewall.active_rules();
    let mut rules = active.document.iter().flat_map(|document| document.rules.rules.values());
    rules.any(|rule| {
        // A team's exception also lifts the mode of a model.
        let models =
            rule.modes.keys().filter_map(|scope| if let RuleScope::Model(name) = scope { Some(name) } else { None });
        models.map(String::as_str).chain([""]).any(|model| {
            let mode = |caller: &Caller| {
                let subject = RuleSubject { key: caller.key_id(), team: caller.team(), ..RuleSubject::default() };
                rule.mode(RuleSubject { ancestors: caller.ancestors(), model: [model; 3], ..subject })
            };
            mode(new) < mode(old)
        })
    })
}

fn has_routing_rule(admin: &Admin, team: &Owner) -> bool {
    let configured = admin.app.pools.served_config();
    let mut entries = configured.served.pools().flat_map(|(_, pool)| &pool.rules).flat_map(tenant_entries);
    let id = hex::encode(team.scope.id);
    entries.any(|(kind, entry)| kind == ScopeKind::Team && (*entry == team.name || *entry == id))
}
