//! Keys and spend that are imported from LiteLLM follow the roles, restrictions, exports and backups of the gateway.

use super::{export, restore_from_backup, start, wait_for_value};
use crate::access::company::{Company, assert_rejected};
use crate::command::{cli_json, output_text, run};
use crate::migrations::proxy_database;
use serde_json::{Value, json};
use std::process::Output;
use support::PostgresServer;
use support::client::chat_body;

const TEAM_KEY: &str = "sk-of-the-team-000001";
const TEAM: &str = "Maps%20%26%20Routes";

/// Runs the importer with the credential `admin_key`. `more` is appended to the configuration file.
async fn import(company: &Company, admin_key: &str, database: &str, more: &str) -> Output {
    let node = &company.app.gateway;
    let file = node.data_dir().with_extension("yaml");
    let url = company.app.upstream.base_url();
    let model = format!("{{ model_name: chat, litellm_params: {{ model: openai/a, api_base: '{url}' }} }}");
    std::fs::write(&file, format!("model_list: [{model}]\n{more}")).unwrap();
    let endpoint = node.base_url();
    let connection = ["--database", database, "--endpoint", &endpoint, "--admin-key", admin_key];
    run(&[&["import", "litellm", file.to_str().unwrap()][..], &connection].concat()).await
}

async fn import_as_root(company: &Company, database: &str) {
    let output = import(company, company.root.0.key(), database, "").await;
    assert!(output.status.success(), "{}", output_text(&output));
}

#[tokio::test]
async fn an_import_by_a_lesser_admin_or_of_oversized_input_imports_no_key() {
    let server = PostgresServer::start().unwrap();
    let database = proxy_database(&server);
    let company = start().await;
    let root = &company.root;
    let adam = company.sign_in("adam", &["platform"]).await;
    let before = root.get("~/config/settings").await;
    let denied = import(&company, adam.0.key(), &database, "").await;
    assert!(!denied.status.success() && output_text(&denied).contains("root_admin"), "{}", output_text(&denied));
    let keys = json!({ "from": "litellm", "keys": [{ "id": "k", "name": "k", "sha256": "0".repeat(64) }] });
    adam.expect_rejection("PUT ~/people", keys, 403, "Only a root_admin can import API keys").await;

    // Each level of aliases multiplies the number of values by ten.
    let levels = (1..8).map(|level| format!("a{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(10)));
    let expanding = format!("a0: &a0 x\n{}", levels.collect::<String>());
    let rejected = import(&company, root.0.key(), &database, &expanding).await;
    assert!(!rejected.status.success() && output_text(&rejected).contains("1,000,000"), "{}", output_text(&rejected));
    assert_eq!(root.get("~/config/settings").await, before);

    // An allowlist that is too long must not become an unrestricted key.
    let models = "UPDATE \"LiteLLM_VerificationToken\" SET models = ARRAY(SELECT 'm-' || generate_series(1, 101)) \
                  WHERE key_alias = 'chosen'";
    server.sql("litellm", models).unwrap();
    let rejected = import(&company, root.0.key(), &database, "").await;
    assert!(!rejected.status.success() && output_text(&rejected).contains("chosen"), "{}", output_text(&rejected));
    assert_eq!(root.with_secret("sk-1234").chat("chat", &[]).await, 401);
}

#[tokio::test]
async fn importing_again_after_an_apply_and_a_restore_keeps_local_restrictions_and_counts_spend_once() {
    let server = PostgresServer::start().unwrap();
    let database = proxy_database(&server);
    let mut company = start().await;
    import_as_root(&company, &database).await;
    let root = &company.root;
    let rule = json!({ "for": "team:Maps & Routes", "mode": "enforce", "unreadable": "pass" });
    root.send_ok("PUT ~/firewall/rules/card", rule).await;
    root.send_ok(&format!("PATCH ~/teams/{TEAM}"), json!({ "regions": ["eu"] })).await;
    let file = export(&company).await;
    root.send_ok("PATCH ~/keys/maps-backend", json!({ "tpm": 5 })).await;
    cli_json(&company.app.gateway, &["config", "apply", "--prune", &file]).await;
    root.send_ok("DELETE ~/keys/chosen", Value::Null).await;
    let quotas = format!("~/quotas/team:{TEAM}");
    wait_for_value(root, &quotas, "/quotas/0/used", json!(25_000_000_000_u64)).await;

    restore_from_backup(&mut company).await;
    server
        .sql("litellm", "UPDATE \"LiteLLM_TeamTable\" SET spend = 30, max_budget = 200 WHERE team_id = 't-1'")
        .unwrap();
    import_as_root(&company, &database).await;
    let root = &company.root;
    wait_for_value(root, &quotas, "/quotas/0/limit", json!(200_000_000_000_u64)).await;
    wait_for_value(root, &quotas, "/quotas/0/used", json!(30_000_000_000_u64)).await;
    assert_eq!(root.with_secret("sk-1234").chat("chat", &[]).await, 401, "the revoked key is not created again");
    let key = root.with_secret(TEAM_KEY);
    let chat = async |text: &str| key.0.chat(&chat_body("chat", text, 5)).await.unwrap();
    assert_rejected(&chat("x").await, 403, "region_not_allowed");
    root.send_ok(&format!("PATCH ~/teams/{TEAM}"), json!({ "regions": [] })).await;
    assert_rejected(&chat("4111 1111 1111 1111").await, 400, "firewall_blocked");
    assert_eq!(chat("x").await.status, 200);
}
