//! Finds settings that are valid but probably unintended. A node can run with them, but does not behave as its operator
//! expects.

use super::check::{quote_toml_key, serves_model};
use super::{Config, DeploymentType, Problem, Target};
use crate::presets::{Preset, process_variable};
use crate::{nearest, redact};

pub(super) fn find_warnings(config: &Config) -> Vec<Problem> {
    let mut found = Vec::new();
    if !config.scheduling.priority_enabled {
        let message =
            "priorities are disabled, so requests are served in arrival order, with fair sharing between keys";
        found.push(Problem::new("scheduling.priority_enabled", message));
    }
    let pools = &config.provider.local.pools;
    for (label, pool) in pools {
        let has_targets = !pool.targets.is_empty();
        for (at, target) in (1..).zip(pool.targets(label)) {
            let table = format!("provider.local.{}", quote_toml_key(label));
            if let Some(variable) = missing_key_variable(&target) {
                let table = if has_targets { format!("{table}.targets[{at}]") } else { table.clone() };
                let base = redact::url(&target.base_url);
                let message = format!("`{base}` requires a provider API key; set `api_key`, e.g. to `env:{variable}`");
                found.push(Problem::new(format!("{table}.api_key"), message));
            }
            if target.location().is_azure()
                && !target.region.is_empty()
                && target.deployment_type == DeploymentType::Auto
            {
                let table = if has_targets { format!("{table}.targets[{at}]") } else { table.clone() };
                let message = "does not satisfy team region restrictions unless `deployment_type` is `data_zone` or \
                     `regional`, because Azure's Global Standard deployments can process requests in any region";
                found.push(Problem::new(format!("{table}.region"), message));
            }
            if !lacks_version(&target) {
                continue;
            }
            let key = if has_targets { format!("{table}.targets[{at}].base_url") } else { format!("{table}.base_url") };
            let base = redact::url(target.base_url.trim_end_matches('/'));
            let message =
                format!("`{base}` has no API version in its path; if requests fail with 404, use `{base}/v1`");
            found.push(Problem::new(key, message));
        }
    }
    let upstream = pools.iter().flat_map(|(label, pool)| pool.targets(label)).map(|target| target.upstream_model);
    let upstream: Vec<String> = upstream.filter(|name| !name.is_empty()).collect();
    let names = || pools.keys().chain(config.aliases.keys()).map(String::as_str);
    let hint = |name: &str| nearest(name, names()).map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
    let has_target = |name: &str| pools.values().flat_map(|pool| &pool.targets).any(|target| target.name == name);
    let is_of_target =
        |name: &str| name.rsplit_once('@').is_some_and(|(model, at)| serves_model(config, model) && has_target(at));
    for model in config
        .prices
        .keys()
        .filter(|model| !serves_model(config, model) && !upstream.contains(model) && !is_of_target(model))
    {
        let message = format!("sets a price for a model that is not configured{}", hint(model));
        found.push(Problem::new(format!("prices.{}", quote_toml_key(model)), message));
    }
    for (alias, model) in config.aliases.iter().filter(|(_, model)| !serves_model(config, model)) {
        let message = format!("refers to model \"{model}\", which is not configured{}", hint(model));
        found.push(Problem::new(format!("aliases.{}", quote_toml_key(alias)), message));
    }
    found
}

/// If the target calls a provider's official host without an API key, returns the name of that provider's standard API
/// key environment variable, for use in a warning.
fn missing_key_variable(target: &Target) -> Option<&'static str> {
    let preset = target.preset().filter(|_| target.api_key.is_empty() && target.dialect.vendor().is_some())?;
    preset.key_variables.first().copied().filter(|_| preset.is_own_url(&target.base_url, &process_variable))
}

impl Target {
    /// Returns advice for a 404 from this target, if its base URL probably lacks an API version.
    pub fn missing_version_hint(&self) -> Option<String> {
        let base = redact::url(self.base_url.trim_end_matches('/'));
        lacks_version(self).then(|| format!("The base URL has no API version. Try `{base}/v1`."))
    }
}

/// Returns whether a target's base URL probably lacks an API version such as `/v1`. For providers whose SDK appends the
/// version itself, such as Anthropic, this is any URL that does not end in a version. For other providers, it is a URL
/// with no path or query.
fn lacks_version(target: &Target) -> bool {
    let Ok(url) = reqwest::Url::parse(&target.base_url) else { return false };
    if target.preset().and_then(Preset::default_url) == Some(target.base_url.trim_end_matches('/')) {
        return false;
    }
    let last = url.path().trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let is_version = last.strip_prefix('v').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    match target.dialect.vendor() {
        None => false,
        Some(_) if target.dialect == super::Dialect::Converse => false,
        Some(vendor) if vendor.sdk_adds_version => !is_version,
        Some(_) => last.is_empty() && url.query().is_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Dialect, Pool, Price};
    use super::*;

    #[test]
    fn a_base_url_without_a_version_gets_a_hint() {
        let hint = |base_url: &str| {
            let pool = crate::Pool { base_url: base_url.into(), ..crate::Pool::default() };
            pool.targets("m")[0].missing_version_hint()
        };
        assert_eq!(hint("http://a:1/").as_deref(), Some("The base URL has no API version. Try `http://a:1/v1`."));
        assert_eq!(hint("http://a:1/v1"), None);
    }

    #[test]
    fn probably_unintended_settings_are_reported() {
        let mut config = Config::default();
        let pool = |base_url: &str| Pool { base_url: base_url.into(), ..Pool::default() };
        let claude = Pool { dialect: Dialect::Anthropic, ..pool("https://a.example/anthropic") };
        config.provider.local.pools.insert("claude".into(), claude);
        let own = Pool { upstream_model: "llama".into(), ..pool("http://a:1/v1") };
        for (label, pool) in [("gpt-4", pool("http://a:1/")), ("own", own), ("o*", pool("https://api.openai.com"))] {
            config.provider.local.pools.insert(label.into(), pool);
        }
        for model in ["gtp-4", "gpt-4", "llama", "o3", "o*", "fast"] {
            config.prices.insert(model.into(), Price::free());
        }
        config.aliases.insert("fast".into(), "gpt-4".into());
        config.aliases.insert("slow".into(), "gpt-44".into());
        config.scheduling.priority_enabled = false;
        let found: Vec<_> = super::find_warnings(&config).iter().map(Problem::to_string).collect();
        let expected = [
            "scheduling.priority_enabled: priorities are disabled, so requests are served in arrival order, with fair sharing between keys",
            "provider.local.claude.base_url: `https://a.example/anthropic` has no API version in its path; if requests fail with 404, use `https://a.example/anthropic/v1`",
            "provider.local.gpt-4.base_url: `http://a:1` has no API version in its path; if requests fail with 404, use `http://a:1/v1`",
            "provider.local.\"o*\".api_key: `https://api.openai.com/v1` requires a provider API key; set `api_key`, e.g. to `env:OPENAI_API_KEY`",
            "prices.gtp-4: sets a price for a model that is not configured; did you mean `gpt-4`?",
            "aliases.slow: refers to model \"gpt-44\", which is not configured; did you mean `gpt-4`?",
        ];
        assert_eq!(found, expected);
    }
}
