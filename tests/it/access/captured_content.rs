//! Captured content needs its own permission, stays within a team lead's team, and is audited.

use super::company::{Caller, Company, GROUPS};
use crate::rig::{GATEWAYD, sized_body, wait_until};
use serde_json::{Value, json};
use support::{GatewayBuilder, GatewayClient};

const NOT_A_READER: &str = "requires a separate permission";

/// Starts a gateway that has captured one request of each team, and returns the routes that read them.
async fn start() -> (Company, [String; 2]) {
    let company = Company::start_with(GROUPS, |app| app.set("seal.key", "sixteen characters and more")).await;
    let root = &company.root;
    let mut routes = [String::new(), String::new()];
    for (team, route) in ["red", "blue"].into_iter().zip(&mut routes) {
        root.send_ok(&format!("PUT ~/capture/policies/team:{team}"), json!({})).await;
        let key = root.key("POST ~/keys", json!({ "name": team, "team": team })).await;
        let reply = key.0.chat(&sized_body("small", team, 30)).await.unwrap();
        *route = format!("GET ~/capture/requests/{}", reply.header("x-request-id"));
    }
    wait_until(async || teams(root, "requests").await.len() == 2).await;
    (company, routes)
}

async fn teams(caller: &Caller, list: &str) -> Vec<Value> {
    let page = caller.get(&format!("~/capture/{list}")).await;
    page["requests"].as_array().unwrap().iter().map(|request| request["team"].clone()).collect()
}

#[tokio::test]
async fn no_role_reads_content_by_default_and_a_lead_reads_only_the_own_team() {
    let (company, [red, blue]) = start().await;
    let root = &company.root;
    let mut callers = vec![root.clone()];
    for group in ["owners", "platform", "audit", "leads"] {
        callers.push(company.sign_in(group, &["red", group]).await);
    }
    for caller in &callers {
        for route in [red.as_str(), "GET ~/capture/export"] {
            caller.expect_rejection(route, Value::Null, 403, NOT_A_READER).await;
        }
    }
    let [.., auditor, lead] = &callers[..] else { unreachable!() };
    for user in ["audit", "leads"] {
        root.send_ok(&format!("PUT ~/capture/readers/user:{user}@example.com"), json!({})).await;
    }
    assert_eq!([lead.status(&red).await, lead.status(&blue).await, auditor.status(&blue).await], [200, 404, 200]);
    for list in ["requests", "export"] {
        assert_eq!(teams(lead, list).await, ["red"]);
        for (filter, status) in [("team=blue", 403), ("key=blue", 404)] {
            assert_eq!(lead.status(&format!("GET ~/capture/{list}?{filter}")).await, status);
        }
    }

    let audit = root.get("~/audit").await;
    let reads = audit["events"].as_array().unwrap().iter().rev().filter(|event| event["target_kind"] == "request");
    let summary = |event: &Value| {
        let is_lead = event["actor"].as_str().unwrap().contains("leads");
        json!([event["action"], is_lead, event["detail"]["requests"].get(0).unwrap_or(&event["target_id"])])
    };
    let [red, blue] = [&red, &blue].map(|route| route.rsplit('/').next().unwrap());
    let expected = json!([["capture.read", true, red], ["capture.read", false, blue], ["capture.export", true, red]]);
    assert_eq!(reads.map(summary).collect::<Value>(), expected);
}

#[tokio::test]
async fn another_admin_cannot_obtain_a_readers_permission() {
    let (company, [red, _]) = start().await;
    let root = &company.root;
    let platform = company.sign_in("platform", &["platform"]).await;
    root.send_ok("POST ~/users", json!({ "name": "ada", "email": "ada@example.com", "role": "auditor" })).await;
    let key = root.key("POST ~/keys", json!({ "name": "review", "user": "ada", "scopes": ["admin"] })).await;
    for reader in ["user:ada", "key:review"] {
        root.send_ok(&format!("PUT ~/capture/readers/{reader}"), json!({})).await;
    }
    platform.send_ok("PATCH ~/keys/review", json!({ "rpm": 600 })).await;
    assert_eq!(key.status(&red).await, 200);

    let new_key = platform.key("POST ~/keys", json!({ "name": "mine", "user": "ada", "scopes": ["admin"] })).await;
    let rotated_key = platform.key("POST ~/keys/review/rotate", json!({})).await;
    for caller in [new_key, rotated_key] {
        caller.expect_rejection(&red, Value::Null, 403, NOT_A_READER).await;
    }
    assert_eq!(root.get("~/capture").await["readers"][0]["name"], "ada");
    platform.send_ok("PATCH ~/users/ada", json!({ "email": "mallory@example.com" })).await;
    assert_eq!(root.get("~/capture").await["readers"], json!([]));
}

#[tokio::test]
async fn a_signed_in_user_is_notified_of_the_policies_of_personal_keys_and_of_all_teams() {
    let (company, _) = start().await;
    let member = company.sign_in("max", &["red", "blue"]).await;
    member.send_ok("POST /api/v1/me/keys", json!({ "name": "laptop" })).await;
    company.root.send_ok("PUT ~/capture/policies/key:laptop", json!({ "duration_s": 60 })).await;
    let me = member.get("/api/v1/me").await;
    let mut names: Vec<_> = me["capture"].as_array().unwrap().iter().map(|policy| policy["name"].as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, [Some("blue"), Some("laptop"), Some("red")]);
}

#[tokio::test]
async fn the_admin_of_a_development_node_reads_content_without_a_grant_and_after_a_restart() {
    let mut gateway = GatewayBuilder::dev(GATEWAYD).start().await.unwrap();
    let [key, admin_key] = [gateway.key().unwrap(), gateway.admin_key().unwrap()];
    let root = Caller(GatewayClient::new(&gateway.base_url(), &admin_key, &admin_key));
    root.send_ok("PUT ~/capture/policies/key:dev", json!({})).await;
    let reply = root.0.with_key(&key).chat(&sized_body("loopback", "a secret plan", 30)).await.unwrap();
    wait_until(async || teams(&root, "requests").await.len() == 1).await;
    gateway.sigterm().unwrap();
    gateway.wait_exit(std::time::Duration::from_secs(20)).await.unwrap();
    gateway.restart().await.unwrap();
    let root = Caller(GatewayClient::new(&gateway.base_url(), &admin_key, &admin_key));
    let path = format!("~/capture/requests/{}", reply.header("x-request-id"));
    assert!(root.get(&path).await.to_string().contains("a secret plan"));
    root.expect_rejection("GET ~/capture/export", Value::Null, 403, NOT_A_READER).await;
    assert_eq!(root.with_secret(&key).status(&format!("GET {path}")).await, 403);
}
