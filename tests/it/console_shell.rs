//! Tests the console's shell: the URLs of its pages, the sidebar of each role, and editing in a dialog.

use crate::console::{ConsoleClient, signed_in};
use crate::rig::{app, client_with, wait_until};
use reqwest::redirect::Policy;
use reqwest::{Client, Method};
use serde_json::json;

/// Returns the text between the first `start` and the next `end`.
fn between<'a>(page: &'a str, start: &str, end: &str) -> &'a str {
    page.split_once(start).unwrap_or_else(|| panic!("no {start}: {page}")).1.split(end).next().unwrap()
}

fn menu_paths(page: &str) -> Vec<&str> {
    let links = between(page, "sidebar-menu", "theme-picker").split("href=\"/console").skip(1);
    links.map(|link| link.split('"').next().unwrap()).collect()
}

#[tokio::test]
async fn each_url_opens_its_page_and_marks_its_menu_entry() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    app.client.admin(Method::POST, "/teams", Some(&json!({ "name": "R&D" }))).await.unwrap();
    let admin = signed_in(&app).await;
    for (path, title) in [
        ("keys", "API keys"),
        ("teams", "Teams"),
        ("users", "Users"),
        ("teams/R%26D", "R&amp;D"),
        ("usage", "Usage &amp; spend"),
        ("logs", "Logs"),
        ("batches", "Batches"),
        ("guardrails", "Guardrails"),
        ("audit", "Audit log"),
        ("audit?tab=limits", "Audit log"),
    ] {
        let page = admin.get(&format!("/console/{path}")).await.1;
        assert_eq!(between(&page, "<h1>", "</h1>"), title, "{path}");
        let section = path.split(['/', '?']).next().unwrap();
        assert!(page.contains(&format!("href=\"/console/{section}\" aria-current=\"page\"")), "{path}");
    }

    let client = Client::builder().redirect(Policy::none()).build().unwrap();
    let root = async |accept| client.get(app.client.url("/")).header("accept", accept).send().await.unwrap();
    let response = root("text/html,*/*;q=0.8").await;
    assert_eq!((response.status().as_u16(), response.headers()["location"].to_str().unwrap()), (302, "/console"));
    assert_eq!(root("*/*").await.status(), 404, "API clients still receive an error");
}

#[tokio::test]
async fn the_sidebar_shows_who_is_signed_in_and_the_pages_of_their_role() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    app.client.admin(Method::POST, "/teams", Some(&json!({ "name": "search" }))).await.unwrap();
    let all = "/logs /usage /me /models /mcp /guardrails /batches /playground /keys /teams /users /budget-requests /alerts /audit /cluster";
    for (role, title, paths) in [
        ("gateway_admin", "Gateway admin", format!(" {all}")),
        ("auditor", "Auditor", format!(" {}", all.replace(" /playground", ""))),
        ("team_lead", "Team lead", "/logs /usage /me /mcp /playground /keys /teams /users /budget-requests".to_owned()),
        ("finance", "Finance", "/usage /me".to_owned()),
    ] {
        let name = format!("Ann & {role}");
        let user = json!({ "name": name, "role": role, "team": "search" });
        app.client.admin(Method::POST, "/users", Some(&user)).await.unwrap();
        let key = app.client.create_key(&json!({ "name": role, "user": name, "scopes": ["admin"] })).await.unwrap();
        let (_, console) = ConsoleClient::new(&app.gateway, &key).await;
        let page = console.get("/console/me").await.1;
        assert!(page.contains(&format!(">Ann &amp; {role}</strong><span>{title}<")), "{page}");
        assert_eq!(menu_paths(&page).join(" "), paths, "{role}");
        for path in menu_paths(&page) {
            assert_eq!(console.get(&format!("/console{path}")).await.0, 200, "{role}: {path}");
        }
        let has_dialog = console.get("/console/keys?dialog=create").await.1.contains("<dialog");
        assert_eq!(has_dialog, ["gateway_admin", "team_lead"].contains(&role), "{role}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_dialog_is_prefilled_shows_errors_at_their_field_and_saves_only_changes() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    client_with(&app, json!({ "name": "taken" })).await;
    client_with(&app, json!({ "name": "app", "rpm": 60, "tpm": 9_000, "budget_usd": 2.5, "models": ["gpt-*"] })).await;
    let (browser, console) = crate::console_overview::signed_in(&app.gateway).await;
    browser.open(&format!("{console}/keys/app?dialog=edit")).await;
    let values = "return [...document.querySelectorAll('dialog:modal label input:is(:not([type]), :checked)')]\
                  .map(input => input.value)";
    assert_eq!(browser.run(values).await, json!(["app", "", "", "gpt-*", "", "", ""]));

    browser.fill("Name", "taken").await;
    browser.press("Save").await;
    browser.wait_for_text("already exists").await;
    assert_eq!(browser.run("return document.querySelector('[aria-invalid]:focus').name").await, "name");

    // A change that another admin makes in the meantime is kept.
    app.client.admin(Method::PATCH, "/keys/app", Some(&json!({ "tpm": 7_000 }))).await.unwrap();
    browser.fill("Name", "app").await;
    browser.click(".checklist [value=m]").await;
    browser.press("Save").await;
    wait_until(async || !browser.url().await.contains("dialog")).await;
    browser.open(&format!("{console}/keys/app?dialog=limits")).await;
    assert_eq!(browser.run(values).await.as_array().unwrap()[..4], ["2.5", "", "60", "7000"]);
    browser.fill("Requests per minute", "").await;
    browser.press("Save").await;
    wait_until(async || !browser.url().await.contains("dialog")).await;
    let key = app.client.admin(Method::GET, "/keys/app", None).await.unwrap().1;
    assert_eq!(key["rpm"].as_u64().unwrap_or(0), 0, "{key}");
    assert_eq!((&key["tpm"], &key["models"]), (&json!(7_000), &json!(["gpt-*", "m"])), "{key}");
    browser.close().await;
}
