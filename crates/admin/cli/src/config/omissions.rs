//! Lists what an exported configuration omits, and reports omitted API keys when the file is applied to another cluster.

use crate::client::Call;
use admin_api::limits::pools::ModelLimits;
use serde_json::{Map, Value, json};

/// The settings that `config export` does not write.
pub(super) const NOT_INCLUDED: [&str; 8] = [
    "provider API keys, and credentials in URLs (shown as ***)",
    "the users, teams and API keys themselves, including email addresses, roles, team membership and suspensions",
    "the models, scopes, priority, expiry and end-user settings of API keys, and the tags of keys and users",
    "limits set with `model limits update` on models from node configuration files, per-model quotas and temporary \
     quota increases",
    "response cache settings",
    "replica shares and bookings",
    "imported prices, prices of images, audio, pages and requests, and the start dates of prices",
    "guardrail word lists, external guardrail services, coding agents, trusted tools and the `unreadable` setting",
];

/// The start of the comment for each omitted provider API key. A JSON string with `MODEL` or `MODEL@TARGET` follows.
const OMITTED_KEY: &str = "# Omitted provider API key: ";

/// Returns the request for the added models, along with the list of API keys that the response omits.
pub(super) fn request() -> Call {
    Call::get(&["config"]).query("omitted_keys", Some("true"))
}

/// Returns the comment lines for the response to [`request`].
pub(super) fn comments(config: &Value) -> String {
    let settings = NOT_INCLUDED.iter().map(|setting| format!("#   - {setting}\n"));
    let keys = config["omitted_keys"].as_array().into_iter().flatten().map(|owner| format!("{OMITTED_KEY}{owner}\n"));
    std::iter::once("# Not included:\n".to_owned()).chain(settings).chain(keys).chain(limit_comments(config)).collect()
}

/// Returns each limit in effect with its source, including those of models that the export omits.
pub(super) fn limits_in_effect(pools: &Value) -> Value {
    let pools: Vec<ModelLimits> = serde_json::from_value(pools["pools"].clone()).unwrap_or_default();
    let limits = pools.iter().flat_map(|pool| {
        let described = crate::pool::describe_limits(pool).into_iter();
        described.map(
            |[limit, value, source]| json!({ "model": pool.model, "limit": limit, "value": value, "source": source }),
        )
    });
    limits.collect()
}

fn limit_comments(config: &Value) -> impl Iterator<Item = String> {
    config["limits_in_effect"].as_array().into_iter().flatten().map(|limit| {
        let [name, value, source] = ["limit", "value", "source"].map(|field| limit[field].as_str().unwrap_or_default());
        format!("# Limit in effect for {}: {name} {value}; source: {source}\n", limit["model"])
    })
}

/// Returns the models and targets whose API key was omitted from `file`, and that have no key in the cluster's `config` either.
pub(super) fn missing_keys(file: &str, config: &Value) -> Vec<String> {
    let omitted = file.lines().filter_map(|line| serde_json::from_str::<String>(line.strip_prefix(OMITTED_KEY)?).ok());
    let empty = Map::new();
    let models = config["models"].as_object().unwrap_or(&empty);
    // A key that refers to `[secrets]` is visible in the table.
    let mut without_reference = Vec::new();
    for (model, table) in models {
        without_reference.extend(table["api_key"].is_null().then(|| model.clone()));
        for target in table["targets"].as_array().into_iter().flatten().filter(|target| target["api_key"].is_null()) {
            without_reference.extend(target["name"].as_str().map(|name| format!("{model}@{name}")));
        }
    }
    // A node of an earlier release does not report which keys it has.
    let Some(stored) = config["omitted_keys"].as_array() else { return Vec::new() };
    omitted.filter(|owner| without_reference.contains(owner) && !stored.iter().any(|stored| stored == owner)).collect()
}
