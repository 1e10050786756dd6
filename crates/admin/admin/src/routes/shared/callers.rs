//! Resolves the names of keys, users and teams in the filters of logs, captures, reports and lists.
//!
//! A name that the viewer cannot see gives the same response as a name that does not exist. An ID is not looked up, so
//! it also finds the requests of a key, user or team that was deleted.

use crate::auth::viewer::{NOW, Viewer};
use crate::error::AdminError;
use crate::limits::quota_history::totals_between;
use crate::state::Admin;
use ledger::model::{KeyId, ScopeKind, TeamId, UserId};
use store::error::StoreError;
use store::format::parse_id;
use store::identity::{Key, KeyRef, OwnerRef, ReportSize};
use store::team_history::CallerFilter;
use store::usage::request_log::CallerIds;
use store::usage::{GroupBy, ReportFilter};

pub(crate) type Id = [u8; 16];

/// Returns the past requests that match the filters `[key, user, team]`, restricted to a team lead's history.
pub(crate) async fn find_history(
    admin: &Admin,
    viewer: Viewer<'_>,
    names: [Option<&str>; 3],
) -> Result<CallerFilter, AdminError> {
    viewer.filter(admin, find_callers(admin, viewer, names).await?).await
}

/// Resolves the filters `[key, user, team]`. They can include a team lead's former keys, users and subteams.
pub(crate) async fn find_callers(
    admin: &Admin,
    viewer: Viewer<'_>,
    [key, user, team]: [Option<&str>; 3],
) -> Result<CallerIds, AdminError> {
    let mut ids = CallerIds::default();
    if let Some(name) = key {
        ids.key = Some(find_key(admin, viewer, name).await?);
    }
    if let Some(name) = user {
        ids.user = Some(find_user(admin, viewer, name).await?);
    }
    if let Some(name) = team {
        ids.team = Some(find_team(admin, viewer, name).await?);
    }
    Ok(ids)
}

async fn find_key(admin: &Admin, viewer: Viewer<'_>, name: &str) -> Result<KeyId, AdminError> {
    match KeyRef::parse(name)? {
        KeyRef::Id(id) => Ok(id),
        reference => {
            let key = visible_key(admin, viewer, &reference).await?;
            Ok(key.ok_or_else(|| AdminError::not_found("key", name))?.caller.key_id())
        }
    }
}

/// Returns the key, or `None` if it does not exist or has no past or future requests that `viewer` can see.
pub(crate) async fn visible_key(
    admin: &Admin,
    viewer: Viewer<'_>,
    reference: &KeyRef,
) -> Result<Option<Key>, AdminError> {
    let Some(key) = optional(admin.identity.key(reference).await)? else { return Ok(None) };
    let mut is_visible = viewer.can_view(engine::request::decisions::caller_ids(&key.caller), NOW);
    // A key without its own team can bill any team of its user.
    if let (false, Viewer::Lead(..), None, Some(user)) = (is_visible, viewer, key.team, key.caller.user()) {
        is_visible = is_member(admin, user, viewer).await?;
    }
    let only = ReportFilter { key: Some(key.caller.key_id()), ..ReportFilter::default() };
    Ok((is_visible || has_usage_for_lead(admin, viewer, only).await?).then_some(key))
}

async fn find_user(admin: &Admin, viewer: Viewer<'_>, name: &str) -> Result<UserId, AdminError> {
    let found = find_owner(admin, viewer, ScopeKind::User, name).await?.map(UserId);
    let id = found.ok_or_else(|| AdminError::not_found("user", name))?;
    let only = ReportFilter { user: Some(id), ..ReportFilter::default() };
    let is_visible = viewer.history().is_none()
        || parse_id(name).is_some()
        || is_member(admin, id, viewer).await?
        || has_usage_for_lead(admin, viewer, only).await?;
    is_visible.then_some(id).ok_or_else(|| AdminError::not_found("user", name))
}

/// Returns whether `viewer` is a team lead whose history has usage that matches `only`.
async fn has_usage_for_lead(admin: &Admin, viewer: Viewer<'_>, only: ReportFilter) -> Result<bool, AdminError> {
    let (Viewer::Lead(_), Some(history)) = (viewer, viewer.history()) else { return Ok(false) };
    let only = ReportFilter { teams: Some(history.clone()), ..only };
    let calendar = admin.quotas.calendar.clone();
    let rows = admin.identity.run_report(ReportSize::Page, async move |database| {
        totals_between(&database, &[GroupBy::Team], &only, 0..u64::MAX, &calendar).await
    });
    Ok(!rows.await?.is_empty())
}

async fn find_team(admin: &Admin, viewer: Viewer<'_>, name: &str) -> Result<TeamId, AdminError> {
    match (find_owner(admin, viewer, ScopeKind::Team, name).await?.map(TeamId), viewer.history()) {
        (found, Some(history)) if !found.is_some_and(|team| history.has_team(team)) => {
            Err(AdminError::Forbidden("As a team lead, you can only see your own team's requests.".to_owned()))
        }
        (found, _) => found.ok_or_else(|| AdminError::not_found("team", name)),
    }
}

/// Returns the ID of a user or team, or `None` if no such name exists.
async fn find_owner(admin: &Admin, viewer: Viewer<'_>, kind: ScopeKind, name: &str) -> Result<Option<Id>, AdminError> {
    if matches!(viewer, Viewer::Caller(..)) {
        let field = store::format::kind(kind);
        let problem = format!("Only team leads and admins can filter by {field}. Omit it to see your own requests.");
        return Err(AdminError::invalid(field, problem));
    }
    Ok(match OwnerRef::parse(name) {
        OwnerRef::Id(id) => Some(id),
        reference => optional(admin.identity.owner(kind, &reference).await)?.map(|owner| owner.scope.id),
    })
}

async fn is_member(admin: &Admin, user: UserId, lead: Viewer<'_>) -> Result<bool, AdminError> {
    Ok(admin.identity.user_teams(user).await?.iter().any(|(team, _)| lead.can_view_team(*team)))
}

fn optional<T>(lookup: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match lookup {
        Err(StoreError::NotFound(_)) => Ok(None),
        other => other.map(Some),
    }
}
