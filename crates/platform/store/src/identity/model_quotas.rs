//! Quotas of a key, a user or a team for one model or a group of them. For the ledger each group is a tenant of its own, which a request takes
//! from together with all its others (decision 0037).

use super::caller::ModelPatterns;
use super::key::check_models;
use super::limits::{Limits, LimitsChange};
use super::soft::{SoftQuotas, parse_quota, quota_name};
use super::store::StoreError;
use ledger::model::{QuotaKind, Scope, TenantLimits};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Groups of one key, user or team.
const GROUPS_MAX: usize = 50;

/// The quotas for one group of models.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelQuotas {
    /// Names, or patterns with one `*`, in their order.
    pub models: Vec<String>,
    quotas: BTreeMap<String, ModelQuota>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ModelQuota {
    most: u64,
    soft: bool,
    /// When it was first set, in microseconds of the wall clock.
    since: u64,
}

impl ModelQuotas {
    /// The tenant that counts for it.
    pub fn scope(&self, owner: Scope) -> Scope {
        let digest = Sha256::digest(self.models.join("\n"));
        owner.of_models([digest[0], digest[1], digest[2]])
    }

    /// Its quotas, with no other limit.
    pub fn limits(&self) -> Limits {
        let known = || self.quotas.iter().filter_map(|(name, quota)| Some((parse_quota("quota", name).ok()?, quota)));
        let soft_quotas = SoftQuotas::of(known().filter(|(_, quota)| quota.soft).map(|(kind, _)| kind));
        known().fold(Limits { soft_quotas, ..Limits::default() }, |limits, (kind, quota)| limits.with(kind, quota.most))
    }

    /// What the ledger holds it to: in the days of its owner, and of that one's version.
    pub fn tenant(&self, owner: &TenantLimits) -> TenantLimits {
        TenantLimits { clock: owner.clock, ..self.limits().tenant(self.scope(owner.scope), owner.version) }
    }

    /// Which models count in it.
    pub fn patterns(&self) -> ModelPatterns {
        ModelPatterns::new(&self.models)
    }

    /// Since when calls count in one of its quotas.
    pub fn since(&self, kind: QuotaKind) -> Option<u64> {
        self.quotas.get(quota_name(kind)).map(|quota| quota.since)
    }
}

/// Changes the quotas of one group among all of somebody; a group without any goes. Gives its quotas before and after.
pub(super) fn set(
    all: &mut Vec<ModelQuotas>,
    owner: Scope,
    models: &[String],
    asked: &LimitsChange,
    now_wall_us: u64,
) -> Result<[Limits; 2], StoreError> {
    let models = normalize(models);
    check_models(&models)?;
    if asked.time_zone.is_some() {
        return Err(StoreError::invalid("time_zone", "is that of the key, user or team: set it without models"));
    }
    let old = all.iter().position(|group| group.models == models).map(|at| all.remove(at)).unwrap_or_default();
    let limits = asked.over(old.limits());
    limits.check()?;
    let quotas = QuotaKind::ALL.into_iter().filter(|kind| limits.quota(*kind) > 0).map(|kind| {
        let since = old.since(kind).unwrap_or(now_wall_us);
        (
            quota_name(kind).to_owned(),
            ModelQuota { most: limits.quota(kind), soft: limits.soft_quotas.has(kind), since },
        )
    });
    let new = ModelQuotas { models, quotas: quotas.collect() };
    if !new.quotas.is_empty() {
        if all.len() >= GROUPS_MAX {
            return Err(StoreError::invalid(
                "models",
                format!("may be {GROUPS_MAX} groups at most: name several in one"),
            ));
        }
        if all.iter().any(|other| other.scope(owner) == new.scope(owner)) {
            return Err(StoreError::invalid(
                "models",
                "cannot be told from another group: write one of them otherwise",
            ));
        }
        all.push(new);
        all.sort_by(|one, other| one.models.cmp(&other.models));
    }
    Ok([old.limits(), limits])
}

/// Returns the model names in the form that identifies their group.
pub(super) fn normalize(models: &[String]) -> Vec<String> {
    let mut models: Vec<String> = models.iter().map(|model| model.trim().to_owned()).collect();
    models.sort_unstable();
    models.dedup();
    models
}

/// As a column and a record keep them; none for none.
pub(super) fn written(all: &[ModelQuotas]) -> Option<String> {
    (!all.is_empty()).then(|| serde_json::to_string(all).expect("they are plain data"))
}

/// Reads that; nothing is none.
pub(super) fn read(text: &str) -> Option<Vec<ModelQuotas>> {
    if text.is_empty() { Some(Vec::new()) } else { serde_json::from_str(text).ok() }
}
