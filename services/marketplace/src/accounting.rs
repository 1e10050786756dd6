//! Double-entry accounting in integer nanodollars. An account's balance is the sum of its entries.

use crate::api_error::{ApiError, invalid, json_response, not_found, parse_json, validate_text};
use crate::app::{AdminKey, Market};
use axum::body::Bytes;
use axum::extract::State;
use axum::response::Response;
use base::clock::wall_us;
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::json;
use store::db::DbTransaction;
use store::db::sql::sql;

/// The ID of the account that receives the marketplace's commission.
pub(crate) const MARKETPLACE: &str = "marketplace";

/// The ID of the double-entry account that represents money outside the marketplace. A user's payment is transferred
/// from this account to the user's balance, and a payout is transferred back to this account.
const EXTERNAL_ACCOUNT: &str = "outside";

/// Inserts the double-entry records of one transaction. `reason` is a string that identifies the transaction, and
/// `note` describes it. Each element of `entries` is `(account ID, amount in nano-USD)`, and the amounts must sum to
/// zero.
pub(crate) async fn post_entries(
    tx: &mut DbTransaction,
    reason: &str,
    note: &str,
    entries: &[(&str, i64)],
    now_us: u64,
) -> Result<(), ApiError> {
    assert_eq!(entries.iter().map(|(_, nano)| nano).sum::<i64>(), 0, "entries of {reason} sum to zero");
    for &(account, nano) in entries {
        let text = "INSERT INTO entries (reason, account, nano_usd, note, at_us) VALUES ($1, $2, $3, $4, $5)";
        tx.run(sql(text).bind(reason).bind(account).bind(nano).bind(note).bind(now_us)).await?;
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Payment {
    user_id: String,
    usd: f64,
    /// An idempotency key that the admin chooses, so that a payment is recorded only once.
    reference: String,
}

/// Handles `POST /admin/credit`, which records a payment that a user made to the marketplace and adds it to the user's
/// balance.
pub(crate) async fn credit(State(market): State<Market>, _: AdminKey, body: Bytes) -> Result<Response, ApiError> {
    record_payment(&market, &body, 1).await
}

/// Handles `POST /admin/payout`, which records a payment from the marketplace to a user and subtracts it from the
/// user's balance.
pub(crate) async fn payout(State(market): State<Market>, _: AdminKey, body: Bytes) -> Result<Response, ApiError> {
    record_payment(&market, &body, -1).await
}

async fn record_payment(market: &Market, body: &Bytes, sign: i64) -> Result<Response, ApiError> {
    let Payment { user_id, usd, reference } = parse_json(body)?;
    let reference = validate_text("reference", &reference, 200)?;
    if !(usd > 0.0 && usd <= 1e9) {
        return Err(invalid("`usd` must be greater than 0 and at most 1,000,000,000."));
    }
    let nano = sign * (usd * 1e9).round() as i64;
    let now_us = wall_us();
    let mut tx = market.database.begin().await?;
    let text =
        "UPDATE users SET balance = balance + $1 WHERE id = $2 AND proven_us IS NOT NULL AND balance - held + $1 >= 0";
    if tx.run(sql(text).bind(nano).bind(&*user_id)).await? == 0 {
        let user_row =
            market.database.fetch_optional(sql("SELECT id FROM users WHERE id = $1").bind(&*user_id)).await?;
        return Err(if user_row.is_some() {
            invalid("The amount in `usd` exceeds the account's available balance, or the account is not verified.")
        } else {
            not_found("The account")
        });
    }
    let reason = format!("payment:{reference}");
    if tx.fetch_optional(sql("SELECT reason FROM entries WHERE reason = $1").bind(&*reason)).await?.is_some() {
        return Err(invalid(format!("A transaction with the reference \"{reference}\" has already been recorded.")));
    }
    post_entries(
        &mut tx,
        &reason,
        if sign > 0 { "credit" } else { "payout" },
        &[(&user_id, nano), (EXTERNAL_ACCOUNT, -nano)],
        now_us,
    )
    .await?;
    tx.commit().await?;
    Ok(json_response(StatusCode::OK, &json!({ "user_id": user_id, "nano_usd": nano, "reference": reference })))
}

/// Handles `GET /admin/books`, which checks the double-entry records for consistency.
///
/// The response contains the sum of all entries, and a list of the accounts whose balance does not match their entries.
/// If the records are consistent, the sum is zero and the list is empty.
pub(crate) async fn audit_balances(State(market): State<Market>, headers: HeaderMap) -> Result<Response, ApiError> {
    market.require_admin(&headers).await?;
    let text = "SELECT CAST(coalesce(sum(nano_usd), 0) AS BIGINT) AS total, count(*) AS entries, \
                CAST(coalesce(sum(CASE WHEN account = $1 THEN nano_usd ELSE 0 END), 0) AS BIGINT) AS commission FROM entries";
    let sums = market
        .database
        .fetch_optional(sql(text).bind(MARKETPLACE))
        .await?
        .ok_or_else(|| not_found("The marketplace's own account"))?;
    let text = "SELECT u.id FROM users u LEFT JOIN (SELECT account, sum(nano_usd) AS nano FROM entries GROUP BY account) e ON e.account = u.id \
                WHERE u.balance <> coalesce(e.nano, 0) OR u.held < 0 OR u.held > u.balance LIMIT 100";
    let mismatched = market.database.fetch_all(sql(text)).await?;
    let mismatched = mismatched.iter().map(|row| row.text("id")).collect::<Result<Vec<_>, _>>()?;
    Ok(json_response(
        StatusCode::OK,
        &json!({
            "entries": sums.unsigned("entries")?, "sum_nano_usd": sums.signed("total")?,
            "commission_nano_usd": sums.signed("commission")?, "wrong_accounts": mismatched,
        }),
    ))
}
