//! Decides what the caller of an operator route can do. [`AdminPrincipal::authorize`] is the only function that grants an action.

use super::access_rule::AccessRule;
use crate::error::AdminError;
use engine::mcp::servers::CredentialError;
use ledger::model::{Priority, ScopeKind, TeamId};
use std::sync::Arc;
use store::audit::Actor;
use store::identity::{BudgetRequest, Caller, IdempotentRequest, Key, Owner, RouteGroup, UserMemberships};
use store::model_patterns::ModelPatterns;
use store::role::Role;
use store::team_history::TeamHistory;

const IDEMPOTENCY_CHARS_MAX: usize = 255;

const NOT_A_READER: &str = "Reading captured content requires a separate permission, which no role includes. A \
    root_admin can grant it with `gateway capture grant key:NAME` for an API key, or `gateway capture grant user:NAME` \
    for SSO sessions. It cannot be granted to the admin key.";

const OTHER_TEAM: &str = "As a team lead, you can only access your own team and its users and keys.";
const MCP_PROFILE: &str = "grants access to MCP tools, so only an admin can assign it.";
const MCP_USER: &str = "An admin granted this user access to MCP tools. Ask an admin to change the email address.";
const MCP_KEY: &str = "An admin granted this key access to MCP tools. Ask an admin to rotate or reassign it.";

/// An authenticated caller, with the role that it has on the current route.
#[derive(Clone, Debug)]
pub(crate) struct AdminPrincipal {
    /// The caller's role, which is `GatewayUser` if the credential has no access to the admin routes.
    pub(crate) role: Role,
    pub(crate) actor: Actor,
    /// The API key or token that the caller authenticated with. `None` if the caller used the admin key from the
    /// configuration.
    pub(crate) caller: Option<Arc<Caller>>,
    /// The full database record of the caller's API key. It is loaded only on the routes where users manage their own
    /// keys.
    pub(crate) key: Option<Arc<Key>>,
    /// The teams below a team lead's team. The lead manages them too.
    pub(crate) subteams: Vec<TeamId>,
    /// The past requests that a team lead can see. Read it through [`super::viewer::Viewer`].
    pub(super) history: TeamHistory,
}

/// An action that needs authorization.
#[derive(Clone, Copy)]
pub(crate) enum Action<'a> {
    /// Call a route that is protected by the given access rule.
    Call(&'a AccessRule),
    /// Perform an action that only a `root_admin` may perform. The string is the error message that any other caller
    /// receives.
    RootOnly(&'a str),
    /// Read or use a key, user or team. The value is the ID of the team that the object belongs to, or `None` if it has
    /// no team.
    View(Option<TeamId>),
    /// Create a key for a user.
    IssueKeyFor(&'a Owner),
    /// Change the settings of a user or team. For a user, `UserMemberships` lists the user's teams, which determine
    /// whether a team lead may make the change.
    ChangeOwner(&'a Owner, &'a UserMemberships),
    /// Change a user's email address, which decides who can sign in as that user.
    ChangeEmail(&'a Owner, &'a UserMemberships),
    /// Make a change that loosens the given rule of the named team, if there is such a rule.
    Loosen(Option<&'a str>, &'a str),
    /// Change the given setting, which is not a team lead's to change, if there is such a setting.
    ChangeAdminsSetting(Option<&'a str>),
    /// Make the given team a user's primary team.
    MoveUser(&'a Owner, Option<TeamId>),
    /// Remove a user.
    RemoveUser(&'a Owner),
    /// Create a sign-in link for an existing user. The flag is true if a team lead created the user, and the account
    /// has not been used.
    InviteAgain(&'a Owner, bool),
    /// Approve or decline a budget request. The caller must also be allowed to change the budget's key, user or team.
    DecideBudgetRequest(&'a BudgetRequest),
    /// Assign the given role to a user.
    GrantRole(Role),
    /// Grant an API key the scope for the given route group. The `Role` is the role of the key's user, if the key has a
    /// user.
    GrantScope(RouteGroup, Option<Role>),
    /// Change or revoke a key. The `Role` is the role of the key's user, which can exceed the key's own.
    ChangeKey(&'a Caller, Option<Role>),
    /// Change or revoke the internal key that represents a user's SSO sessions or tokens. `UserMemberships` describes
    /// that user's teams.
    ChangeSignInKey(&'a UserMemberships),
    /// Revoke an API key. The caller must also be authorized for [`Action::ChangeKey`].
    RevokeKey(&'a Key),
    /// Rotate an API key or assign it to another user, both of which give someone new access to the key's rights.
    ///
    /// `Priority` is the gateway's default priority. It is the highest priority that the key may have if its team sets
    /// no priority for members.
    ReissueKey(&'a Key, Priority),
    /// Set a limit with the `keep` option, which prevents schedules from changing the limit.
    OverrideSchedule,
    /// Revoke one of the caller's own keys.
    RevokeOwnKey(&'a Key),
    /// Rotate one of the caller's own API keys.
    ///
    /// `Priority` is the gateway's default priority. It is the highest priority that the key may have if its team sets
    /// no priority for members.
    RotateOwnKey(&'a Key, Priority),
    /// Give a key or user the named profile, which has MCP grants and is not the default profile of the caller's team.
    AssignMcpProfile(&'a str),
    /// Rotate or reassign an API key that has MCP grants that its team lacks.
    ReissueMcpKey,
    /// Change the email address of a user who has MCP grants that the user's team lacks.
    ReaddressMcpUser,
    /// Store or delete the personal MCP token of the caller's user.
    ManageMcpToken,
    /// Choose which of the user's teams is billed for the user's requests.
    ChooseTeam,
    /// Read captured prompts and responses. No role includes this action, so it must be granted to the credential.
    ReadCapturedContent { is_granted: bool },
}

/// Returns `Ok` if `is_allowed` is true, or else a `Forbidden` error with `message`.
fn require(is_allowed: bool, message: &str) -> Result<(), AdminError> {
    if is_allowed { Ok(()) } else { Err(AdminError::Forbidden(message.to_owned())) }
}

impl AdminPrincipal {
    /// Returns `Ok` if the caller is allowed to perform `action`, and otherwise an error that explains why not.
    pub(crate) fn authorize(&self, action: Action<'_>) -> Result<(), AdminError> {
        let is_lead = self.role == Role::TeamLead;
        let is_admin = self.role.is_admin();
        match action {
            Action::Call(access) => self.check_route(access),
            Action::RootOnly(message) => require(self.role == Role::RootAdmin, message),
            Action::View(team) => require(self.manages(team)?, OTHER_TEAM),
            Action::IssueKeyFor(owner) => self.check_owner(owner),
            Action::ChangeOwner(owner, ties) => self.check_owner(owner).and_then(|()| self.check_memberships(ties)),
            Action::ChangeEmail(user, ties) => self.check_email_change(user, ties),
            Action::ChangeAdminsSetting(setting) => {
                setting.map_or(Ok(()), |setting| require(!is_lead, &format!("Only an admin can change {setting}.")))
            }
            Action::Loosen(rule, team) => rule.filter(|_| is_lead).map_or(Ok(()), |rule| Err(loosening(rule, team))),
            // A lead's role applies to the primary team, so a move would grant the role for another team.
            Action::MoveUser(user, team) => require(
                !is_lead || user.role == Role::GatewayUser || user.team == team,
                "Only an admin can move a user who has a role.",
            ),
            // The lead could create the user again, without the admin's restrictions.
            Action::RemoveUser(user) => require(
                !is_lead || user.admin_settings.is_empty(),
                "An admin set limits or a suspension on this user. Suspend the user instead, or ask an admin to delete \
                 the user.",
            ),
            Action::InviteAgain(user, is_unused) => self.check_invitation(user, is_unused),
            Action::DecideBudgetRequest(request) => self.check_decision(request),
            Action::GrantRole(role) => require(
                self.role == Role::RootAdmin || self.role == Role::GatewayAdmin && !role.is_admin(),
                "You cannot assign this role. Only a root_admin can assign admin roles, and team leads cannot assign \
                 any roles.",
            ),
            Action::GrantScope(RouteGroup::Admin, owner) => {
                let is_lesser_role = matches!(owner, Some(Role::TeamLead | Role::Auditor | Role::Finance));
                let is_allowed = self.role == Role::RootAdmin || self.role == Role::GatewayAdmin && is_lesser_role;
                require(is_allowed, "Only a root_admin can grant the scope `admin` to this key.")
            }
            Action::GrantScope(RouteGroup::SelfService, _) => require(
                self.role.is_admin(),
                "Only an admin can grant the scope `own`, because it lets a key manage its user's other keys.",
            ),
            Action::GrantScope(..) => Ok(()),
            Action::ChangeKey(key, user_role) => self.check_key(key, user_role),
            Action::ChangeSignInKey(ties) => self.check_memberships(ties),
            // The user's next sign-in would create the key again, without the admin's restrictions.
            Action::RevokeKey(key) => require(
                !is_lead || !key.is_sign_in() || key.admin_settings.is_empty(),
                "An admin set restrictions on this key, which belongs to an SSO session. Revoking the key would remove \
                 them at the user's next sign-in. Suspend the key instead, or ask an admin to revoke it.",
            ),
            Action::ReissueKey(key, default_priority) => self.check_reissue(key, default_priority),
            Action::OverrideSchedule => require(
                self.role.is_admin(),
                "Only an admin can override a schedule with `keep`, which stops schedules from changing a limit. \
                 Repeat the request without `keep`, or ask an admin.",
            ),
            Action::RevokeOwnKey(key) => self.check_own_key(key),
            Action::RotateOwnKey(key, default_priority) => self.check_own_rotation(key, default_priority),
            Action::ReadCapturedContent { is_granted } => require(is_granted, NOT_A_READER),
            Action::AssignMcpProfile(name) => require(is_admin, &format!("Profile \"{name}\" {MCP_PROFILE}")),
            Action::ReissueMcpKey => require(is_admin, MCP_KEY),
            Action::ReaddressMcpUser => require(is_admin, MCP_USER),
            Action::ManageMcpToken => self.check_mcp_user(),
            Action::ChooseTeam => require(
                !self.own_key()?.has_fixed_team(),
                "The key you are using belongs to one team, so it cannot switch teams. Sign in to the console or run \
                 `gateway login`, then choose the team again.",
            ),
        }
    }

    fn check_email_change(&self, user: &Owner, ties: &UserMemberships) -> Result<(), AdminError> {
        let is_leads_address = user.email.is_none() || user.email_set_by == Some(Role::TeamLead);
        let is_unclaimed = !user.is_linked && user.role == Role::GatewayUser && !ties.has_admin_keys;
        let message = "Only an admin can change the email address of a user who has signed in, has a role, or was set \
                       up by an admin.";
        require(self.role != Role::TeamLead || is_leads_address && is_unclaimed, message)
    }

    fn check_reissue(&self, key: &Key, default_priority: Priority) -> Result<(), AdminError> {
        let acts_as_user = key.caller.scopes.allows(RouteGroup::SelfService);
        // A key that a move has stopped can be assigned to its user's new team.
        let has_own_user = key.owner_is_member()
            || key.needs_membership() && self.manages(key.owners.user.as_ref().and_then(|user| user.team))?;
        let is_within_team = has_own_user && !acts_as_user && !key.exceeds_team(default_priority);
        let message = "This key has access that you are not allowed to grant (its priority, scopes or user). \
                       Ask an admin to rotate or reassign it.";
        require(self.role != Role::TeamLead || is_within_team, message)
    }

    fn check_invitation(&self, user: &Owner, is_unused: bool) -> Result<(), AdminError> {
        let message = "This person already has an account. Only an admin can create a sign-in link for it.";
        require(self.role.is_admin() || is_unused, message)?;
        self.check_owner(user)
    }

    fn check_decision(&self, request: &BudgetRequest) -> Result<(), AdminError> {
        let is_own = self.caller.iter().flat_map(|caller| caller.owners.scopes()).any(|own| own == request.requester);
        require(!is_own, "You cannot decide your own request. Ask an admin.")?;
        require(self.role.is_admin() || !request.needs_admin, "Only an admin can decide this request.")
    }

    fn check_own_rotation(&self, key: &Key, default_priority: Priority) -> Result<(), AdminError> {
        self.check_own_key(key)?;
        let own = self.own_key()?;
        let message =
            "The key that you want to rotate has more permissions than the key you are using. Sign in to rotate it.";
        require(is_sign_in_or_same(own, key) || is_within_rights(key, own, default_priority), message)
    }

    fn check_mcp_user(&self) -> Result<(), AdminError> {
        let user = CredentialError::check_user(&self.own_key()?.caller);
        user.map(drop).map_err(|error| AdminError::Forbidden(error.to_string()))
    }

    fn check_route(&self, access: &AccessRule) -> Result<(), AdminError> {
        let has_own_scope = || {
            self.caller.as_ref().is_some_and(|key| key.user().is_some() && key.scopes.allows(RouteGroup::SelfService))
        };
        match access {
            AccessRule::Public | AccessRule::AnyKey => Ok(()),
            AccessRule::ScimToken => Err(AdminError::InvalidScimToken),
            AccessRule::OwnScope => require(
                has_own_scope(),
                "This API key cannot manage other keys. Sign in to the console or run `gateway login` first.",
            ),
            AccessRule::SignIn => require(
                has_own_scope() && self.own_key()?.is_session(),
                "This action requires an SSO session or an invitation instead of an API key. Sign in with your identity \
                 provider, or ask an admin for a sign-in link.",
            ),
            AccessRule::Roles(roles) => {
                require(
                    self.role != Role::GatewayUser,
                    "This API key does not have admin access. Use the admin key, or an API key that has the `admin` \
                     scope. The API key's user must also have an administrative role.",
                )?;
                let names: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
                let message = format!(
                    "This action requires one of these roles: {}. Your role is {}.",
                    names.join(", "),
                    self.role.as_str()
                );
                require(roles.contains(&self.role), &message)
            }
        }
    }

    /// Checks that the caller can change a user or team. Only a root admin can change an admin, and a team lead can
    /// change only their subteams, and the members of those and of their own team.
    fn check_owner(&self, owner: &Owner) -> Result<(), AdminError> {
        self.require_view_owner(owner)?;
        let is_lead = self.role == Role::TeamLead;
        require(
            !is_lead || owner.scope.team().is_none_or(|team| self.subteams.contains(&team)),
            "Only an admin can change a team's settings and limits.",
        )?;
        let sees_everything = matches!(owner.role, Role::Auditor | Role::Finance);
        require(!is_lead || !sees_everything, "Only an admin can change a user who has the auditor or finance role.")?;
        require(!owner.role.is_admin() || self.role == Role::RootAdmin, "Only a root_admin can change an admin user.")
    }

    /// Checks that a team lead changes only users who belong to no other team, because a change to a user affects all
    /// of the user's teams.
    fn check_memberships(&self, ties: &UserMemberships) -> Result<(), AdminError> {
        require(
            self.restricted_team()?
                .is_none_or(|own| ties.teams.iter().all(|it| *it == own || self.subteams.contains(it))),
            "This user also belongs to another team. Change the user's keys in your team instead, or ask an admin.",
        )
    }

    /// Checks that the caller can change a key. Only a root admin can change an admin's key. A team lead cannot change
    /// a key that has access to the admin routes.
    fn check_key(&self, key: &Caller, user_role: Option<Role>) -> Result<(), AdminError> {
        self.require_view(key.team())?;
        let opens_admin_routes = key.scopes.allows(RouteGroup::Admin);
        let needs_root = match user_role {
            Some(Role::TeamLead | Role::Auditor | Role::Finance) => opens_admin_routes && self.role == Role::TeamLead,
            role => opens_admin_routes || role.is_some_and(Role::is_admin),
        };
        require(!needs_root || self.role == Role::RootAdmin, "Only a root_admin can change an admin's API key.")
    }

    /// Checks that `key` belongs to the calling user and can be managed with the caller's current credential.
    ///
    /// An SSO session can manage all of its user's keys. An API key can manage only keys that belong to the same team
    /// and have no access to the admin routes.
    fn check_own_key(&self, key: &Key) -> Result<(), AdminError> {
        let credential = self.own_key()?;
        let opens_admin_routes = key.caller.scopes.allows(RouteGroup::Admin);
        let is_reachable = if is_sign_in_or_same(credential, key) {
            !opens_admin_routes || credential.caller.scopes.allows(RouteGroup::Admin)
        } else {
            !opens_admin_routes && key.caller.team() == credential.caller.team()
        };
        let is_own = key.caller.user() == credential.caller.user() && !key.is_sign_in() && is_reachable;
        is_own.then_some(()).ok_or_else(AdminError::own_key_not_found)
    }

    /// Returns the database record of the API key that the caller authenticated with. Fails outside the routes where
    /// users manage their own keys, because the record is not loaded there.
    pub(crate) fn own_key(&self) -> Result<&Key, AdminError> {
        self.key.as_deref().ok_or(AdminError::Unauthorized)
    }

    fn manages(&self, team: Option<TeamId>) -> Result<bool, AdminError> {
        Ok(self.restricted_team()?.is_none_or(|own| team.is_some_and(|it| it == own || self.subteams.contains(&it))))
    }

    /// Like [`Self::restricted_team`], but returns `team` instead of the caller's own team if it is a subteam.
    pub(crate) fn restricted_to(&self, team: Option<TeamId>) -> Result<Option<TeamId>, AdminError> {
        Ok(self.restricted_team()?.map(|own| team.filter(|team| self.subteams.contains(team)).unwrap_or(own)))
    }

    /// Returns the ID of the only team that the caller may see apart from its subteams, or `None` if the caller's role may see all teams. Fails
    /// if the role is restricted to one team but the caller has no team.
    pub(crate) fn restricted_team(&self) -> Result<Option<TeamId>, AdminError> {
        if !matches!(self.role, Role::TeamLead | Role::GatewayUser) {
            return Ok(None);
        }
        let team = self.caller.as_ref().and_then(|caller| caller.team());
        team.map(Some).ok_or_else(|| {
            AdminError::Forbidden(
                "You do not belong to a team, so you have no team to manage. Ask an admin to add you to one."
                    .to_owned(),
            )
        })
    }

    /// Returns the principal for the admin key, or for the gateway itself.
    pub(crate) fn root(actor: Actor) -> Self {
        Self {
            role: Role::RootAdmin,
            actor,
            caller: None,
            key: None,
            subteams: Vec::new(),
            history: TeamHistory::default(),
        }
    }

    /// Returns a `Forbidden` error with `message` unless the caller is a `root_admin`.
    pub(crate) fn require_root(&self, message: &str) -> Result<(), AdminError> {
        self.authorize(Action::RootOnly(message))
    }

    /// Checks that the caller is allowed to view objects that belong to `team`. Team leads can view only their own
    /// team.
    pub(crate) fn require_view(&self, team: Option<TeamId>) -> Result<(), AdminError> {
        self.authorize(Action::View(team))
    }

    /// Checks that the caller is allowed to view the user or team `owner`. Team leads can view only their own team and
    /// its users.
    pub(crate) fn require_view_owner(&self, owner: &Owner) -> Result<(), AdminError> {
        self.require_view(if owner.scope.kind == ScopeKind::Team { Some(TeamId(owner.scope.id)) } else { owner.team })
    }

    /// Returns the value by which a retry of this request is recognized, built from the caller, the `Idempotency-Key`
    /// header, `route` and `body`. Returns `None` if the request has no such header.
    pub(crate) fn idempotency_token(
        &self,
        headers: &http::HeaderMap,
        route: &str,
        body: &[u8],
    ) -> Result<Option<IdempotentRequest>, AdminError> {
        let Some(key) = headers.get("idempotency-key") else { return Ok(None) };
        let key = key.to_str().ok().filter(|key| !key.is_empty() && key.len() <= IDEMPOTENCY_CHARS_MAX);
        let key = key.ok_or_else(|| {
            AdminError::invalid(
                "Idempotency-Key",
                "The `Idempotency-Key` header must have between 1 and 255 printable characters.",
            )
        })?;
        let request = [route.as_bytes(), &[0], body].concat();
        Ok(Some(IdempotentRequest::new(&self.actor.to_string(), key, &request)))
    }
}

fn loosening(rule: &str, team: &str) -> AdminError {
    AdminError::Forbidden(format!(
        "After this change, the {rule} of team \"{team}\" would no longer apply in full. As a team lead, you can change a \
         subteam's limits and narrow its rules, also when you move a key or user. Ask an admin for this change."
    ))
}

/// Returns whether `credential` is an interactive SSO session, which acts with its user's full rights, or is the same
/// API key as `key`.
pub(crate) fn is_sign_in_or_same(credential: &Key, key: &Key) -> bool {
    credential.is_interactive_sign_in() || credential.caller.key_id() == key.caller.key_id()
}

/// Returns whether `key` has no more access than a new key that `credential` could create. This requires that
/// `credential` covers the key's allowed IP addresses and models, and that the key stays within the priority that
/// its team allows.
fn is_within_rights(key: &Key, credential: &Key, default_priority: Priority) -> bool {
    let has_same_networks = credential.allowed_ips.is_empty() || credential.allowed_ips == key.allowed_ips;
    let has_same_models = ModelPatterns::new(&credential.models).covers(&key.models);
    has_same_networks && has_same_models && !key.exceeds_team(default_priority)
}
