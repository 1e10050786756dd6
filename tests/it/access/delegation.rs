//! A key never has more rights than its creator had, or than its owner has now.

use super::company::{Caller, Company, GROUPS, employee};
use super::issuer::Issuer;
use crate::rig::{GATEWAYD, usage_rows, wait_until};
use crate::stores::Stores;
use serde_json::{Value, json};
use support::ClusterBuilder;

const BLUE: [(&str, &str); 1] = [("x-tokligence-team", "blue")];

#[tokio::test]
async fn a_lead_does_not_reach_another_team_through_a_shared_user() {
    let company = Company::start().await;
    let root = &company.root;
    root.send_ok("PATCH ~/teams/red", json!({ "member_models": ["small"], "member_keys": 5 })).await;
    let lea = company.sign_in("lea", &["red", "leads"]).await;
    let tom = company.sign_in("tom", &["red", "blue"]).await;
    let blue_prod = root.key("POST ~/keys", json!({ "name": "blue-prod", "user": "tom", "team": "blue" })).await;
    lea.expect_rejection("POST ~/keys", json!({ "name": "k", "user": "tom", "scopes": ["own"] }), 403, "scope `own`")
        .await;
    let own = root.key("POST ~/keys", json!({ "name": "own", "user": "tom", "scopes": ["own"] })).await;
    own.expect_rejection(
        "POST /api/v1/me/keys/blue-prod/rotate",
        json!({}),
        404,
        "You do not have an API key with this name",
    )
    .await;
    own.expect_rejection("POST /api/v1/me/devices", json!({ "code": "BCDFGHJKLMNP" }), 403, "requires an SSO session")
        .await;

    let for_tom = lea.key("POST ~/keys", json!({ "name": "for-tom", "user": "tom" })).await;
    tom.send_ok("POST /api/v1/me/keys", json!({ "name": "laptop" })).await;
    let rotated = lea.key("POST ~/keys/laptop/rotate", json!({})).await;
    for key in [&for_tom, &rotated] {
        assert_eq!([key.chat("small", &[]).await, key.chat("small", &BLUE).await], [200, 403]);
    }
    assert_eq!(tom.chat("large", &BLUE).await, 200);

    root.send_ok("POST ~/keys", json!({ "name": "granted", "team": "red", "priority": 0 })).await;
    lea.expect_rejection("POST ~/keys/granted/rotate", json!({}), 403, "Ask an admin").await;
    lea.expect_rejection("PATCH ~/keys/granted", json!({ "user": "lea" }), 403, "Ask an admin").await;
    lea.expect_rejection("POST ~/keys/own/rotate", json!({}), 403, "Ask an admin").await;

    assert!(!lea.get("~/users/tom/keys").await.to_string().contains("blue-prod"));
    for (route, body) in [
        ("DELETE ~/users/tom", Value::Null),
        ("PATCH ~/users/tom", json!({ "suspended": true })),
        ("PUT ~/quotas/user:tom", json!({ "requests_per_day": 1 })),
        ("DELETE ~/keys/tom%20(signed%20in)", Value::Null),
    ] {
        lea.expect_rejection(route, body, 403, "another team").await;
    }
    assert_eq!(blue_prod.chat("large", &[]).await, 200);

    usage_rows(&company.app.client, 4).await;
    let today = &store::format::rfc3339(base::clock::wall_us() - 86_400_000_000)[..10];
    let logs = format!("/spend/logs?start_date={today}&end_date=2999-01-01");
    let models = async |caller: &Caller| {
        let shown = caller.get(&logs).await.to_string();
        ["small", "large"].map(|model| shown.contains(model))
    };
    let finance = company.sign_in("fay", &["controlling"]).await;
    assert_eq!([models(&lea).await, models(&finance).await], [[true, false], [true, true]]);
    assert_eq!(
        [lea.status("GET /key/info?key=for-tom").await, lea.status("GET /key/info?key=blue-prod").await],
        [200, 403]
    );
    assert_eq!(finance.status("GET /key/info?key=blue-prod").await, 404);

    // The lead's key for Tom works only while Tom is in her team.
    company.sign_in("tom", &["blue"]).await;
    assert_eq!(for_tom.chat("small", &[]).await, 401);
}

#[tokio::test]
async fn a_members_keys_follow_the_team_and_its_models_bind_an_admins_keys_too() {
    let company = Company::start().await;
    let root = &company.root;
    root.send_ok("PATCH ~/teams/red", json!({ "member_priority": 1 })).await;
    let max = company.sign_in("max", &["red", "blue"]).await;
    let laptop = max.key("POST /api/v1/me/keys", json!({ "name": "laptop", "models": ["large"] })).await;
    let granted = root
        .key(
            "POST ~/keys",
            json!({ "name": "granted", "user": "max", "team": "red", "models": ["large"], "priority": 0 }),
        )
        .await;
    let can_use_priority_1 = async |key: &Caller, team: &str| {
        let headers = [("x-tokligence-priority", "1"), ("x-tokligence-team", team)];
        let reply = key.0.chat_with(&crate::rig::sized_body("large", "x", 30), &headers).await.unwrap();
        crate::rig::usage_row_for(&company.app.client, reply.header("x-tokligence-request-id")).await["priority"] == 1
    };
    assert_eq!([can_use_priority_1(&laptop, "red").await, can_use_priority_1(&laptop, "blue").await], [true, false]);
    max.send_ok("POST /api/v1/me/team", json!({ "team": "blue" })).await;
    assert!(!can_use_priority_1(&laptop, "blue").await && !can_use_priority_1(&max, "blue").await);
    assert_eq!(root.get("~/keys/laptop").await["priority"], 5);

    for team in ["red", "blue"] {
        root.send_ok(&format!("PATCH ~/teams/{team}"), json!({ "member_models": ["small"] })).await;
    }
    assert_eq!(
        [laptop.chat("large", &[]).await, laptop.chat("small", &[]).await, granted.chat("large", &[]).await],
        [403, 403, 403]
    );
    root.send_ok("PATCH ~/keys/laptop", json!({ "models": ["large", "small"] })).await;
    assert_eq!([laptop.chat("large", &[]).await, laptop.chat("small", &[]).await], [403, 200]);
    root.send_ok("PATCH ~/users/max", json!({ "team": null })).await;
    assert_eq!(laptop.chat("small", &[]).await, 403, "a personal key needs a team");

    // A lead's key stops leading when she moves, and a gateway_admin's key never becomes a root admin's.
    let adam = company.sign_in("adam", &["platform"]).await;
    root.send_ok("POST ~/users", json!({ "name": "lea", "team": "red", "role": "team_lead" })).await;
    let leads =
        adam.key("POST ~/keys", json!({ "name": "leads", "user": "lea", "team": "red", "scopes": ["admin"] })).await;
    assert_eq!(leads.status("GET ~/keys").await, 200);
    root.send_ok("PATCH ~/users/lea", json!({ "team": "blue" })).await;
    assert_eq!(leads.status("GET ~/keys").await, 403);
    root.send_ok("PATCH ~/users/lea", json!({ "role": "root_admin" })).await;
    assert_eq!([leads.status("GET ~/audit").await, leads.status("GET ~/cluster/backup").await], [200, 403]);
    adam.expect_rejection("PATCH ~/teams/blue", json!({ "suspended": true }), 403, "lock out an admin").await;
}

#[tokio::test]
async fn a_lead_cannot_undo_an_admins_restrictions() {
    let company = Company::start().await;
    let root = &company.root;
    let lea = company.sign_in("lea", &["red", "leads"]).await;
    root.send_ok("PUT ~/profiles/tight", json!({ "tokens_per_day": 100 })).await;
    let restricted = json!({ "name": "app", "team": "red", "budget_nano_usd": 50, "rpm": 60, "suspended": true, "expires_in_s": 600, "allowed_ips": ["127.0.0.0/8"] });
    root.send_ok("POST ~/keys", restricted).await;
    root.send_ok("PUT ~/quotas/key:app", json!({ "models": ["large"], "requests_per_day": 5 })).await;
    root.send_ok("POST ~/users", json!({ "name": "max", "team": "red", "profile": "tight", "suspended": true })).await;
    root.send_ok("PATCH ~/users/lea", json!({ "budget_nano_usd": 50 })).await;
    lea.send_ok("POST ~/keys", json!({ "name": "for-max", "user": "max" })).await;
    for (route, body) in [
        ("PATCH ~/keys/app", json!({ "suspended": false })),
        ("PATCH ~/keys/app", json!({ "budget_nano_usd": 0 })),
        ("PATCH ~/keys/app", json!({ "rps": 1_000 })),
        ("PATCH ~/keys/app", json!({ "burst_requests": 1_000 })),
        ("PATCH ~/keys/app", json!({ "soft_quotas": ["budget_nano_usd"] })),
        ("PATCH ~/keys/app", json!({ "time_zone": "Pacific/Auckland" })),
        ("PATCH ~/keys/app", json!({ "expires_in_s": null })),
        ("PATCH ~/keys/app", json!({ "allowed_ips": [] })),
        ("PATCH ~/keys/app", json!({ "tpm": 5, "keep": true })),
        ("PUT ~/quotas/key:app", json!({ "budget_nano_usd": 51 })),
        ("PUT ~/quotas/key:app", json!({ "models": ["large"], "requests_per_day": 0 })),
        ("PUT ~/quotas/key:app/extra", json!({ "amount": 1, "until": "tomorrow" })),
        ("PUT ~/quotas/user:max/extra", json!({ "quota": "tokens_per_day", "amount": 1, "until": "tomorrow" })),
        ("PATCH ~/users/max", json!({ "profile": null })),
        ("PATCH ~/users/max", json!({ "suspended": false })),
        ("DELETE ~/users/max", Value::Null),
        ("PATCH ~/keys/for-max", json!({ "user": null })),
        ("PATCH ~/users/lea", json!({ "budget_nano_usd": 0 })),
    ] {
        lea.expect_rejection(route, body, 403, " admin ").await;
    }
    // She can tighten them and restore them, and she can undo her own restrictions.
    for (route, body) in [
        ("PATCH ~/keys/app", json!({ "budget_nano_usd": 10, "tag": "x" })),
        ("PATCH ~/keys/app", json!({ "budget_nano_usd": 50 })),
        ("PATCH ~/keys/for-max", json!({ "suspended": true, "budget_nano_usd": 5 })),
        ("PUT ~/quotas/key:for-max/extra", json!({ "amount": 1, "until": "tomorrow" })),
        ("PATCH ~/keys/for-max", json!({ "suspended": false, "budget_nano_usd": 0 })),
    ] {
        lea.send_ok(route, body).await;
    }
}

#[tokio::test]
async fn a_recreated_key_keeps_its_usage_and_an_outage_does_not_restore_a_role() {
    let mut stores = Stores::start();
    let issuer = Issuer::start().await;
    let cluster =
        ClusterBuilder::new(GATEWAYD, 3).pool("small", |pool| pool).set("issuers.company", issuer.table(GROUPS));
    let cluster = cluster.set("identity.database_url", stores.postgres.url("gateway")).start().await.unwrap();
    let at = |node: usize, caller: &Caller| Caller(cluster.clients[node].with_key(caller.0.key()));
    let root = Caller(cluster.clients[0].with_key(cluster.clients[0].admin_key()));
    root.send_ok("PUT ~/profiles/engineer", json!({ "requests_total": 5 })).await;
    root.send_ok("POST ~/teams", json!({ "name": "red", "member_keys": 1, "member_profile": "engineer" })).await;
    let max = root.key("POST /api/v1/sign-in", issuer.sign_in_body("company", &employee("max", &["red"]))).await;
    let mut served = Vec::new();
    for round in 0..4 {
        let key = at(round % 3, &max).key("POST /api/v1/me/keys", json!({ "name": "laptop" })).await;
        for node in [round + 1, round + 2] {
            served.push(at(node % 3, &key).chat("small", &[]).await);
        }
        max.send_ok("DELETE /api/v1/me/keys/laptop", Value::Null).await;
    }
    assert_eq!(served, [200, 200, 200, 200, 200, 429, 429, 429]);

    root.send_ok("POST ~/teams", json!({ "name": "blue" })).await;
    let adam = root
        .key("POST /api/v1/sign-in", issuer.sign_in_body("company", &employee("adam", &["platform", "blue"])))
        .await;
    assert_eq!(at(1, &adam).status("GET ~/circuits").await, 200);
    root.send_ok("PATCH ~/users/adam", json!({ "role": "gateway_user" })).await;
    wait_until(async || stores.postgres.sql("gateway", "SELECT count(*) FROM outbox").unwrap().trim() == "0").await;
    stores.postgres.kill().unwrap();
    wait_until(async || at(1, &adam).status("GET ~/circuits").await == 403).await;
    assert_eq!(at(1, &adam).chat("small", &[]).await, 200);
}
