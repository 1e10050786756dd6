//! The rules for changing models that use provider presets.

use crate::error::AdminError;
use gateway_config::presets::{Preset, process_variable};
use gateway_config::{AddedModel, Config, Pool, ReplicaDiscovery};

/// Stores the preset that the name of an existing model has selected, so that a new base URL or a second target does
/// not change the model's provider and upstream name.
pub(crate) fn pin_provider(name: &str, model: &mut AddedModel, served: &Config) {
    let pool = served.provider.local.pools.get(name).filter(|pool| !pool.provider.is_empty() && !model.over_file);
    if let Some(pool) = pool {
        model.fields.entry("provider").or_insert_with(|| pool.provider.as_str().into());
    }
}

/// Returns an error if a target of the model `name` would call a preset's own host without a provider API key.
pub(crate) fn require_key(name: &str, pool: &Pool) -> Result<(), AdminError> {
    let targets = pool.targets(name);
    let lacking = targets.iter().filter(|target| target.api_key.is_empty()).find_map(|target| {
        let preset = Preset::find(&target.provider)?;
        let variable = preset.key_variables.first()?;
        preset.is_own_url(&target.base_url, &process_variable).then_some((preset.name, variable))
    });
    let Some((provider, variable)) = lacking.filter(|_| pool.replicas.find == ReplicaDiscovery::Off) else {
        return Ok(());
    };
    let problem = format!(
        "{provider} requires a provider API key. Specify the key (CLI: --key-file), or set {variable} in the \
         environment of every gateway node."
    );
    Err(AdminError::invalid("api_key", problem))
}

/// Returns a note for each target of the model `name` that does not get its provider's environment variable.
/// `in_file` is the model's definition in the configuration file.
pub(crate) fn withheld_key_notes(name: &str, pool: &Pool, in_file: Option<&Pool>) -> Vec<String> {
    let file_targets = in_file.map(|pool| pool.targets(name)).unwrap_or_default();
    let keyless = pool.targets(name).into_iter().filter(|target| target.api_key.is_empty());
    let notes = keyless.filter_map(|target| {
        let original = file_targets.iter().find(|original| original.name == target.name);
        let preset = Preset::find(&target.provider).or_else(|| original?.preset())?;
        let key = preset.default_key(&process_variable)?;
        let was_used = !target.provider.is_empty() || original.is_some_and(|original| original.api_key == key);
        was_used.then(|| {
            format!(
                "Target \"{}\" has no provider API key, because `{key}` is sent only to {}'s own host. If the target \
                 needs a key, specify it (CLI: --key-file).",
                target.name, preset.name
            )
        })
    });
    notes.collect()
}
