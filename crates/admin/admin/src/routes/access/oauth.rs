//! The gateway's OAuth endpoints for programs: metadata (RFC 8414), tokens (RFC 6749) and revocation (RFC 7009).
//!
//! A refresh token works only while its user has a console session. With SSO, only a sign-in at the identity provider
//! can confirm that the user still has access. The MCP clients of a user that SCIM manages are the exception.

use super::{device_login, oauth_consent};
use crate::error::{AdminError, json};
use crate::state::Admin;
use axum::Form;
use axum::extract::State;
use axum::response::Response;
use base::clock::cluster_wall_us;
use http::{HeaderMap, StatusCode, Uri};
use serde_json::json as value;
use std::collections::HashMap;
use store::audit::Actor;
use store::error::StoreError;
use store::identity::{GrantRef, IssuedTokens, KeyHash, LedgerView, MCP_TOKEN_PREFIX, Refresh};

pub(crate) async fn metadata(State(admin): State<Admin>, headers: HeaderMap, uri: Uri) -> Response {
    let address = admin.app.public_url.for_request(&headers, &uri);
    let body = value!({
        "issuer": address,
        "device_authorization_endpoint": format!("{address}/oauth/device_authorization"),
        "authorization_endpoint": format!("{address}/oauth/authorize"),
        "registration_endpoint": format!("{address}/oauth/register"),
        "token_endpoint": format!("{address}/oauth/token"),
        "revocation_endpoint": format!("{address}/oauth/revoke"),
        "grant_types_supported": [device_login::GRANT_TYPE, "refresh_token", "authorization_code"],
        "response_types_supported": ["code"],
        "code_challenge_methods_supported": ["S256"],
        "authorization_response_iss_parameter_supported": true,
        "client_id_metadata_document_supported": !admin.mcp_client_hosts.is_empty(),
        "revocation_endpoint_auth_methods_supported": ["none"],
        "token_endpoint_auth_methods_supported": ["none"],
    });
    json(StatusCode::OK, &body)
}

pub(crate) async fn issue_token(
    State(admin): State<Admin>,
    Form(form): Form<HashMap<String, String>>,
) -> Result<Response, AdminError> {
    let field = |name: &str| form.get(name).map_or("", String::as_str);
    let issued = match field("grant_type") {
        device_login::GRANT_TYPE => device_login::redeem(&admin, field("device_code")).await?,
        "refresh_token" => {
            let token = field("refresh_token");
            let outcome = admin.identity.refresh_grant(token, field("client_id"), !admin.issuers.has_sso()).await;
            tokens_or_error(&admin, outcome, token).await?
        }
        "authorization_code" => match oauth_consent::read_code(&admin, &form) {
            Ok(consent) => {
                tokens_or_error(&admin, admin.identity.redeem_mcp_consent(&consent).await, &consent.family).await?
            }
            Err(error) => Err(error),
        },
        _ => Err("unsupported_grant_type"),
    };
    Ok(match issued {
        Ok(IssuedTokens { access, ends_at, refresh, user_name }) => {
            let mut body = value!({
                "access_token": access.expose(), "token_type": "Bearer", "refresh_token": refresh.expose(),
                "expires_in": ends_at.saturating_sub(cluster_wall_us()) / 1_000_000,
            });
            // An MCP client does not need to know who its user is.
            if !access.expose().starts_with(MCP_TOKEN_PREFIX) {
                body["email"] = user_name.into();
            }
            json(StatusCode::OK, &body)
        }
        // Claude Code repeats its device login only after a 401.
        Err(error)
            if field("grant_type") == "refresh_token" && !field("refresh_token").starts_with(MCP_TOKEN_PREFIX) =>
        {
            json(StatusCode::UNAUTHORIZED, &value!({ "error": error }))
        }
        Err(error) => json(StatusCode::BAD_REQUEST, &value!({ "error": error })),
    })
}

/// Returns the issued tokens or an OAuth error code. A replay revokes the grant of `token`, because the token or the
/// code has leaked.
async fn tokens_or_error(
    admin: &Admin,
    outcome: Result<Refresh, StoreError>,
    token: &str,
) -> Result<Result<IssuedTokens, &'static str>, AdminError> {
    match outcome {
        Ok(Refresh::Issued(tokens)) => return Ok(Ok(tokens)),
        Ok(Refresh::Rejected) | Err(StoreError::SignIn(_)) => {}
        Ok(Refresh::Replayed) => revoke_grants(admin, GrantRef::Token(token), &Actor::node(), "replayed").await?,
        Err(error) => return Err(error.into()),
    }
    Ok(Err("invalid_grant"))
}

/// Revokes an access token or a refresh token, together with all other tokens of its grant.
pub(crate) async fn revoke(
    State(admin): State<Admin>,
    Form(form): Form<HashMap<String, String>>,
) -> Result<Response, AdminError> {
    let Some(token) = form.get("token") else {
        return Ok(json(StatusCode::BAD_REQUEST, &value!({ "error": "invalid_request" })));
    };
    revoke_grants(&admin, GrantRef::Token(token), &Actor::node(), "revoked_by_client").await?;
    Ok(json(StatusCode::OK, &value!({})))
}

/// Ends grants, and revokes their access tokens on all nodes. It is safe to repeat after an error.
pub(crate) async fn revoke_grants(
    admin: &Admin,
    which: GrantRef<'_>,
    actor: &Actor,
    reason: &str,
) -> Result<(), AdminError> {
    let mut tokens = admin.identity.end_grants(which).await?;
    tokens.retain(|token| !admin.keys.is_revoked(&token.hash.0, &[]));
    if let Some(ends_at) = tokens.iter().map(|token| token.ends_at).max() {
        let hashes: Vec<KeyHash> = tokens.iter().map(|token| token.hash).collect();
        admin.keys.sign_out(&hashes, ends_at).await?;
        admin.identity.invalidate_outdated();
    }
    Ok(admin.identity.record_disconnection(which, actor, reason).await?)
}
