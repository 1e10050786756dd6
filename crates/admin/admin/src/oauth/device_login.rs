//! Device login: a program signs in with a code that its user confirms in the console. Claude Code's `/login` uses this
//! flow with a gateway.
//!
//! Nothing is stored until the user confirms. The program's device code is encrypted, and any node can decrypt it.
//!
//! Source: RFC 8628, and the gateway protocol of Claude Code 2.1.358.

use super::error::{ErrorCode, TokenError};
use crate::auth::principal::AdminPrincipal;
use crate::error::{AdminError, json};
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::state::Admin;
use admin_api::access::sign_in::{ApproveDeviceRequest, DeviceApproval};
use axum::extract::State;
use axum::response::Response;
use base::clock::cluster_wall_us;
use gateway_config::encryption::Cipher;
use http::{HeaderMap, StatusCode, Uri};
use serde_json::json as value;
use store::error::StoreError;
use store::identity::{IssuedTokens, KeyHash};

pub(super) const GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// The lifetime of a device code, in seconds.
const CODE_TTL_S: u64 = 600;
const INTERVAL_S: u64 = 2;
/// The letters used in the code that a user enters for a device login. They cannot form words and are hard to confuse
/// (RFC 8628, 6.1). Codes are twelve letters long to resist guessing, because any client can request them.
const CODE_ALPHABET: &[u8; 20] = b"BCDFGHJKLMNPQRSTVWXZ";
const CODE_CHARS: usize = 12;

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

pub(crate) async fn start(State(admin): State<Admin>, headers: HeaderMap, uri: Uri) -> Response {
    let address = admin.app.public_url.for_request(&headers, &uri);
    // Encryption produces a different output each time, so every device code is unique.
    let device_code = code_cipher(&admin).encrypt(&(cluster_wall_us() / 1_000_000 + CODE_TTL_S).to_string());
    let code = user_code(&device_code);
    let code = format!("{}-{}-{}", &code[..4], &code[4..8], &code[8..]);
    let body = value!({
        "device_code": device_code, "user_code": code, "verification_uri": format!("{address}/console/device"),
        "verification_uri_complete": format!("{address}/console/device?code={code}"), "expires_in": CODE_TTL_S, "interval": INTERVAL_S,
    });
    json(StatusCode::OK, &body)
}

/// Exchanges an approved device code for tokens.
pub(super) async fn redeem(admin: &Admin, device_code: &str) -> Result<IssuedTokens, TokenError> {
    match code_cipher(admin).decrypt(device_code).and_then(|until_s| until_s.parse::<u64>().ok()) {
        None => return Err(ErrorCode::InvalidGrant.into()),
        Some(until_s) if until_s <= cluster_wall_us() / 1_000_000 => return Err(ErrorCode::ExpiredToken.into()),
        Some(_) => {}
    }
    match admin.identity.redeem_device_code(&user_code(device_code)).await {
        Ok(tokens) => Ok(tokens.ok_or(ErrorCode::AuthorizationPending)?),
        Err(StoreError::Invalid { .. } | StoreError::SignIn(_)) => Err(ErrorCode::AccessDenied.into()),
        Err(error) => Err(error.into()),
    }
}

/// Approves a program's pending device login on behalf of the signed-in user.
pub(crate) async fn approve(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ApproveDeviceRequest>,
) -> Outcome<DeviceApproval> {
    let ApproveDeviceRequest { code } = input.body().await?;
    let code = code.to_uppercase().replace(['-', ' '], "");
    if code.len() != CODE_CHARS || !code.bytes().all(|letter| CODE_ALPHABET.contains(&letter)) {
        return Err(AdminError::invalid("code", "Enter the 12-letter code that your application shows."));
    }
    let ends_at = principal.caller.as_ref().and_then(|caller| caller.expires_at).ok_or(AdminError::Unauthorized)?;
    admin.identity.approve_device_login(&code, principal.own_key()?, ends_at).await?;
    Ok(Reply::ok(&DeviceApproval { ends_at: store::format::rfc3339(ends_at) }))
}
