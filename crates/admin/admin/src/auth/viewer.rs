//! Decides which requests a caller can see in explanations, logs and statistics.

use super::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::state::Admin;
use ledger::model::TeamId;
use store::identity::RouteGroup;
use store::usage::request_log;

/// The user who requests an explanation of a request. The viewer's role determines which requests and names are
/// visible.
#[derive(Clone, Copy)]
pub(crate) enum Viewer<'a> {
    Admin,
    /// A team lead, with their team and its subteams.
    Lead(TeamId, &'a [TeamId]),
    /// An ordinary caller without an admin or team lead role, who can see only their own requests.
    Caller(request_log::CallerIds),
}

impl<'a> Viewer<'a> {
    /// Returns the viewer of an admin route.
    pub(crate) fn with_role(principal: &'a AdminPrincipal) -> Result<Self, AdminError> {
        Ok(principal.restricted_team()?.map_or(Self::Admin, |team| Self::Lead(team, &principal.subteams)))
    }

    /// Returns the viewer of a self-service route, who is the end user in `headers` if the key has end users. A key
    /// without the scope `own` covers only itself, because an application or a team lead who has the key must not see
    /// the activity of its user's other keys.
    pub(crate) async fn caller(
        admin: &Admin,
        principal: AdminPrincipal,
        headers: &http::HeaderMap,
    ) -> Result<Self, AdminError> {
        let mut caller = principal.caller.ok_or(AdminError::Unauthorized)?;
        let hidden_user = caller.user().filter(|_| !caller.scopes.allows(RouteGroup::SelfService));
        if let Some(name) = crate::input::fields::payer_name(headers, caller.end_user_source())? {
            let end_user = admin.identity.caller_for_end_user(&caller, &name).await;
            caller = end_user.map_err(|error| AdminError::Forbidden(error.to_string()))?;
        }
        let ids = engine::request::decisions::caller_ids(&caller);
        Ok(Self::Caller(request_log::CallerIds { user: ids.user.filter(|user| Some(*user) != hidden_user), ..ids }))
    }

    /// Returns the IDs of which a request must have at least one to be visible, apart from [`Self::subteams`].
    /// Returns `None` if all requests are visible.
    pub(crate) fn visible_ids(self) -> Option<request_log::CallerIds> {
        match self {
            Self::Admin => None,
            Self::Lead(team, _) => Some(request_log::CallerIds { team: Some(team), key: None, user: None }),
            // End users share a key, and see only their own requests.
            Self::Caller(viewer) if viewer.user.is_some_and(|id| id.scope().is_end_user()) => {
                Some(request_log::CallerIds { key: None, team: None, ..viewer })
            }
            Self::Caller(viewer) => Some(request_log::CallerIds { team: None, ..viewer }),
        }
    }

    pub(crate) fn subteams(self) -> &'a [TeamId] {
        if let Self::Lead(_, subteams) = self { subteams } else { &[] }
    }

    pub(crate) fn can_view_team(self, team: TeamId) -> bool {
        self.can_view(request_log::CallerIds { team: Some(team), key: None, user: None })
    }

    pub(crate) fn can_view(self, request_caller: request_log::CallerIds) -> bool {
        request_caller.team.is_some_and(|team| self.subteams().contains(&team))
            || self
                .visible_ids()
                .is_none_or(|ids| ids.scopes().any(|own| request_caller.scopes().any(|scope| scope == own)))
    }
}
