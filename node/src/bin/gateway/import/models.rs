//! Models of a LiteLLM proxy, from its file and its pages, as tables of `provider.local`; with their other names, fallbacks and prices.

use super::providers::{Destination, Skipped, destination};
use super::source::Source;
use super::verdicts::Verdicts;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Settings of a deployment that say how LiteLLM itself works.
const OF_LITELLM: [&str; 11] = [
    "max_retries",
    "num_retries",
    "use_xai_oauth",
    "use_in_pass_through",
    "allow_client_keepalive_override",
    "merge_reasoning_content_in_choices",
    "drop_params",
    "cooldown_time",
    "stream_timeout",
    "litellm_credential_name",
    "order",
];

/// All that concerns models.
#[derive(Debug, Default)]
pub(super) struct Models {
    /// Tables of `provider.local`, by name.
    pub(super) tables: BTreeMap<String, Map<String, Value>>,
    pub(super) aliases: BTreeMap<String, String>,
    /// Prices that the proxy has of its own, as the route of prices takes them.
    pub(super) prices: BTreeMap<String, Value>,
    /// Models by the group that keys may name in their place.
    pub(super) groups: BTreeMap<String, Vec<String>>,
}

/// One way to a model.
struct Deployment {
    params: Map<String, Value>,
    info: Map<String, Value>,
}

impl Models {
    pub(super) fn read(source: &Source, said: &mut Verdicts) -> Self {
        let mut models = Self::default();
        for (name, deployments) in deployments(source, said) {
            let mut targets = Vec::new();
            for (at, deployment) in deployments.iter().enumerate() {
                let of = format!("model {name}");
                models.price(&name, deployment, &of, said);
                for group in texts(deployment.info.get("access_groups").unwrap_or(&Value::Null)) {
                    let members = models.groups.entry(group).or_default();
                    members.extend((!members.contains(&name)).then(|| name.clone()));
                }
                if let Some(mut target) = target(source, deployment, (&of, &name), said) {
                    let id = deployment.info.get("id").and_then(Value::as_str);
                    let id = id.map_or_else(|| format!("{name}-{}", at + 1), str::to_owned);
                    target.insert("name".to_owned(), id.into());
                    targets.push(target);
                }
            }
            let table = match targets.len() {
                0 => continue,
                1 => {
                    let mut only = targets.remove(0);
                    only.remove("name");
                    only.remove("weight");
                    only
                }
                _ => {
                    // How long a request may take is the model's to say.
                    let longest =
                        targets.iter_mut().filter_map(|target| target.remove("max_request_ms")?.as_u64()).max();
                    let cap =
                        targets.iter_mut().filter_map(|target| target.remove("default_max_tokens")?.as_u64()).max();
                    let mut table = Map::from_iter([("targets".to_owned(), json!(targets))]);
                    table.extend(longest.map(|longest| ("max_request_ms".to_owned(), longest.into())));
                    table.extend(cap.map(|cap| ("default_max_tokens".to_owned(), cap.into())));
                    table
                }
            };
            models.tables.insert(name, table);
        }
        models.fall_back(source, said);
        models.name_otherwise(source, said);
        settings(source, said);
        models
    }

    /// The names that a key may use, where it says such of LiteLLM; nothing for all models.
    pub(super) fn allowed(&self, named: &[String]) -> Vec<String> {
        let mut allowed = Vec::new();
        for name in named {
            match self.groups.get(name) {
                Some(members) => allowed.extend(members.iter().cloned()),
                None => allowed.push(name.clone()),
            }
        }
        allowed.dedup();
        allowed
    }

    fn price(&mut self, name: &str, deployment: &Deployment, of: &str, said: &mut Verdicts) {
        // Both places are read; a price of the deployment itself counts first.
        let cost = |field: &str| {
            [&deployment.params, &deployment.info].into_iter().find_map(|table| table.get(field)?.as_f64())
        };
        let per_1k = |cost: f64| (cost * 1e12).round() as u64;
        let (input, output) = (cost("input_cost_per_token"), cost("output_cost_per_token"));
        let (Some(input), Some(output)) = (input, output) else { return };
        let mut price = json!({ "input_nano_usd_per_1k": per_1k(input), "output_nano_usd_per_1k": per_1k(output) });
        for (there, here) in [
            ("cache_read_input_token_cost", "cached_input_nano_usd_per_1k"),
            ("cache_creation_input_token_cost", "cache_write_nano_usd_per_1k"),
        ] {
            if let Some(cost) = cost(there) {
                price[here] = per_1k(cost).into();
            }
        }
        let known = self.prices.entry(name.to_owned()).or_insert_with(|| price.clone());
        match *known == price {
            true => said.exact(of, "input_cost_per_token", "its price"),
            false => said.near(of, "input_cost_per_token", "a model has one price here: that of its first deployment"),
        }
    }

    fn fall_back(&mut self, source: &Source, said: &mut Verdicts) {
        let (router, settings) = (source.section("router_settings"), source.section("litellm_settings"));
        let lists = |field: &str| {
            let lists = router.get(field).or_else(|| settings.get(field)).and_then(Value::as_array).cloned();
            let tables = lists.unwrap_or_default().into_iter().filter_map(|one| one.as_object().cloned());
            tables.flatten().map(|(name, others)| (name, texts(&others))).collect::<BTreeMap<_, _>>()
        };
        let (own, long) = (lists("fallbacks"), lists("context_window_fallbacks"));
        let of_all = texts(
            router.get("default_fallbacks").or_else(|| settings.get("default_fallbacks")).unwrap_or(&Value::Null),
        );
        let served: Vec<String> = self.tables.keys().cloned().collect();
        for (name, table) in &mut self.tables {
            let of = format!("model {name}");
            let others =
                own.get(name).unwrap_or(&of_all).iter().filter(|other| served.contains(other) && *other != name);
            let others: Vec<&String> = others.collect();
            if !others.is_empty() {
                said.exact(&of, "fallbacks", "fallback");
                table.insert("fallback".to_owned(), json!(others));
            }
            if let Some(other) = long.get(name).and_then(|others| others.first()).filter(|other| served.contains(other))
            {
                said.near(
                    &of,
                    "context_window_fallbacks",
                    format!(
                        "`gateway model set {} --set max_context_length=N` says from which length on {other} is asked",
                        store::written::word(name)
                    ),
                );
                table.insert("larger_model".to_owned(), other.as_str().into());
            }
        }
        if router.contains_key("content_policy_fallbacks") {
            said.left_out("the proxy", "content_policy_fallbacks", "a refusal of a provider goes to the client");
        }
    }

    fn name_otherwise(&mut self, source: &Source, said: &mut Verdicts) {
        let router = source.section("router_settings");
        for (alias, model) in router.get("model_group_alias").and_then(Value::as_object).into_iter().flatten() {
            let model = model.as_str().or_else(|| model["model"].as_str()).unwrap_or_default();
            self.alias("the proxy", alias, model, said);
        }
    }

    /// Another name of a model that one team or one key has there.
    pub(super) fn alias(&mut self, of: &str, alias: &str, model: &str, said: &mut Verdicts) -> bool {
        let is_taken = self.tables.contains_key(alias) || self.aliases.get(alias).is_some_and(|known| known != model);
        if is_taken || !self.tables.contains_key(model) {
            said.by_hand(
                of,
                "aliases",
                format!("`{alias}` cannot stand for `{model}`: it is the name of another model, or that is not served"),
            );
            return false;
        }
        self.aliases.insert(alias.to_owned(), model.to_owned());
        match of {
            "the proxy" => said.exact(of, "model_group_alias", "aliases"),
            _ => said.near(of, "aliases", format!("`{alias}` stands for `{model}` for everybody who may use it")),
        }
        true
    }
}

/// All deployments by the model that they serve: those of the file, and those that were made in the proxy's pages.
fn deployments(source: &Source, said: &mut Verdicts) -> BTreeMap<String, Vec<Deployment>> {
    let mut all: BTreeMap<String, Vec<Deployment>> = BTreeMap::new();
    let table = |value: &Value| value.as_object().cloned().unwrap_or_default();
    for one in source.file.get("model_list").and_then(Value::as_array).into_iter().flatten() {
        let deployment = Deployment { params: table(&one["litellm_params"]), info: table(&one["model_info"]) };
        all.entry(one["model_name"].as_str().unwrap_or_default().to_owned()).or_default().push(deployment);
    }
    for row in source.rows("LiteLLM_ProxyModelTable") {
        let name = row["model_name"].as_str().unwrap_or_default();
        let of = format!("model {name}");
        if row["blocked"] == true {
            said.left_out(&of, "blocked", "it is not served there either");
            continue;
        }
        let Some(params) = decrypted(source, &row["litellm_params"]) else {
            let why = if source.has_salt() { "another key sealed it" } else { "the key is not known here" };
            said.by_hand(
                &of,
                "litellm_params",
                format!("{why}: set LITELLM_SALT_KEY (or LITELLM_MASTER_KEY, without one), and import again"),
            );
            continue;
        };
        all.entry(name.to_owned()).or_default().push(Deployment { params, info: table(&row["model_info"]) });
    }
    all.remove("");
    all
}

/// Decrypts the strings of a table from the proxy's database. Returns `None` if any of them cannot be decrypted.
fn decrypted(source: &Source, table: &Value) -> Option<Map<String, Value>> {
    let opened = table.as_object().into_iter().flatten().map(|(key, value)| match value.as_str() {
        Some(text) => Some((key.clone(), source.opened(text)?.into())),
        None => Some((key.clone(), value.clone())),
    });
    opened.collect()
}

/// Returns a deployment's parameters merged with its named credential, which takes precedence, and the router's defaults.
fn effective_params(source: &Source, deployment: &Deployment) -> Result<Map<String, Value>, Skipped> {
    let mut params = deployment.params.clone();
    let name = params.get("litellm_credential_name").and_then(Value::as_str);
    if let Some(name) = name.filter(|name| !name.is_empty()) {
        let has_name = |row: &&Value| row["credential_name"] == name;
        let in_file =
            source.file.get("credential_list").and_then(Value::as_array).and_then(|list| list.iter().find(has_name));
        let values = match in_file {
            Some(credential) => credential["credential_values"].as_object().cloned(),
            None => {
                let stored = source.rows("LiteLLM_CredentialsTable").iter().find(has_name);
                stored.and_then(|row| decrypted(source, &row["credential_values"]))
            }
        };
        let values = values.ok_or_else(|| Skipped {
            field: "litellm_credential_name",
            reason: format!(
                "The credential `{name}` cannot be read. Import again with --database and LITELLM_SALT_KEY"
            ),
        })?;
        params.extend(values.into_iter().filter(|(_, value)| !value.is_null()));
    }
    let router = source.section("router_settings");
    for field in ["api_base", "api_key"] {
        let default = router.get("default_litellm_params").and_then(|defaults| defaults.get(field));
        if let Some(default) = default.filter(|_| params.get(field).is_none_or(Value::is_null)) {
            params.insert(field.to_owned(), default.clone());
        }
    }
    Ok(params)
}

/// A deployment as a target; none where it cannot be one.
fn target(
    source: &Source,
    deployment: &Deployment,
    (of, label): (&str, &str),
    said: &mut Verdicts,
) -> Option<Map<String, Value>> {
    let resolved = effective_params(source, deployment)
        .and_then(|params| destination(source, &params, label).map(|destination| (params, destination)));
    let (params, Destination { provider, model, url, note }) = match resolved {
        Ok(resolved) => resolved,
        Err(Skipped { field, reason }) => {
            said.by_hand(of, field, format!("Not imported. {reason}"));
            return None;
        }
    };
    if let Some(note) = note {
        said.near(of, "api_base", note);
    }
    if provider.name == "azure" {
        let command = format!("gateway model test {}", store::written::word(label));
        said.near(of, "api_version", format!("Azure's `v1` address needs none; `{command}` tries it"));
    }
    let dialect = provider.dialect();
    said.exact(of, "model", format!("{dialect} at its address"));
    let mut target = Map::from_iter([("dialect".to_owned(), dialect.into()), ("base_url".to_owned(), url.into())]);
    // A pattern asks for what stood in the place of the star.
    if model != label {
        target.insert("upstream_model".to_owned(), model.into());
    }
    let own_key = params.get("api_key").filter(|key| !key.is_null());
    let key = own_key.map_or_else(|| provider.inherited_key(source), |key| source.resolved(key));
    match key {
        Ok(key) if key.is_empty() => {}
        Ok(key) => {
            said.exact(of, "api_key", "sealed, and shown nowhere");
            target.insert("api_key".to_owned(), key.into());
        }
        Err(variable) => {
            let name = deployment.info.get("id").and_then(Value::as_str).unwrap_or(label);
            let name = store::written::word(name);
            said.by_hand(
                of,
                "api_key",
                format!("{variable} is not set here: `gateway target key set {name}` asks for it"),
            );
        }
    }
    numbers(&params, &mut target, of, said);
    Some(target)
}

/// Limits and times of a deployment.
fn numbers(params: &Map<String, Value>, target: &mut Map<String, Value>, of: &str, said: &mut Verdicts) {
    for (there, value) in params {
        let number = value.as_f64().unwrap_or(0.0);
        let here = match there.as_str() {
            "rpm" => ("max_rpm", number),
            "tpm" => ("max_tokens_per_min", number),
            "max_parallel_requests" => ("max_concurrent", number),
            "weight" => ("weight", number),
            "max_tokens" => ("default_max_tokens", number),
            "timeout" => ("max_request_ms", number * 1_000.0),
            "model"
            | "api_key"
            | "api_base"
            | "base_url"
            | "api_version"
            | "custom_llm_provider"
            | "use_litellm_proxy" => continue,
            name if name.contains("_cost") => continue,
            name if OF_LITELLM.contains(&name) => {
                if !matches!(value, Value::Bool(false)) && name != "litellm_credential_name" {
                    said.left_out(of, name, "the gateway tries again by itself, and elsewhere");
                }
                continue;
            }
            name => {
                if !value.is_null() && *value != Value::Bool(false) {
                    said.left_out(of, name, "no counterpart: clients may send it with their requests");
                }
                continue;
            }
        };
        if here.1 >= 1.0 {
            said.exact(of, there, here.0);
            target.insert(here.0.to_owned(), (here.1.round() as u64).into());
        }
    }
}

/// What concerns the proxy as a whole.
fn settings(source: &Source, said: &mut Verdicts) {
    for (section, field, here) in [
        (
            "litellm_settings",
            "max_budget",
            "no budget holds for all at once: give one to each team (`gateway quota set team:NAME --budget-usd N`)",
        ),
        ("litellm_settings", "success_callback", "usage rows, traces and metrics: docs/operations.md"),
        ("litellm_settings", "callbacks", "usage rows, traces and metrics: docs/operations.md"),
        ("litellm_settings", "guardrails", "`gateway firewall list`: docs/firewall.md"),
        ("general_settings", "alerting", "`quotas.alert_url`: docs/limits.md"),
    ] {
        if source.section(section).get(field).is_some_and(|value| !value.is_null()) {
            said.by_hand("the proxy", field, here);
        }
    }
    for (section, field, here) in [
        ("general_settings", "master_key", "it stays behind: the admin key of this gateway is its own"),
        ("router_settings", "routing_strategy", "conversations stay at their target; others are shared out by weight"),
        ("router_settings", "num_retries", "the gateway tries again by itself, and elsewhere"),
        ("router_settings", "allowed_fails", "circuits open after three failures in a row"),
        ("router_settings", "cooldown_time", "circuits try again after 30 s"),
        ("litellm_settings", "drop_params", "what a provider does not know is left out of translated requests"),
        ("litellm_settings", "request_timeout", "600 s, as long as SDKs wait"),
        ("litellm_settings", "cache", "there is no cache of answers yet"),
    ] {
        if source.section(section).get(field).is_some_and(|value| !value.is_null()) {
            said.left_out("the proxy", field, here);
        }
    }
}

pub(super) fn texts(value: &Value) -> Vec<String> {
    let items = value.as_array().into_iter().flatten();
    items.filter_map(|item| item.as_str().map(str::to_owned)).collect()
}
