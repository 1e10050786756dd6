//! Who makes an admin request, and what their role lets them do.

use super::Admin;
use crate::error::AdminError;
use axum::extract::{FromRequestParts, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use engine::Arrival;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;
use ledger::model::ScopeKind;
use std::sync::Arc;
use store::identity::{Actor, Caller, Key, LookupError, Once, Owner, Role, RouteGroup};

const ONCE_CHARS_MAX: usize = 255;

/// An admin, a team's lead, or somebody who only looks.
#[derive(Clone, Debug)]
pub(super) struct Who {
    role: Role,
    pub(super) actor: Actor,
    /// The team that a lead leads, beyond which it sees nothing; `Some(None)` for a lead without one.
    within: Option<Option<[u8; 16]>>,
}

impl Who {
    /// Somebody who may do everything with what is their own: that it is, was seen before.
    pub(super) fn of_own(actor: Actor) -> Self {
        Self { role: Role::RootAdmin, actor, within: None }
    }

    /// Fails for those who may not manage admins.
    pub(super) fn root(&self, what: &str) -> Result<(), AdminError> {
        if self.role == Role::RootAdmin { Ok(()) } else { Err(AdminError::Forbidden(what.to_owned())) }
    }

    /// The team whose people and keys are all that somebody sees; none for those who see everybody's.
    pub(super) fn team(&self) -> Result<Option<[u8; 16]>, AdminError> {
        match self.within {
            None => Ok(None),
            Some(Some(team)) => Ok(Some(team)),
            Some(None) => Err(AdminError::Forbidden("you lead the team that you are in, and are in none".to_owned())),
        }
    }

    /// Fails for a lead where something belongs to another team, or to none.
    pub(super) fn sees(&self, team: Option<[u8; 16]>) -> Result<(), AdminError> {
        let own = self.team()?;
        let is_own = own.is_none() || own == team;
        is_own.then_some(()).ok_or_else(|| AdminError::Forbidden("this is not of the team that you lead".to_owned()))
    }

    /// As [`Who::sees`], of a user or of a team.
    pub(super) fn sees_owner(&self, owner: &Owner) -> Result<(), AdminError> {
        self.sees(if owner.scope.kind == ScopeKind::Team { Some(owner.scope.id) } else { owner.team })
    }

    /// Only a root admin touches an admin, and a lead nobody but members of the team.
    pub(super) fn may_change_owner(&self, owner: &Owner) -> Result<(), AdminError> {
        self.sees_owner(owner)?;
        if self.within.is_some() && owner.scope.kind == ScopeKind::Team {
            return Err(AdminError::Forbidden("what the team has together is set by an admin".to_owned()));
        }
        if self.within.is_some() && matches!(owner.role, Role::Auditor | Role::Finance) {
            return Err(AdminError::Forbidden("who sees beyond the team is changed by an admin".to_owned()));
        }
        if owner.role.is_admin() { self.root("only a root_admin changes an admin") } else { Ok(()) }
    }

    /// Only a root admin makes admins, and a lead gives no roles.
    pub(super) fn may_give(&self, role: Role) -> Result<(), AdminError> {
        if role.is_admin() || self.within.is_some() {
            return self.root("only a root_admin makes admins, and no lead gives roles");
        }
        Ok(())
    }

    /// Only a root admin touches a key with which admin routes can be used, or an admin's key.
    pub(super) fn may_change_key(&self, key: &Key) -> Result<(), AdminError> {
        self.may_change_caller(&key.caller)
    }

    pub(super) fn may_change_caller(&self, caller: &Caller) -> Result<(), AdminError> {
        self.sees(caller.team)?;
        // With the keys of those who lead or look nobody can do what an admin cannot.
        let may_less = |role: Role| !role.is_admin() && role != Role::GatewayUser;
        let opens_admin_routes = caller.scopes.allows(RouteGroup::Admin);
        let is_admins = match caller.role {
            Some(role) if may_less(role) => opens_admin_routes && self.within.is_some(),
            role => opens_admin_routes || role.is_some_and(Role::is_admin),
        };
        if is_admins { self.root("only a root_admin changes an admin's key") } else { Ok(()) }
    }

    /// The request as one that is to be done once, when it carries an `Idempotency-Key`.
    pub(super) fn once(&self, headers: &HeaderMap, route: &str, body: &[u8]) -> Result<Option<Once>, AdminError> {
        let Some(key) = headers.get("idempotency-key") else { return Ok(None) };
        let key = key.to_str().ok().filter(|key| !key.is_empty() && key.len() <= ONCE_CHARS_MAX);
        let key = key.ok_or_else(|| AdminError::invalid("Idempotency-Key", "must be 1 to 255 printable characters"))?;
        let request = [route.as_bytes(), &[0], body].concat();
        Ok(Some(Once::new(&self.actor.to_string(), key, &request)))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Who {
    type Rejection = AdminError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, AdminError> {
        parts.extensions.get::<Self>().cloned().ok_or(AdminError::Unauthorized)
    }
}

/// Lets admins pass, and nobody else: the holder of the admin key, and keys with the scope `admin` of users with an
/// admin's role.
pub(super) async fn authorize(State(admin): State<Admin>, mut request: Request, next: Next) -> Response {
    match who(&admin, request.headers()).await {
        Ok(who) => {
            request.extensions_mut().insert(who);
            next.run(request).await
        }
        Err(error) => {
            let client = request.extensions().get::<Arrival>().and_then(|arrival| arrival.client);
            if let (Some(client), AdminError::Unauthorized | AdminError::Forbidden(_)) = (client, &error) {
                admin.rejected_clients.log(client, "an admin request was refused", &error);
            }
            error.into_response()
        }
    }
}

/// Lets pass who has one of these roles.
pub(super) async fn require(State(roles): State<Vec<Role>>, who: Who, request: Request, next: Next) -> Response {
    if roles.contains(&who.role) {
        return next.run(request).await;
    }
    let names: Vec<&str> = roles.into_iter().map(Role::as_str).collect();
    AdminError::Forbidden(format!("this needs the role {}", names.join(" or "))).into_response()
}

/// What somebody sends as their key, or as a token.
pub(super) fn presented(headers: &HeaderMap) -> Option<&str> {
    let (scheme, presented) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| presented.trim())
}

/// Whoever has the key or the token of a request, which need not be an admin's.
pub(super) async fn caller(admin: &Admin, headers: &HeaderMap) -> Result<Arc<Caller>, AdminError> {
    let presented = presented(headers).ok_or(AdminError::Unauthorized)?;
    admin.identity.lookup(presented).await.map_err(|error| match error {
        LookupError::StoresDown => AdminError::Unavailable("the key store".to_owned()),
        _ => AdminError::Unauthorized,
    })
}

pub(super) async fn who(admin: &Admin, headers: &HeaderMap) -> Result<Who, AdminError> {
    let presented = presented(headers).ok_or(AdminError::Unauthorized)?;
    if admin.key.is(presented) {
        return Ok(Who { role: Role::RootAdmin, actor: Actor::root(), within: None });
    }
    let caller = caller(admin, headers).await?;
    match caller.role {
        Some(role) if role != Role::GatewayUser && caller.scopes.allows(RouteGroup::Admin) => {
            let within = (role == Role::TeamLead).then_some(caller.team);
            Ok(Who { role, actor: Actor::user(&caller.key_name, &caller.key_prefix), within })
        }
        _ => Err(AdminError::Forbidden("this key is no admin's, or lacks the scope admin".to_owned())),
    }
}
