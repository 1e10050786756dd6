//! Manages accounts, their API keys and the signing keys of their gateways.

use crate::api_error::{ApiError, invalid, json_response, not_found, parse_json, reject, validate_text};
use crate::app::{Account, Caller, Market, hash, new_id, random};
use axum::body::Bytes;
use axum::extract::{ConnectInfo, Path, State};
use axum::response::Response;
use base::clock::wall_us;
use http::{HeaderMap, StatusCode};
use market_protocol::PublicKey;
use serde::Deserialize;
use serde_json::json;
use std::net::SocketAddr;
use std::process::Stdio;
use store::db::sql::sql;
use subtle::ConstantTimeEq;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The time, in microseconds, after which an account with an unverified email address expires and is deleted together
/// with that address.
pub(crate) const UNVERIFIED_TTL_US: u64 = 24 * 3_600_000_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewUser {
    email: String,
    #[serde(default)]
    display_name: String,
}

/// Handles `POST /users`, which creates an account.
///
/// The response contains the account's API key if the caller is the admin or the marketplace allows open sign-up.
/// Otherwise, a verification code is sent by email, which the caller must exchange for the key.
pub(crate) async fn create(
    State(market): State<Market>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, ApiError> {
    let is_admin =
        headers.contains_key(http::header::AUTHORIZATION) && market.require_admin(&headers).await.map(|()| true)?;
    if !is_admin {
        market.signups.admit(from.ip(), wall_us())?;
        if market.config.signup_mode() == "by_admin" {
            let message = "Only the administrator can create accounts on this marketplace. Request a key from them and set it \
                 as `provider.marketplace.api_key`.";
            return Err(reject(StatusCode::FORBIDDEN, "forbidden", message));
        }
    }
    let is_open = market.config.signup_mode() == "open";
    let NewUser { email, display_name } = parse_json(&body)?;
    let (email, domain) = parse_email(&email)?;
    let name =
        if display_name.trim().is_empty() { email.clone() } else { validate_text("display_name", &display_name, 200)? };
    let taken = market
        .database
        .fetch_optional(sql("SELECT id FROM users WHERE email = $1 AND proven_us IS NOT NULL").bind(&*email))
        .await?;
    if taken.is_some() {
        return Err(reject(
            StatusCode::CONFLICT,
            "conflict",
            "The account cannot be created because there is an account with this email address.",
        ));
    }
    let id = new_id()?;
    let now = wall_us();
    let text = "INSERT INTO users (id, email, display_name, domain, key_hash, code_hash, made_us, proven_us) \
                VALUES ($1, $2, $3, $4, $5, $6, $7, $8)";
    let user = sql(text).bind(&*id).bind(&*email).bind(&*name).bind(&*domain);
    if is_admin || is_open {
        let key = new_key()?;
        market.database.run(user.bind(hash(&key)).bind(None::<[u8; 32]>).bind(now).bind(now)).await?;
        return Ok(json_response(StatusCode::CREATED, &json!({ "id": id, "email": email, "api_key": key })));
    }
    // Twelve digits are enough, because an attacker gets 20 attempts per minute for one day.
    let code = u64::from_le_bytes(random::<8>()?) % 1_000_000_000_000;
    let code = format!("{code:012}");
    market.database.run(user.bind(None::<[u8; 32]>).bind(hash(&code)).bind(now).bind(None::<u64>)).await?;
    market.send_verification(&email, &id, &code).await?;
    Ok(json_response(
        StatusCode::ACCEPTED,
        &json!({ "id": id, "email": email, "next": format!("POST /users/{id}/proof with the verification code from the email") }),
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EmailVerification {
    code: String,
}

/// Handles `POST /users/{id}/proof`, which exchanges the emailed verification code for the account's key. A code works
/// only once.
pub(crate) async fn verify_email(
    State(market): State<Market>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<Response, ApiError> {
    let now = wall_us();
    market.signups.admit(from.ip(), now)?;
    let EmailVerification { code } = parse_json(&body)?;
    let text = "SELECT email, code_hash FROM users WHERE id = $1 AND proven_us IS NULL AND made_us > $2";
    let row = market.database.fetch_optional(sql(text).bind(&*id).bind(now.saturating_sub(UNVERIFIED_TTL_US))).await?;
    let row = row.ok_or_else(|| not_found("An account awaiting verification with this ID"))?;
    let expected: [u8; 32] = row.bytes("code_hash")?;
    if !bool::from(expected.ct_eq(&hash(code.trim()))) {
        return Err(reject(
            StatusCode::FORBIDDEN,
            "wrong_code",
            "The verification code is incorrect. Use the code from the email.",
        ));
    }
    let key = new_key()?;
    let text = "UPDATE users SET proven_us = $1, key_hash = $2, code_hash = NULL WHERE id = $3 AND proven_us IS NULL";
    // Two unverified accounts can have the same email address. The unique index lets only one of them be verified.
    match market.database.run(sql(text).bind(now).bind(hash(&key)).bind(&*id)).await {
        Ok(1) => Ok(json_response(StatusCode::OK, &json!({ "id": id, "api_key": key }))),
        Ok(_) => Err(not_found("An account awaiting verification with this ID")),
        Err(sqlx::Error::Database(error)) if error.is_unique_violation() => Err(reject(
            StatusCode::CONFLICT,
            "conflict",
            "The account cannot be created because there is an account with this email address.",
        )),
        Err(error) => Err(error.into()),
    }
}

/// Handles `POST /users/me/key`, which rotates the caller's key. The previous key is rejected from then on.
pub(crate) async fn rotate_key(State(market): State<Market>, headers: HeaderMap) -> Result<Response, ApiError> {
    let account = market.require_account(&headers).await?;
    market.set_key(&account.id, true).await
}

/// Handles `POST /users/{id}/key`, with which the admin rotates the key of an account, e.g. after the key was lost.
pub(crate) async fn rotate_key_as_admin(
    State(market): State<Market>,
    headers: HeaderMap,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    market.require_admin(&headers).await?;
    market.set_key(&id, true).await
}

/// Handles `DELETE /users/{id}/key`, which revokes an account's key. The account cannot buy or sell until it gets a new
/// key.
pub(crate) async fn revoke_key(
    State(market): State<Market>,
    headers: HeaderMap,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    market.require_admin(&headers).await?;
    market.set_key(&id, false).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct GatewayKey {
    public_key: PublicKey,
}

/// Handles `PUT /users/me/gateway-key`, which registers the public key of the caller's gateway. That key is used to
/// verify the requests that the gateway signs. Passes (tokens that authorize calls to a supplier) that were issued for
/// the previous key remain valid.
pub(crate) async fn set_gateway_key(
    State(market): State<Market>,
    account: Account,
    body: Bytes,
) -> Result<Response, ApiError> {
    let GatewayKey { public_key } = parse_json(&body)?;
    let text = "UPDATE users SET public_key = $1 WHERE id = $2";
    market.database.run(sql(text).bind(&*public_key.to_string()).bind(&*account.id)).await?;
    Ok(json_response(StatusCode::OK, &json!({ "public_key": public_key })))
}

/// Handles `GET /users/me`, which returns the caller's account and balance.
pub(crate) async fn show_own_account(State(market): State<Market>, headers: HeaderMap) -> Result<Response, ApiError> {
    let Account { id, public_key, .. } = market.require_account(&headers).await?;
    let text = "SELECT email, display_name, balance, held, answers, unsigned FROM users WHERE id = $1";
    let row = market.database.fetch_optional(sql(text).bind(&*id)).await?.ok_or_else(|| not_found("The account"))?;
    Ok(json_response(
        StatusCode::OK,
        &json!({
            "id": id, "email": row.text("email")?, "display_name": row.text("display_name")?, "gateway_key": public_key,
            "balance_nano_usd": row.signed("balance")?, "held_nano_usd": row.signed("held")?,
            "answers": row.unsigned("answers")?, "unsigned": row.unsigned("unsigned")?,
        }),
    ))
}

/// Handles `GET /users`, which lists all accounts for the admin.
pub(crate) async fn list(State(market): State<Market>, headers: HeaderMap) -> Result<Response, ApiError> {
    let caller = market.authenticate(&headers).await?;
    let Caller::Admin = caller else {
        return Err(reject(StatusCode::FORBIDDEN, "forbidden", "This endpoint requires the marketplace admin key."));
    };
    let text = "SELECT id, email, display_name, balance, held FROM users WHERE proven_us IS NOT NULL ORDER BY email LIMIT 10000";
    let rows = market.database.fetch_all(sql(text)).await?;
    let users = rows.iter().map(|row| {
        Ok(json!({
            "id": row.text("id")?, "email": row.text("email")?, "display_name": row.text("display_name")?,
            "balance_nano_usd": row.signed("balance")?, "held_nano_usd": row.signed("held")?,
        }))
    });
    Ok(json_response(StatusCode::OK, &json!({ "users": users.collect::<Result<Vec<_>, sqlx::Error>>()? })))
}

fn new_key() -> Result<String, ApiError> {
    Ok(format!("mkt_{}", hex::encode(random::<24>()?)))
}

/// Validates an email address, and returns `(address in lowercase, domain of the address)`.
fn parse_email(text: &str) -> Result<(String, String), ApiError> {
    let address = validate_text("email", text, 254)?.to_lowercase();
    let is_plain = address.chars().all(|letter| !letter.is_whitespace() && !"<>,;\"()".contains(letter));
    match address.rsplit_once('@') {
        Some((name, domain))
            if is_plain
                && !name.is_empty()
                && !name.starts_with('-')
                && domain.split('.').all(|part| !part.is_empty()) =>
        {
            let domain = domain.to_owned();
            Ok((address, domain))
        }
        _ => Err(invalid("`email` must be a valid email address, e.g. ann@example.org.")),
    }
}

impl Market {
    async fn set_key(&self, id: &str, issues_new_key: bool) -> Result<Response, ApiError> {
        let key = issues_new_key.then(new_key).transpose()?;
        // The domain check ensures that no key is ever issued for the marketplace's own account.
        let text = "UPDATE users SET key_hash = $1 WHERE id = $2 AND proven_us IS NOT NULL AND domain <> ''";
        let user = sql(text).bind(key.as_deref().map(hash)).bind(id);
        match self.database.run(user).await? {
            0 => Err(not_found("The account")),
            _ => Ok(json_response(StatusCode::OK, &json!({ "id": id, "api_key": key }))),
        }
    }

    async fn send_verification(&self, to: &str, id: &str, code: &str) -> Result<(), ApiError> {
        let no_mail = || {
            reject(
                StatusCode::SERVICE_UNAVAILABLE,
                "no_mail",
                "This marketplace cannot send email right now. Ask its administrator to create an account for you.",
            )
        };
        let mut words = self.config.mail_command.split_whitespace();
        let program = words.next().ok_or_else(no_mail)?;
        let text = format!(
            "To: {to}\nSubject: Your marketplace verification code\nContent-Type: text/plain; charset=utf-8\n\nThe code is {code}. It verifies account {id} and expires in 24 hours.\n\nIf you did not request this code, you can ignore this email.\n"
        );
        let sent = async {
            let mut mail = Command::new(program)
                .args(words)
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .kill_on_drop(true)
                .spawn()?;
            let mut input = mail
                .stdin
                .take()
                .ok_or_else(|| std::io::Error::other("failed to open the standard input of the mail command"))?;
            input.write_all(text.as_bytes()).await?;
            drop(input);
            let exit_status = mail.wait().await?;
            if exit_status.success() { Ok(()) } else { Err(std::io::Error::other(exit_status.to_string())) }
        };
        let sent = tokio::time::timeout(std::time::Duration::from_secs(20), sent).await;
        sent.unwrap_or_else(|timeout| Err(timeout.into())).map_err(|cause| {
            tracing::error!(%cause, program, "failed to send an email");
            no_mail()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_in_common_formats() {
        assert_eq!(parse_email(" Ann@Example.ORG ").unwrap(), ("ann@example.org".to_owned(), "example.org".to_owned()));
        for wrong in [
            "",
            "ann",
            "@x.org",
            "ann@",
            "ann@x..org",
            "a b@x.org",
            "-oX@x.org",
            "a@x.org,b@x.org",
            "a@x.org\nBcc: b@x.org",
        ] {
            assert!(parse_email(wrong).is_err(), "{wrong}");
        }
    }
}
