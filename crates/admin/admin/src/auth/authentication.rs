//! Identifies the caller of an operator route, and applies the route's access rule before the handler runs.

use super::access_rule::AccessRule;
use super::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::state::Admin;
use axum::Router;
use axum::extract::{FromRequestParts, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use base::clock::cluster_wall_us;
use engine::Arrival;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;
use std::net::IpAddr;
use std::sync::Arc;
use store::audit::Actor;
use store::identity::{ConsoleSession, KeyRef, LedgerView, LookupError, RouteGroup, SESSION_US};
use store::role::Role;
use store::team_history::TeamHistory;

/// Middleware that authenticates the caller and runs the handler only if the route's access rule allows that caller.
pub(crate) async fn guard(
    State((admin, access)): State<(Admin, AccessRule)>,
    request: Request,
    next: Next,
) -> Response {
    if access == AccessRule::Public {
        return next.run(request).await;
    }
    if access == AccessRule::ScimToken {
        return guard_scim(&admin, request, next).await;
    }
    let (mut head, body) = request.into_parts();
    let client = head.extensions.get::<Arrival>().and_then(|arrival| arrival.client);
    // The layer around all admin routes has identified the caller already.
    let known = head.extensions.remove::<AdminPrincipal>();
    let is_first_check = known.is_none();
    let principal = match known {
        Some(principal) => Ok(principal),
        None => authenticate(&admin, &access, &head, client).await,
    };
    match principal.and_then(|principal| principal.authorize(Action::Call(&access)).map(|()| principal)) {
        Ok(principal) => {
            head.extensions.insert(principal);
            next.run(Request::from_parts(head, body)).await
        }
        Err(error) => {
            if let (Some(client), AdminError::Unauthorized | AdminError::InvalidKey | AdminError::Forbidden(_), true) =
                (client, &error, is_first_check)
            {
                admin.rejected_clients.log(client, "rejected an admin request", &error);
            }
            error.into_response()
        }
    }
}

/// Runs the handler only for a directory's token. Hosted directories call from outside `http.admin_allowed_ips`.
async fn guard_scim(admin: &Admin, mut request: Request, next: Next) -> Response {
    let token = bearer(request.headers()).unwrap_or_default().to_owned();
    if let Some(directory) = admin.issuers.authenticate_scim(&token).await {
        request.extensions_mut().insert(directory);
        return next.run(request).await;
    }
    let error = AdminError::InvalidScimToken;
    if let Some(client) = request.extensions().get::<Arrival>().and_then(|arrival| arrival.client) {
        admin.rejected_clients.log(client, "rejected a SCIM request", &error);
    }
    error.into_scim_response()
}

impl Admin {
    /// Wraps routes outside the admin API, so that they reject requests from a console session that has signed out.
    pub fn guard_console_sessions(&self, routes: Router) -> Router {
        let check = async |State(admin): State<Self>, request: Request, next: Next| {
            if is_signed_out(&admin, request.extensions()) {
                return AdminError::Unauthorized.into_response();
            }
            next.run(request).await
        };
        Router::new().fallback_service(routes).layer(from_fn_with_state(self.clone(), check))
    }
}

fn is_signed_out(admin: &Admin, extensions: &http::Extensions) -> bool {
    extensions.get::<ConsoleSession>().is_some_and(|session| admin.keys.is_revoked(&session.hash.0, &[]))
}

async fn authenticate(
    admin: &Admin,
    access: &AccessRule,
    head: &Parts,
    client: Option<IpAddr>,
) -> Result<AdminPrincipal, AdminError> {
    if is_signed_out(admin, &head.extensions) {
        return Err(AdminError::Unauthorized);
    }
    // LiteLLM's scripts also send the key without a scheme.
    let bare =
        || head.headers.get(AUTHORIZATION)?.to_str().ok()?.rsplit(' ').next().filter(|_| *access == AccessRule::AnyKey);
    let secret = bearer(&head.headers).or_else(bare).ok_or(AdminError::Unauthorized)?;
    let is_admin_network = admin.allowed_ips.allows(client);
    let is_admin_key = admin.key.matches(secret);
    if !is_admin_network && matches!(access, AccessRule::Roles(_)) {
        // The response must not reveal whether the secret is valid.
        return Err(address_not_allowed("The admin API", client, "http.admin_allowed_ips"));
    }
    if is_admin_key && is_admin_network {
        return Ok(AdminPrincipal::root(Actor::root()));
    }
    let caller = admin.identity.lookup(secret).await.map_err(|error| match error {
        LookupError::StoresDown => AdminError::Unavailable("the key store".to_owned()),
        LookupError::NodeStarting => AdminError::CommitIndexUnknown,
        _ => AdminError::InvalidKey,
    })?;
    if !caller.allows_address(client) {
        return Err(address_not_allowed("This API key", client, "allowed_ips"));
    }
    // Once SSO is configured, the sessions that invitations started run out.
    let needs_renewal = caller.expires_at.is_some_and(|at| at < cluster_wall_us() + SESSION_US);
    if needs_renewal && caller.scopes.allows(RouteGroup::SelfService) && !admin.issuers.has_sso() {
        admin.identity.renew_invited_session(caller.key_id(), secret).await;
    }
    // On routes for their own keys, admins and leads act as ordinary users.
    let is_personal = matches!(access, AccessRule::OwnScope | AccessRule::SignIn);
    let has_role = !is_personal && is_admin_network && caller.scopes.allows(RouteGroup::Admin);
    let role = caller.role.filter(|_| has_role).unwrap_or(Role::GatewayUser);
    let key = match is_personal && caller.scopes.allows(RouteGroup::SelfService) {
        true => Some(Arc::new(admin.identity.key(&KeyRef::Id(caller.key_id())).await?)),
        false => None,
    };
    let actor = Actor::user(&caller.key_name, &caller.key_prefix).with_role(role);
    let subteams = match caller.team().filter(|_| role == Role::TeamLead) {
        // Without the database, a lead can still use the routes that need only the ledger, for their own team.
        Some(team) => admin.identity.subteams(team).await.unwrap_or_default(),
        None => Vec::new(),
    };
    let history = match caller.team().filter(|_| role == Role::TeamLead) {
        Some(team) => admin.identity.team_history(team).await.unwrap_or_else(|_| TeamHistory::without_subteams(team)),
        None => TeamHistory::default(),
    };
    Ok(AdminPrincipal { role, actor, caller: Some(caller), key, subteams, history: history.into_permission() })
}

fn address_not_allowed(subject: &str, client: Option<IpAddr>, setting: &str) -> AdminError {
    let address = client.map_or_else(|| "an unknown address".to_owned(), |client| client.to_string());
    AdminError::Forbidden(format!(
        "{subject} cannot be used from {address}. Connect from an allowed network, or ask an admin to change `{setting}`."
    ))
}

/// Returns the key or token in the `Authorization: Bearer` header, or `None` if the header is missing or uses another
/// scheme.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, secret) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

impl<S: Send + Sync> FromRequestParts<S> for AdminPrincipal {
    type Rejection = AdminError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, AdminError> {
        parts.extensions.get::<Self>().cloned().ok_or(AdminError::Unauthorized)
    }
}
