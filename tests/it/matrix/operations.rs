//! Matrix tests of observability, MCP and administration features.

pub(crate) mod mcp;
mod policies;
mod records;
mod recovery;

use crate::capture::start_capture;
use crate::console::ConsoleClient;
use crate::mcp::setup::admin_ok;
use crate::rig::{app, client_with, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{Cluster, GatewayClient, Metrics, Reply, TestApp, TestAppBuilder, WebhookReceiver};

const METRICS_TOKEN: &str = "a-token-for-prometheus";
const SEAL_KEY: &str = "sixteen characters and more";
/// The cost of each request that the upstream serves, in nano-USD.
const COST: u64 = 250_000_000;
/// The name of the member's API key.
const KEY: &str = "zenobias-laptop";
const EMAIL: &str = "zenobia@example.com";

/// A node that records everything about the team `legal`, whose only member is the user `zenobia`.
struct Site {
    app: TestApp,
    /// The client of the member, who is also a gateway admin.
    member: GatewayClient,
    /// The client of an auditor who can read captured content.
    reader: GatewayClient,
    collector: WebhookReceiver,
    alerts: WebhookReceiver,
}

impl Site {
    async fn start() -> Self {
        Self::start_with(app()).await
    }

    /// Starts a node with the models `m`, which has no region, and `eu`.
    async fn start_with(mut builder: TestAppBuilder) -> Self {
        let collector = WebhookReceiver::start(&[]).await.unwrap();
        let alerts = WebhookReceiver::start(&[]).await.unwrap();
        for model in ["m", "eu", "own"] {
            for direction in ["input", "output"] {
                builder = builder.set(&format!("prices.{model}.{direction}_nano_usd_per_1k"), 10_000_000_000_i64);
            }
        }
        let builder = builder
            .pool("m", |pool| pool)
            .pool("eu", |pool| pool.set("region", "eu-central-1"))
            .script(Reply::tokens(12).prompt_tokens(13))
            .set("seal.key", SEAL_KEY)
            .set("metrics.token", METRICS_TOKEN)
            .set("traces.endpoint", collector.url())
            .set("traces.content", true);
        let app = builder.start().await.unwrap();
        let user = json!({ "name": "zenobia", "email": EMAIL, "team": "legal", "role": "gateway_admin" });
        let rule = json!({ "events": ["quota_reached", "firewall_refused"], "destinations": ["ops"] });
        for (method, path, body) in [
            (Method::POST, "/teams", json!({ "name": "legal", "budget_usd": 100 })),
            (Method::POST, "/users", user),
            (Method::PUT, "/alert-destinations/ops", json!({ "type": "webhook", "url": alerts.url() })),
            (Method::PUT, "/alert-rules/all", rule),
        ] {
            admin_ok(&app.client, method, path, body).await;
        }
        let member = client_with(&app, json!({ "name": KEY, "user": "zenobia", "scopes": ["chat", "admin"] })).await;
        let member = GatewayClient::new(&app.gateway.base_url(), member.key(), member.key());
        let reader = start_capture(&app.client, "team:legal").await;
        Self { app, member, reader, collector, alerts }
    }

    async fn get(&self, path: &str) -> Value {
        self.send(Method::GET, path, Value::Null).await
    }

    /// Sends an admin request that must succeed.
    async fn send(&self, method: Method, path: &str, body: Value) -> Value {
        admin_ok(&self.app.client, method, path, body).await
    }

    /// Adds the model `own` at runtime, with further `settings`.
    async fn add_model(&self, mut settings: Value) {
        settings["base_url"] = self.app.upstream.base_url().into();
        settings["api_key"] = "sk-own".into();
        settings["tokenizer"] = "bytes".into();
        self.send(Method::PUT, "/models/own", json!({ "set": settings, "untested": true })).await;
    }

    /// Adds a guardrail that blocks the word `bluebird`.
    async fn block_word(&self) {
        let rule = json!({ "mode": "enforce", "words": ["bluebird"], "unreadable": "pass" });
        self.send(Method::PUT, "/firewall/rules/project", rule).await;
    }

    /// Sends a request as the member, checks its status, and returns its ID.
    async fn chat(&self, model: &str, text: &str, status: u16) -> String {
        let reply = self.member.chat(&chat_body(model, text, 12)).await.unwrap();
        assert_eq!(reply.status, status, "{model}: {}", reply.json());
        reply.header("x-request-id").to_owned()
    }

    /// Sends a request through the member's playground, and returns its status and its body.
    async fn playground(&self, model: &str, text: &str) -> (u16, String) {
        let (_, console) = ConsoleClient::new(&self.app.gateway, self.member.key()).await;
        let response = console.post_json("/console/playground/chat", &chat_body(model, text, 12), "same-origin").await;
        (response.status().as_u16(), response.text().await.unwrap())
    }

    /// Waits until the response of `path` contains `text`, and returns the response.
    async fn wait_for(&self, path: &str, text: &str) -> Value {
        wait_until(async || {
            let (status, body) = self.app.client.admin(Method::GET, path, None).await.unwrap();
            status == 200 && body.to_string().contains(text)
        })
        .await;
        self.get(path).await
    }

    /// Waits for the request log entry of the request `id`.
    async fn log_entry(&self, id: &str) -> Value {
        self.wait_for(&format!("/logs/{id}"), id).await
    }

    /// Waits until the statistics have these numbers of requests, and checks the cost in statistics and cost reports.
    async fn assert_totals(&self, served: u64, rejected: u64) {
        self.assert_totals_after_restore(served, rejected, 0).await;
    }

    /// Works like [`Self::assert_totals`]. The `restored` requests are in the cost reports, but not in the statistics.
    async fn assert_totals_after_restore(&self, served: u64, rejected: u64, restored: u64) {
        wait_until(async || self.get("/stats").await["total"]["requests"] == served + rejected).await;
        let total = self.get("/stats").await["total"].take();
        let figures = json!([total["succeeded"], total["rejected"], total["cost_nano_usd"]]);
        assert_eq!(figures, json!([served, rejected, served * COST]), "{total}");
        wait_until(async || {
            let report = self.get("/usage/summary?by=team").await;
            let costs = report["sums"].as_array().unwrap().iter().filter_map(|sum| sum["cost_nano_usd"].as_u64());
            costs.sum::<u64>() == (served + restored) * COST
        })
        .await;
    }

    /// Returns the metrics, including those of teams.
    async fn metrics(&self) -> Metrics {
        let request = self.app.client.with_key(METRICS_TOKEN).request(Method::GET, "/metrics");
        Metrics::parse(&String::from_utf8_lossy(&self.app.client.send(request).await.unwrap().body))
    }

    /// Returns the IDs of the requests whose content was captured, newest first.
    async fn captured(&self) -> Vec<String> {
        let list = self.get("/capture/requests").await;
        let ids = list["requests"].as_array().unwrap().iter().map(|request| request["request_id"].as_str().unwrap());
        ids.map(str::to_owned).collect()
    }

    /// Returns the views that show the lowercase `text`: reports of the admin API, and console pages.
    async fn views_containing(&self, text: &str, request: &str) -> Vec<String> {
        let why = format!("/why?id={request}");
        let mut views = Vec::new();
        for path in ADMIN_VIEWS.into_iter().chain([why.as_str()]) {
            views.push((path, self.get(path).await.to_string()));
        }
        let console = crate::console::signed_in(&self.app).await;
        for path in CONSOLE_VIEWS {
            let (status, page) = console.get(path).await;
            assert_eq!(status, 200, "{path}");
            views.push((path, page));
        }
        views.retain(|(_, view)| view.to_lowercase().contains(text));
        views.into_iter().map(|(path, _)| path.to_owned()).collect()
    }
}

const ADMIN_VIEWS: [&str; 12] = [
    "/logs",
    "/refusals",
    "/stats?by=key",
    "/stats?by=user",
    "/stats?by=tag",
    "/usage/summary?by=key",
    "/usage/summary?by=user",
    "/usage/summary?by=tag",
    "/usage?format=json",
    "/firewall/stats?by=key",
    "/capture/requests",
    "/audit",
];
const CONSOLE_VIEWS: [&str; 5] =
    ["/console", "/console/logs", "/console/usage?by=key", "/console/audit", "/console/keys"];

/// Waits until every node of a new cluster has applied the current feature level.
async fn wait_for_feature_level(cluster: &Cluster) {
    for client in &cluster.clients {
        wait_until(async || {
            let status = client.admin(Method::GET, "/cluster", None).await.unwrap().1;
            status["level"].is_u64() && status["level"] == status["nodes"][0]["level"]
        })
        .await;
    }
}

/// Waits until `hook` has received `text`, and returns everything that it has received.
async fn received(hook: &WebhookReceiver, text: &str) -> String {
    let all = || hook.calls().iter().map(|call| String::from_utf8_lossy(&call.body).into_owned()).collect::<String>();
    wait_until(async || all().contains(text)).await;
    all()
}
