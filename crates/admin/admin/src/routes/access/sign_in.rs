//! `/api/v1/sign-in`: lists the identity providers, and exchanges an authorization code for a key that expires with the
//! sign-in. A code from the identity provider is the only credential required.

use crate::auth::authentication::bearer;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::oauth::tokens::revoke_grants;
use crate::oidc::SignInError;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::access::sign_in::{IdentityProviderList, SignInRequest, SignOutResult, SsoSession};
use axum::extract::State;
use base::clock::{DAY_US, cluster_wall_us};
use http::StatusCode;
use jobs::{Job, Schedule};
use ledger::model::UserId;
use std::time::Duration;
use store::audit::ExternalChange;
use store::format::rfc3339;
use store::identity::{ConsoleSession, GrantRef, KeyHash, LedgerView, RouteGroup, SignInSecret};

/// The delay before a sign-out retries its database write.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) async fn list_providers(State(admin): State<Admin>, _: Input) -> Outcome<IdentityProviderList> {
    let mut issuers = admin.issuers.login_providers().await;
    for issuer in issuers.iter_mut().filter(|issuer| issuer.address.is_empty()) {
        admin.app.public_url.configured().unwrap_or_default().clone_into(&mut issuer.address);
    }
    Ok(Reply::ok(&IdentityProviderList { issuers }))
}

pub(crate) async fn complete_sign_in(
    State(admin): State<Admin>,
    mut input: BodyInput<SignInRequest>,
) -> Outcome<SsoSession> {
    let SignInRequest { issuer, code, verifier, redirect_uri, nonce } = input.body().await?;
    admin.capacity.require_ledger_state()?;
    let done = admin.issuers.complete_sign_in(&issuer, &code, &verifier, &redirect_uri, &nonce).await;
    let done = done.map_err(|error| match error {
        SignInError::UnknownIssuer(_) => AdminError::invalid("issuer", error.to_string()),
        SignInError::Rejected { .. } => AdminError::Forbidden(error.to_string()),
    })?;
    let days = match done.away_days {
        Some(days) => days,
        None => admin.identity.default_away_days().await?,
    };
    let days = Some(days).filter(|days| *days > 0);
    let keys_expire_at =
        days.map(|days| cluster_wall_us().saturating_add(days.saturating_mul(DAY_US)).max(done.expires_at));
    let (user, secret) = admin.identity.sign_in(&done.identity, done.expires_at, keys_expire_at).await?;
    let teams: Vec<String> =
        admin.identity.user_teams(UserId(user.scope.id)).await?.into_iter().map(|(_, name)| name).collect();
    let session = SsoSession {
        key: secret.expose().to_owned(),
        user: user.name.clone(),
        team: user.team_name.clone(),
        teams,
        role: user.role.as_str().to_owned(),
        ends_at: rfc3339(done.expires_at),
    };
    Ok(Reply::with_status(StatusCode::CREATED, &session))
}

/// Signs the caller out by revoking the request's SSO session on all nodes, along with the device logins that the
/// session approved. For a request from the console, also revokes the session cookie.
///
/// Presenting the session's secret is sufficient authorization, so a suspended user can sign out too. If the request
/// presents an API key instead, that key is not revoked.
pub(crate) async fn sign_out(State(admin): State<Admin>, input: Input) -> Outcome<SignOutResult> {
    let head = input.head;
    let reply = |state: &str| Ok(Reply::ok(&SignOutResult { signed_out: true, device_logins: state.to_owned() }));
    let secret = bearer(&head.headers).ok_or(AdminError::Unauthorized)?;
    let hash = KeyHash::from_secret(secret);
    let session = head.extensions.get::<ConsoleSession>();
    if let Some(session) = session {
        if admin.keys.is_revoked(&session.hash.0, &[]) {
            return reply("none");
        }
        admin.keys.sign_out(&[session.hash], session.expires_at).await?;
    }
    let not_a_sign_in = || {
        AdminError::invalid(
            "Authorization",
            "Cannot sign out, because this request was not authenticated with an SSO session. To revoke an API key, \
             use `gateway key delete`.",
        )
    };
    let device_logins = match revoke_sign_in(&admin, hash).await {
        Ok(true) => "revoked",
        Ok(false) if session.is_some() => "none",
        Ok(false) => return Err(not_a_sign_in()),
        Err(AdminError::Unavailable(_)) if admin.identity.database_is_down() => {
            // Only the cookie holds a console sign-in's secret, and it can hold an API key instead.
            if session.is_none() {
                let caller = admin
                    .identity
                    .lookup(secret)
                    .await
                    .map_err(|_| AdminError::Unavailable("the database".to_owned()))?;
                let expires_at = caller.expires_at.filter(|_| caller.scopes.allows(RouteGroup::SelfService));
                admin
                    .keys
                    .revoke(vec![ledger::model::Credential::Hash(hash.0)], Some(expires_at.ok_or_else(not_a_sign_in)?))
                    .await?;
                admin.identity.invalidate_outdated();
            }
            let job = Job::new("pending-sign-outs").uses_database();
            admin.app.jobs().schedule(job, Schedule::until_success(RETRY_DELAY), admin.clone(), move |admin| {
                Box::pin(async move {
                    revoke_sign_in(admin, hash).await?;
                    Ok(())
                })
            });
            "pending"
        }
        Err(error) => return Err(error),
    };
    reply(device_logins)
}

/// Revokes the SSO session whose secret has the given hash, and the device logins that it approved. Returns `false` if
/// there is no such session.
async fn revoke_sign_in(admin: &Admin, hash: KeyHash) -> Result<bool, AdminError> {
    let Some(SignInSecret { key, user, actor, expires_at }) = admin.identity.sign_in_secret(&hash).await? else {
        return Ok(false);
    };
    revoke_grants(admin, GrantRef::Session(key, expires_at), &actor, "signed_out").await?;
    let mut secrets = admin.identity.cancel_device_logins(user, expires_at).await?;
    secrets.push(hash);
    secrets.retain(|secret| !admin.keys.is_revoked(&secret.0, &[]));
    if !secrets.is_empty() && expires_at > cluster_wall_us() {
        admin.keys.sign_out(&secrets, expires_at).await?;
        admin.identity.invalidate_outdated();
        let target_name = format!("user:{}", hex::encode(user));
        let action = "user.sign_out".to_owned();
        let detail = JsonObject::new().into();
        let event = ExternalChange { actor: actor.clone(), action, target_kind: "user", target_name, detail };
        admin.identity.record_audit(event).await;
    }
    admin.identity.end_invited_session(key, &actor).await?;
    Ok(true)
}
