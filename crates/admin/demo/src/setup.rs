//! Creates the sample company through the admin API.

use crate::backdate;
use crate::client::Client;
use crate::company::{ADMIN_KEY_NAME, Application, GUARDRAILS, MODELS, Model, TEAMS, USERS, WORKLOADS, Workload};
use crate::error::DemoError;
use crate::state::Secrets;
use crate::traffic::Volume;
use admin_api::access::keys::KeyWithSecret;
use base::clock::{DAY_US, MINUTE_US, wall_us};
use engine::App;
use serde_json::{Value, json};
use std::sync::Arc;
use store::identity::Caller;

/// The changes that users made after the company was set up, oldest first. The fields are the age in minutes, the API
/// key that made the change, the route and the body.
const LATER_CHANGES: [(u64, &str, &str, &str); 8] = [
    (16_130, "sam-laptop", "POST /keys", r#"{"name": "warehouse-poc", "team": "data-platform", "rpm": 30}"#),
    (12_475, ADMIN_KEY_NAME, "PUT /aliases/default", r#"{"model": "gpt-6-luna"}"#),
    (8_310, "sam-laptop", "PATCH /teams/engineering", r#"{"rpm": 900}"#),
    (6_042, "priya-laptop", "POST /keys", r#"{"name": "search-staging", "team": "search", "expires_in_s": 2592000}"#),
    (4_105, "sam-laptop", "PATCH /keys/eval-runner", r#"{"tpm": 3000000}"#),
    (1_520, "sam-laptop", "PATCH /keys/warehouse-poc", r#"{"suspended": true}"#),
    (412, ADMIN_KEY_NAME, "PUT /capture/readers/key:maya-laptop", "{}"),
    (409, ADMIN_KEY_NAME, "PUT /capture/policies/key:support-assistant", "{}"),
];

/// The number of extra API keys for each extra user and each extra team.
const KEYS_PER_USER: u64 = 5;
const KEYS_PER_TEAM: u64 = 200;

/// Creates the company, and returns the secrets of its API keys.
pub(crate) async fn create_company(
    app: &App,
    client: &Client,
    admin_key: &str,
    volume: Volume,
) -> Result<Secrets, DemoError> {
    let started_us = wall_us();
    let scale = volume.requests_per_day.div_ceil(Volume::DEFAULT.requests_per_day);
    for model in MODELS {
        create_model(client, admin_key, model).await?;
    }
    for (name, budget) in TEAMS {
        client.change(admin_key, "POST /teams", json!({ "name": name, "budget_usd": budget * scale })).await?;
    }
    for (name, team, role) in USERS {
        let user = json!({ "name": name, "email": format!("{name}@example.com"), "team": team, "role": role });
        client.change(admin_key, "POST /users", user).await?;
    }
    let mut secrets = Secrets::new();
    for workload in &WORKLOADS {
        secrets.insert(workload.key.to_owned(), create_key(client, admin_key, key_settings(workload, scale)).await?);
        if workload.application == Application::Search {
            let cache = json!({ "ttl_s": 3_600, "price_percent": 0 });
            client.change(admin_key, &format!("PUT /caches/key:{}", workload.key), cache).await?;
        }
    }
    for guardrail in &GUARDRAILS {
        let call = format!("PUT /firewall/rules/{}", guardrail.rule);
        client.change(admin_key, &call, json!({ "mode": guardrail.mode.as_str(), "unreadable": "pass" })).await?;
    }
    let database = app.identity.database();
    backdate::shift(database, started_us, (volume.days + 1) * DAY_US).await?;
    for (age_minutes, key, call, body) in LATER_CHANGES {
        let started_us = wall_us();
        client.change(&secrets[key], call, serde_json::from_str(body).expect("the body is valid JSON")).await?;
        backdate::shift(database, started_us, age_minutes * MINUTE_US).await?;
    }
    app.capture.policies.reload().await.map_err(DemoError::in_step("load the capture policies"))?;
    Ok(secrets)
}

/// Creates the extra API keys of `volume`, with their users and teams. Returns the keys of each workload.
pub(crate) async fn create_extra_keys(
    app: &App,
    client: &Client,
    admin_key: &str,
    volume: Volume,
) -> Result<Vec<Vec<Arc<Caller>>>, DemoError> {
    let mut callers = vec![Vec::new(); WORKLOADS.len()];
    let mut workloads = (0..WORKLOADS.len()).filter(|index| WORKLOADS[*index].user.is_none()).cycle();
    for number in 0..volume.extra_keys {
        let extra_team = format!("team-{}", number / KEYS_PER_TEAM);
        let user = format!("user-{}", number / KEYS_PER_USER);
        if number % KEYS_PER_TEAM == 0 {
            client.change(admin_key, "POST /teams", json!({ "name": extra_team, "budget_usd": 5_000 })).await?;
        }
        // Every fifth user is in one large team.
        let team = if (number / KEYS_PER_USER).is_multiple_of(5) { "search" } else { &extra_team };
        if number % KEYS_PER_USER == 0 {
            client.change(admin_key, "POST /users", json!({ "name": user, "team": team })).await?;
        }
        let key = json!({ "name": format!("key-{number}"), "user": user, "rpm": 60, "budget_usd": 100 });
        let caller = app.identity.lookup(&create_key(client, admin_key, key).await?).await;
        let caller = caller.map_err(|error| DemoError::Step("look up a sample key", format!("{error:?}")))?;
        callers[workloads.next().unwrap_or_default()].push(caller);
    }
    Ok(callers)
}

async fn create_model(client: &Client, admin_key: &str, model: &Model) -> Result<(), DemoError> {
    let target = |(name, weight): &(&str, u64)| json!({ "name": name, "dialect": "loopback", "weight": weight });
    let settings = json!({
        "targets": model.targets.iter().map(target).collect::<Vec<_>>(),
        "fallback": model.fallback.iter().map(|fallback| fallback.name).collect::<Vec<_>>(),
        "max_rpm": model.rpm,
    });
    let definition = json!({ "new": true, "untested": true, "set": settings });
    client.change(admin_key, &format!("PUT /models/{}", model.name), definition).await?;
    let [input, cached, output] = model.prices.map(|price| price * 1_000);
    let price = json!({
        "input_nano_usd_per_1k": input,
        "cached_input_nano_usd_per_1k": cached,
        "output_nano_usd_per_1k": output,
    });
    client.change(admin_key, &format!("PUT /prices/{}", model.name), price).await
}

/// Returns the settings of a workload's API key. Its quotas and budgets are multiplied by `scale`.
fn key_settings(workload: &Workload, scale: u64) -> Value {
    let mut key: Value = serde_json::from_str(&format!("{{{}}}", workload.limits)).expect("the limits are valid JSON");
    for quota in ["budget_usd", "budget_day_usd", "tokens_per_day"] {
        if let Some(limit) = key[quota].as_u64() {
            key[quota] = (limit * scale).into();
        }
    }
    key["name"] = workload.key.into();
    match USERS.iter().find(|(name, ..)| Some(*name) == workload.user) {
        Some((name, _, role)) => {
            let scopes = ["chat", "embeddings", "models", "own", "admin"];
            key["scopes"] = json!(scopes[..if *role == "gateway_user" { 4 } else { 5 }]);
            key["user"] = (*name).into();
        }
        None => key["team"] = workload.team.into(),
    }
    key
}

async fn create_key(client: &Client, admin_key: &str, settings: Value) -> Result<String, DemoError> {
    let created: KeyWithSecret = client.admin(admin_key, "POST /keys", Some(settings)).await?;
    Ok(created.key.unwrap_or_default())
}
