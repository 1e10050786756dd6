//! `PUT /api/v1/admin/spent-elsewhere`: counts the spend of users and keys at another gateway while both gateways run,
//! so that they do not get a full budget at each.
//!
//! Each amount is the running total for a period, and the part that was already counted is not counted again. `PUT
//! /used-elsewhere` imports earlier usage so that reports cover the time before the migration.

use super::Admin;
use super::fields::{Fields, day};
use super::principal::AdminPrincipal;
use super::quotas::{adjust_once, find};
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde_json::{Value, json as value};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use store::format;
use store::identity::{ExternalChange, IdempotentRequest, KeyHash, LIMIT_MAX, parse_quota};
use store::usage::{ImportedDay, set_imported_days};

const BODY_MAX: usize = 16 << 20;

pub(super) async fn record_spend(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_large_body(request.into_body(), BODY_MAX).await?;
    let rows = fields.objects("rows")?;
    fields.finish()?;
    let mut counted = 0;
    let mut without_quota = Vec::new();
    for mut row in rows {
        let missing = |field: &str| AdminError::invalid(field, "is required");
        let scope = row.text("scope")?.ok_or_else(|| missing("scope"))?;
        let quota = row.text("quota")?.ok_or_else(|| missing("quota"))?;
        let period = row.text("period")?.unwrap_or_default();
        let spent = row.unsigned("nano_usd", LIMIT_MAX)?.ok_or_else(|| missing("nano_usd"))?;
        row.finish()?;
        let kind = parse_quota("quota", &quota)?;
        let tenant = find(&admin, &scope, Some(&who)).await?;
        if tenant.limits.quota(kind) == 0 {
            without_quota.push(scope);
            continue;
        }
        let place = format!("{} {quota}", format::scope(tenant.scope));
        let before = admin.identity.external_spend(&place).await?.filter(|(of, _)| *of == period);
        let before = before.map_or(0, |(_, spent)| spent);
        if spent == before {
            continue;
        }
        let delta = i64::try_from(spent).unwrap_or(i64::MAX) - i64::try_from(before).unwrap_or(i64::MAX);
        // This idempotency key detects a request that was interrupted after the ledger was updated, so that it is not
        // counted twice.
        let once = IdempotentRequest::new(
            "spent elsewhere",
            &format!("{place} {period} {before}"),
            spent.to_string().as_bytes(),
        );
        let limits = tenant.limits.tenant(tenant.scope, tenant.version);
        adjust_once(&admin, &who, &once, limits, kind, delta).await?;
        admin.identity.record_external_spend(&place, &period, spent).await?;
        counted += 1;
    }
    if counted > 0 {
        let detail = value!({ "quotas": counted });
        let action = "quota.spent_elsewhere".to_owned();
        let target_name = String::new();
        admin
            .identity
            .record_audit(ExternalChange { actor: who.actor, action, target_kind: "quota", target_name, detail })
            .await;
    }
    let without_quota: Vec<Value> = without_quota.into_iter().map(Value::from).collect();
    Ok(json(StatusCode::OK, &value!({ "counted": counted, "without_quota": without_quota })))
}

/// Replaces all imported daily usage from another gateway.
pub(super) async fn import_usage(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::from_large_body(request.into_body(), BODY_MAX).await?;
    let from = fields.text("from")?;
    let rows = fields.objects("rows")?;
    fields.finish()?;
    let from = from.filter(|from| !from.is_empty()).ok_or_else(|| AdminError::invalid("from", "is required"))?;
    let mut read = Vec::with_capacity(rows.len());
    for mut row in rows {
        let mut hash = [0; 32];
        let text = row.text("sha256")?.unwrap_or_default();
        // Usage by the master key belongs to no API key.
        let is_key = hex::decode_to_slice(&text, &mut hash).is_ok();
        let date = day(&mut row, "day")?.ok_or_else(|| AdminError::invalid("day", "is required"))?;
        let mut whole = |field| Ok::<u64, AdminError>(row.unsigned(field, LIMIT_MAX)?.unwrap_or(0));
        let calls = [whole("calls")?, whole("failed")?];
        let tokens = [whole("input_tokens")?, whole("output_tokens")?];
        let cost_nano_usd = whole("cost_nano_usd")?;
        let unnamed = Sha256::digest(text.as_bytes());
        let mut key = [0; 16];
        key.copy_from_slice(&unnamed[..16]);
        let since = date - time::Date::from_ordinal_date(1970, 1).map_err(|_| AdminError::Internal)?;
        let one = ImportedDay {
            day: u64::try_from(since.whole_days()).unwrap_or(0),
            key,
            user: None,
            team: None,
            model: row.text("model")?.unwrap_or_default(),
            calls,
            tokens,
            cost_nano_usd,
        };
        row.finish()?;
        read.push((is_key.then_some(KeyHash(hash)), one));
    }
    let hashes: Vec<KeyHash> = read.iter().filter_map(|(hash, _)| *hash).collect();
    let known: HashMap<KeyHash, _> = admin.identity.keys_by_hash(&hashes).await?.into_iter().collect();
    let mut days = Vec::with_capacity(read.len());
    for (hash, mut one) in read {
        if let Some(key) = hash.and_then(|hash| known.get(&hash)) {
            (one.key, one.user, one.team) = (key.caller.key_id, key.caller.user, key.caller.team);
        }
        days.push(one);
    }
    admin
        .identity
        .while_up(set_imported_days(admin.identity.database(), &from, &days, admin.calendar()))
        .await
        .map_err(store::identity::StoreError::from)?;
    Ok(json(StatusCode::OK, &value!({ "days": days.len() })))
}
