//! Secrets in URLs and in provider errors are never displayed, and each credential reaches only its own service.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::app;
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{PostgresServer, Reply, ReplyAction, TestApp, WebhookReceiver};

/// Every secret in these tests contains this text.
const SECRET: &str = "hunter2";

/// Returns the upstream's base URL with a password and a query secret.
fn secret_url(app: &TestApp, owner: &str) -> String {
    let url = app.upstream.base_url().replace("://", &format!("://ann:{SECRET}-password@"));
    format!("{url}?code={SECRET}-{owner}&api-version=2")
}

async fn get(app: &TestApp, path: &str) -> Value {
    let (status, body) = app.client.admin(Method::GET, path, None).await.unwrap();
    assert_eq!(status, 200, "{path}: {body}");
    body
}

/// Returns the path and query that the upstream receives for a model.
async fn upstream_path(app: &TestApp, model: &str) -> String {
    assert_eq!(app.client.chat(&chat_body(model, "x", 5)).await.unwrap().status, 200);
    app.upstream.calls().last().unwrap().path.clone()
}

#[tokio::test]
async fn url_secrets_are_never_displayed_and_survive_export_and_apply() {
    let postgres = PostgresServer::start().unwrap();
    let other_host = WebhookReceiver::start(&[]).await.unwrap();
    let with_password = other_host.url().replace("://", &format!("://ann:{SECRET}@"));
    let with_key = format!("{with_password}?key={SECRET}");
    let app = app()
        .set("identity.database_url", postgres.create_database("gateway").unwrap())
        .set("telemetry.base_url", with_password.as_str())
        .set("provider.marketplace.base_url", with_password.as_str())
        .pool("in-file", move |pool| pool.set("base_url", with_key))
        .env("RUST_LOG", "debug")
        .start()
        .await
        .unwrap();
    let node = &app.gateway;
    let mut shown = String::new();
    for args in [
        &["model", "add", "one", "--base-url", &secret_url(&app, "one"), "--set", "api_key=sk-hunter2-key"][..],
        &["model", "add", "two", "--base-url", &secret_url(&app, "two"), "--skip-test"],
        &["model", "target", "create", "two", "east", "--base-url", &secret_url(&app, "east"), "--skip-test"],
        &["guardrail", "set", "outside", "disabled", "--guardrail", &secret_url(&app, "guardrail")],
    ] {
        shown += &cli_json(node, args).await.to_string();
    }
    for invalid in [format!("https://ann:{SECRET}/x@a.example/v1"), format!("a.example/v1?key={SECRET}")] {
        let rejected = gateway(node, &["model", "add", "bad", "--base-url", &invalid, "--skip-test"]).await;
        assert!(output_text(&rejected).contains("a.example/v1"), "{}", output_text(&rejected));
        shown += &output_text(&rejected);
    }
    assert!(!postgres.dump("gateway").unwrap().contains(SECRET));
    let old_row = format!(
        "INSERT INTO audit_events (at, actor, action, target_kind, target_id, target_name, detail) VALUES \
         (1, 'admin key', 'model.set', 'model', 'old', 'old', '{{\"set\":{{\"base_url\":\"http://old/v1?key={SECRET}\"}}}}')"
    );
    postgres.sql("gateway", &old_row).unwrap();
    for path in [
        "/models",
        "/models/in-file",
        "/models/one",
        "/models/two",
        "/config",
        "/config/history",
        "/audit",
        "/firewall",
    ] {
        shown += &get(&app, path).await.to_string();
    }
    for args in [&["doctor"][..], &["telemetry", "show"], &["marketplace", "status"], &["model", "test", "in-file"]] {
        shown += &output_text(&gateway(node, &[args, &["--output", "json"]].concat()).await);
    }
    let export = output_text(&gateway(node, &["config", "export"]).await);
    assert!(shown.contains("http://old/v1?key=***"), "{shown}");
    assert!(export.contains("/v1?code=***&api-version=2"), "{export}");
    for text in [&shown, &export, &node.log()] {
        assert!(!text.contains(SECRET), "{text}");
    }

    // On the same cluster, an edited export keeps the stored secrets.
    let path = node.data_dir().with_extension("export");
    let file = path.to_str().unwrap();
    std::fs::write(&path, export.replace("[provider.local.one]\n", "[provider.local.one]\nmax_rpm = 600\n")).unwrap();
    let applied = cli_json(node, &["config", "apply", file]).await;
    assert_eq!((applied["changes"].as_array().unwrap().len(), &applied["missing_keys"]), (1, &json!([])), "{applied}");
    let config = get(&app, "/config").await;
    let (status, sent_back) = app.client.admin(Method::PUT, "/config", Some(&config)).await.unwrap();
    assert_eq!((status, &sent_back["changes"]), (200, &json!([])), "{sent_back}");
    let displayed = get(&app, "/models/one").await["set"]["base_url"].as_str().unwrap().to_owned();
    cli_json(node, &["model", "update", "one", "--base-url", &displayed]).await;
    assert!(upstream_path(&app, "one").await.ends_with("?code=hunter2-one&api-version=2"));
    assert_eq!(app.upstream.calls().last().unwrap().header("api-key"), Some("sk-hunter2-key"));
    let elsewhere = format!("{}?code=***", other_host.url());
    let moved = gateway(node, &["model", "update", "one", "--skip-test", "--base-url", &elsewhere]).await;
    assert!(
        output_text(&moved).contains("is missing the value of the query parameter `code`"),
        "{}",
        output_text(&moved)
    );

    // A cluster without these models names every secret that it lacks.
    for model in ["one", "two"] {
        cli_json(node, &["model", "delete", model, "--yes"]).await;
    }
    let rejected = gateway(node, &["config", "apply", file]).await;
    assert!(!rejected.status.success());
    for owner in ["model \"one\"", "target \"east\" of model \"two\""] {
        let missing = "is missing the user name and password and the value of the query parameter `code`";
        assert!(
            output_text(&rejected).contains(&format!("`base_url` of {owner} {missing}")),
            "{}",
            output_text(&rejected)
        );
    }
    std::fs::write(&path, export.replace("***@", "").replace("code=***", "code=replaced")).unwrap();
    let applied = output_text(&gateway(node, &["config", "apply", file]).await);
    assert!(applied.contains("omitted the provider API key for \"one\","), "{applied}");
    assert!(upstream_path(&app, "one").await.contains("code=replaced"));
}

#[tokio::test]
async fn model_tests_are_audited_and_provider_errors_contain_no_secrets() {
    let rejecting = WebhookReceiver::start(&[401]).await.unwrap().url().to_owned();
    let app = app().pool("m", |pool| pool.set("api_key", "sk-hunter2/key"));
    let app = app.pool("strict", move |pool| pool.set("base_url", rejecting)).start().await.unwrap();
    let node = &app.gateway;
    let url = secret_url(&app, "query");
    let add = ["model", "add", "new", "--base-url", &url, "--set", "api_key=sk-hunter2/key"];
    let respond = |status: u16, message: &str| {
        let body = format!(r#"{{"error":{{"message":"{message}"}}}}"#);
        app.upstream.set(Reply { act: ReplyAction::Status { status, body: Some(body) }, ..Reply::default() });
    };
    // Some providers report errors with status 200, and JSON can escape any character.
    for status in [401, 200] {
        respond(status, r"bad key sk-hunter2/key or sk-hunter2\u002fkey");
        let tested = output_text(&gateway(node, &["model", "test", "m"]).await);
        assert!(tested.contains("bad key *** or ***") && !tested.contains(SECRET), "{tested}");
    }
    respond(400, r"bad key sk-hunter2\/key for ?code=hunter2-query");
    let rejected = output_text(&gateway(node, &add).await);
    assert!(rejected.contains("bad key *** for ?code=***"), "{rejected}");
    cli_json(node, &[&add[..], &["--skip-test"]].concat()).await;
    let reply = app.client.chat(&chat_body("new", "x", 5)).await.unwrap();
    assert_eq!(reply.json()["error"]["message"], "bad key *** for ?code=***");

    let key = json!({ "key": "sk-hunter2-other" });
    assert_eq!(app.client.admin(Method::PUT, "/target-keys/strict", Some(&key)).await.unwrap().0, 400);
    assert_eq!(app.client.admin(Method::PUT, "/target-keys/absent", Some(&key)).await.unwrap().0, 404);
    let audit = get(&app, "/audit").await;
    let events = audit["events"].as_array().unwrap().iter().rev();
    let tests = events.filter(|event| event["action"].as_str().unwrap().split('.').any(|word| word == "test"));
    let tests: Vec<Value> = tests.map(|event| json!([event["action"], event["target_name"]])).collect();
    let expected =
        json!([["model.test", "m"], ["model.test", "m"], ["model.test", "new"], ["target_key.test", "strict"]]);
    assert_eq!(json!(tests), expected);
    assert!(!audit.to_string().contains(SECRET), "{audit}");
}

#[tokio::test]
async fn the_bedrock_api_key_is_not_sent_to_the_bucket() {
    let bucket = WebhookReceiver::start(&[]).await.unwrap();
    let app = app()
        .set("batches.s3_url", bucket.url())
        .env("AWS_BEARER_TOKEN_BEDROCK", "bedrock-hunter2")
        .env("AWS_ACCESS_KEY_ID", "made-up-id")
        .env("AWS_SECRET_ACCESS_KEY", "made-up-secret")
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .start()
        .await
        .unwrap();
    let form = "--b\r\nContent-Disposition: form-data; name=purpose\r\n\r\nbatch\r\n\
                --b\r\nContent-Disposition: form-data; name=file; filename=\"in.jsonl\"\r\n\r\n{}\n\r\n--b--\r\n";
    let upload =
        app.client.request(Method::POST, "/v1/files").header("content-type", "multipart/form-data; boundary=b");
    assert_eq!(app.client.send(upload.body(form)).await.unwrap().status, 200);
    for call in bucket.wait_calls(1).await {
        assert!(call.headers["authorization"].starts_with("AWS4-HMAC-SHA256 Credential=made-up-id/"), "{call:?}");
    }
}
