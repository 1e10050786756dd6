//! Budget requests: who is notified, who can decide, and that an approval counts once.

use super::company::{Caller, without_sso};
use crate::rig::{GATEWAYD, sized_body, wait_until};
use futures_util::future::join_all;
use serde_json::{Value, json};
use support::{ClusterBuilder, Distance, PostgresServer, WebhookReceiver};

const DOLLAR: u64 = 1_000_000_000;

fn asking(scope: &str, dollars: u64) -> Value {
    json!({ "scope": scope, "amount_nano_usd": dollars * DOLLAR, "reason": "Release\nweek" })
}

/// Requests more budget, and returns the path of the request.
async fn ask(caller: &Caller, scope: &str, dollars: u64) -> String {
    let request = caller.send_ok("POST /api/v1/me/budget-requests", asking(scope, dollars)).await;
    format!("~/budget-requests/{}", request["id"].as_str().unwrap())
}

async fn limit(root: &Caller, scope: &str) -> u64 {
    root.get(&format!("~/quotas/{scope}")).await["quotas"][0]["limit"].as_u64().unwrap() / DOLLAR
}

#[tokio::test]
async fn the_right_approver_is_notified_and_decides_within_their_rights() {
    let [admins, leads] = [WebhookReceiver::start(&[]).await.unwrap(), WebhookReceiver::start(&[]).await.unwrap()];
    let (_app, root) = without_sso(|app| app.set("quotas.alert_url", admins.url())).await;
    root.send_ok("PUT ~/alert-destinations/red", json!({ "type": "webhook", "url": leads.url() })).await;
    root.send_ok(
        "PUT ~/alert-rules/red",
        json!({ "events": ["quota_reached"], "team": "red", "destinations": ["red"] }),
    )
    .await;
    root.send_ok("PUT ~/quotas/team:red", json!({ "budget_usd": 100 })).await;
    let lead = root.onboard("lena@example.com", json!({ "team": "red", "role": "team_lead", "budget_usd": 5 })).await;
    let other_lead = root.onboard("bea@example.com", json!({ "team": "blue", "role": "team_lead" })).await;
    let admin = root.onboard("adam@example.com", json!({ "role": "gateway_admin", "budget_usd": 5 })).await;
    let ann = lead.onboard("ann@example.com", json!({ "budget_usd": 10 })).await;
    let bo = root.onboard("bo@example.com", json!({ "team": "red", "budget_usd": 10 })).await;

    for scope in ["user:bo@example.com", "user:nobody", "team:blue"] {
        ann.expect_rejection("POST /api/v1/me/budget-requests", asking(scope, 1), 403, "only for your own").await;
    }
    let of_ann = ask(&ann, "user:ann@example.com", 5).await;
    ann.expect_rejection("POST /api/v1/me/budget-requests", asking("user:ann@example.com", 1), 409, "pending").await;
    let alert: Value = serde_json::from_slice(&leads.wait_calls(1).await[0].body).unwrap();
    let text = "ann@example.com requests $5.00 more for the monthly budget ($10.00) of user \"ann@example.com\". Reason: \"Release week\".";
    assert!(alert["what"].as_str().unwrap().starts_with(text), "{alert}");
    let of_bo = ask(&bo, "user:bo@example.com", 5).await;
    let alert: Value = serde_json::from_slice(&admins.wait_calls(1).await[0].body).unwrap();
    assert_eq!([&alert["requester"], &alert["approver"]], ["bo@example.com", "gateway_admin"]);

    let [of_team, of_lead] = [ask(&ann, "team:red", 5).await, ask(&lead, "user:lena@example.com", 5).await];
    let of_admin = ask(&admin, "user:adam@example.com", 5).await;
    for (approver, request) in [
        (&ann, &of_ann),
        (&other_lead, &of_ann),
        (&lead, &of_bo),
        (&lead, &of_team),
        (&lead, &of_lead),
        (&admin, &of_admin),
    ] {
        for decision in ["approve", "decline"] {
            assert_eq!(approver.status(&format!("POST {request}/{decision}")).await, 403, "{request}");
        }
    }
    assert_eq!(other_lead.get("~/budget-requests").await["requests"], json!([]));
    assert_eq!(lead.get("~/budget-requests").await["requests"][0]["spend"]["budget"]["limit"], 5 * DOLLAR);
    lead.send_ok(&format!("POST {of_ann}/approve"), Value::Null).await;
    admin.send_ok(&format!("POST {of_bo}/approve"), Value::Null).await;
    admin.send_ok(&format!("POST {of_team}/decline"), Value::Null).await;
    admin.expect_rejection(&format!("POST {of_team}/approve"), Value::Null, 409, "declined").await;
    assert_eq!([limit(&root, "user:ann@example.com").await, limit(&root, "team:red").await], [15, 100]);
    let statuses = ann.get("/api/v1/me/budget-requests").await;
    assert_eq!([&statuses["requests"][0]["status"], &statuses["requests"][1]["status"]], ["declined", "approved"]);

    let audit = root.get("~/audit").await.to_string();
    assert_eq!(
        ["budget-request.approve", "budget-request.decline"].map(|action| audit.matches(action).count()),
        [2, 1]
    );

    // An admin's temporary increase does not become a limit that the lead can set permanently.
    root.send_ok("PUT ~/quotas/user:bo@example.com/extra", json!({ "amount": 0 })).await;
    lead.expect_rejection("PUT ~/quotas/user:bo@example.com", json!({ "budget_usd": 15 }), 403, "An admin set").await;
    root.send_ok("POST ~/users/ann@example.com/forget", Value::Null).await;
    assert_eq!(root.get("~/budget-requests").await["requests"].as_array().unwrap().len(), 3);
}

#[tokio::test]
async fn concurrent_approvals_count_once_and_the_next_request_succeeds_on_a_distant_node() {
    let postgres = PostgresServer::start().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("small", |pool| pool);
    let cluster =
        cluster.set("identity.database_url", postgres.create_database("gateway").unwrap()).start().await.unwrap();
    let nodes: Vec<Caller> = cluster.clients.iter().map(|client| Caller(client.with_key(client.admin_key()))).collect();
    let root = &nodes[0];
    root.send_ok("PUT ~/prices/small", json!({ "input_nano_usd_per_1k": 1_000, "output_nano_usd_per_1k": 1_000 }))
        .await;
    let key = root.key("POST ~/keys", json!({ "name": "agent", "budget_usd": 10 })).await;
    let distant = cluster.leader().await.unwrap() % 3 + 1;
    let agent = nodes[distant - 1].with_secret(key.0.key());
    cluster.set_node_distance(distant, Distance::ms(150));
    for round in 1..=2 {
        root.send_ok("POST ~/quotas/key:agent/adjust", json!({ "quota": "budget_nano_usd", "delta": 10 * DOLLAR }))
            .await;
        wait_until(async || agent.chat("small", &[]).await == 429).await;
        let rejection = agent.0.chat(&sized_body("small", "x", 30)).await.unwrap().json();
        let link = rejection["error"]["message"].as_str().unwrap().split_once("/console/me?dialog=budget:").unwrap().1;
        let approve = format!("POST {}/approve", ask(&agent, link.split(' ').next().unwrap(), 10).await);
        assert_eq!(join_all(nodes.iter().chain(&nodes).map(|node| node.status(&approve))).await, [200; 6]);
        assert_eq!(agent.chat("small", &[]).await, 200);
        assert_eq!(limit(root, "key:agent").await, 10 + 10 * round);
    }
}
