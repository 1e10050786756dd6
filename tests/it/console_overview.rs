//! Tests the console's overview and search in a real browser.

use crate::browser::Browser;
use crate::rig::{
    GATEWAYD, app, client_with, join_replies, sized_body, spawn_chat, usage_rows, wait_for_queued, wait_until,
};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ClusterBuilder, GatewayProcess, Reply};

pub(crate) async fn signed_in(node: &GatewayProcess) -> (Browser, String) {
    let browser = Browser::start(false).await;
    let console = format!("{}/console", node.base_url());
    browser.open(&console).await;
    browser.fill("Key", &node.admin_key().unwrap()).await;
    browser.press("Sign in").await;
    browser.wait_for_text("rejected in the last 5 min").await;
    (browser, console)
}

fn has_params(url: &str, params: &[&str]) -> bool {
    params.iter().all(|param| url.contains(param))
}

#[tokio::test]
async fn requests_queued_on_any_node_are_visible_on_every_other_node() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(1)).script(Reply::tokens(1).held());
    let cluster = cluster.start().await.unwrap();
    let (browser, _) = signed_in(&cluster.nodes[0]).await;
    let admin = &cluster.clients[0];
    let key = admin.create_key(&json!({ "name": "batch" })).await.unwrap();
    let mut pending = vec![spawn_chat(admin, sized_body("m", "first", 50), &[])];
    cluster.upstream.wait_in_flight(1).await;
    for client in &cluster.clients[1..] {
        pending.push(spawn_chat(&client.with_key(&key), sized_body("m", "later", 50), &[]));
        wait_for_queued(client, 1).await;
    }
    let activity = async |query: &str| admin.admin(Method::GET, &format!("/activity{query}"), None).await.unwrap().1;
    assert_eq!(activity("").await["waiting"], json!([]));
    wait_until(async || {
        let all = activity("?all_nodes=true").await;
        all["waiting"][0]["key"] == "batch" && all["waiting"][0]["waiting"] == 2 && all["running"][0]["running"] == 1
    })
    .await;
    browser.wait_for_text("batch\tm\t2\t").await;
    browser.press("m").await;
    browser.press("Limits").await;
    let page = browser.wait_for_text("Right now: 1 running").await;
    assert!(page.contains("Concurrent requests\t1\t") && page.contains("batch\t2\t"), "{page}");
    cluster.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    let has_requests = async || admin.admin(Method::GET, "/stats", None).await.unwrap().1["total"]["requests"] == 3;
    wait_until(has_requests).await;
    browser.press("Metrics").await;
    let page = browser.wait_for_text("Queue time").await;
    assert!(page.contains("Healthy"), "{page}");
    browser.close().await;
}

#[tokio::test]
#[ignore = "long"]
async fn one_search_finds_everything_lists_show_the_nearest_limit_and_a_column_opens_its_month() {
    let app = app().pool("search-model", |pool| pool).start().await.unwrap();
    let (browser, console) = signed_in(&app.gateway).await;
    let team = json!({ "name": "search", "requests_per_day": 50 });
    app.client.admin(Method::POST, "/teams", Some(&team)).await.unwrap();
    let key = json!({ "name": "search-prod", "team": "search", "requests_per_day": 4, "tokens_per_day": 900_000 });
    let response = client_with(&app, key).await.chat(&sized_body("search-model", "x", 50)).await.unwrap();
    usage_rows(&app.client, 1).await;
    let search = async |text: &str| {
        // Press Ctrl+K and then Enter, using WebDriver's key codes.
        browser.type_text("\u{e009}k").await;
        browser.type_text(&format!("{text}\u{e007}")).await;
    };
    search("EARCH").await;
    let page = browser.wait_for_text("Name\tType\tTeam").await.split_whitespace().collect::<Vec<_>>().join(" ");
    for line in ["search-prod API key search", "search Team", "search-model Model"] {
        assert!(page.contains(line), "{line}: {page}");
    }
    search(response.header("x-request-id")).await;
    browser.wait_for_text("Timeline").await;
    search("<b>none").await;
    browser.wait_for_text("has <b>none in its name").await;

    for (list, nearest) in [("keys", "Requests per day: 1 / 4"), ("teams", "Requests per day: 1 / 50")] {
        browser.open(&format!("{console}/{list}")).await;
        browser.wait_for_text(nearest).await;
    }
    for (regions, expected) in [("eu", json!("eu")), ("", Value::Null)] {
        browser.open(&format!("{console}/teams/search?tab=settings&dialog=edit")).await;
        browser.fill("Allowed regions", regions).await;
        browser.submit("Save").await;
        assert_eq!(app.client.admin(Method::GET, "/teams/search", None).await.unwrap().1["regions"][0], expected);
    }
    browser.open(&format!("{console}/usage?by=month")).await;
    browser.click(".chart a.bucket:last-of-type").await;
    wait_until(async || has_params(&browser.url().await, &["by=day", "month=20"])).await;
    browser.click("td a").await;
    wait_until(async || has_params(&browser.url().await, &["by=team", "from=20"])).await;
    browser.press("search").await;
    browser.wait_for_text("search-prod").await;
    browser.close().await;
}
