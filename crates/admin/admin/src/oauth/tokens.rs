//! The gateway's OAuth endpoints for programs: metadata (RFC 8414), tokens (RFC 6749) and revocation (RFC 7009).
//!
//! A refresh token works only while its user has a console session. With SSO, only a sign-in at the identity provider
//! can confirm that the user still has access. The MCP clients of a user that SCIM manages are the exception.

use super::consent::{self, CodeRequest};
use super::device_login;
use super::error::{ErrorCode, TokenError};
use crate::error::{AdminError, json};
use crate::state::Admin;
use admin_api::JsonObject;
use axum::Form;
use axum::extract::State;
use axum::response::Response;
use base::clock::cluster_wall_us;
use http::{HeaderMap, StatusCode, Uri};
use serde::Deserialize;
use serde_json::json as value;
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

/// The form of a token request. A missing parameter is empty, and so matches no grant.
#[derive(Deserialize)]
#[serde(tag = "grant_type", rename_all = "snake_case")]
enum TokenRequest {
    #[serde(rename = "urn:ietf:params:oauth:grant-type:device_code")]
    DeviceCode {
        #[serde(default)]
        device_code: String,
    },
    RefreshToken {
        #[serde(default)]
        refresh_token: String,
        #[serde(default)]
        client_id: String,
    },
    AuthorizationCode(CodeRequest),
}

#[derive(Deserialize)]
struct RevocationRequest {
    token: String,
}

/// Issues tokens. The form is read as a map first, so that a repeated parameter is accepted.
pub(crate) async fn issue(State(admin): State<Admin>, Form(form): Form<JsonObject>) -> Result<Response, AdminError> {
    let Ok(request) = TokenRequest::deserialize(form) else {
        return Ok(ErrorCode::UnsupportedGrantType.response(StatusCode::BAD_REQUEST));
    };
    match redeem(&admin, &request).await {
        Ok(IssuedTokens { access, ends_at, refresh, user_name }) => {
            let mut body = value!({
                "access_token": access.expose(), "token_type": "Bearer", "refresh_token": refresh.expose(),
                "expires_in": ends_at.saturating_sub(cluster_wall_us()) / 1_000_000,
            });
            // An MCP client does not need to know who its user is.
            if !access.expose().starts_with(MCP_TOKEN_PREFIX) {
                body["email"] = user_name.into();
            }
            Ok(json(StatusCode::OK, &body))
        }
        Err(TokenError::Rejected(code)) => Ok(code.response(match request {
            // Claude Code repeats its device login only after a 401.
            TokenRequest::RefreshToken { refresh_token, .. } if !refresh_token.starts_with(MCP_TOKEN_PREFIX) => {
                StatusCode::UNAUTHORIZED
            }
            _ => StatusCode::BAD_REQUEST,
        })),
        Err(TokenError::Failed(error)) => Err(error),
    }
}

/// Exchanges a grant for tokens. A replay revokes the grant, because the token or the code has leaked.
async fn redeem(admin: &Admin, request: &TokenRequest) -> Result<IssuedTokens, TokenError> {
    let (outcome, token) = match request {
        TokenRequest::DeviceCode { device_code } => return device_login::redeem(admin, device_code).await,
        TokenRequest::RefreshToken { refresh_token, client_id } => {
            let outcome = admin.identity.refresh_grant(refresh_token, client_id, !admin.issuers.has_sso()).await;
            (outcome, refresh_token.clone())
        }
        TokenRequest::AuthorizationCode(request) => {
            let consent = consent::read_code(admin, request)?;
            (admin.identity.redeem_mcp_consent(&consent).await, consent.family)
        }
    };
    match outcome {
        Ok(Refresh::Issued(tokens)) => return Ok(tokens),
        Ok(Refresh::Rejected) | Err(StoreError::SignIn(_)) => {}
        Ok(Refresh::Replayed) => {
            let grant = GrantRef::Token(&token);
            revoke_grants(admin, grant, &Actor::node(), "replayed").await.map_err(TokenError::Failed)?;
        }
        Err(error) => return Err(error.into()),
    }
    Err(ErrorCode::InvalidGrant.into())
}

/// Revokes an access token or a refresh token, together with all other tokens of its grant.
pub(crate) async fn revoke(State(admin): State<Admin>, Form(form): Form<JsonObject>) -> Result<Response, AdminError> {
    let Ok(RevocationRequest { token }) = RevocationRequest::deserialize(form) else {
        return Ok(ErrorCode::InvalidRequest.response(StatusCode::BAD_REQUEST));
    };
    revoke_grants(&admin, GrantRef::Token(&token), &Actor::node(), "revoked_by_client").await?;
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
