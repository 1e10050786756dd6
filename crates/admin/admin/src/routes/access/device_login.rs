//! Device login: a program signs in with a code that its user confirms in the console. Claude Code's `/login` uses this
//! flow with a gateway.
//!
//! Nothing is stored until the user confirms. The program's device code is encrypted, and any node can decrypt it.
//! There is no refresh token, because only the company's identity provider can confirm that the user still has access.
//!
//! Source: RFC 8628 (device flow), RFC 8414 (endpoint discovery); docs.litellm.ai, "Claude Code Gateway reference",
//! 2026-10.

use super::own_keys::user_id;
use crate::auth::principal::AdminPrincipal;
use crate::error::{AdminError, json};
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::state::Admin;
use admin_api::access::sign_in::{ApproveDeviceRequest, DeviceApproval};
use axum::extract::State;
use axum::response::Response;
use base::clock::cluster_wall_us;
use gateway_config::encryption::Cipher;
use gateway_config::request_base_url;
use http::uri::Authority;
use http::{HeaderMap, StatusCode, Uri};
use serde_json::json as value;
use std::collections::HashMap;
use store::error::StoreError;
use store::identity::KeyHash;

const GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// The lifetime of a device code, in seconds.
const CODE_TTL_S: u64 = 600;
const INTERVAL_S: u64 = 2;
/// The letters used in the code that a user enters for a device login. They cannot form words and are hard to confuse
/// (RFC 8628, 6.1). Codes are twelve letters long to resist guessing, because any client can request them.
const CODE_ALPHABET: &[u8; 20] = b"BCDFGHJKLMNPQRSTVWXZ";
const CODE_CHARS: usize = 12;

/// Returns the gateway's public URL for a device login: the configured URL, or else the URL that the request was sent
/// to. Returns a "not found" error if SSO is not configured.
fn gateway_url(admin: &Admin, headers: &HeaderMap, uri: &Uri) -> Result<String, AdminError> {
    match admin.issuers.public_url() {
        None => Err(AdminError::NotFoundWithMessage(
            "SSO is not configured. Add an `[issuers.NAME]` section with a `client_id` to the gateway's configuration."
                .to_owned(),
        )),
        Some("") => Ok(request_base_url(headers, uri.authority().map(Authority::as_str))),
        Some(address) => Ok(address.to_owned()),
    }
}

fn code_cipher(admin: &Admin) -> Cipher {
    Cipher::derive("devices", &hex::encode(admin.key.hash.0))
}

/// Returns the short code that a user confirms in the browser during a device login. It is derived from `device_code`,
/// the secret that the application receives.
fn user_code(device_code: &str) -> String {
    let hash = KeyHash::from_secret(device_code);
    hash.0[..CODE_CHARS]
        .iter()
        .map(|byte| char::from(CODE_ALPHABET[usize::from(*byte) % CODE_ALPHABET.len()]))
        .collect()
}

pub(crate) async fn server_metadata(
    State(admin): State<Admin>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response, AdminError> {
    let address = gateway_url(&admin, &headers, &uri)?;
    let body = value!({
        "issuer": address, "device_authorization_endpoint": format!("{address}/oauth/device_authorization"),
        "token_endpoint": format!("{address}/oauth/token"), "grant_types_supported": [GRANT_TYPE], "response_types_supported": [],
        "token_endpoint_auth_methods_supported": ["none"],
    });
    Ok(json(StatusCode::OK, &body))
}

pub(crate) async fn start(State(admin): State<Admin>, headers: HeaderMap, uri: Uri) -> Result<Response, AdminError> {
    let address = gateway_url(&admin, &headers, &uri)?;
    // Encryption produces a different output each time, so every device code is unique.
    let device_code = code_cipher(&admin).encrypt(&(cluster_wall_us() / 1_000_000 + CODE_TTL_S).to_string());
    let code = user_code(&device_code);
    let code = format!("{}-{}-{}", &code[..4], &code[4..8], &code[8..]);
    let body = value!({
        "device_code": device_code, "user_code": code, "verification_uri": format!("{address}/console/device"),
        "verification_uri_complete": format!("{address}/console/device?code={code}"), "expires_in": CODE_TTL_S, "interval": INTERVAL_S,
    });
    Ok(json(StatusCode::OK, &body))
}

pub(crate) async fn issue_token(
    State(admin): State<Admin>,
    axum::Form(form): axum::Form<HashMap<String, String>>,
) -> Result<Response, AdminError> {
    let reject = |error: &str| Ok(json(StatusCode::BAD_REQUEST, &value!({ "error": error })));
    if form.get("grant_type").is_none_or(|grant| grant != GRANT_TYPE) {
        return reject("unsupported_grant_type");
    }
    let device_code = form.get("device_code").map_or("", String::as_str);
    match code_cipher(&admin).decrypt(device_code).and_then(|until_s| until_s.parse::<u64>().ok()) {
        None => return reject("invalid_grant"),
        Some(until_s) if until_s <= cluster_wall_us() / 1_000_000 => return reject("expired_token"),
        Some(_) => {}
    }
    match admin.identity.redeem_device_code(&user_code(device_code)).await {
        Ok(Some((secret, ends_at))) => {
            let expires_in = ends_at.saturating_sub(cluster_wall_us()) / 1_000_000;
            Ok(json(
                StatusCode::OK,
                &value!({ "access_token": secret.expose(), "token_type": "Bearer", "expires_in": expires_in }),
            ))
        }
        Ok(None) => reject("authorization_pending"),
        Err(StoreError::Invalid { .. } | StoreError::SignIn(_)) => reject("access_denied"),
        Err(error) => Err(error.into()),
    }
}

/// Approves a program's pending device login on behalf of the signed-in user. The program's access expires when the
/// user's own sign-in expires.
pub(crate) async fn approve(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ApproveDeviceRequest>,
) -> Outcome<DeviceApproval> {
    let ApproveDeviceRequest { code } = input.body().await?;
    let code = code.to_uppercase().replace(['-', ' '], "");
    if code.len() != CODE_CHARS || !code.bytes().all(|letter| CODE_ALPHABET.contains(&letter)) {
        return Err(AdminError::invalid(
            "code",
            "Enter the 12-letter code that `gateway login` or your application shows.",
        ));
    }
    let ends_at = principal.caller.as_ref().and_then(|caller| caller.expires_at).ok_or(AdminError::Unauthorized)?;
    admin.identity.approve_device_login(&code, user_id(&principal)?, ends_at).await?;
    Ok(Reply::ok(&DeviceApproval { ends_at: store::format::rfc3339(ends_at) }))
}
