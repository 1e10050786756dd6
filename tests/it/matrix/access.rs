//! Matrix tests of identities, limits and prices.

mod budgets;
mod canceled;
mod lifecycle;
mod litellm;
mod outage;
mod oversized;
mod policy;
mod recovery;
mod roles;
mod rollout;

use crate::access::company::{Caller, Company, GROUPS};
use crate::command::{cli_json, gateway, output_text, run};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, prompt_tokens};
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::{ChatReply, GatewayBuilder, GatewayClient, Reply, TestAppBuilder};

/// The cost of one [`Caller::chat`] request in nano-USD. It uses 30 tokens at one cent each.
const COST: u64 = 300_000_000;
const PRICE_PER_1K: i64 = 10_000_000_000;

const END_USER: [(&str, &str); 1] = [("x-person", "eve@example.com")];
const SESSION: [(&str, &str); 1] = [("x-tokligence-session", "run")];
const BILL_RED: [(&str, &str); 1] = [("x-tokligence-team", "red")];

/// Starts a gateway with the teams `red` and `blue`, SSO, and the priced models `small`, `large`, `eu` and `us`.
async fn start() -> Company {
    start_with(|app| app).await
}

async fn start_with(change: impl FnOnce(TestAppBuilder) -> TestAppBuilder) -> Company {
    Company::start_with(GROUPS, |app| {
        let mut app = app.script(full_reply());
        for region in ["eu", "us"] {
            app = app.pool(region, move |pool| pool.set("region", region));
        }
        for model in ["small", "large", "eu", "us"] {
            for side in ["input", "output"] {
                app = app.set(&format!("prices.{model}.{side}_nano_usd_per_1k"), PRICE_PER_1K);
            }
        }
        change(app)
    })
    .await
}

/// Returns a response that uses all tokens that its request reserved.
fn full_reply() -> Reply {
    Reply::default().prompt_tokens(prompt_tokens("x"))
}

/// One way to send requests that are billed to the team `red`.
struct Sender {
    name: &'static str,
    caller: Caller,
    headers: &'static [(&'static str, &'static str)],
}

impl Sender {
    /// Sends a request that costs [`COST`], and returns its status.
    async fn chat(&self, model: &str) -> u16 {
        self.caller.chat(model, self.headers).await
    }

    async fn send(&self, model: &str, text: &str) -> ChatReply {
        self.caller.0.chat_with(&chat_body(model, text, 17), self.headers).await.unwrap()
    }
}

/// Creates every type of caller for the team `red`.
async fn red_senders(company: &Company) -> [Sender; 7] {
    let root = &company.root;
    root.send_ok("PUT ~/profiles/chat", json!({ "budget_nano_usd": 10 * COST })).await;
    let ann = company.sign_in("ann", &["red"]).await;
    let app = json!({ "name": "app", "team": "red" });
    let webui = json!({ "name": "webui", "team": "red", "people_by": "x-person", "people_profile": "chat" });
    let agent = json!({ "name": "agent", "team": "red", "session_budget_nano_usd": 10 * COST });
    let sender = |name, caller, headers| Sender { name, caller, headers };
    [
        sender("team key", root.key("POST ~/keys", app).await, &[][..]),
        sender("member key", ann.key("POST /api/v1/me/keys", json!({ "name": "laptop" })).await, &[]),
        sender("SSO session", ann, &[]),
        sender("service token", company.token(&json!({ "sub": "ci", "groups": ["red"] })), &[]),
        sender("second team", blue_member_of_red(company).await, &BILL_RED),
        sender("end user", root.key("POST ~/keys", webui).await, &END_USER),
        sender("agent session", root.key("POST ~/keys", agent).await, &SESSION),
    ]
}

/// Signs in a member of both teams, who chooses blue as the default.
async fn blue_member_of_red(company: &Company) -> Caller {
    let tom = company.sign_in("tom", &["blue", "red"]).await;
    tom.send_ok("POST /api/v1/me/team", json!({ "team": "blue" })).await;
    tom
}

/// Asserts that a request from each sender gets `status`.
async fn assert_statuses(senders: &[Sender], model: &str, status: u16) {
    for sender in senders {
        let reply = sender.send(model, "x").await;
        assert_eq!(reply.status, status, "{} at {model}: {}", sender.name, reply.json());
    }
}

/// Waits until the response to `GET path` has `expected` at the JSON pointer.
async fn wait_for_value(caller: &Caller, path: &str, pointer: &str, expected: Value) {
    let mut last = Value::Null;
    let wait = async {
        loop {
            last = caller.send(&format!("GET {path}"), &Value::Null, &[]).await.json();
            if last.pointer(pointer) == Some(&expected) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let is_reached = tokio::time::timeout(TEST_TIMEOUT, wait).await.is_ok();
    assert!(is_reached, "{path}: expected {expected} at {pointer}: {last}");
}

/// Waits until the first budget of `scope` has been charged for exactly `requests` requests.
async fn wait_for_spend(root: &Caller, scope: &str, requests: u64) {
    wait_for_value(root, &format!("~/quotas/{scope}"), "/quotas/0/used", json!(requests * COST)).await;
}

/// Returns a schedule that is always active.
fn all_day(set: &Value) -> Value {
    json!({ "from": "00:00", "to": "00:00", "set": set })
}

/// Returns the body of a preview of one change.
fn preview(method: &str, path: &str, body: &Value) -> Value {
    json!({ "changes": [{ "method": method, "path": path, "body": body }] })
}

/// Runs a preview until it replays `requests` recorded requests, and returns it.
async fn run_preview(caller: &Caller, body: &Value, requests: u64) -> Value {
    let mut last = Value::Null;
    let wait = async {
        loop {
            last = caller.send_ok("POST ~/preview", body.clone()).await;
            if last["all"]["requests"] == requests {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let is_reached = tokio::time::timeout(TEST_TIMEOUT, wait).await.is_ok();
    assert!(is_reached, "expected {requests} requests: {last}");
    last
}

/// Returns the sorted values of `field` in a list.
fn column(list: &Value, field: &str) -> Vec<String> {
    let values = list.as_array().unwrap().iter().map(|item| item[field].as_str().unwrap_or_default().to_owned());
    let mut values: Vec<String> = values.collect();
    values.sort();
    values
}

/// Writes an export of the cluster's settings to a file, and returns the file's path.
async fn export(company: &Company) -> String {
    let node = &company.app.gateway;
    let output = gateway(node, &["config", "export"]).await;
    assert!(output.status.success(), "{}", output_text(&output));
    let path = node.data_dir().with_extension("settings");
    std::fs::write(&path, output.stdout).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Backs up the node, kills it, and replaces it with a node that has only the backup. Clients need [`reconnect`].
pub(crate) async fn restore_from_backup(company: &mut Company) {
    let node = &mut company.app.gateway;
    let [backup, data, file] = ["backup", "restored", "restored-config"]
        .map(|name| node.data_dir().with_file_name(name).display().to_string());
    cli_json(node, &["cluster", "backup", &backup]).await;
    node.kill9().await.unwrap();
    let config = node.config().unwrap().clone().set("node.data_dir", data.as_str());
    let config = config.set("identity.database_url", format!("sqlite:{data}.db"));
    std::fs::write(&file, config.to_toml()).unwrap();
    let output = run(&["cluster", "restore", &backup, "--config", &file]).await;
    assert!(output.status.success(), "{}", output_text(&output));
    *node = GatewayBuilder::serve(GATEWAYD, &data, config).start().await.unwrap();
    let admin_key = node.admin_key().unwrap();
    company.app.client = GatewayClient::new(&node.base_url(), company.app.client.key(), &admin_key);
    company.root = Caller(company.app.client.with_key(&admin_key));
}

/// Points the senders at the company's current node.
fn reconnect(company: &Company, senders: &mut [Sender]) {
    for sender in senders {
        sender.caller = company.root.with_secret(sender.caller.0.key());
    }
}
