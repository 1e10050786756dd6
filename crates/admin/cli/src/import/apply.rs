//! Applies the settings that were read from LiteLLM to the gateway, keeping the changes made there since the last
//! import.

use super::ORIGIN;
use super::baseline::Baseline;
use super::models::Models;
use super::report::ImportReport;
use super::spend::LocalIds;
use super::tenants::Tenants;
use crate::client::Client;
use crate::failure::Failure;
use admin_api::access::keys;
use admin_api::access::profiles::{self, SetProfileRequest};
use admin_api::access::sync::{self, MissingKey, SyncKey, SyncRequest, SyncResult};
use admin_api::models::config::{self, ApplyConfigRequest, ConfigOutcome};
use admin_api::spend::external_usage::{self, ImportBaseline, SetImportBaselineRequest};
use admin_api::spend::prices::{self, SetPriceRequest};
use admin_api::{LimitsUpdate, Patch, Response, Row};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The changes that a LiteLLM import applied to the gateway, or that it would apply if this is a dry run.
pub(super) struct ImportResult {
    pub(super) models: Response<ConfigOutcome>,
    /// The names of the imported models that have no price. `None` in a dry run, which skips the price check.
    pub(super) without_price: Option<Vec<String>>,
    /// The result of importing teams, users and API keys. `None` if LiteLLM's database was not read.
    pub(super) tenants: Option<Response<SyncResult>>,
    /// The previously imported API keys that have since been deleted in LiteLLM. The list comes from the import's dry
    /// run, because the keys are revoked before the real sync request and so are missing from its response.
    pub(super) missing_keys: Vec<MissingKey>,
}

impl ImportResult {
    pub(super) fn models_json(&self) -> Value {
        let mut json = self.models.json().clone();
        if let Some(models) = &self.without_price {
            json["without_price"] = json!(models);
        }
        json
    }

    pub(super) fn tenants_json(&self) -> Value {
        let Some(tenants) = &self.tenants else { return json!({}) };
        let mut json = tenants.json().clone();
        json["missing_keys"] = json!(self.missing_keys);
        json
    }
}

/// One import into a gateway.
pub(super) struct Import<'a> {
    client: &'a Client,
    dry_run: bool,
    /// The baseline that the gateway stores.
    stored: ImportBaseline,
    baseline: Baseline,
    pub(super) report: ImportReport,
}

impl<'a> Import<'a> {
    pub(super) async fn start(client: &'a Client, dry_run: bool) -> Result<Self, Failure> {
        let stored = client.call(external_usage::GET_BASELINE.request().at(ORIGIN)).await?.into_inner();
        let baseline = serde_json::from_value(stored.settings.clone().into());
        let baseline = baseline.map_err(|error| Failure::unexpected_response(&error))?;
        Ok(Self { client, dry_run, stored, baseline, report: ImportReport::default() })
    }

    /// Returns the time zone in which the gateway resets budgets by default.
    pub(super) fn time_zone(&self) -> String {
        self.stored.time_zone.clone()
    }

    /// Applies the import. `tenants` is `None` if LiteLLM's database was not read.
    pub(super) async fn apply(&mut self, models: &Models, tenants: Option<&Tenants>) -> Result<ImportResult, Failure> {
        let (outcome, deleted) = self.import_models(models).await?;
        let without_price = self.import_prices(models, &deleted).await?;
        let mut result = ImportResult { models: outcome, without_price, tenants: None, missing_keys: Vec::new() };
        let Some(tenants) = tenants else { return Ok(result) };
        let pending_profiles = self.import_profiles(tenants).await?;
        let request = SyncRequest {
            from: Some(ORIGIN.to_owned()),
            teams: tenants.teams.iter().cloned().map(Row::from).collect(),
            users: tenants.users.iter().cloned().map(Row::from).collect(),
            keys: tenants.keys.iter().map(|key| inline_profile(key, &pending_profiles).into()).collect(),
            suspend_missing: false,
            merge: true,
            dry_run: true,
        };
        let mut outcome = self.plan_sync(&request).await?;
        result.missing_keys.clone_from(&outcome.missing_keys);
        if !self.dry_run && outcome.refused == 0 {
            // Revoke keys that were deleted in LiteLLM first, because a replacement key may reuse the name.
            for key in &result.missing_keys {
                self.client.call(keys::REVOKE.request().at(&key.id)).await?;
            }
            outcome = self.client.call(sync::SYNC.with_body(&SyncRequest { dry_run: false, ..request })).await?;
        }
        for step in &outcome.conflicts {
            for change in &step.changes {
                self.report.add_conflict(&format!("{} {}", step.kind, step.name), &change.field);
            }
        }
        Ok(ImportResult { tenants: Some(outcome), ..result })
    }

    /// Returns the result of the change, and the names of the imported models that stay deleted.
    async fn import_models(&mut self, models: &Models) -> Result<(Response<ConfigOutcome>, BTreeSet<String>), Failure> {
        let mut config = self.client.call(config::EXPORT.request()).await?.into_inner();
        let deleted = self.baseline.merge_models(models, &mut config, &mut self.report);
        let request = ApplyConfigRequest {
            models: config.models.into_iter().map(|(name, table)| (name, table.into())).collect(),
            aliases: config.aliases.into_iter().map(|(alias, model)| (alias, model.into())).collect(),
            dry_run: self.dry_run,
            version: Some(config.version),
        };
        let outcome = self.client.call(config::APPLY.with_body(&request)).await?;
        self.save_baseline().await?;
        Ok((outcome, deleted))
    }

    /// Returns the names of the imported models that still have no price, unless this is a dry run.
    async fn import_prices(
        &mut self,
        models: &Models,
        deleted: &BTreeSet<String>,
    ) -> Result<Option<Vec<String>>, Failure> {
        let existing = self.client.call(prices::LIST.request()).await?;
        let imported = models.prices.iter().filter(|(model, _)| !deleted.contains(*model));
        let changed = self.baseline.merge_prices(imported, &existing.prices, &mut self.report);
        if self.dry_run {
            return Ok(None);
        }
        for (model, price) in changed {
            let request = SetPriceRequest { price: price.clone(), from: None, dry_run: false };
            self.client.call(prices::SET.with_body(&request).at(model)).await?;
        }
        self.save_baseline().await?;
        let without_price = self.client.call(prices::LIST.request()).await?.into_inner().without_price;
        Ok(Some(without_price.into_iter().filter(|model| models.tables.contains_key(model)).collect()))
    }

    /// Returns the profiles that do not exist yet because this is a dry run.
    async fn import_profiles(&mut self, tenants: &Tenants) -> Result<BTreeMap<String, LimitsUpdate>, Failure> {
        let mut pending = BTreeMap::new();
        if tenants.profiles.is_empty() {
            return Ok(pending);
        }
        let list = self.client.call(profiles::LIST.request()).await?;
        let existing: BTreeMap<_, _> = list.profiles.iter().map(|profile| (&profile.name, profile)).collect();
        let ids = LocalIds::fetch(self.client).await?;
        let new_keys = tenants.keys.iter().filter(|key| key.id.as_ref().is_none_or(|id| ids.get("key", id).is_none()));
        let needed: BTreeSet<&String> = new_keys.filter_map(|key| key.settings.profile.value()).collect();
        for (name, limits) in &tenants.profiles {
            let current = existing.get(name).copied();
            let change = self.baseline.merge_profile((name, limits), current, needed.contains(name), &mut self.report);
            let Some(limits) = change else { continue };
            if !self.dry_run {
                let request = SetProfileRequest { allowed_ips: Patch::Keep, limits };
                self.client.call(profiles::SET.with_body(&request).at(name)).await?;
            } else if current.is_none() {
                pending.insert(name.clone(), limits);
            }
        }
        self.save_baseline().await?;
        Ok(pending)
    }

    /// Previews the sync. A key whose name will be freed by revoking a missing key is previewed under its hash.
    async fn plan_sync(&self, request: &SyncRequest) -> Result<Response<SyncResult>, Failure> {
        let plan = self.client.call(sync::SYNC.with_body(request)).await?;
        let freed: BTreeSet<&String> = plan.missing_keys.iter().map(|key| &key.name).collect();
        let rejected = plan.steps.iter().filter(|step| step.did == "refuse" && step.kind == "key");
        let blocked: Vec<usize> =
            rejected.filter(|step| freed.contains(&step.name)).filter_map(|step| step.at).collect();
        if blocked.is_empty() {
            return Ok(plan);
        }
        let mut request = request.clone();
        for at in blocked {
            let Some(key) = request.keys.get_mut(at) else { continue };
            let hash = key.fields.get("sha256").and_then(Value::as_str).unwrap_or_default();
            let name = format!("litellm {}", hash.get(..12).unwrap_or(hash));
            key.fields.insert("name".to_owned(), name.into());
        }
        self.client.call(sync::SYNC.with_body(&request)).await
    }

    async fn save_baseline(&mut self) -> Result<(), Failure> {
        let Value::Object(settings) = json!(self.baseline) else { return Ok(()) };
        let stored = &mut self.stored;
        if !self.dry_run && stored.settings != settings {
            let request = SetImportBaselineRequest { settings };
            *stored = self.client.call(external_usage::SET_BASELINE.with_body(&request).at(ORIGIN)).await?.into_inner();
        }
        Ok(())
    }
}

/// Returns a copy of `key` to send in the import request. If its profile is `pending`, the profile is replaced by its
/// limits.
fn inline_profile(key: &SyncKey, pending: &BTreeMap<String, LimitsUpdate>) -> SyncKey {
    let mut key = key.clone();
    if let Some(profile) = key.settings.profile.value().and_then(|name| pending.get(name)) {
        let own = std::mem::take(&mut key.settings.limits);
        let entries = own.entries().into_iter().chain(profile.entries());
        let values: Vec<_> = entries.filter_map(|(name, value, _)| Some((name, value?))).collect();
        let limits = LimitsUpdate::from_fn(|limit| values.iter().find(|(name, _)| *name == limit).map(|entry| entry.1));
        key.settings.limits = LimitsUpdate { soft_quotas: own.soft_quotas, time_zone: own.time_zone, ..limits };
        key.settings.profile = Patch::Keep;
    }
    key
}
