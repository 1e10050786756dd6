//! `PUT /api/v1/admin/spent-elsewhere`: counts the spend of users and keys at another gateway while both gateways run,
//! so that they do not get a full budget at each.
//!
//! Each amount is the running total for a period, and the part that was already counted is not counted again. `PUT
//! /used-elsewhere` imports earlier usage so that reports cover the time before the migration.
//! `/import-baselines` stores what an importer needs for its next merge.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::fields::{PathName, parse_day};
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::input::validation::parse_row;
use crate::routes::limits::quotas::adjust_once;
use crate::state::Admin;
use crate::tenants::find_tenant;
use admin_api::spend::external_usage::{
    ExternalSpend, ExternalSpendResult, ExternalUsage, ImportBaseline, ImportUsageRequest, RecordExternalSpendRequest,
    SetImportBaselineRequest, UsageImport,
};
use axum::extract::State;
use base::clock::wall_us;
use ledger::model::KeyId;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use store::audit::ExternalChange;
use store::error::StoreError;
use store::format;
use store::identity::{IdempotentRequest, KeyHash, parse_quota};
use store::usage::{ImportedDay, set_imported_days};

pub(crate) async fn record_spend(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<RecordExternalSpendRequest>,
) -> Outcome<ExternalSpendResult> {
    let RecordExternalSpendRequest { rows } = input.body().await?;
    let mut counted = 0;
    let mut without_quota = Vec::new();
    for row in rows {
        let ExternalSpend { scope, quota, period, nano_usd: spent } = parse_row(row)?;
        let period = period.unwrap_or_default();
        let kind = parse_quota("quota", &quota)?;
        let tenant = find_tenant(&admin, &scope, Some(&principal)).await?;
        if tenant.limits.quota(kind) == 0 {
            without_quota.push(scope);
            continue;
        }
        let spend_key = format!("{} {quota}", format::scope(tenant.scope));
        let before =
            admin.identity.external_spend(&spend_key).await?.filter(|(stored_period, _)| *stored_period == period);
        let before = before.map_or(0, |(_, spent)| spent);
        if spent == before {
            continue;
        }
        let delta = i64::try_from(spent).unwrap_or(i64::MAX) - i64::try_from(before).unwrap_or(i64::MAX);
        // This idempotency key detects a request that was interrupted after the ledger was updated, so that it is not
        // counted twice.
        let idempotency = IdempotentRequest::new(
            "spent elsewhere",
            &format!("{spend_key} {period} {before}"),
            spent.to_string().as_bytes(),
        );
        let limits = tenant.limits.to_tenant_limits(tenant.scope, tenant.version, wall_us());
        adjust_once(&admin, &principal, &idempotency, limits, kind, delta).await?;
        admin.identity.record_external_spend(&spend_key, &period, spent).await?;
        counted += 1;
    }
    if counted > 0 {
        let detail = json!({ "quotas": counted });
        let action = "quota.spent_elsewhere".to_owned();
        let target_name = String::new();
        admin
            .identity
            .record_audit(ExternalChange { actor: principal.actor, action, target_kind: "quota", target_name, detail })
            .await;
    }
    Ok(Reply::ok(&ExternalSpendResult { counted, without_quota }))
}

/// Imports daily usage totals from another gateway, replacing all usage that was previously imported from that gateway.
pub(crate) async fn import_usage(
    State(admin): State<Admin>,
    mut input: BodyInput<ImportUsageRequest>,
) -> Outcome<UsageImport> {
    let ImportUsageRequest { from, rows } = input.body().await?;
    if from.is_empty() {
        return Err(AdminError::invalid("from", "is required"));
    }
    let rows = rows.into_iter().map(parse_usage).collect::<Result<Vec<_>, _>>()?;
    let hashes: Vec<KeyHash> = rows.iter().filter_map(|(hash, _)| *hash).collect();
    let known: HashMap<KeyHash, _> = admin.identity.keys_by_hash(&hashes).await?.into_iter().collect();
    let mut days = Vec::with_capacity(rows.len());
    for (hash, mut day) in rows {
        if let Some(key) = hash.and_then(|hash| known.get(&hash)) {
            (day.key, day.user, day.team) = (key.caller.key_id(), key.caller.user(), key.caller.team());
        }
        days.push(day);
    }
    admin
        .identity
        .run_while_up(set_imported_days(admin.identity.database(), &from, &days, admin.calendar()))
        .await
        .map_err(StoreError::from)?;
    Ok(Reply::ok(&UsageImport { days: days.len() as u64 }))
}

pub(crate) async fn get_baseline(
    State(admin): State<Admin>,
    PathName(source): PathName,
    _: Input,
) -> Outcome<ImportBaseline> {
    let read = admin.identity.database().import_baseline(&source);
    let text = admin.identity.run_while_up(read).await.map_err(StoreError::from)?;
    let settings = text.map(|text| serde_json::from_str(&text)).transpose();
    let settings = settings.map_err(|_| StoreError::Corrupt(format!("import baseline {source}")))?;
    Ok(Reply::ok(&ImportBaseline {
        settings: settings.unwrap_or_default(),
        time_zone: admin.calendar().name().to_owned(),
    }))
}

pub(crate) async fn set_baseline(
    State(admin): State<Admin>,
    PathName(source): PathName,
    mut input: BodyInput<SetImportBaselineRequest>,
) -> Outcome<ImportBaseline> {
    let SetImportBaselineRequest { settings } = input.body().await?;
    let baselines = [(source, Some(json!(settings).to_string()))].into();
    let write = admin.identity.database().set_baselines(&baselines);
    admin.identity.run_while_up(write).await.map_err(StoreError::from)?;
    Ok(Reply::ok(&ImportBaseline { settings, time_zone: admin.calendar().name().to_owned() }))
}

/// Parses one row of usage that is imported from another gateway. Returns the hash of the row's API key, if it has one,
/// and the usage. The usage has a placeholder key ID, which is replaced if the hash matches a known key.
fn parse_usage(row: ExternalUsage) -> Result<(Option<KeyHash>, ImportedDay), AdminError> {
    let ExternalUsage { day, sha256, model, calls, failed, input_tokens, output_tokens, cost_nano_usd } = row;
    let sha256 = sha256.unwrap_or_default();
    let mut hash = [0; 32];
    // Usage by the master key belongs to no API key.
    let is_key = hex::decode_to_slice(&sha256, &mut hash).is_ok();
    let mut key = [0; 16];
    key.copy_from_slice(&Sha256::digest(sha256.as_bytes())[..16]);
    let usage = ImportedDay {
        day: u64::try_from((parse_day("day", &day)? - jiff::civil::date(1970, 1, 1)).get_days()).unwrap_or(0),
        key: KeyId(key),
        user: None,
        team: None,
        model: model.unwrap_or_default(),
        calls: [calls, failed],
        tokens: [input_tokens, output_tokens],
        cost_nano_usd,
    };
    Ok((is_key.then_some(KeyHash(hash)), usage))
}
