//! Tests the console's Models pages and the playground's relay: figures, roles, escaping and admission.

use crate::console::{ConsoleClient, signed_in};
use crate::rig::{app, client_with, sized_body, usage_row_for, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::TestApp;

const TABS: [&str; 6] = ["metrics", "targets", "routing", "limits", "pricing", "settings"];

async fn admin(app: &TestApp, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = app.client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!(status < 300, "{path}: {response}");
    response
}

/// Returns the text of the table row that contains `marker`, with one space between elements.
fn row_text(page: &str, marker: &str) -> String {
    let row = page.split("<tr>").skip(1).find(|row| row.contains(marker));
    let row = row.unwrap_or_else(|| panic!("no row has {marker}: {page}")).split("</tr>").next().unwrap();
    let texts = row.split('<').filter_map(|part| Some(part.split_once('>')?.1).filter(|text| !text.is_empty()));
    texts.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn a_models_figures_include_its_aliases_and_wildcard_matches() {
    let app = app().pool("m", |pool| pool).pool("any-*", |pool| pool).start().await.unwrap();
    admin(&app, Method::PUT, "/aliases/best", json!({ "model": "m" })).await;
    let price = json!({ "input_nano_usd_per_1k": 2_500_000, "output_nano_usd_per_1k": 75_000 });
    admin(&app, Method::PUT, "/prices/m", price).await;
    for model in ["m", "best", "best", "any-a", "any-b"] {
        assert_eq!(app.client.chat(&sized_body(model, "x", 50)).await.unwrap().status, 200);
    }
    let requests = async |query: &str| {
        admin(&app, Method::GET, &format!("/stats{query}"), Value::Null).await["total"]["requests"].clone()
    };
    wait_until(async || requests("").await == 5).await;
    assert_eq!([requests("?model=m").await, requests("?model=m&resolve_models=true").await], [1, 3]);
    let console = signed_in(&app).await;
    let list = console.get("/console/models").await.1;
    let row = row_text(&list, ">m</a>");
    assert!(row.starts_with("m OpenAI-compatible Healthy 3 0% ") && row.ends_with(" $2.50 $0.075"), "{row}");
    let row = row_text(&list, ">any-*</a>");
    assert!(row.starts_with("any-* OpenAI-compatible Healthy 2 0% "), "{row}");
    admin(&app, Method::PUT, "/circuits/m", json!({ "state": "open" })).await;
    let page = console.get("/console/models/m").await.1;
    for text in [">Disabled<", "<dt>Attempts</dt><dd>3<", "Enable target"] {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[tokio::test]
async fn a_models_page_offers_only_the_changes_of_a_role_and_hides_secrets() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let base_url = format!("{}?key=url-secret", app.upstream.base_url());
    let set = json!({ "base_url": base_url, "api_key": "sk-secret", "upstream_model": "<img src=x>" });
    admin(&app, Method::PUT, "/models/added", json!({ "set": set, "untested": true })).await;
    let dialogs = [
        "?dialog=create",
        "?dialog=create:openai",
        "/added?tab=targets&dialog=edit-target:added",
        "/added?tab=targets&dialog=rotate-key:added",
        "/added?tab=routing&dialog=fallbacks",
        "/added?tab=targets&dialog=disable-target:added",
        "/added?tab=routing&dialog=create-alias",
        "/added?tab=limits&dialog=limits",
        "/added?tab=pricing&dialog=price",
    ];
    for (role, first_allowed) in [("root_admin", 0), ("gateway_admin", 5), ("auditor", dialogs.len())] {
        admin(&app, Method::POST, "/users", json!({ "name": role, "role": role })).await;
        let key = app.client.create_key(&json!({ "name": role, "user": role, "scopes": ["admin"] })).await.unwrap();
        let console = ConsoleClient::new(&app.gateway, &key).await.1;
        let get = async |path: &str| {
            let (status, page) = console.get(&format!("/console/models{path}")).await;
            let is_clean = ["-secret", "<img", "class=\"trouble\""].iter().all(|text| !page.contains(text));
            assert!(status == 200 && is_clean, "{role}, {path}: {page}");
            page
        };
        for (index, path) in dialogs.into_iter().enumerate() {
            assert_eq!(get(path).await.contains("<dialog"), index >= first_allowed, "{role}, {path}");
        }
        for tab in TABS {
            let page = get(&format!("/added?tab={tab}")).await;
            assert_eq!(page.contains("Delete model"), role == "root_admin" && tab == "settings", "{role}, {tab}");
            assert_eq!(page.contains("&lt;img src=x&gt;"), ["targets", "settings"].contains(&tab), "{role}, {tab}");
        }
        assert!(console.get("/console/playground").await.1.contains("cannot call models"), "{role}");
    }
}

#[tokio::test]
async fn playground_requests_have_the_rights_and_limits_of_the_session() {
    const CHAT: &str = "/console/playground/chat";
    let app = app().pool("m", |pool| pool).pool("other", |pool| pool).start().await.unwrap();
    let client = client_with(&app, json!({ "name": "ann", "models": ["m"], "requests_per_day": 1 })).await;
    let console = ConsoleClient::new(&app.gateway, client.key()).await.1;
    let page = console.get("/console/playground").await.1;
    assert!(page.contains("data-session") && page.contains(">m</option>") && !page.contains(">other<"), "{page}");
    let body = sized_body("m", "x", 50);
    let status = async |console: &ConsoleClient, body: &Value, site| console.post_json(CHAT, body, site).await.status();
    assert_eq!(status(&console, &body, "cross-site").await, 403);
    assert_eq!(status(&console, &sized_body("other", "x", 50), "same-origin").await, 403);
    assert_eq!(status(&signed_in(&app).await, &body, "same-origin").await, 401, "the admin key cannot call models");

    let response = console.post_json(CHAT, &body, "same-origin").await;
    assert_eq!(response.status(), 200);
    let id = response.headers()["x-request-id"].to_str().unwrap().to_owned();
    response.text().await.unwrap();
    usage_row_for(&app.client, &id).await;
    let log = format!("{CHAT}/{id}");
    wait_until(async || console.get(&log).await.1.contains(r#""key":"ann""#)).await;
    assert_eq!(ConsoleClient::new(&app.gateway, app.client.key()).await.1.get(&log).await.0, 404);
    assert_eq!(status(&console, &body, "same-origin").await, 429);

    assert_eq!(console.post("/console/sign-out", &[], "same-origin").await.status(), 303);
    assert_eq!(status(&console, &body, "same-origin").await, 401);
}
