//! Tests the console's pages for keys, teams and users, its limit preview and its confirmations.

use crate::console::{ConsoleClient, signed_in};
use crate::rig::{app, client_with, sized_body, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::TestApp;

async fn admin(app: &TestApp, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = app.client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!(status < 300, "{path}: {response}");
    response
}

async fn post(console: &ConsoleClient, path: &str, fields: &[(&str, &str)]) -> String {
    console.post(path, fields, "same-origin").await.text().await.unwrap()
}

fn assert_shows(page: &str, expected: &[&str], unexpected: &[&str]) {
    for text in expected {
        assert!(page.contains(text), "`{text}` is missing: {page}");
    }
    for text in unexpected {
        assert!(!page.contains(text), "`{text}` is shown: {page}");
    }
}

#[tokio::test]
async fn a_list_is_sorted_across_its_pages() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let users: Vec<Value> = (1..=520).map(|number| json!({ "name": format!("u{number:03}"), "rpm": number })).collect();
    admin(&app, Method::PUT, "/users", json!({ "users": users })).await;
    let console = signed_in(&app).await;
    let page = console.get("/console/users?sort=-rpm&page=2").await.1;
    assert_shows(&page, &[">u495<", ">u471<", "26–50 of 520", "aria-sort=\"descending\""], &[">u496<", ">u470<"]);
    assert_shows(&console.get("/console/users?page=99").await.1, &["Go to the first page"], &["No users yet"]);
    assert_eq!(console.get("/console/suggestions?kind=user&find=U52").await.1, r#"["u520"]"#);
}

#[tokio::test]
async fn every_role_sees_inherited_limits_and_only_its_own_actions() {
    let app = app().pool("m", |pool| pool).set("seal.key", "sixteen characters and more").start().await.unwrap();
    admin(&app, Method::POST, "/teams", json!({ "name": "R&D", "budget_usd": 500 })).await;
    admin(&app, Method::POST, "/users", json!({ "name": "ann", "team": "R&D", "tpm": 9_000 })).await;
    let client = client_with(&app, json!({ "name": "bot", "user": "ann", "rpm": 30, "tag": "<img src=x>" })).await;
    let root = signed_in(&app).await;
    let schedule = [("from", "22:00"), ("to", "06:00"), ("set[].of", "key:bot"), ("set[].rpm:count", "7")];
    post(&root, "/console/call", &[&[("_call", "put /time-rules/night"), ("_sure", "yes")], &schedule[..]].concat())
        .await;
    let page = root.get("/console/keys/bot?tab=limits").await.1;
    assert_shows(&page, &["22:00 to 06:00", "Requests per minute: 7", "Delete schedule"], &[]);
    admin(&app, Method::DELETE, "/time-rules/night", Value::Null).await;

    for (role, can_edit_key, can_edit_team) in
        [("gateway_admin", true, true), ("team_lead", true, false), ("auditor", false, false)]
    {
        admin(&app, Method::POST, "/users", json!({ "name": role, "role": role, "team": "R&D" })).await;
        let key = app.client.create_key(&json!({ "name": role, "user": role, "scopes": ["admin"] })).await.unwrap();
        let (_, console) = ConsoleClient::new(&app.gateway, &key).await;
        let page = console.get("/console/keys/bot?tab=limits&dialog=limits").await.1;
        assert_shows(&page, &["This key", ">ann</a>", ">9,000<", ">R&amp;D</a>", ">$500.00<"], &["class=\"trouble\""]);
        assert_eq!(page.contains("<dialog"), can_edit_key, "{role}");
        let page = console.get("/console/keys/bot?tab=settings").await.1;
        assert_shows(&page, &["&lt;img src=x"], &["<img", "class=\"trouble\""]);
        assert_eq!(page.contains("Revoke key"), can_edit_key, "{role}");
        assert_eq!(page.contains("logs?tab=capture&amp;dialog=create&amp;key=bot"), can_edit_team, "{role}");
        let page = console.get("/console/teams/R%26D?tab=keys").await.1;
        assert_shows(&page, &[">bot</a>"], &[">test</a>", "class=\"trouble\""]);
        assert_eq!(page.contains("Edit limits"), can_edit_team, "{role}");
    }

    let (_, own) = ConsoleClient::new(&app.gateway, client.key()).await;
    let base_url = format!("{}/v1/chat/completions", app.gateway.base_url());
    let expected = ["Requests per minute", "All your keys", "Team R&amp;D", ">$500.00<", &base_url];
    assert_shows(&own.get("/console/me").await.1, &expected, &["Content capture", "class=\"trouble\""]);
    admin(&app, Method::PUT, "/capture/policies/key:bot", json!({})).await;
    wait_until(async || own.get("/console/me").await.1.contains("Content capture is on for key bot.")).await;
}

#[tokio::test]
async fn previews_and_confirmations_name_what_they_affect() {
    let app = app().pool("m", |pool| pool).pool("other", |pool| pool).start().await.unwrap();
    admin(&app, Method::POST, "/teams", json!({ "name": "search", "member_models": ["oth*"] })).await;
    for (name, team, requests) in [("busy", json!("search"), 4), ("bystander", Value::Null, 1)] {
        let client = client_with(&app, json!({ "name": name, "team": team })).await;
        for _ in 0..requests {
            assert_eq!(client.chat(&sized_body("other", "x", 50)).await.unwrap().status, 200);
        }
    }
    usage_rows(&app.client, 5).await;
    let console = signed_in(&app).await;
    let preview = async |value| {
        post(&console, "/console/preview", &[("_call", "patch /teams/search"), ("requests_per_day:count", value)]).await
    };
    wait_until(async || preview("1").await.contains("3 more requests rejected")).await;
    assert_shows(&preview("1").await, &["75% of 4 requests", ">busy<"], &["bystander"]);
    assert_shows(&preview("9").await, &["No requests affected"], &["busy"]);
    assert_shows(&preview("<b>").await, &["&lt;b&gt;", "is not a whole number"], &["<b>"]);
    assert_eq!(admin(&app, Method::GET, "/teams/search", Value::Null).await["requests_per_day"], 0);

    let id = admin(&app, Method::GET, "/keys/busy", Value::Null).await["id"].take();
    for (call, expected) in [
        (&*format!("delete /keys/{}", id.as_str().unwrap()), ["<h1>Revoke key busy?", ">4 requests<"]),
        ("delete /teams/search", ["<h1>Delete team search?", "<dt>busy</dt><dd>4</dd>"]),
        ("delete /models/other", ["<h1>Delete model other?", ">5 requests<"]),
    ] {
        assert_shows(&post(&console, "/console/call", &[("_call", call)]).await, &expected, &[]);
    }

    // The sample calls a model that the key's team allows.
    let page = post(&console, "/console/call", &[("_call", "post /keys"), ("name", "new"), ("team", "search")]).await;
    assert_shows(&page, &["model=&quot;other&quot;", &format!("curl {}/v1/chat", app.gateway.base_url())], &[]);
}
