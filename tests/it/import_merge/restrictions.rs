//! Tests that no caller gains access from a LiteLLM restriction that the gateway cannot enforce.

use super::{CHAT, KEYS, OTHER, TEAMS, admin, assert_verdicts, cli, import, import_command, insert_key, status};
use crate::command::output_text;
use crate::migrations::proxy_database;
use crate::rig::{app, wait_until};
use reqwest::Method;
use serde_json::json;
use support::PostgresServer;

const TABLES: &str = r#"
CREATE TABLE "LiteLLM_TagTable" AS SELECT * FROM (VALUES ('paid', 'tier-small'), ('free', NULL)) AS t (tag_name, budget_id);
CREATE TABLE "LiteLLM_EndUserTable" AS SELECT * FROM (VALUES ('banned', true), ('ann', false)) AS t (user_id, blocked);
CREATE TABLE "LiteLLM_DailyEndUserSpend" AS SELECT end_user_id, encode(sha256(secret::bytea), 'hex') AS api_key
    FROM (VALUES ('banned', 'sk-portal'), ('ann', 'sk-harmless')) AS t (end_user_id, secret);
CREATE TABLE "LiteLLM_ObjectPermissionTable" AS SELECT *
    FROM (VALUES ('one', '{vs_1}'::text[]), ('any', '{}')) AS t (object_permission_id, vector_stores);
ALTER TABLE "LiteLLM_BudgetTable" ADD allowed_models text[], ADD model_max_budget jsonb;
INSERT INTO "LiteLLM_BudgetTable" (budget_id, allowed_models, model_max_budget)
    VALUES ('chat-only', '{chat}', NULL), ('by-model', NULL, '{"chat": {"max_budget": 1}}');
INSERT INTO "LiteLLM_UserTable" (user_id, teams, max_budget, metadata) VALUES ('narrow', '{all}', 5, '{}'),
    ('two-budgets', '{all}', 5, '{}'), ('left', '{}', NULL, '{"scim_active": false}');
INSERT INTO "LiteLLM_TeamMembership" VALUES ('narrow', 'all', 0, 'chat-only'), ('two-budgets', 'all', 0, 'tier-small');
"#;

#[tokio::test]
async fn a_restriction_of_a_key_user_or_team_is_applied_or_suspends_it() {
    let server = PostgresServer::start().unwrap();
    let url = proxy_database(&server);
    let app = app().start().await.unwrap();
    let harmless = r#"'any', '{"tags": ["free"], "max_budget_alert_emails": [1], "require_trace_id": false}'"#;
    // Each key has its columns, their values, and the status of a request for the model `other`.
    let keys = [
        ("harmless", "object_permission_id, metadata", harmless, 200),
        ("local", "allowed_ips", "'{127.0.0.0/8}'", 200),
        ("personal", "user_id", "'two-budgets'", 200),
        ("remote", "allowed_ips", "'{192.0.2.0/24}'", 403),
        ("narrow", "user_id, team_id", "'narrow', 'all'", 403),
        ("per-model", "metadata", r#"'{"model_rpm_limit": {"chat": 1}}'"#, 401),
        ("future", "metadata", r#"'{"denied_hours": [1]}'"#, 401),
        ("budgeted", "budget_id", "'by-model'", 401),
        ("project", "project_id", "'p-1'", 401),
        ("tagged", "metadata", r#"'{"tags": ["free", "paid"]}'"#, 401),
        ("portal", "spend", "0", 401),
        ("stores", "object_permission_id", "'one'", 401),
        ("guarded", "team_id", "'guarded'", 401),
        ("member", "user_id, team_id", "'two-budgets', 'all'", 401),
        ("left", "user_id", "'left'", 401),
    ];
    let inserts = keys.map(|(name, columns, values, _)| insert_key(name, columns, values)).concat();
    let rows = format!(
        "{TABLES} ALTER TABLE {KEYS} ADD allowed_ips text[], ADD project_id text, ADD object_permission_id text; \
         INSERT INTO {TEAMS} (team_id, metadata) VALUES ('all', '{{}}'), ('guarded', '{{\"guardrails\": [1]}}'); {inserts}"
    );
    server.sql("litellm", &rows).unwrap();
    let yaml = format!("{CHAT}{OTHER}");
    let result = import(&app, &yaml, &["--database", &url]).await;
    assert_verdicts(
        &result,
        &[
            "by_hand key per-model: metadata.model_rpm_limit",
            "by_hand key budgeted: model_max_budget",
            "by_hand key portal: end users",
            "by_hand key member: budget as a member",
            "by_hand team guarded: metadata.guardrails",
        ],
    );
    for (name, .., expected) in keys {
        assert_eq!(status(&app, &format!("sk-{name}"), "other").await, expected, "{name}");
    }
    assert_eq!(status(&app, "sk-narrow", "chat").await, 200);

    // The next import keeps an admin's decision, and lifts a suspension whose cause is gone.
    cli(&app, "key resume per-model").await;
    server.sql("litellm", &format!("UPDATE {KEYS} SET project_id = NULL")).unwrap();
    import(&app, &yaml, &["--database", &url]).await;
    for (key, expected) in [("sk-project", 200), ("sk-per-model", 200), ("sk-future", 401)] {
        wait_until(async || status(&app, key, "other").await == expected).await;
    }
}

#[tokio::test]
async fn a_restriction_of_the_proxy_is_applied_or_stops_the_import() {
    let server = PostgresServer::start().unwrap();
    let url = proxy_database(&server);
    let app = app().start().await.unwrap();
    let stored = r#"
CREATE TABLE "LiteLLM_Config" AS SELECT 'general_settings' AS param_name, '{"enforce_user_param": true}'::jsonb AS param_value;
CREATE TABLE "LiteLLM_GuardrailsTable" AS SELECT '{"default_on": true}'::jsonb AS litellm_params"#;
    server.sql("litellm", stored).unwrap();
    let yaml = format!("{CHAT}litellm_settings: {{ max_budget: 500, budget_duration: 30d }}");
    let rejected = import_command(&app, &yaml, &["--database", &url]).output().await.unwrap();
    let text = output_text(&rejected);
    assert!(
        rejected.status.code() == Some(1) && text.contains("enforce_user_param, guardrails, max_budget."),
        "{text}"
    );
    assert_eq!(admin(&app, Method::GET, "/config", None).await["models"], json!({}));
    assert_eq!(status(&app, "sk-1234", "chat").await, 401);

    let general = "enforce_user_param: false, allowed_ips: [127.0.0.1], max_parallel_requests: 9";
    let yaml = format!("{}\nguardrails: false\ngeneral_settings: {{ {general} }}", yaml.replace("500", "false"));
    import(&app, &yaml, &["--database", &url]).await;
    assert_eq!(status(&app, "sk-1234", "chat").await, 200);
    let key = cli(&app, "key show rotated").await;
    assert!(key["concurrency"] == 9 && key["allowed_ips"].to_string().contains("127.0.0.1"), "{key}");
    assert_eq!(cli(&app, "key show chosen").await["concurrency"], 4, "the key's own budget takes precedence");
}
