//! Completes a model's connection settings from its provider's preset, so that the model needs neither a URL nor a key.

use super::presets::{Address, PRESETS, Preset};
use super::{Auth, Dialect, LocalProvider, Pool, ReplicaDiscovery, Secret, Target, nearest};
use model_types::Family;

impl LocalProvider {
    /// Completes each model and target whose provider is identified by the `provider` setting, the model name or the
    /// API format. The API key is taken from the provider's usual environment variable, and is removed again from any
    /// target that is not at the provider's own host.
    ///
    /// `has_explicit_dialect` returns whether the API format of a model, or of its named target, was set explicitly.
    /// `variable` returns the value of an environment variable unless it is unset or empty.
    pub fn infer_vendors(
        &mut self,
        has_explicit_dialect: impl Fn(&str, Option<&str>) -> bool,
        variable: impl Fn(&str) -> Option<String>,
    ) {
        for (label, pool) in &mut self.pools {
            let is_explicit = has_explicit_dialect(label, None);
            if let Some(preset) = pool.preset_from_prefix(label, is_explicit) {
                preset.id.clone_into(&mut pool.provider);
            }
            let by_family =
                infer_vendor(label, pool, is_explicit).and_then(|family| Preset::find(family.vendor().name));
            let preset = Preset::find(&pool.provider).filter(|_| pool.targets.is_empty()).or(by_family);
            // The requests of a model with replicas go to the replicas' addresses.
            let uses_base_url = pool.replicas.find == ReplicaDiscovery::Off;
            let Pool { dialect, base_url, upstream_model, api_key, auth, targets, .. } = pool;
            let is_direct = uses_base_url && *auth == Auth::Key;
            let has_dialect = is_explicit && by_family.is_none();
            Connection { dialect, base_url, upstream_model, api_key, has_dialect, is_direct }
                .complete(preset, label, &variable);
            for Target { name, provider, dialect, base_url, upstream_model, api_key, auth, .. } in targets {
                let is_direct = uses_base_url && *auth == Auth::Key;
                let has_dialect = has_explicit_dialect(label, Some(name));
                Connection { dialect, base_url, upstream_model, api_key, has_dialect, is_direct }.complete(
                    Preset::find(provider),
                    label,
                    &variable,
                );
            }
        }
    }
}

/// The settings of a model or a target that a preset can supply.
struct Connection<'a> {
    dialect: &'a mut Dialect,
    base_url: &'a mut String,
    upstream_model: &'a mut String,
    api_key: &'a mut Secret,
    /// Whether the API format is known to be set explicitly, even if it has its default value.
    has_dialect: bool,
    /// Whether the API key is sent to `base_url` and to no other address.
    is_direct: bool,
}

impl Connection<'_> {
    fn complete(self, preset: Option<&Preset>, label: &str, variable: &impl Fn(&str) -> Option<String>) {
        if let Some(preset) = preset {
            if *self.dialect == Dialect::Openai && !self.has_dialect {
                *self.dialect = preset.dialect;
            }
            if self.base_url.is_empty() {
                *self.base_url = preset.base_url(variable).unwrap_or_default();
            }
            if let Some((_, model)) = Preset::split_model_name(label).filter(|(named, _)| named.id == preset.id)
                && self.upstream_model.is_empty()
            {
                model.clone_into(self.upstream_model);
            }
            if self.api_key.is_empty() {
                *self.api_key = preset.default_key(variable).unwrap_or_default();
            }
        }
        let is_at_owner =
            |name| Preset::for_key_variable(name).is_some_and(|owner| owner.is_own_url(self.base_url, variable));
        if self.api_key.default_variable().is_some_and(|name| !self.is_direct || !is_at_owner(name)) {
            *self.api_key = Secret::default();
        }
    }
}

impl Pool {
    /// Returns the preset that a name such as `groq/llama-3.3-70b` selects. A prefix has no meaning if any other
    /// setting determines the model's URL, because model names such as `openai/gpt-oss-120b` occur at many hosts.
    fn preset_from_prefix(&self, label: &str, has_explicit_dialect: bool) -> Option<&'static Preset> {
        let (preset, _) = Preset::split_model_name(label)?;
        let fits_dialect = self.dialect == Dialect::Openai && (!has_explicit_dialect || preset.dialect == self.dialect);
        let is_open = lacks_address(self) && infer_vendor(label, self, has_explicit_dialect).is_none();
        (fits_dialect && is_open).then_some(preset)
    }
}

/// Returns whether completed settings have the default API format although their preset has another format, which
/// shows that the format was set explicitly.
pub(super) fn overrides_preset_dialect(provider: &str, dialect: Dialect) -> bool {
    dialect == Dialect::Openai && Preset::find(provider).is_some_and(|preset| preset.dialect != dialect)
}

fn lacks_address(pool: &Pool) -> bool {
    pool.provider.is_empty() && pool.base_url.is_empty() && pool.targets.is_empty() && pool.auth == Auth::Key
}

/// Returns the problem with a target's `provider` setting, as `(configuration key, message)`.
pub(super) fn provider_problem(target: &Target) -> Option<(&'static str, String)> {
    let name = Some(&target.provider).filter(|name| !name.is_empty())?;
    let Some(preset) = Preset::find(name) else {
        let near = nearest(name, PRESETS.iter().map(|preset| preset.id));
        let advice =
            near.map_or_else(|| "run `gateway provider list`".to_owned(), |id| format!("did you mean `{id}`?"));
        return Some(("provider", format!("refers to the unknown provider \"{name}\"; {advice}")));
    };
    let url = reqwest::Url::parse(&target.base_url).ok();
    let owner = url.and_then(|url| Preset::for_host(url.host_str()?)).filter(|owner| owner.id != preset.id);
    match (preset.address, owner) {
        _ if target.auth != Auth::Key || target.dialect.vendor().is_none() => {
            Some(("provider", "cannot be combined with a cloud `auth` or a built-in `dialect`; remove it".to_owned()))
        }
        (_, Some(owner)) => {
            Some(("base_url", format!("is a URL of {}, but `provider` is \"{name}\"; change one of them", owner.name)))
        }
        (Address::Workspace { host_variable, example, .. }, _) if target.base_url.is_empty() => Some((
            "base_url",
            format!("must be your workspace's URL, e.g. `{example}`, unless {host_variable} is set on each node"),
        )),
        _ => None,
    }
}

fn infer_vendor(label: &str, pool: &Pool, has_explicit_dialect: bool) -> Option<Family> {
    if !lacks_address(pool) {
        return None;
    }
    let by_name = Family::from_model(if pool.upstream_model.is_empty() { label } else { &pool.upstream_model });
    match pool.dialect {
        Dialect::Converse | Dialect::Loopback | Dialect::Marketplace => None,
        // Many providers use OpenAI's format, so only an OpenAI model name identifies the provider.
        Dialect::Openai if has_explicit_dialect => by_name.filter(|family| *family == Family::Openai),
        Dialect::Openai => by_name,
        own => Some(own.family()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_without_a_url_uses_the_vendor_its_name_implies() {
        let openai = "https://api.openai.com/v1";
        for (label, dialect, is_said, expected) in [
            ("gpt-4.1", Dialect::Openai, false, openai),
            ("gpt-4.1", Dialect::Openai, true, openai),
            ("o3", Dialect::Openai, false, openai),
            ("claude-sonnet-4-5", Dialect::Openai, false, "https://api.anthropic.com/v1"),
            ("fast", Dialect::Anthropic, true, "https://api.anthropic.com/v1"),
            ("gemini-2.5-pro", Dialect::Openai, false, "https://generativelanguage.googleapis.com/v1beta"),
            // The provider cannot be inferred in these cases.
            ("claude-sonnet-4-5", Dialect::Openai, true, ""),
            ("gpt-oss-120b", Dialect::Openai, false, ""),
            ("llama-3", Dialect::Openai, false, ""),
            ("gpt-*", Dialect::Openai, false, ""),
            ("gpt-4.1", Dialect::Loopback, true, ""),
        ] {
            let mut local = LocalProvider::default();
            local.pools.insert(label.to_owned(), Pool { dialect, ..Pool::default() });
            local.infer_vendors(|_, _| is_said, |name| (name == "OPENAI_API_KEY").then(|| "sk".to_owned()));
            let pool = &local.pools[label];
            assert_eq!(pool.base_url, expected, "{label}");
            assert_eq!(!pool.api_key.is_empty(), expected == openai, "{label}");
        }
    }

    fn infer(label: &str, settings: serde_json::Value) -> Pool {
        let is_explicit = settings.get("dialect").is_some();
        let mut local = LocalProvider::default();
        local.pools.insert(label.to_owned(), serde_json::from_value(settings).unwrap());
        local.infer_vendors(|_, _| is_explicit, |_| Some("set".to_owned()));
        local.pools.remove(label).unwrap()
    }

    #[test]
    fn a_prefix_selects_a_preset_only_if_nothing_else_determines_the_url() {
        use serde_json::json;
        let groq = "https://api.groq.com/openai/v1";
        let relay = "http://relay/v1";
        let replicas = json!({ "replicas": { "find": "list", "addresses": ["relay:443"] } });
        for (label, settings, expected) in [
            ("groq/meta/llama", json!({}), [groq, "meta/llama", "env:GROQ_API_KEY"]),
            ("groq/*", json!({ "api_key": "env:MINE" }), [groq, "*", "env:MINE"]),
            ("fast", json!({ "provider": "groq" }), [groq, "", "env:GROQ_API_KEY"]),
            ("openai/gpt-oss-20b", json!({ "provider": "groq" }), [groq, "", "env:GROQ_API_KEY"]),
            ("groq/llama", json!({ "provider": "groq", "base_url": relay }), [relay, "llama", ""]),
            ("groq/llama", replicas, [groq, "llama", ""]),
            ("ollama/llama3.2", json!({}), ["http://127.0.0.1:11434/v1", "llama3.2", ""]),
            ("vllm/m", json!({}), ["http://127.0.0.1:8000/v1", "m", ""]),
            ("sglang/m", json!({}), ["http://127.0.0.1:30000/v1", "m", ""]),
            ("lm_studio/m", json!({}), ["http://127.0.0.1:1234/v1", "m", ""]),
            // These settings were valid before presets existed.
            ("groq/llama", json!({ "base_url": relay }), [relay, "", ""]),
            ("groq/llama", json!({ "base_url": groq }), [groq, "", ""]),
            ("groq/llama", json!({ "dialect": "loopback" }), ["", "", ""]),
            (
                "groq/a",
                json!({ "dialect": "anthropic" }),
                ["https://api.anthropic.com/v1", "", "env:ANTHROPIC_API_KEY"],
            ),
            ("groq/a", json!({ "upstream_model": "o3" }), ["https://api.openai.com/v1", "o3", "env:OPENAI_API_KEY"]),
            ("meta-llama/llama", json!({}), ["", "", ""]),
        ] {
            let pool = infer(label, settings.clone());
            assert_eq!([pool.base_url, pool.upstream_model, pool.api_key.to_string()], expected, "{label} {settings}");
        }
    }
}
