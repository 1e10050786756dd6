//! Reads and writes the overrides for the limits that the configuration file sets for a model.

use super::{DEGRADED_MODE, LIMITS, Limit, LimitSettings, LimitWriter, apply_patch, declared_settings, to_change};
use crate::error::AdminError;
use crate::limits::pool_view::PoolChange;
use admin_api::JsonObject;
use admin_api::limits::pools::ModelLimitValues;
use gateway_config::{AddedModels, Config};
use ledger::model::PoolLimits;
use std::collections::BTreeMap;

/// The declared limits of the models and targets that only the configuration file defines. An override has the fields
/// of [`ModelLimitValues`], and 0 removes a declared limit.
pub(crate) struct FileDeclarations(BTreeMap<String, LimitSettings>);

impl FileDeclarations {
    pub(crate) fn new(file: &Config, added: &AddedModels) -> Self {
        let is_replaced = |model: &str| added.models.get(model).is_some_and(|model| model.over_file);
        let mut declared = declared_settings(file);
        declared
            .retain(|pool, _| !is_replaced(pool) && !pool.rsplit_once('@').is_some_and(|(name, _)| is_replaced(name)));
        Self(declared.into_iter().map(|(pool, limits)| (pool, apply_patch(&limits, &LimitSettings::new()))).collect())
    }

    /// Returns the override of each model and target whose limits differ from the file.
    pub(crate) fn overrides(&self, writer: &LimitWriter) -> BTreeMap<String, JsonObject> {
        let all = self
            .0
            .iter()
            .filter_map(|(pool, declared)| Some((pool.clone(), difference(declared, &writer.current_limits(pool)?))));
        all.filter(|(_, limits)| !limits.is_empty()).collect()
    }

    /// Validates an override, and returns it in the form that [`Self::overrides`] has once it is written.
    pub(crate) fn normalize(&self, pool: &str, values: ModelLimitValues) -> Result<JsonObject, AdminError> {
        let declared = self.0.get(pool).ok_or_else(|| {
            let problem = format!(
                "The configuration file has no model \"{pool}\". To limit a model that was created with the CLI or \
                 the admin API, set the limit in the model's own settings."
            );
            AdminError::invalid("model_limits", problem)
        })?;
        if values.context.is_some() {
            return Err(AdminError::invalid("context", "cannot be overridden. Set the model's `max_context_length`"));
        }
        let patch = to_patch(serde_json::json!(values).as_object());
        PoolChange::parse(values)?.apply_to(to_change(declared).apply_to(PoolLimits::default())?)?;
        Ok(difference(declared, &apply_patch(declared, &patch)))
    }

    /// Sets the limits of `pool` to the file's limits, with the normalized override `limits` applied. Does nothing if
    /// the file no longer defines the pool.
    pub(crate) async fn write(
        &self,
        writer: &LimitWriter,
        pool: &str,
        limits: Option<&JsonObject>,
    ) -> Result<(), AdminError> {
        let Some(declared) = self.0.get(pool) else { return Ok(()) };
        let wanted = apply_patch(declared, &to_patch(limits));
        let patch = explicit(&wanted, LIMITS.into_iter());
        writer.write(&BTreeMap::from([(pool.to_owned(), patch)])).await
    }
}

/// Returns the given `limits` of `settings`, with 0 for each that is not set.
fn explicit(settings: &LimitSettings, limits: impl Iterator<Item = Limit>) -> LimitSettings {
    let mut patch = LimitSettings::new();
    for limit in limits {
        limit.copy(settings, &mut patch);
        if !limit.is_set_in(settings) && limit.name != DEGRADED_MODE {
            patch.insert(limit.value_keys[0].to_owned(), 0.into());
        }
    }
    patch
}

fn difference(declared: &LimitSettings, current: &LimitSettings) -> JsonObject {
    let changed = explicit(current, LIMITS.into_iter().filter(|limit| limit.differs(declared, current)));
    changed.into_iter().map(|(key, value)| (key.trim_start_matches("max_").to_owned(), value)).collect()
}

fn to_patch(limits: Option<&JsonObject>) -> LimitSettings {
    let keys = LIMITS.into_iter().flat_map(Limit::keys);
    keys.filter_map(|key| Some((key.to_owned(), limits?.get(key.trim_start_matches("max_"))?.clone()))).collect()
}
