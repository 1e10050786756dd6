//! Tests that no setting is silently ignored.

use crate::command::{gateway, output_text};
use crate::rig::{GATEWAYD, app, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Stdio;
use support::client::chat_body;
use support::{GatewayClient, TestApp, Upstream};
use tokio::process::{Child, Command};

/// Runs `gatewayd config check` on a file with `text`, asserts that the file is valid, and returns the warnings.
async fn check(text: &str, variables: &[(&str, &str)]) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("g.toml"), format!("identity.admin_key = \"k\"\n{text}")).unwrap();
    let mut command = Command::new(GATEWAYD);
    command.args(["config", "check", "--config", "g.toml"]).current_dir(&dir);
    let output = command.env_clear().envs(variables.iter().copied()).output().await.unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    let warnings = String::from_utf8(output.stderr).unwrap();
    warnings.lines().map(|line| line.trim_start_matches("gatewayd: warning: g.toml: ").to_owned()).collect()
}

/// Runs `gateway` with the words of `line`, asserts that it succeeds, and returns its standard error.
async fn cli_warnings(app: &TestApp, line: &str) -> String {
    let output = gateway(&app.gateway, &line.split(' ').collect::<Vec<_>>()).await;
    assert_eq!(output.status.code(), Some(0), "{line}: {}", output_text(&output));
    if line.ends_with("--output json") {
        serde_json::from_slice::<Value>(&output.stdout).unwrap();
    }
    String::from_utf8(output.stderr).unwrap()
}

/// Returns the `Authorization` header that the upstream receives with a request for `model`.
async fn sent_authorization(client: &GatewayClient, upstream: &Upstream, model: &str) -> Option<String> {
    upstream.clear();
    assert_eq!(client.chat(&chat_body(model, "hi", 5)).await.unwrap().status, 200, "{model}");
    upstream.calls()[0].header("authorization").map(str::to_owned)
}

#[tokio::test]
async fn config_check_names_each_model_setting_that_has_no_effect() {
    let file = "[provider.local.m]\napi = \"responses\"\napi_key = \"sk-hunter2\"\ndialect = \"anthropic\"\n\
        max_rpm = 5\nregion = \"eu\"\nupstream_model = \"real\"\n\
        [[provider.local.m.targets]]\nname = \"a\"\nbase_url = \"http://a.test/v1\"\n\
        [[provider.local.m.targets]]\nname = \"b\"\ndialect = \"loopback\"\nbase_url = \"http://b.test/v1\"\n";
    let not_inherited = |(line, key): (u32, &str)| {
        format!(
            "line {line}: provider.local.m.{key}: is ignored because the model has `targets`, which do not inherit \
             it; set it on each target that needs it"
        )
    };
    let keys = [(3, "api"), (4, "api_key"), (5, "dialect"), (7, "region"), (8, "upstream_model")];
    let mut expected = keys.map(not_inherited).to_vec();
    expected.push(
        "line 15: provider.local.m.targets[2].base_url: is ignored because `dialect` is \"loopback\"; remove it or \
         change `dialect`"
            .to_owned(),
    );
    let mut warnings = check(file, &[]).await;
    warnings.sort();
    expected.sort();
    assert_eq!(warnings, expected);
}

#[tokio::test]
async fn the_variables_of_the_cli_and_of_target_secrets_are_not_settings() {
    let reference = include_str!("../../docs/reference/cli.md").split("Environment variable: `").skip(1);
    let mut variables: Vec<_> = reference.map(|rest| (rest.split('`').next().unwrap(), "x")).collect();
    assert!(variables.contains(&("TOKLIGENCE_API_KEY", "x")), "{variables:?}");
    variables.extend([("TOKLIGENCE_CLUSTER_ADMIN_KEY", "x"), ("TOKLIGENCE_EAST_KEY", "x")]);
    let file = "[[provider.local.m.targets]]\nname = \"east\"\nbase_url = \"http://a.test/v1\"\n\
        api_key = \"env:TOKLIGENCE_EAST_KEY\"\n";
    assert_eq!(check(file, &variables).await, [""; 0]);
}

#[tokio::test]
async fn a_variable_reference_in_another_syntax_never_reaches_the_provider() {
    let references = ["%MY_KEY%", "${MY_KEY:-sk-default}", "$(MY_KEY)", "env.MY_KEY", "{{ MY_KEY }}", "secret:mine"];
    let mut builder = app().env("MY_KEY", "sk-real").pool("good", |pool| pool.set("api_key", "env:MY_KEY"));
    for (at, reference) in references.into_iter().enumerate() {
        builder = builder.pool(&format!("m{at}"), move |pool| pool.set("api_key", reference));
    }
    let app = builder.start().await.unwrap();
    assert_eq!(sent_authorization(&app.client, &app.upstream, "good").await.as_deref(), Some("Bearer sk-real"));
    let warning = |at: usize| format!("provider.local.m{at}.api_key: is not sent to the provider");
    wait_until(async || (0..references.len()).all(|at| app.gateway.log().contains(&warning(at)))).await;
    assert!(app.gateway.log().contains("write `env:MY_KEY` instead") && !app.gateway.log().contains("sk-default"));
    for at in 0..references.len() {
        assert_eq!(sent_authorization(&app.client, &app.upstream, &format!("m{at}")).await, None);
    }

    let shown = cli_warnings(&app, "model show m0").await;
    assert!(shown.starts_with("Note: The API key of target \"m0\" is not sent to the provider"), "{shown}");

    app.upstream.clear();
    for key in ["%MY_KEY%", "$MY_KEY", "os.environ/MY_KEY", "env:MY_KEY"] {
        let model = json!({ "set": { "base_url": app.upstream.base_url(), "api_key": key } });
        for (path, body, field) in
            [("/models/new", model, "api_key"), ("/target-keys/good", json!({ "key": key }), "key")]
        {
            let (status, reply) = app.client.admin(Method::PUT, path, Some(&body)).await.unwrap();
            assert_eq!((status, &reply["error"]["field"]), (400, &json!(field)), "{path} {key}: {reply}");
        }
    }
    assert_eq!(app.upstream.calls().len(), 0);
}

/// Starts `gatewayd dev` in `dir` without a data directory option. Returns the process and its URL.
async fn start_dev(dir: &Path, arguments: &[&str]) -> (Child, String) {
    let ready = dir.join("data/dev/ready.json");
    let mut command = Command::new(GATEWAYD);
    command.args(["dev", "--no-browser", "--listen", "127.0.0.1:0"]).args(arguments).current_dir(dir).env_clear();
    let child = command.stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    let address = || {
        let ready: Value = serde_json::from_slice(&std::fs::read(&ready).ok()?).ok()?;
        Some(format!("http://{}", ready["address"].as_str()?))
    };
    wait_until(async || address().is_some()).await;
    let url = address().unwrap();
    std::fs::remove_file(&ready).unwrap();
    (child, url)
}

#[tokio::test]
async fn dev_mode_keeps_its_data_when_it_gets_a_file_whose_targets_inherit_no_key() {
    let dir = tempfile::tempdir().unwrap();
    let (mut first, _) = start_dev(dir.path(), &[]).await;
    let key = std::fs::read_to_string(dir.path().join("data/dev/key")).unwrap();
    first.kill().await.unwrap();
    let upstream = Upstream::start().await;
    let file = format!(
        "[provider.local.m]\nbase_url = \"http://other.test/v1\"\n\
         api_key = \"sk-other\"\ntargets = [{{ name = \"a\", base_url = \"{}\" }}]\n",
        upstream.base_url()
    );
    std::fs::write(dir.path().join("g.toml"), file).unwrap();
    let (_second, url) = start_dev(dir.path(), &["--config", "g.toml"]).await;
    assert_eq!(sent_authorization(&GatewayClient::new(&url, key.trim(), ""), &upstream, "m").await, None);
    assert!(!dir.path().join("data/n1").exists());
}

#[tokio::test]
async fn commands_warn_about_an_unknown_model_or_region_and_succeed() {
    let app = app().pool("gpt-4", |pool| pool.set("region", "europe")).pool("wild-*", |pool| pool);
    let app = app.set("aliases.best", "gpt-4").start().await.unwrap();
    cli_warnings(&app, "team create core --member-keys 2").await;
    cli_warnings(&app, "user create ann --team core").await;
    cli_warnings(&app, "key create app").await;
    let own = json!({ "name": "own", "user": "ann", "scopes": ["own", "models"] });
    let (_, own) = app.client.admin(Method::POST, "/keys", Some(&own)).await.unwrap();
    let personal = format!("me --api-key {} create-key laptop --models NAME", own["key"].as_str().unwrap());
    for line in [
        personal.as_str(),
        "budget set team:core --requests-per-day 5 --models NAME",
        "model price set NAME --free",
        "cache on team:core --models NAME",
        "key update app --models NAME",
        "key update app --models NAME --output json",
        "team update core --member-models NAME",
        "model explain NAME",
        "model explain NAME --output json",
        "usage export --by month --model NAME",
        "usage list --model NAME",
    ] {
        let warnings = cli_warnings(&app, &line.replace("NAME", "gtp-4")).await;
        let count = warnings.matches("Model \"gtp-4\" was not found. Did you mean \"gpt-4\"?").count();
        assert_eq!(count, 1, "{line}: {warnings}");
    }
    let known = "team update core --member-models gpt-4,gpt-*,wild-one,best --regions europe";
    assert_eq!(cli_warnings(&app, known).await, "");
    assert_eq!(
        cli_warnings(&app, "team update core --regions eurpoe,us").await,
        "Warning: No target is in region \"eurpoe\". Did you mean \"europe\"?\n\
         Warning: No target is in region \"us\". The available regions are: europe.\n"
    );
}

#[tokio::test]
async fn a_model_update_reports_settings_that_its_targets_ignore() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let url = app.upstream.base_url();
    let second = format!("model target create m second --base-url {url} --over-file");
    assert_eq!(cli_warnings(&app, &second).await, "", "the file's settings have moved to the first target");
    let note = "Note: `upstream_model` is ignored because the model has `targets`, which do not inherit it; set it on \
        each target that needs it.\n";
    assert_eq!(cli_warnings(&app, "model update m --upstream-model real").await, note);
    assert_eq!(cli_warnings(&app, "model show m").await, note);
}

#[tokio::test]
async fn a_change_of_the_api_format_is_tested_before_it_is_saved() {
    let app = app().start().await.unwrap();
    let update = async |settings: Value| {
        app.upstream.clear();
        app.client.admin(Method::PUT, "/models/m", Some(&json!({ "set": settings }))).await.unwrap();
        app.upstream.calls().first().map(|call| call.path.clone())
    };
    assert_eq!(update(json!({ "base_url": app.upstream.base_url() })).await.unwrap(), "/v1/chat/completions");
    assert_eq!(update(json!({ "max_rpm": 600 })).await, None);
    assert_eq!(update(json!({ "api": "responses" })).await.unwrap(), "/v1/responses");
    assert_eq!(update(json!({ "dialect": "anthropic" })).await.unwrap(), "/v1/messages");
}

#[tokio::test]
async fn admin_routes_apply_or_report_every_parameter() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let client = &app.client;
    client.chat(&chat_body("m", "hi", 5)).await.unwrap();
    usage_rows(client, 1).await;
    let admin = GatewayClient::new(&client.url(""), client.admin_key(), "");
    let get = async |path: &str| admin.send(admin.request(Method::GET, path)).await.unwrap().json();

    let days = get("/spend/logs?start_date=2020-01-01&end_date=2999-01-01").await;
    let days = days.as_array().unwrap();
    assert_eq!(days[0]["startTime"], "2020-01-01");
    assert_eq!(days.iter().filter(|day| day["models"].get("m").is_some()).count(), 1);

    let (status, reply) = client.admin(Method::GET, "/usage?limit=0&latest=true", None).await.unwrap();
    assert_eq!(status, 200, "released behavior: {reply}");

    client.create_key(&json!({ "name": "app" })).await.unwrap();
    let quota = json!({ "requests_per_day": 5, "models": ["m"], "keep": true });
    let (_, reply) = client.admin(Method::PUT, "/quotas/key:app", Some(&quota)).await.unwrap();
    let note = "`keep` has no effect with `models`, because schedules never change per-model quotas.";
    assert_eq!(reply["notes"][0], note, "{reply}");

    let document = get("/api/v1/openapi.json").await;
    let reads_header = |methods: &Value| methods["post"]["parameters"].to_string().contains("safe to retry");
    let paths = document["paths"].as_object().unwrap().iter().filter(|(_, methods)| reads_header(methods));
    let mut paths: Vec<_> = paths.map(|(path, _)| path.trim_start_matches("/api/v1/admin")).collect();
    paths.sort_unstable();
    let personal = "/api/v1/me/keys/{key}/rotate";
    assert_eq!(paths, [personal, "/keys", "/keys/{key}/rotate", "/quotas/{scope}/adjust", "/teams", "/users"]);
}
