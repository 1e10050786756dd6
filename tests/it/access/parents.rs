//! Parent teams: limits and rules that reach down, reports that add up, and what leads can see and change.

use super::company::{Caller, Company, without_sso};
use crate::matrix::access::restore_from_backup;
use crate::mcp::setup::{McpClient, add_server, grant};
use crate::rig::{GATEWAYD, all_rows, sized_body, usage_row_for, usage_rows, wait_until};
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::mcp::Generation;
use support::{ClusterBuilder, Distance, Pool, PostgresServer, RedisServer, Reply, Script, WebhookReceiver};

/// Puts the teams red and blue below eng, and eng and ops below acme. Returns a key of red, blue and eng.
async fn build_tree(root: &Caller) -> [Caller; 3] {
    for (name, parent) in [("acme", None), ("eng", Some("acme")), ("ops", Some("acme"))] {
        root.send_ok("POST ~/teams", json!({ "name": name, "parent": parent })).await;
    }
    for team in ["red", "blue"] {
        set(root, team, json!({ "parent": "eng" })).await;
    }
    root.send_ok(
        "PUT ~/prices/small",
        json!({ "input_nano_usd_per_1k": 1_000_000, "output_nano_usd_per_1k": 0, "from": "2020-01-01" }),
    )
    .await;
    let key = async |team| root.key("POST ~/keys", json!({ "name": team, "team": team })).await;
    [key("red").await, key("blue").await, key("eng").await]
}

async fn set(caller: &Caller, team: &str, settings: Value) {
    caller.send_ok(&format!("PATCH ~/teams/{team}"), settings).await;
}

async fn calls(caller: &Caller, team: &str) -> u64 {
    let report = caller.get(&format!("~/usage/summary?by=model&team={team}")).await;
    report["sums"][0]["calls"].as_u64().unwrap_or(0)
}

#[tokio::test]
async fn every_level_limits_a_request_and_is_named_when_it_rejects() {
    let (app, root) = without_sso(|app| app).await;
    let [red, blue, eng] = build_tree(&root).await;
    set(&root, "acme", json!({ "requests_per_day": 4 })).await;
    set(&root, "eng", json!({ "requests_per_month": 3 })).await;
    assert_eq!([red.chat("small", &[]).await, blue.chat("small", &[]).await], [200, 200]);
    // The team's quota starts later than its parent's quota of the same type.
    set(&root, "red", json!({ "requests_per_month": 9 })).await;
    assert_eq!([red.chat("small", &[]).await, eng.chat("small", &[]).await], [200, 429]);
    for (parent, raised) in
        [("eng", json!({ "requests_per_month": 100 })), ("acme", json!({ "requests_per_day": 100 }))]
    {
        let reply = red.0.chat(&sized_body("small", "x", 30)).await.unwrap();
        let message = reply.json()["error"]["message"].as_str().unwrap().to_lowercase();
        assert!(reply.status == 429 && message.contains(&format!("parent team \"{parent}\"")), "{message}");
        let why = format!("~/why?id={}", reply.header("x-request-id"));
        wait_until(async || root.status(&format!("GET {why}")).await == 200).await;
        let explanation = root.get(&why).await;
        assert_eq!(explanation["limit"]["of"], format!("team:{parent}"));
        assert!(explanation["sentences"].to_string().contains("Parent team"), "{explanation}");
        set(&root, parent, raised).await;
        assert_eq!(blue.chat("small", &[]).await, 200);
    }
    usage_rows(&app.client, 5).await;
    wait_until(async || root.get("~/usage/verify").await["agree"] == true).await;
}

#[tokio::test]
async fn cycles_deep_trees_and_deleting_a_parent_are_rejected() {
    let (_app, root) = without_sso(|app| app).await;
    let [red, ..] = build_tree(&root).await;
    for (team, parent, problem) in [
        ("acme", "red", "below itself"),
        ("eng", "eng", "below itself"),
        ("ops", "red", "three levels"),
        ("eng", "ops", "three levels"),
    ] {
        root.expect_rejection(&format!("PATCH ~/teams/{team}"), json!({ "parent": parent }), 400, problem).await;
    }
    root.expect_rejection("DELETE ~/teams/eng", Value::Null, 409, r#"\"blue\", \"red\""#).await;
    assert_eq!(red.chat("small", &[]).await, 200);
    root.send_ok("DELETE ~/teams/blue", Value::Null).await;
    set(&root, "red", json!({ "parent": null })).await;
    root.send_ok("DELETE ~/teams/eng", Value::Null).await;
    assert_eq!((red.chat("small", &[]).await, &root.get("~/teams/red").await["parent"]), (200, &Value::Null));
}

#[tokio::test]
async fn an_ancestors_rules_bind_admin_keys_and_requests_that_choose_a_team() {
    let company = Company::start().await;
    let root = &company.root;
    let [red, ..] = build_tree(root).await;
    root.send_ok("POST ~/teams", json!({ "name": "free" })).await;
    root.send_ok("PATCH ~/keys/red", json!({ "models": ["small", "large"], "priority": 0 })).await;
    let ann = company.sign_in("ann", &["free", "red"]).await;
    ann.send_ok("POST /api/v1/me/team", json!({ "team": "free" })).await;
    let statuses = async || [red.chat("small", &[]).await, ann.chat("small", &[("x-tokligence-team", "red")]).await];
    for (field, narrow, wide) in [
        ("member_models", json!(["large"]), json!(["sm*"])),
        ("regions", json!(["eu"]), json!([])),
        ("allowed_ips", json!(["10.0.0.0/8"]), json!(["127.0.0.0/8"])),
        ("suspended", json!(true), json!(false)),
    ] {
        set(root, "acme", json!({ field: narrow })).await;
        wait_until(async || statuses().await.iter().all(|status| matches!(status, 401 | 403))).await;
        assert_eq!(ann.chat("small", &[]).await, 200, "{field}");
        set(root, "acme", json!({ field: wide })).await;
        wait_until(async || statuses().await == [200, 200]).await;
    }
    set(root, "eng", json!({ "member_priority": 6 })).await;
    let reply = red.0.chat(&sized_body("small", "x", 30)).await.unwrap();
    assert_eq!(usage_row_for(&company.app.client, reply.header("x-request-id")).await["priority"], 6);

    let secret = sized_body("small", "Write to ann@example.com", 60);
    root.send_ok(
        "PUT ~/firewall/rules/email",
        json!({ "for": "team:red", "mode": "disabled", "allow": ["*@example.com"] }),
    )
    .await;
    assert_eq!(red.0.chat(&secret).await.unwrap().status, 200);
    root.send_ok("PUT ~/firewall/rules/email", json!({ "for": "team:acme", "mode": "enforce", "unreadable": "pass" }))
        .await;
    wait_until(async || red.0.chat(&secret).await.unwrap().status != 200).await;
    assert_eq!(ann.0.chat(&secret).await.unwrap().status, 200);

    let _server = add_server(&company.app.client, "wiki", Generation::Legacy, json!({})).await;
    grant(&company.app.client, "wiki", "team:acme", &["echo"]).await;
    assert_eq!(McpClient::legacy(&red.0, "/mcp").await.tools().await, ["wiki__echo"]);
    assert_eq!(McpClient::legacy(&ann.0, "/mcp").await.tools().await, [""; 0]);
}

#[tokio::test]
async fn reports_add_up_and_a_move_changes_only_later_requests() {
    let receiver = WebhookReceiver::start(&[]).await.unwrap();
    let (app, root) = without_sso(|app| app).await;
    let [red, blue, eng] = build_tree(&root).await;
    for caller in [&red, &red, &blue, &eng] {
        assert_eq!(caller.chat("small", &[]).await, 200);
    }
    let cost = usage_rows(&app.client, 4).await[0]["cost_nano_usd"].as_i64().unwrap();
    let totals = async || join_all(["acme", "eng", "ops", "red"].map(|team| calls(&root, team))).await;
    assert_eq!(totals().await, [4, 4, 0, 2]);
    wait_until(async || root.get("~/stats?team=acme").await["total"]["succeeded"] == 4).await;
    assert_eq!(root.get("~/stats?team=ops").await["total"]["succeeded"], 0);
    let change = json!({ "method": "PATCH", "path": "/teams/acme", "body": { "requests_per_day": 1 } });
    let preview = async || root.send_ok("POST ~/preview", json!({ "changes": [change] })).await;
    wait_until(async || preview().await["requests_touched"] == 4).await;
    assert_eq!(preview().await["all"]["more_refused"], 3);
    let trend = root.get("~/usage/trend?team=acme&by=model&metric=calls").await;
    assert_eq!(Vec::from_iter(trend["series"][0]["values"].as_object().unwrap().values()), [4]);

    set(&root, "red", json!({ "parent": "ops", "name": "crimson" })).await;
    set(&root, "crimson", json!({ "name": "red" })).await;
    assert_eq!(red.chat("small", &[]).await, 200);
    usage_rows(&app.client, 5).await;
    assert_eq!(totals().await, [5, 4, 1, 3]);
    let teams = root.get("~/teams?spend=true&sort=name").await;
    let spend =
        teams["teams"].as_array().unwrap().iter().map(|team| team["month_spend_nano_usd"].as_i64().unwrap() / cost);
    assert_eq!(Vec::from_iter(spend), [5, 1, 4, 1, 3]);
    let focus = root.send("GET ~/usage/summary?format=focus", &Value::Null, &[]).await;
    let focus = String::from_utf8_lossy(&focus.body).replace('"', "");
    for (calls, path) in [(2, "eng,team_level_3:red"), (1, "ops,team_level_3:red"), (1, "eng")] {
        let tags = format!("{{team_level_1:acme,team_level_2:{path}}}");
        assert!(focus.lines().any(|line| line.contains(&tags) && line.contains(&format!(",{calls} calls"))), "{focus}");
    }

    root.send_ok("PUT ~/alert-destinations/ops", json!({ "type": "webhook", "url": receiver.url() })).await;
    root.send_ok(
        "PUT ~/alert-rules/ops",
        json!({ "events": ["quota_reached"], "team": "ops", "destinations": ["ops"] }),
    )
    .await;
    for (team, caller) in [("blue", &blue), ("red", &red)] {
        set(&root, team, json!({ "requests_per_day": 1 })).await;
        assert_eq!(caller.chat("small", &[]).await, 200);
    }
    let alert: Value = serde_json::from_slice(&receiver.wait_calls(1).await[0].body).unwrap();
    assert_eq!(alert["name"], "red");
}

#[tokio::test]
async fn a_price_correction_reaches_the_parent_that_was_charged() {
    let (app, root) = without_sso(|app| app).await;
    let [red, ..] = build_tree(&root).await;
    for team in ["eng", "ops"] {
        set(&root, team, json!({ "budget_usd": 10 })).await;
    }
    assert_eq!(red.chat("small", &[]).await, 200);
    let cost = usage_rows(&app.client, 1).await[0]["cost_nano_usd"].as_u64().unwrap();
    set(&root, "red", json!({ "parent": "ops" })).await;
    let price = json!({ "input_nano_usd_per_1k": 3_000_000, "output_nano_usd_per_1k": 0, "from": "2020-01-01" });
    root.send_ok("PUT ~/prices/small", price).await;
    let used = async |team: &str| root.get(&format!("~/quotas/team:{team}")).await["quotas"][0]["used"].clone();
    wait_until(async || used("eng").await == 3 * cost).await;
    assert_eq!(used("ops").await, 0);
    wait_until(async || root.get("~/usage/verify").await["agree"] == true).await;
}

#[tokio::test]
async fn a_parents_lead_manages_the_subteams_and_siblings_see_nothing_of_each_other() {
    let (_app, root) = without_sso(|app| app).await;
    let [red, blue, _] = build_tree(&root).await;
    set(&root, "eng", json!({ "budget_usd": 100 })).await;
    let lead_of = async |team: &str| {
        root.onboard(&format!("{team}@example.com"), json!({ "team": team, "role": "team_lead" })).await
    };
    let [head, of_red] = [lead_of("eng").await, lead_of("red").await];
    set(&head, "red", json!({ "budget_usd": 60, "member_models": ["small"] })).await;
    for (lead, team, change) in [
        (&head, "eng", json!({ "budget_usd": 200 })),
        (&head, "acme", json!({ "budget_usd": 200 })),
        (&head, "ops", json!({ "budget_usd": 200 })),
        (&head, "red", json!({ "parent": null })),
        (&head, "red", json!({ "name": "finance" })),
        (&head, "red", json!({ "member_models": [] })),
        (&head, "red", json!({ "member_priority": 0 })),
        (&of_red, "red", json!({ "budget_usd": 100 })),
        (&of_red, "blue", json!({ "budget_usd": 1 })),
    ] {
        assert_eq!(lead.send(&format!("PATCH ~/teams/{team}"), &change, &[]).await.status, 403, "{team} {change}");
    }
    head.expect_rejection("PATCH ~/users/red@example.com", json!({ "team": "eng" }), 403, "who has a role").await;
    let ann = head.onboard("ann@example.com", json!({ "team": "red" })).await;
    assert_eq!(head.send_ok("POST ~/keys", json!({ "name": "ann", "user": "ann@example.com" })).await["team"], "red");

    let asking = json!({ "scope": "team:red", "amount_nano_usd": 5_000_000_000_u64, "reason": "Launch" });
    let request = ann.send_ok("POST /api/v1/me/budget-requests", asking).await;
    let approve = format!("POST ~/budget-requests/{}/approve", request["id"].as_str().unwrap());
    assert_eq!([of_red.status(&approve).await, head.status(&approve).await], [403, 200]);

    assert_eq!([red.chat("small", &[]).await, blue.chat("small", &[]).await], [200, 200]);
    let count = async |lead: &Caller, path: &str, list: &str| lead.get(path).await[list].as_array().unwrap().len();
    wait_until(async || count(&head, "~/logs", "requests").await == 2 && calls(&head, "eng").await == 2).await;
    assert_eq!(
        [count(&head, "~/logs?team=blue", "requests").await, count(&of_red, "~/logs", "requests").await],
        [1, 1]
    );
    assert_eq!([count(&head, "~/teams", "teams").await, count(&of_red, "~/teams", "teams").await], [3, 1]);
    for path in ["teams/blue", "teams/eng", "logs?team=eng", "stats?team=blue", "usage/summary?by=key&team=eng"] {
        assert_eq!(of_red.status(&format!("GET ~/{path}")).await, 403, "{path}");
    }
    set(&root, "blue", json!({ "parent": "ops" })).await;
    assert_eq!(head.status("GET ~/keys/blue").await, 403);
}

#[tokio::test]
async fn a_parents_quota_is_exact_across_nodes_and_concurrent_moves_form_no_cycle() {
    let mut postgres = PostgresServer::start().unwrap();
    let redis = RedisServer::start().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("small", |pool| pool).set("identity.redis_url", redis.url());
    let cluster =
        cluster.set("identity.database_url", postgres.create_database("gateway").unwrap()).start().await.unwrap();
    let nodes: Vec<Caller> = cluster.clients.iter().map(|client| Caller(client.with_key(client.admin_key()))).collect();
    let root = &nodes[0];
    for name in ["red", "blue", "left", "right"] {
        root.send_ok("POST ~/teams", json!({ "name": name })).await;
    }
    let keys = build_tree(root).await;
    set(root, "acme", json!({ "requests_per_day": 20 })).await;
    cluster.set_node_distance(cluster.leader().await.unwrap() % 3 + 1, Distance::ms(150));
    let callers: Vec<Caller> =
        nodes.iter().flat_map(|node| keys.iter().map(|key| node.with_secret(key.0.key()))).collect();
    let statuses = join_all(callers.iter().cycle().take(45).map(|caller| caller.chat("small", &[]))).await;
    assert_eq!([200, 429].map(|wanted| statuses.iter().filter(|status| **status == wanted).count()), [20, 25]);
    wait_until(async || calls(root, "acme").await == 20 && root.get("~/usage/verify").await["agree"] == true).await;
    assert_eq!(root.get("~/teams?spend=true&sort=-spend").await["teams"][0]["name"], "acme");

    set(root, "red", json!({ "parent": null })).await;
    for node in &nodes {
        wait_until(async || node.with_secret(keys[0].0.key()).chat("small", &[]).await == 200).await;
    }
    let move_below = async |node: &Caller, team: &str, parent: &str| {
        node.send(&format!("PATCH ~/teams/{team}"), &json!({ "parent": parent }), &[]).await.status
    };
    let (one, other) = tokio::join!(move_below(&nodes[1], "left", "right"), move_below(&nodes[2], "right", "left"));
    assert_eq!([one.min(other), one.max(other)], [200, 400]);

    postgres.kill().unwrap();
    assert_eq!([keys[0].chat("small", &[]).await, keys[1].chat("small", &[]).await], [200, 429]);
}

#[tokio::test]
async fn a_restored_cluster_keeps_the_tree() {
    let mut company = Company::start().await;
    let [red, ..] = build_tree(&company.root).await;
    set(&company.root, "acme", json!({ "requests_total": 1 })).await;
    restore_from_backup(&mut company).await;
    let red = company.root.with_secret(red.0.key());
    assert_eq!([red.chat("small", &[]).await, red.chat("small", &[]).await], [200, 429]);
}

#[tokio::test]
async fn aliases_fallbacks_and_canceled_streams_count_toward_the_parent_also_after_a_restart() {
    let script = Script::from(Reply::tokens(2)).on_model("down", Reply::status(599));
    let script = script.on_body("slow", Reply::tokens(50).chunk_delay(Duration::from_millis(20)));
    let fallback = |pool: Pool| pool.set("fallback", vec![toml::Value::from("small")]);
    let (mut app, root) =
        without_sso(|app| app.script(script).pool("down", fallback).set("aliases.best", "small")).await;
    let [red, ..] = build_tree(&root).await;
    set(&root, "acme", json!({ "budget_usd": 10 })).await;
    assert_eq!(
        [red.chat("best", &[]).await, red.chat("down", &[]).await, red.chat("unknown", &[]).await],
        [200, 200, 404]
    );
    let mut body = sized_body("small", "slow", 80);
    body["stream"] = true.into();
    let request = red.0.request(Method::POST, "/v1/chat/completions").bearer_auth(red.0.key()).json(&body);
    let mut stream = request.send().await.unwrap();
    assert!(stream.chunk().await.unwrap().is_some());
    drop(stream);
    let is_charged = |row: &&Value| row["cost_nano_usd"].as_u64() > Some(0);
    wait_until(async || all_rows(&app.client).await.iter().filter(is_charged).count() == 3).await;
    let spend: u64 = all_rows(&app.client).await.iter().filter_map(|row| row["cost_nano_usd"].as_u64()).sum();
    wait_until(async || root.get("~/quotas/team:acme").await["quotas"][0]["used"] == spend).await;

    app.restart().await.unwrap();
    let [root, red] = [&root, &red].map(|caller| Caller(app.client.with_key(caller.0.key())));
    assert_eq!(red.chat("best", &[]).await, 200);
    wait_until(async || root.get("~/quotas/team:acme").await["quotas"][0]["used"].as_u64() > Some(spend)).await;
    wait_until(async || root.get("~/usage/verify").await["agree"] == true).await;
}
