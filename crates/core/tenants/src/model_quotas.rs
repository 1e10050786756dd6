//! The quotas of a key, user or team for one model or a group of models.
//!
//! The ledger counts the usage of each group separately, as if the group were another key, user or team. A request
//! counts against the group's quotas in addition to the caller's general limits.

use crate::error::SettingsError;
use crate::fields::check_models;
use crate::limits::soft_quotas::{SoftQuotas, parse_quota, quota_name};
use crate::limits::{Limits, LimitsChange};
use crate::model_patterns::ModelPatterns;
use ledger::model::{QuotaKind, Scope, TenantLimits};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The maximum number of model groups with their own quotas that one key, user or team can have.
const GROUPS_MAX: usize = 50;

/// The quotas for one group of models.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelQuotas {
    /// The model names, or patterns with one `*`, in sorted order.
    pub models: Vec<String>,
    quotas: BTreeMap<String, ModelQuota>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ModelQuota {
    most: u64,
    soft: bool,
    /// The time at which the quota was first set, in wall-clock microseconds.
    since: u64,
}

impl ModelQuotas {
    /// Returns the scope (ledger identifier) under which `owner`'s usage of this group of models is counted.
    pub fn scope(&self, owner: Scope) -> Scope {
        let digest = Sha256::digest(self.models.join("\n"));
        owner.for_models([digest[0], digest[1], digest[2]])
    }

    /// Returns the group's quotas as limits, with all other limits unset.
    pub fn limits(&self) -> Limits {
        let known = || self.quotas.iter().filter_map(|(name, quota)| Some((parse_quota("quota", name).ok()?, quota)));
        let soft_quotas = SoftQuotas::from_kinds(known().filter(|(_, quota)| quota.soft).map(|(kind, _)| kind));
        known().fold(Limits { soft_quotas, ..Limits::default() }, |limits, (kind, quota)| {
            limits.with_quota(kind, quota.most)
        })
    }

    /// Converts this model group's quotas to the `TenantLimits` that the ledger enforces, using the time zone and
    /// version of `owner`.
    pub fn to_tenant_limits(&self, owner: &TenantLimits) -> TenantLimits {
        TenantLimits { clock: owner.clock, ..self.limits().to_tenant_limits(self.scope(owner.scope), owner.version, 0) }
    }

    /// Returns the patterns of the models that count against this group.
    pub fn patterns(&self) -> ModelPatterns {
        ModelPatterns::new(&self.models)
    }

    /// Returns the time at which the quota `kind` was first set and began to count requests, in wall-clock
    /// microseconds. Returns `None` if this model group has no such quota.
    pub fn counted_since(&self, kind: QuotaKind) -> Option<u64> {
        self.quotas.get(quota_name(kind)).map(|quota| quota.since)
    }
}

/// Applies `update` to the quotas that `owner` has for the group `models`, and removes the group from `all` if no quota
/// remains. Returns the group's quotas as `[before, after]`.
pub fn set(
    all: &mut Vec<ModelQuotas>,
    owner: Scope,
    models: &[String],
    update: &LimitsChange,
    now_wall_us: u64,
) -> Result<[Limits; 2], SettingsError> {
    let models = normalize(models);
    check_models(&models)?;
    if update.time_zone.is_some() {
        return Err(SettingsError::invalid(
            "time_zone",
            "A time zone cannot be set for specific models. Set it on the key, user or team instead.",
        ));
    }
    let old = all.iter().position(|group| group.models == models).map(|at| all.remove(at)).unwrap_or_default();
    let limits = update.apply_to(old.limits());
    limits.check()?;
    let quotas = QuotaKind::ALL.into_iter().filter(|kind| limits.quota(*kind) > 0).map(|kind| {
        let since = old.counted_since(kind).unwrap_or(now_wall_us);
        (
            quota_name(kind).to_owned(),
            ModelQuota { most: limits.quota(kind), soft: limits.soft_quotas.has(kind), since },
        )
    });
    let new = ModelQuotas { models, quotas: quotas.collect() };
    if !new.quotas.is_empty() {
        if all.len() >= GROUPS_MAX {
            return Err(SettingsError::invalid(
                "models",
                format!(
                    "Per-model quotas are limited to {GROUPS_MAX} model groups. Combine several models into one group."
                ),
            ));
        }
        if all.iter().any(|other| other.scope(owner) == new.scope(owner)) {
            return Err(SettingsError::invalid(
                "models",
                "The quota cannot be saved, because its model list has the same hash as the model list of another \
                 quota. Add or remove a model in one of the two lists.",
            ));
        }
        all.push(new);
        all.sort_by(|one, other| one.models.cmp(&other.models));
    }
    Ok([old.limits(), limits])
}

/// Trims, sorts and deduplicates model names, so that equivalent lists identify the same model group.
pub fn normalize(models: &[String]) -> Vec<String> {
    let mut models: Vec<String> = models.iter().map(|model| model.trim().to_owned()).collect();
    models.sort_unstable();
    models.dedup();
    models
}

/// Encodes per-model quotas as JSON for a database column or a cached key record. Returns `None` if the list is empty.
pub fn encode(all: &[ModelQuotas]) -> Option<String> {
    (!all.is_empty()).then(|| serde_json::to_string(all).expect("they are plain data"))
}

/// Decodes per-model quotas from the JSON in a database column or a cached key record. Returns an empty list for an
/// empty string, and `None` for invalid JSON.
pub fn decode(text: &str) -> Option<Vec<ModelQuotas>> {
    if text.is_empty() { Some(Vec::new()) } else { serde_json::from_str(text).ok() }
}
