//! Decides which past requests a caller can see, on every route that reads them.
//!
//! A team lead sees a request if its team was the lead's team, or was below the lead's team, when the request arrived.

use super::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::state::Admin;
use ledger::model::TeamId;
use std::sync::Arc;
use store::error::StoreError;
use store::identity::{Caller, KeyRef, RouteGroup};
use store::role::Role;
use store::team_history::{CallerFilter, TeamHistory};
use store::team_tree::TeamLinks;
use store::usage::request_log;

/// A time after every move of a team, whatever the clock of the node that made the move.
pub(crate) const NOW: u64 = u64::MAX - 1;

/// The user who reads past requests. The viewer's role determines which requests and names are visible.
#[derive(Clone, Copy)]
pub(crate) enum Viewer<'a> {
    Admin,
    Lead(&'a AdminPrincipal),
    /// An ordinary caller without an admin or team lead role, who can see only their own requests. If a team lead
    /// issued the secret, those requests must also be in the given history.
    Caller(request_log::CallerIds, Option<&'a TeamHistory>),
}

impl<'a> Viewer<'a> {
    /// Returns the viewer of an admin route.
    pub(crate) fn with_role(principal: &'a AdminPrincipal) -> Result<Self, AdminError> {
        Ok(principal.restricted_team()?.map_or(Self::Admin, |_| Self::Lead(principal)))
    }

    /// Returns the viewer of a self-service route, who is the end user in `headers` if the key has end users. A key
    /// without the scope `own` covers only itself, because an application or a team lead who has the key must not see
    /// the activity of its user's other keys.
    pub(crate) async fn caller(
        admin: &Admin,
        principal: &'a mut AdminPrincipal,
        headers: &http::HeaderMap,
    ) -> Result<Self, AdminError> {
        let mut caller = principal.caller.clone().ok_or(AdminError::Unauthorized)?;
        let history = history_of_leads_secret(admin, &caller).await?.map(|history| {
            principal.history = history;
            &principal.history
        });
        let hidden_user = caller.user().filter(|_| !caller.scopes.allows(RouteGroup::SelfService));
        if let Some(name) = crate::input::fields::payer_name(headers, caller.end_user_source())? {
            let end_user = admin.identity.caller_for_end_user(&caller, &name).await;
            caller = end_user.map_err(|error| AdminError::Forbidden(error.to_string()))?;
        }
        let ids = engine::request::decisions::caller_ids(&caller);
        Ok(Self::Caller(
            request_log::CallerIds { user: ids.user.filter(|user| Some(*user) != hidden_user), ..ids },
            history,
        ))
    }

    /// Returns the IDs of which a request must have at least one to be the caller's own. Returns `None` for a viewer
    /// with a role.
    pub(crate) fn own_ids(self) -> Option<request_log::CallerIds> {
        let Self::Caller(viewer, _) = self else { return None };
        // End users share a key, and see only their own requests.
        let is_end_user = viewer.user.is_some_and(|id| id.scope().is_end_user());
        Some(request_log::CallerIds { key: viewer.key.filter(|_| !is_end_user), user: viewer.user, team: None })
    }

    /// Returns the requests to which a team lead, or a secret from a team lead, is restricted.
    pub(crate) fn history(self) -> Option<&'a TeamHistory> {
        match self {
            Self::Admin => None,
            Self::Lead(lead) => Some(&lead.history),
            Self::Caller(_, history) => history,
        }
    }

    /// Returns the filter for the requests that have all IDs of `callers`, restricted to [`Self::history`]. A team
    /// includes its subteams.
    pub(crate) async fn filter(
        self,
        admin: &Admin,
        callers: request_log::CallerIds,
    ) -> Result<CallerFilter, AdminError> {
        let teams = match callers.team {
            Some(team) => {
                let wanted = admin.identity.team_history(team).await?;
                Some(self.history().map(|visible| visible.intersect(&wanted)).unwrap_or(wanted))
            }
            None => self.history().cloned(),
        };
        Ok(CallerFilter { key: callers.key, user: callers.user, teams })
    }

    /// Returns the team tree for a replay. Admins test limits on the current tree. For a team lead, each request keeps
    /// the parents that it had, or hidden requests would show in their effect on the lead's limits.
    pub(crate) async fn replay_tree(self, admin: &Admin) -> Result<Arc<TeamLinks>, AdminError> {
        let links = admin.identity.run_while_up(TeamLinks::load_all(admin.identity.database())).await;
        let links = links.map_err(StoreError::from)?;
        Ok(Arc::new(if matches!(self, Self::Admin) { links.into_current() } else { links }))
    }

    /// Returns whether the viewer can see a request from `caller` that arrived at `at_us`.
    pub(crate) fn can_view(self, caller: request_log::CallerIds, at_us: u64) -> bool {
        self.history().is_none_or(|history| history.contains(caller.team, at_us))
            && self.own_ids().is_none_or(|ids| ids.scopes().any(|own| caller.scopes().any(|scope| scope == own)))
    }

    /// Returns whether the viewer can see the requests that `team` sends now.
    pub(crate) fn can_view_team(self, team: TeamId) -> bool {
        self.can_view(request_log::CallerIds { team: Some(team), key: None, user: None }, NOW)
    }
}

/// Returns the requests that every lead of the caller's team can see, if a lead issued the caller's secret. A key keeps
/// its ID when it is rotated, so a lead could otherwise read its requests from before a move.
async fn history_of_leads_secret(admin: &Admin, caller: &Caller) -> Result<Option<TeamHistory>, AdminError> {
    let Some(team) = caller.team() else { return Ok(None) };
    let key = admin.identity.key(&KeyRef::Id(caller.key_id())).await?;
    if key.delegation.creator != Some(Role::TeamLead) || !key.delegation.is_secret_shared {
        return Ok(None);
    }
    let mut history = TeamHistory::without_subteams(team);
    for ancestor in caller.ancestors().into_iter().flatten() {
        history = history.intersect(&admin.identity.team_history(ancestor).await?);
    }
    Ok(Some(history.into_permission()))
}
