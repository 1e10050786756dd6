//! The gateway's OAuth endpoints for programs: metadata (RFC 8414), tokens (RFC 6749) and revocation (RFC 7009).
//!
//! A refresh token works only while its user has a console session. With SSO, only a sign-in at the identity provider
//! can confirm that the user still has access.

use super::device_login;
use crate::error::{AdminError, json};
use crate::state::Admin;
use axum::Form;
use axum::extract::State;
use axum::response::Response;
use base::clock::cluster_wall_us;
use http::{HeaderMap, StatusCode, Uri};
use serde_json::json as value;
use std::collections::HashMap;
use store::error::StoreError;
use store::identity::{GrantRef, IssuedTokens, KeyHash, LedgerView, Refresh};

pub(crate) async fn metadata(State(admin): State<Admin>, headers: HeaderMap, uri: Uri) -> Response {
    let address = admin.app.public_url.for_request(&headers, &uri);
    let body = value!({
        "issuer": address,
        "device_authorization_endpoint": format!("{address}/oauth/device_authorization"),
        "token_endpoint": format!("{address}/oauth/token"),
        "revocation_endpoint": format!("{address}/oauth/revoke"),
        "grant_types_supported": [device_login::GRANT_TYPE, "refresh_token"],
        "response_types_supported": [],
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
        "refresh_token" => refresh(&admin, field("refresh_token")).await?.ok_or("invalid_grant"),
        _ => Err("unsupported_grant_type"),
    };
    Ok(match issued {
        Ok(IssuedTokens { access, ends_at, refresh, user_name }) => {
            let body = value!({
                "access_token": access.expose(), "token_type": "Bearer", "refresh_token": refresh.expose(),
                "expires_in": ends_at.saturating_sub(cluster_wall_us()) / 1_000_000, "email": user_name,
            });
            json(StatusCode::OK, &body)
        }
        // Claude Code asks the user to sign in again only after a 401.
        Err(error) if field("grant_type") == "refresh_token" => {
            json(StatusCode::UNAUTHORIZED, &value!({ "error": error }))
        }
        Err(error) => json(StatusCode::BAD_REQUEST, &value!({ "error": error })),
    })
}

async fn refresh(admin: &Admin, token: &str) -> Result<Option<IssuedTokens>, AdminError> {
    match admin.identity.refresh_grant(token, !admin.issuers.has_sso()).await {
        Ok(Refresh::Issued(tokens)) => Ok(Some(tokens)),
        Ok(Refresh::Rejected) | Err(StoreError::SignIn(_)) => Ok(None),
        Ok(Refresh::Replayed) => revoke_grants(admin, GrantRef::Token(token)).await.map(|()| None),
        Err(error) => Err(error.into()),
    }
}

/// Revokes an access token or a refresh token, together with all other tokens of its grant.
pub(crate) async fn revoke(
    State(admin): State<Admin>,
    Form(form): Form<HashMap<String, String>>,
) -> Result<Response, AdminError> {
    let Some(token) = form.get("token") else {
        return Ok(json(StatusCode::BAD_REQUEST, &value!({ "error": "invalid_request" })));
    };
    revoke_grants(&admin, GrantRef::Token(token)).await?;
    Ok(json(StatusCode::OK, &value!({})))
}

/// Ends grants, and revokes their access tokens on all nodes. It is safe to repeat after an error.
pub(super) async fn revoke_grants(admin: &Admin, which: GrantRef<'_>) -> Result<(), AdminError> {
    let mut tokens = admin.identity.end_grants(which).await?;
    tokens.retain(|token| !admin.keys.is_revoked(&token.hash.0, &[]));
    let Some(ends_at) = tokens.iter().map(|token| token.ends_at).max() else { return Ok(()) };
    let hashes: Vec<KeyHash> = tokens.iter().map(|token| token.hash).collect();
    admin.keys.sign_out(&hashes, ends_at).await?;
    admin.identity.invalidate_outdated();
    Ok(())
}
