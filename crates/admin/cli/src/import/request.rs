//! Sends everything that was read from LiteLLM to the gateway, which applies it as one plan.

use super::ORIGIN;
use super::models::Models;
use super::report::ImportReport;
use super::tenants::Tenants;
use crate::client::Client;
use crate::failure::Failure;
use admin_api::access::profiles::SetProfileRequest;
use admin_api::access::sync::{self, SyncRequest, SyncResult, SyncStep};
use admin_api::models::settings_document::{PriceEntry, SettingsDocument};
use admin_api::spend::prices;
use admin_api::{Patch, Response, Row};
use base::format::plural;
use serde_json::{Value, json};

/// The changes that a LiteLLM import applied to the gateway, or that it would apply if this is a dry run.
pub(super) struct ImportResult {
    pub(super) sync: Response<SyncResult>,
    /// Whether LiteLLM's database was read.
    pub(super) has_tenants: bool,
    /// The names of the imported models that have no price. `None` if nothing was imported.
    pub(super) without_price: Option<Vec<String>>,
}

/// Sends the import. `tenants` is `None` if LiteLLM's database was not read.
pub(super) async fn send(
    client: &Client,
    models: &Models,
    tenants: Option<&Tenants>,
    dry_run: bool,
) -> Result<ImportResult, Failure> {
    let has_tenants = tenants.is_some();
    let no_tenants = Tenants::default();
    let Tenants { teams, users, keys, profiles, .. } = tenants.unwrap_or(&no_tenants);
    let price = |(model, price)| (model, PriceEntry { price, ..PriceEntry::default() }.into());
    let profile = |(name, limits)| (name, SetProfileRequest { allowed_ips: Patch::Keep, limits }.into());
    let settings = SettingsDocument {
        models: models.tables.clone().into_iter().map(|(name, table)| (name, table.into())).collect(),
        aliases: models.aliases.clone().into_iter().map(|(alias, model)| (alias, model.into())).collect(),
        prices: Some(models.prices.clone().into_iter().map(price).collect()),
        profiles: Some(profiles.clone().into_iter().map(profile).collect()),
        ..SettingsDocument::default()
    };
    let request = SyncRequest {
        from: Some(ORIGIN.to_owned()),
        teams: teams.iter().cloned().map(Row::from).collect(),
        users: users.iter().cloned().map(Row::from).collect(),
        keys: keys.iter().cloned().map(Row::from).collect(),
        settings: Some(settings),
        revoke_missing: has_tenants,
        merge: true,
        dry_run,
        ..SyncRequest::default()
    };
    let sync = client.call(sync::SYNC.with_body(&request)).await?;
    let mut without_price = None;
    if sync.done {
        let all = client.call(prices::LIST.request()).await?.into_inner().without_price;
        without_price = Some(all.into_iter().filter(|model| models.tables.contains_key(model)).collect());
    }
    Ok(ImportResult { sync, has_tenants, without_price })
}

pub(super) fn is_model_step(step: &SyncStep) -> bool {
    matches!(step.kind.as_str(), "model" | "alias")
}

impl ImportResult {
    /// Adds the conflicts, and the models and aliases that were skipped or that LiteLLM no longer has.
    pub(super) fn add_to_report(&self, report: &mut ImportReport) {
        for SyncStep { kind, name, changes, .. } in &self.sync.conflicts {
            let subject = if kind == "price" { format!("price of {name}") } else { format!("{kind} {name}") };
            for change in changes {
                let field = if change.field.is_empty() { "all settings" } else { &change.field };
                report.add_manual(&subject, field, "Changed in both gateways. The value in this gateway was kept");
            }
        }
        for SyncStep { kind, name, changes, why, .. } in self.sync.skipped.iter().filter(|step| is_model_step(step)) {
            let add = if changes.is_empty() { ImportReport::add_skipped } else { ImportReport::add_manual };
            let field = if kind == "model" { "model_name" } else { "aliases" };
            add(report, &format!("{kind} {name}"), field, why.clone().unwrap_or_default());
        }
    }

    /// Returns the error message if the gateway rejected any rows.
    pub(super) fn rejection(&self) -> Option<String> {
        let count = plural(self.sync.refused, "record");
        let fix = "Fix the errors listed above and import again.";
        (self.sync.refused > 0).then(|| format!("Nothing was imported because {count} failed validation. {fix}"))
    }

    pub(super) fn models_json(&self) -> Value {
        let mut json = json!(self.sync.models.clone().unwrap_or_default());
        if let Some(models) = &self.without_price {
            json["without_price"] = json!(models);
        }
        json
    }

    pub(super) fn tenants_json(&self) -> Value {
        let fields = self.sync.json().as_object().filter(|_| self.has_tenants).into_iter().flatten();
        fields.filter(|(name, _)| *name != "models").map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}
