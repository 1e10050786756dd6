//! A gateway with one model for each request type and routing feature. The admin API creates all of them, so that they
//! are part of exports and backups.

use crate::command::{cli_json, output_text, run};
use crate::endpoint_types::provider::Provider;
use crate::rig::{GATEWAYD, app, client_with, wait_until};
use crate::websockets::voice::{ReceivedEvents, start_provider};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use support::{GatewayBuilder, GatewayClient, GatewayProcess, Reply, Script, TestApp, TestAppBuilder};

/// A prompt that no guardrail matches.
pub(super) const TEXT: &str = "a harmless prompt";

pub(super) struct Fixture {
    pub(super) app: TestApp,
    /// The client with the API key `desk` of the user `ann` in the team `legal`.
    pub(super) client: GatewayClient,
    media: Provider,
    realtime: ReceivedEvents,
}

/// Returns a builder for a gateway that has the prices of the fixture's models, but not the models.
pub(super) fn builder() -> TestAppBuilder {
    let mut builder = app()
        .pool("unused", |pool| pool)
        .script(Script::from(Reply::tokens(5)).on_model("down", Reply::status(503)))
        .set("prices.painter.image_nano_usd", 40_000_000)
        .set("prices.whisper.minute_nano_usd", 6_000_000)
        .set("prices.cohere.request_nano_usd", 2_000_000)
        .set("prices.voice.media_input_nano_usd_per_1k", 10_000_000)
        .set("prices.voice.media_output_nano_usd_per_1k", 10_000_000);
    for model in ["m", "claude", "down", "routed", "hosted", "tokens", "voice"] {
        for part in ["input", "output"] {
            builder = builder.set(&format!("prices.{model}.{part}_nano_usd_per_1k"), 1_000_000);
        }
    }
    builder
}

pub(super) async fn admin(client: &GatewayClient, method: Method, path: &str, body: Value) {
    let (status, response) = client.admin(method, path, Some(&body)).await.unwrap();
    assert!(status < 300, "{path}: {response}");
}

impl Fixture {
    pub(super) async fn start() -> Self {
        Self::start_with(builder()).await
    }

    /// Starts the gateway, and creates its models in the region `us`.
    pub(super) async fn start_with(builder: TestAppBuilder) -> Self {
        let app = builder.start().await.unwrap();
        let media = Provider::start().await;
        let (voice_url, realtime) = start_provider(Duration::ZERO).await;
        let root = &app.client;
        admin(root, Method::POST, "/teams", json!({"name": "legal"})).await;
        admin(root, Method::POST, "/users", json!({"name": "ann", "team": "legal"})).await;
        let url = app.upstream.base_url();
        let replicas = json!({"find": "list", "addresses": [app.upstream.addr().to_string()], "slots": 4});
        for (model, mut settings) in [
            ("m", json!({"base_url": url})),
            ("claude", json!({"base_url": url, "dialect": "anthropic"})),
            ("down", json!({"base_url": url, "fallback": ["m"]})),
            ("routed", json!({"base_url": url})),
            ("hosted", json!({"base_url": url, "replicas": replicas})),
            ("tokens", json!({"base_url": media.url})),
            ("painter", json!({"base_url": media.url})),
            ("whisper", json!({"base_url": media.url})),
            ("cohere", json!({"base_url": media.url})),
            ("voice", json!({"base_url": voice_url})),
        ] {
            settings["region"] = "us".into();
            admin(root, Method::PUT, &format!("/models/{model}"), json!({"set": settings, "untested": true})).await;
        }
        let rule = json!({"name": "by-team", "teams": ["legal"], "use_model": "m"});
        admin(root, Method::PUT, "/routing-rules/routed", rule).await;
        admin(root, Method::PUT, "/aliases/best", json!({"model": "down"})).await;
        admin(root, Method::PUT, "/aliases/cached", json!({"model": "m"})).await;
        cli_json(&app.gateway, &["cache", "on", "team:legal", "--models", "cached", "--price-percent", "50"]).await;
        let client = client_with(&app, json!({"name": "desk", "user": "ann"})).await;
        Self { app, client, media, realtime }
    }

    /// Returns the bodies of all requests and client events that the providers have received.
    pub(super) fn received(&self) -> Vec<String> {
        let mut all: Vec<Value> = self.app.upstream.calls().iter().map(support::Call::json).collect();
        all.extend(self.media.received().into_iter().map(|(_, body)| body));
        // The gateway configures each session when it opens.
        all.extend(self.realtime.lock().unwrap().iter().filter(|event| event["type"] != "session.update").cloned());
        all.iter().map(Value::to_string).collect()
    }
}

/// Backs up and stops the gateway, and restores it with an empty disk and database in `dir`. Returns the new node, and
/// a client for it with the API key of `client`.
pub(super) async fn restore_backup(
    app: &mut TestApp,
    client: &GatewayClient,
    dir: &Path,
) -> (GatewayProcess, GatewayClient) {
    let [backup, file, data] = ["backup", "restored.toml", "data"].map(|name| dir.join(name).display().to_string());
    cli_json(&app.gateway, &["cluster", "backup", &backup]).await;
    app.gateway.kill9().await.unwrap();
    let config = app.gateway.config().unwrap().clone().set("node.data_dir", data.as_str());
    let config = config.set("identity.database_url", format!("sqlite:{}", dir.join("identity.db").display()));
    std::fs::write(&file, config.to_toml()).unwrap();
    let output = run(&["cluster", "restore", &backup, "--config", &file]).await;
    assert!(output.status.success(), "{}", output_text(&output));
    let node = GatewayBuilder::serve(GATEWAYD, data, config).start().await.unwrap();
    let client = GatewayClient::new(&node.base_url(), client.key(), client.admin_key());
    wait_until(async || client.send(client.request(Method::GET, "/v1/models")).await.unwrap().status == 200).await;
    (node, client)
}
