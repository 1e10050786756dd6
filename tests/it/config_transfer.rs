//! Imported and exported configuration sends prompts only where the source did.

use crate::command::{cli_json, command, gateway, output_text};
use crate::rig::{TEST_TIMEOUT, app};
use serde_json::{Value, json};
use std::process::Output;
use support::TestApp;

/// Plans an import with only the given variables. A dry run calls no provider.
async fn plan(app: &TestApp, yaml: &str, variables: &[(&str, &str)]) -> Output {
    let file = app.gateway.data_dir().with_extension("yaml");
    std::fs::write(&file, yaml).unwrap();
    let mut import = command(&["import", "litellm", file.to_str().unwrap(), "--dry-run", "--output", "json"]);
    import.env_clear().envs(variables.iter().copied());
    import
        .env("TOKLIGENCE_ENDPOINT", app.gateway.base_url())
        .env("TOKLIGENCE_ADMIN_KEY", app.gateway.admin_key().unwrap());
    tokio::time::timeout(TEST_TIMEOUT, import.output()).await.unwrap().unwrap()
}

/// Returns the planned settings of the model `m`, or else the reason that it is not imported.
async fn planned(app: &TestApp, params: &str, rest: &str, variables: &[(&str, &str)]) -> Result<Value, String> {
    let yaml = format!("{rest}\nmodel_list:\n  - model_name: m\n    litellm_params: {{ {params} }}\n");
    let output = plan(app, &yaml, variables).await;
    assert!(output.status.success(), "{yaml}: {}", output_text(&output));
    let plan: Value = serde_json::from_slice(&output.stdout).unwrap();
    let change = plan["models"]["changes"].get(0).map(|change| change["after"].clone());
    change.ok_or_else(|| plan["verdicts"].to_string())
}

#[tokio::test]
async fn the_litellm_importer_uses_the_source_url_or_skips_the_model() {
    const CUSTOM_URL: &str = "http://own.test/v1";
    let app = app().start().await.unwrap();
    let anchors = "a: &a { api_base: 'http://own.test/v1', rpm: 1 }\nb: &b { <<: *a, tpm: 6000 }\nc: &c { api_base: 'http://c.test' }";
    let merged = planned(&app, "rpm: 60, <<: [*b, *c], model: openai/llama", anchors, &[]).await.unwrap();
    assert_eq!(
        json!([merged["base_url"], merged["max_rpm"], merged["max_tokens_per_min"]]),
        json!([CUSTOM_URL, 60, 6000])
    );
    let invalid = plan(&app, "model_list: [{ <<: 1 }]", &[]).await;
    assert!(!invalid.status.success() && output_text(&invalid).contains("`<<`"), "{}", output_text(&invalid));

    let other = "http://other.test/v1";
    let credential = "credential_list: [{ credential_name: c, credential_values: { api_base: 'http://own.test/v1' } }]";
    for (params, rest, variables, expected) in [
        ("model: gpt-4.1", "", &[][..], "https://api.openai.com/v1"),
        ("model: groq/llama", "", &[("OPENAI_API_BASE", other)], "https://api.groq.com/openai/v1"),
        ("model: openai/llama", "", &[("OPENAI_API_BASE", CUSTOM_URL)], CUSTOM_URL),
        ("model: gpt-4.1", "", &[("OPENAI_API_BASE", other), ("OPENAI_BASE_URL", CUSTOM_URL)], CUSTOM_URL),
        ("model: openai/llama, api_base: 'http://own.test/v1'", "", &[("OPENAI_API_BASE", other)], CUSTOM_URL),
        (
            "model: groq/llama",
            "environment_variables: { GROQ_API_BASE: 'http://own.test/v1' }",
            &[("GROQ_API_BASE", other)],
            CUSTOM_URL,
        ),
        ("model: openai/llama", "litellm_settings: { api_base: 'http://own.test/v1' }", &[], CUSTOM_URL),
        (
            "model: openai/llama",
            "router_settings: { default_litellm_params: { api_base: 'http://own.test/v1' } }",
            &[],
            CUSTOM_URL,
        ),
        ("model: openai/llama, litellm_credential_name: c", credential, &[], CUSTOM_URL),
        (
            "model: openai/gpt-oss, custom_llm_provider: hosted_vllm",
            "",
            &[("HOSTED_VLLM_API_BASE", CUSTOM_URL)],
            CUSTOM_URL,
        ),
        ("model: openai/gpt-4.1, use_litellm_proxy: true", "", &[("LITELLM_PROXY_API_BASE", CUSTOM_URL)], CUSTOM_URL),
        ("model: ollama/llama", "", &[("OLLAMA_API_BASE", "http://own.test")], CUSTOM_URL),
        (
            "model: anthropic/claude",
            "",
            &[("ANTHROPIC_BASE_URL", "http://own.test/relay/")],
            "http://own.test/relay/v1",
        ),
        ("model: claude-x, api_base: 'http://own.test/v1/messages'", "", &[], CUSTOM_URL),
    ] {
        assert_eq!(planned(&app, params, rest, variables).await.unwrap()["base_url"], expected, "{params} {rest}");
    }
    for (params, rest, reason) in [
        ("model: openai/llama, api_base: os.environ/ABSENT", "", "ABSENT is not set"),
        ("model: gpt-4.1, api_base: ['http://own.test']", "", "is not a string"),
        ("model: gpt-4.1, api_base: own.test", "", "is not an HTTP or HTTPS URL"),
        ("model: openai/llama", "environment_variables: { OPENAI_API_BASE: os.environ/ABSENT }", "Set ABSENT"),
        ("model: openai/llama, litellm_credential_name: stored", "", r#"\"stored\" cannot be read"#),
        ("model: openai/gpt-oss, custom_llm_provider: hosted_vllm", "", "HOSTED_VLLM_API_BASE"),
        ("model: llama-3", "", r#"provider of \"llama-3\" is unknown"#),
        ("model: gemini-2.5-pro", "", "--auth google"),
    ] {
        let verdicts = planned(&app, params, rest, &[]).await.unwrap_err();
        assert!(verdicts.contains(reason), "{params}: {verdicts}");
    }
}

#[tokio::test]
async fn a_presets_key_variable_is_imported_only_for_the_providers_own_host() {
    let app = app().start().await.unwrap();
    for (params, has_key) in [
        ("model: groq/llama", true),
        ("model: groq/llama, api_base: 'http://own.test/v1'", false),
        ("model: groq/llama, api_base: 'http://own.test/v1', api_key: os.environ/GROQ_API_KEY", true),
        ("model: moonshot/kimi", true),
    ] {
        let yaml = format!("model_list: [{{ model_name: m, litellm_params: {{ {params} }} }}]");
        let report = output_text(&plan(&app, &yaml, &[("GROQ_API_KEY", "k1"), ("MOONSHOT_API_KEY", "k2")]).await);
        let outcome = ["Stored encrypted", "GROQ_API_KEY is not imported"].map(|text| report.contains(text));
        assert_eq!(outcome, [has_key, !has_key], "{params}: {report}");
    }
}

#[tokio::test]
async fn team_access_settings_pass_through_export_diff_and_apply() {
    const SETTINGS: [&str; 6] = ["regions", "member_models", "member_priority", "member_profile", "member_keys", "tag"];
    let app = app().pool("m", |pool| pool.set("region", "us")).start().await.unwrap();
    let node = &app.gateway;
    let path = node.data_dir().with_extension("export");
    let file = path.to_str().unwrap();
    let export = async || output_text(&gateway(node, &["config", "export"]).await);
    // Applies a file, and returns the exit code of the preceding diff and the team's settings.
    let apply = async |text: &str| {
        std::fs::write(&path, text).unwrap();
        let differs = gateway(node, &["config", "diff", file]).await.status.code().unwrap();
        cli_json(node, &["config", "apply", file]).await;
        let team = cli_json(node, &["team", "show", "legal"]).await;
        (differs, json!(SETTINGS.map(|name| &team[name])))
    };
    cli_json(node, &["profile", "set", "small", "--rpm", "60"]).await;
    cli_json(node, &["team", "create", "legal", "--rps", "5"]).await;
    let unrestricted = export().await;
    let settings = json!({
        "regions": ["eu"], "member_models": ["m"], "member_priority": 0, "member_profile": "small", "member_keys": 3, "tag": "law",
    });
    assert_eq!(app.client.admin(reqwest::Method::PATCH, "/teams/legal", Some(&settings)).await.unwrap().0, 200);
    let restricted = export().await;
    assert!(restricted.contains("# Not included:") && restricted.contains("the secrets of API keys"), "{restricted}");

    let set = json!(SETTINGS.map(|name| &settings[name]));
    assert_eq!(apply(&restricted).await, (0, set.clone()));
    assert_eq!(apply(&unrestricted).await.0, 3);
    // The first line has the version, which every apply increases.
    assert_eq!(export().await.split_once('\n').unwrap().1, unrestricted.split_once('\n').unwrap().1);
    let member = app.client.with_key(&app.client.create_key(&json!({ "name": "k", "team": "legal" })).await.unwrap());
    let status = async || member.chat(&support::client::chat_body("m", "x", 5)).await.unwrap().status;
    assert_eq!(status().await, 200);
    assert_eq!(apply(&restricted).await, (3, set));
    crate::rig::wait_until(async || status().await == 403).await;
}
