//! Tests that the LiteLLM importer accounts for every input and keeps local changes.

mod plans;
mod restrictions;

use crate::command::{cli_json, command, gateway, output_text};
use crate::migrations::proxy_database;
use crate::rig::{TEST_TIMEOUT, app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::process::Stdio;
use support::{PostgresServer, TestApp};
use tokio::io::AsyncBufReadExt;

const CHAT: &str = "model_list:\n- { model_name: chat, litellm_params: { model: openai/a, api_base: UPSTREAM } }\n";
const OTHER: &str = "- { model_name: other, litellm_params: { model: openai/b, api_base: UPSTREAM } }\n";
const KEYS: &str = "\"LiteLLM_VerificationToken\"";
const TEAMS: &str = "\"LiteLLM_TeamTable\"";
const USD: u64 = 1_000_000_000;

/// Builds the import command. `UPSTREAM` in `yaml` stands for the URL of the scripted upstream.
fn import_command(app: &TestApp, yaml: &str, more: &[&str]) -> tokio::process::Command {
    let file = app.gateway.data_dir().with_extension("yaml");
    std::fs::write(&file, yaml.replace("UPSTREAM", &format!("'{}'", app.upstream.base_url()))).unwrap();
    let mut import = command(&[&["import", "litellm", file.to_str().unwrap()], more].concat());
    import.env_clear().env("RPM", "240").env("TOKLIGENCE_ENDPOINT", app.gateway.base_url());
    import.env("TOKLIGENCE_ADMIN_KEY", app.gateway.admin_key().unwrap());
    import
}

async fn import(app: &TestApp, yaml: &str, more: &[&str]) -> Value {
    let output = import_command(app, yaml, more).args(["--output", "json"]).output();
    let output = tokio::time::timeout(TEST_TIMEOUT * 3, output).await.unwrap().unwrap();
    assert!(output.status.success(), "{}", output_text(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Asserts that the report has each `STATUS SUBJECT: FIELD`.
#[track_caller]
fn assert_verdicts(result: &Value, expected: &[&str]) {
    let line = |one: &Value| {
        let [status, subject, field] = ["fate", "of", "field"].map(|name| one[name].as_str().unwrap());
        format!("{status} {subject}: {field}")
    };
    let all: Vec<String> = result["verdicts"].as_array().unwrap().iter().map(line).collect();
    let missing: Vec<_> = expected.iter().filter(|line| !all.iter().any(|one| one == **line)).collect();
    assert!(missing.is_empty(), "{missing:?} not in {all:#?}");
}

async fn admin(app: &TestApp, method: Method, path: &str, body: Option<&Value>) -> Value {
    let (status, response) = app.client.admin(method, path, body).await.unwrap();
    assert!(status < 300, "{path}: {response}");
    response
}

async fn cli(app: &TestApp, line: &str) -> Value {
    cli_json(&app.gateway, &line.split(' ').collect::<Vec<_>>()).await
}

async fn used(app: &TestApp, scope: &str) -> u64 {
    admin(app, Method::GET, &format!("/quotas/{scope}"), None).await["quotas"][0]["used"].as_u64().unwrap()
}

async fn status(app: &TestApp, key: &str, model: &str) -> u16 {
    app.client.with_key(key).chat(&sized_body(model, "x", 60)).await.unwrap().status
}

/// Returns the SQL that adds a key named `name`, whose secret is `sk-NAME`.
fn insert_key(name: &str, columns: &str, values: &str) -> String {
    let hash = format!("encode(sha256('sk-{name}'), 'hex')");
    format!("INSERT INTO {KEYS} (token, key_alias, {columns}) VALUES ({hash}, '{name}', {values});")
}

#[tokio::test]
async fn every_yaml_key_is_imported_or_reported() {
    let app = app().start().await.unwrap();
    let yaml = r#"
model_list:
- model_name: one
  tpm: 1_000_000
  litellm_params:
    { model: openai/a, api_base: UPSTREAM, rpm: os.environ/RPM, max_parallel_requests: "7", timeout: os.environ/ABSENT,
      max_tokens: many, input_cost_per_token: 1e-6, input_cost_per_pixel: 0.1, invented: false }
  model_info: { max_input_tokens: 8000 }
- { model_name: two, litellm_params: { model: openai/a, api_base: UPSTREAM, weight: 0.75, timeout: 0 } }
- { model_name: two, litellm_params: { model: openai/b, api_base: UPSTREAM, weight: 0.25 } }
- { model_name: closed, litellm_params: { model: openai/a, api_base: UPSTREAM, rpm: 0 } }
- { model_name: guarded, litellm_params: { model: openai/a, api_base: UPSTREAM, guardrails: [pii] } }
- { model_name: unreadable, litellm_params: { model: openai/a, api_base: UPSTREAM, tpm: os.environ/ABSENT } }
litellm_settings: { num_retries: 3, cache: yes, timezone: Mars/Olympus }
router_settings: { fallbacks: [{ "*": [two, absent] }], default_litellm_params: { invented: 1 } }
general_settings: { master_key: sk-secret-master, database_url: "" }
environment_variables: { UNUSED: sk-secret-variable }
invented_section: { a: 1 }
"#;
    let result = import(&app, yaml, &[]).await;
    assert_verdicts(
        &result,
        &[
            "by_hand model one: timeout",
            "by_hand model one: max_tokens",
            "by_hand model one: output_cost_per_token",
            "by_hand model one: input_cost_per_pixel",
            "left_out model one: invented",
            "left_out model one: max_input_tokens",
            "by_hand model two: timeout",
            "by_hand model closed: rpm",
            "by_hand model guarded: guardrails",
            "by_hand model unreadable: tpm",
            "near model two: price",
            "left_out the proxy: num_retries",
            "left_out the proxy: cache",
            "by_hand the proxy: timezone",
            "by_hand the proxy: fallbacks",
            "left_out the proxy: default_litellm_params.invented",
            "left_out the proxy: master_key",
            "by_hand the proxy: database_url",
            "left_out environment_variables: UNUSED",
            "left_out the proxy: invented_section",
        ],
    );
    assert!(!result.to_string().contains("sk-secret"), "{result}");
    assert_eq!(result["models"]["changes"].as_array().unwrap().len(), 2, "a model never loses a restriction");
    let [one, two] = [0, 1].map(|at| &result["models"]["changes"][at]["after"]);
    let limits = ["max_rpm", "max_tokens_per_min", "max_concurrent", "fallback"].map(|name| &one[name]);
    assert_eq!(json!(limits), json!([240, 1_000_000, 7, ["two"]]));
    assert_eq!(json!([two["targets"][0]["weight"], two["targets"][1]["weight"]]), json!([1_000, 333]));
    let prices = admin(&app, Method::GET, "/prices", None).await;
    assert_eq!(prices["prices"][0]["input_nano_usd_per_1k"], 1_000_000, "{prices}");
}

#[tokio::test]
async fn importing_again_merges_models_aliases_and_prices() {
    let mut app = app().start().await.unwrap();
    let yaml = |number: u32, more: &str| {
        let model = |name: &str| {
            format!(
                "- {{ model_name: {name}, litellm_params: {{ model: openai/a, api_base: UPSTREAM, \
                 api_key: sk-v{number}, rpm: {number}000, tpm: {number}00000, \
                 input_cost_per_token: {number}e-6, output_cost_per_token: 0{more} }} }}\n"
            )
        };
        let models = ["edited", "deleted", "untouched"].map(model).concat();
        format!(
            "model_list:\n{models}router_settings: {{ fallbacks: [{{ untouched: [deleted] }}], \
             model_group_alias: {{ moved: edited, gone: deleted }} }}"
        )
    };
    import(&app, &yaml(1, ", max_parallel_requests: 5"), &[]).await;
    let mut config = admin(&app, Method::GET, "/config", None).await;
    let local_url = format!("{}/local", app.upstream.base_url());
    config["models"]["edited"]["base_url"] = json!(local_url);
    config["models"]["edited"]["max_rpm"] = json!(77);
    config["models"]["untouched"].as_object_mut().unwrap().remove("fallback");
    config["models"].as_object_mut().unwrap().remove("deleted");
    config["aliases"] = json!({ "moved": "untouched" });
    admin(&app, Method::PUT, "/config", Some(&config)).await;
    cli(&app, "model update edited --input-price 7 --output-price 7").await;
    let unchanged = import(&app, &yaml(1, ", max_parallel_requests: 5"), &[]).await;
    assert_eq!(unchanged["models"]["changes"], json!([]));

    app.restart().await.unwrap();
    for _ in 0..2 {
        let result = import(&app, &yaml(2, ""), &[]).await;
        let conflicts = ["by_hand model edited: max_rpm", "by_hand price of edited: all settings"];
        assert_verdicts(&result, &[conflicts[0], conflicts[1], "left_out model deleted: model_name"]);
    }
    let config = admin(&app, Method::GET, "/config?omitted_keys=true", None).await;
    let settings = |model: &str| {
        json!(["max_rpm", "max_tokens_per_min", "max_concurrent"].map(|name| config["models"][model][name].as_u64()))
    };
    assert_eq!(settings("edited"), json!([77, 200_000, null]));
    assert_eq!(settings("untouched"), json!([2_000, 200_000, null]));
    assert_eq!(config["models"]["edited"]["base_url"], local_url);
    assert_eq!((&config["models"]["deleted"], &config["aliases"]), (&Value::Null, &json!({ "moved": "untouched" })));
    assert_eq!(config["omitted_keys"], json!(["untouched"]), "LiteLLM's key never goes to a URL that was set here");
    let prices = admin(&app, Method::GET, "/prices", None).await;
    let latest = |model: &str| {
        let own = prices["prices"].as_array().unwrap().iter().filter(|price| price["model"] == model);
        own.max_by_key(|price| price["from"].as_str()).unwrap()["input_nano_usd_per_1k"].clone()
    };
    assert_eq!([latest("edited"), latest("untouched")], [7_000_000, 2_000_000]);
    let baseline = admin(&app, Method::GET, "/import-baselines/litellm", None).await.to_string();
    assert!(baseline.contains("untouched") && !baseline.contains("sk-v"), "{baseline}");
}

#[tokio::test]
async fn database_rows_keep_their_access_limits_and_spend() {
    let server = PostgresServer::start().unwrap();
    let url = proxy_database(&server);
    let app = app().set("quotas.time_zone", "Pacific/Auckland").start().await.unwrap();
    let budget = "max_budget, spend, budget_duration, budget_reset_at";
    let rows = [
        format!(
            "ALTER TABLE {KEYS} ADD invented text; \
             INSERT INTO {TEAMS} (team_id, models) VALUES ('all', '{{all-proxy-models}}');"
        ),
        "CREATE TABLE \"LiteLLM_ProjectTable\" AS SELECT 'p-1' AS project_id;".to_owned(),
        "INSERT INTO \"LiteLLM_UserTable\" (user_id, teams) VALUES ('member', '{all}');".to_owned(),
        "INSERT INTO \"LiteLLM_TeamMembership\" VALUES ('member', 'all', 19, 'tier-small');".to_owned(),
        "INSERT INTO \"LiteLLM_DailyUserSpend\" (date, api_requests) VALUES ('2026-11-05', -1);".to_owned(),
        insert_key("open", "team_id, models, invented, metadata", "'all', '{all-team-models}', 'x', '{\"owner\": 1}'"),
        insert_key("wider", "team_id, models", "'t-1', '{chat,other}'"),
        insert_key("zero", "rpm_limit", "0"),
        insert_key("ended", budget, "5, 5, '1d', '2026-01-01'"),
        insert_key("hours", budget, "5, 2, '6h', '2036-01-01'"),
        insert_key("shared", "budget_id, spend", "'tier-small', 6"),
    ];
    server.sql("litellm", &rows.concat()).unwrap();
    let result =
        import(&app, &format!("{CHAT}{OTHER}litellm_settings: {{ timezone: Asia/Tokyo }}"), &["--database", &url])
            .await;
    assert_verdicts(
        &result,
        &[
            "left_out key open: invented",
            "left_out key open: metadata.owner",
            "by_hand the proxy: LiteLLM_ProjectTable",
            "near the proxy: timezone",
            "near key zero: rpm_limit",
            "near key hours: budget_duration",
            "by_hand usage on 2026-11-05: api_requests",
        ],
    );
    wait_until(async || used(&app, "key:shared").await == 6 * USD).await;
    for (scope, usd) in [("user:member", 19), ("key:ended", 0), ("key:hours", 2)] {
        wait_until(async || used(&app, scope).await == usd * USD).await;
    }
    let hours = cli(&app, "key show hours").await;
    assert_eq!(json!([hours["budget_day_nano_usd"], hours["time_zone"]]), json!([20 * USD, "Asia/Tokyo"]));
    for (key, model, expected) in
        [("sk-open", "other", 200), ("sk-wider", "chat", 200), ("sk-wider", "other", 403), ("sk-zero", "chat", 401)]
    {
        assert_eq!(status(&app, key, model).await, expected, "{key} {model}");
    }

    // An import without the database leaves the keys and the imported usage alone.
    import(&app, CHAT, &[]).await;
    assert_eq!(status(&app, "sk-open", "chat").await, 200);
    let export = ["usage", "export", "--format", "focus", "--since", "2026-11-03", "--until", "2026-11-04"];
    let focus = output_text(&gateway(&app.gateway, &export).await);
    let charge = focus.lines().find(|line| line.contains("7 calls to chat")).unwrap_or_else(|| panic!("{focus}"));
    let period: Vec<&str> = charge.split(',').skip(10).take(2).map(|time| &time[..13]).collect();
    assert_eq!(period, ["2026-11-03T11", "2026-11-02T11"], "November 3 at UTC+13");
}

#[tokio::test]
async fn importing_again_merges_teams_users_and_keys_by_origin() {
    let server = PostgresServer::start().unwrap();
    let url = proxy_database(&server);
    let app = app().start().await.unwrap();
    let database = ["--database", url.as_str()];
    import(&app, CHAT, &database).await;
    cli_json(&app.gateway, &["team", "update", "Maps & Routes", "--name", "atlas"]).await;
    for line in [
        "key update maps-backend --name backend --budget-usd-per-day 7",
        "user forget ida@example.com --yes",
        "key revoke spent --yes",
        "profile set tier-small --tpm 7000",
    ] {
        cli(&app, line).await;
    }
    let changes = format!(
        "UPDATE {TEAMS} SET spend = 60, max_budget = 200, rpm_limit = NULL WHERE team_id = 't-1'; \
         UPDATE {KEYS} SET max_budget = 9 WHERE key_alias = 'maps/backend'; \
         UPDATE {KEYS} SET blocked = false WHERE key_alias = 'blocked'; \
         UPDATE {KEYS} SET token = encode(sha256('sk-regenerated'), 'hex') WHERE key_alias = 'chosen'; \
         UPDATE \"LiteLLM_BudgetTable\" SET max_budget = 30"
    );
    server.sql("litellm", &changes).unwrap();
    let result = import(&app, CHAT, &database).await;
    assert_verdicts(&result, &["by_hand key backend: budget_day_nano_usd"]);
    let team = cli(&app, "team show atlas").await;
    assert_eq!(json!([team["budget_nano_usd"], team["rpm"]]), json!([200 * USD, 0]));
    wait_until(async || used(&app, "team:atlas").await == 60 * USD).await;
    assert_eq!(cli(&app, "key show backend").await["budget_day_nano_usd"], 7 * USD);
    let profile = &cli(&app, "profile list").await["profiles"][0];
    assert_eq!(json!([profile["tpm"], profile["budget_nano_usd"]]), json!([7_000, 30 * USD]));
    assert!(!cli(&app, "user list").await.to_string().to_lowercase().contains("ida"));
    for (key, expected) in [
        ("sk-of-ida-00000000002", 401),
        ("sk-spent-000000000003", 401),
        ("sk-1234", 401),
        ("sk-regenerated", 200),
        ("sk-blocked-0000000004", 200),
    ] {
        wait_until(async || status(&app, key, "chat").await == expected).await;
    }
    let again = import(&app, CHAT, &database).await;
    assert_eq!(
        json!([again["people"]["made"], again["people"]["changed"], again["spent"]["counted"]]),
        json!([0, 0, 0])
    );
}

#[tokio::test]
async fn one_bad_row_does_not_stop_following_the_spend() {
    let server = PostgresServer::start().unwrap();
    let url = proxy_database(&server);
    let app = app().start().await.unwrap();
    server.sql("litellm", &format!("DELETE FROM {KEYS}")).unwrap();
    let first = import(&app, CHAT, &["--database", &url]).await;
    assert_eq!(first["people"]["made"], 3, "teams and users are imported without keys");
    cli_json(&app.gateway, &["team", "update", "Maps & Routes", "--name", "atlas"]).await;

    // The new key's name is taken, so the sync is rejected.
    app.client.create_key(&json!({ "name": "taken" })).await.unwrap();
    server.sql("litellm", &insert_key("taken", "max_budget, spend", "5, 1")).unwrap();
    let more = format!("{CHAT}{OTHER}");
    let rejected = import_command(&app, &more, &["--database", &url]).output().await.unwrap();
    assert_eq!(admin(&app, Method::GET, "/config", None).await["models"]["other"], Value::Null);
    let text = output_text(&rejected);
    assert!(rejected.status.code() == Some(1) && text.contains("1 record failed validation"), "{text}");
    assert!(!text.contains("now work with this gateway"), "{text}");

    let mut follow = import_command(&app, CHAT, &["--database", &url, "--follow", "--interval", "100ms"]);
    let mut follow = follow.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = tokio::io::BufReader::new(follow.stderr.take().unwrap()).lines();
    let mut wait_for = async |text: &str| {
        while !tokio::time::timeout(TEST_TIMEOUT, lines.next_line()).await.unwrap().unwrap().unwrap().contains(text) {}
    };
    wait_for("Syncing spend").await;
    let changes = format!("{} UPDATE {TEAMS} SET spend = 60", insert_key("later", "max_budget, spend", "5, 1"));
    server.sql("litellm", &changes).unwrap();
    wait_for("The spend of key:later was not counted").await;
    wait_until(async || used(&app, "team:atlas").await == 60 * USD).await;
}

#[tokio::test]
async fn organizations_become_parent_teams() {
    let server = PostgresServer::start().unwrap();
    let url = proxy_database(&server);
    let app = app().start().await.unwrap();
    let database = ["--database", url.as_str()];
    // The first organization has the ID and the name of a team.
    let rows = format!(
        "CREATE TABLE \"LiteLLM_OrganizationTable\" (organization_id text, organization_alias text, budget_id text, \
           spend double precision, models text[]); \
         INSERT INTO \"LiteLLM_OrganizationTable\" VALUES ('t-2', 'Closed', 'large', 40, '{{}}'), \
           ('o-2', 'labs', NULL, 0, '{{chat}}'); \
         INSERT INTO \"LiteLLM_BudgetTable\" (budget_id, max_budget, rpm_limit, budget_duration, budget_reset_at) \
           VALUES ('large', 900, 1200, '30d', '2036-01-01'); \
         ALTER TABLE {TEAMS} ADD organization_id text; ALTER TABLE {KEYS} ADD organization_id text; \
         UPDATE {TEAMS} SET organization_id = 't-2'; {}",
        insert_key("direct", "organization_id", "'o-2'")
    );
    server.sql("litellm", &rows).unwrap();
    let result = import(&app, &format!("{CHAT}{OTHER}"), &database).await;
    assert_verdicts(&result, &["exact organization labs: models"]);
    assert_eq!([status(&app, "sk-direct", "chat").await, status(&app, "sk-direct", "other").await], [200, 403]);
    let team = async |name: &str| cli_json(&app.gateway, &["team", "show", name]).await;
    let organization = team("Closed (organization)").await;
    assert_eq!(json!([organization["budget_nano_usd"], organization["rpm"]]), json!([900 * USD, 1_200]));
    for name in ["Closed", "Maps & Routes"] {
        assert_eq!(team(name).await["parent_id"], organization["id"], "{name}");
    }
    let scope = format!("team:{}", organization["id"].as_str().unwrap());
    wait_until(async || used(&app, &scope).await == 40 * USD).await;
    assert_eq!(cli(&app, "key show direct").await["team"], "labs");

    // One team moves, one leaves its organization, and a new team takes the name of its organization.
    let changes = format!(
        "UPDATE {TEAMS} SET organization_id = CASE team_id WHEN 't-1' THEN 'o-2' END; \
         INSERT INTO {TEAMS} (team_id, team_alias, organization_id) VALUES ('t-3', 'labs', 'o-2'); {}",
        insert_key("below", "team_id", "'t-3'")
    );
    server.sql("litellm", &changes).unwrap();
    import(&app, CHAT, &database).await;
    for name in ["labs", "Maps & Routes"] {
        assert_eq!(team(name).await["parent"], "labs (organization)", "{name}");
    }
    assert_eq!(team("Closed").await["parent"], Value::Null);
    assert_eq!([status(&app, "sk-below", "chat").await, status(&app, "sk-below", "other").await], [200, 403]);
    let again = import(&app, CHAT, &database).await;
    assert_eq!(json!([again["people"]["made"], again["people"]["changed"]]), json!([0, 0]));
}
