//! Tests the figures, roles and exports of the console's Usage & spend and Overview pages.

use crate::console::{ConsoleClient, signed_in};
use crate::rig::{app, client_with, sized_body, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::TestApp;

async fn call(app: &TestApp, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = app.client.admin(method, path, Some(&body)).await.unwrap();
    assert!(status < 300, "{path}: {response}");
    response
}

/// Returns the text of each cell in the table row whose first cell is `name`.
fn row(page: &str, name: &str) -> Vec<String> {
    let text = |cell: &str| cell.split('<').filter_map(|part| Some(part.split_once('>')?.1)).collect::<String>();
    let cells = |row: &str| row.split("</tr>").next().unwrap().split("<td").skip(1).map(text).collect::<Vec<_>>();
    let found = page.split("<tr>").map(cells).find(|cells| cells.first().is_some_and(|first| first == name));
    found.unwrap_or_else(|| panic!("no row for {name}: {page}"))
}

/// Starts a gateway on which the team `search` has spent $3 of $10, and the team `support` $1 without a budget.
async fn with_spend() -> TestApp {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    call(&app, Method::POST, "/teams", json!({ "name": "search", "budget_usd": 10 })).await;
    call(&app, Method::POST, "/teams", json!({ "name": "support" })).await;
    // A request has 7 input tokens and 37 output tokens, which cost $1 together.
    let price = json!({ "input_nano_usd_per_1k": 90_000_000_000_u64, "output_nano_usd_per_1k": 10_000_000_000_u64 });
    call(&app, Method::PUT, "/prices/m", price).await;
    for (team, requests) in [("search", 3), ("support", 1)] {
        let client = client_with(&app, json!({ "name": format!("{team}-prod"), "team": team })).await;
        for _ in 0..requests {
            assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
        }
    }
    usage_rows(&app.client, 4).await;
    app
}

async fn as_role(app: &TestApp, role: &str, team: Option<&str>) -> ConsoleClient {
    call(app, Method::POST, "/users", json!({ "name": role, "role": role, "team": team })).await;
    let key = app.client.create_key(&json!({ "name": role, "user": role, "scopes": ["admin"] })).await.unwrap();
    ConsoleClient::new(&app.gateway, &key).await.1
}

#[tokio::test]
async fn spend_is_shown_by_team_with_budgets_and_only_to_those_who_may_see_it() {
    let app = with_spend().await;
    let admin = signed_in(&app).await;
    let finance = as_role(&app, "finance", None).await;
    let lead = as_role(&app, "team_lead", Some("search")).await;
    wait_until(async || row(&admin.get("/console/usage").await.1, "search")[3] == "30%").await;
    for console in [&admin, &finance, &lead] {
        // The table's own parameters must not reach the admin API.
        let page = console.get("/console/usage?sort=-spend&page=1").await.1;
        assert_eq!(row(&page, "search")[1..4], ["$3.00", "$10.00", "30%"]);
        for tab in ["spend", "requests", "caching", "closing"] {
            let page = console.get(&format!("/console/usage?tab={tab}")).await.1;
            assert!(!page.contains("class=\"trouble\""), "{tab}: {page}");
        }
    }
    let page = finance.get("/console/usage").await.1;
    assert_eq!(row(&page, "support")[1..4], ["$1.00", "–", "–"]);
    assert!(page.contains(": search $3.00, support $1.00<") && !page.contains("/console/logs"), "{page}");
    let page = lead.get("/console/usage").await.1;
    assert!(!page.contains("support") && !page.contains("Month closing"), "{page}");
    // A budget covers all models, so it is not compared with the spend on one model.
    assert_eq!(row(&admin.get("/console/usage?model=m").await.1, "search")[1..3], ["$3.00", "75%"]);
    assert_eq!(row(&admin.get("/console/usage?by=key&team=support").await.1, "support-prod")[1..3], ["$1.00", "100%"]);
    assert!(admin.get("/console/usage?range=last-month").await.1.contains("No usage in this period"));

    let (status, csv) = admin.get("/console/files/usage.csv?by=key&team=support&sort=name").await;
    assert!(status == 200 && csv.contains("support-prod") && !csv.contains("search-prod"), "{csv}");
    assert_eq!(admin.get("/console/files/usage.csv").await.1.lines().count(), 5, "a header and each usage record");
    assert_eq!(admin.get("/console/files/usage.csv?team=support").await.0, 400);
    assert_eq!(lead.get("/console/files/usage.csv?by=key&team=support").await.0 / 100, 4);

    wait_until(async || admin.get("/console").await.1.contains("tile-value\">4<")).await;
    let overview = admin.get("/console").await.1;
    assert_eq!([1, 2, 4].map(|column| row(&overview, "m")[column].clone()), ["4", "0%", "$4.00"]);
    assert_eq!([1, 4].map(|column| row(&overview, "search")[column].clone()), ["3", "$3.00"]);
    assert!(!overview.contains("Get started"), "{overview}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_chart_of_many_keys_names_the_largest_and_adds_up_to_the_total() {
    let app = with_spend().await;
    for index in 0..100 {
        let client = client_with(&app, json!({ "name": format!("small-{index}"), "models": ["other"] })).await;
        assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 403);
    }
    let admin = signed_in(&app).await;
    wait_until(async || admin.get("/console/usage?by=key").await.1.contains("1–25 of 102")).await;
    let page = admin.get("/console/usage?by=key").await.1;
    assert!(page.contains(": search-prod $3.00, support-prod $1.00<"), "keys without spend have no series: {page}");

    // Seven keys have a series, so the eighth is charted as "Other".
    for index in 0..6 {
        let client = client_with(&app, json!({ "name": format!("busy-{index}") })).await;
        assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    }
    wait_until(async || admin.get("/console/usage?by=key").await.1.contains("$1.00, Other $1.00<")).await;
}

#[tokio::test]
async fn a_new_installation_shows_the_steps_that_remain() {
    let app = app().pool("it's", |pool| pool).start().await.unwrap();
    let admin = signed_in(&app).await;
    let page = admin.get("/console").await.1;
    // The test gateway starts with a model and an API key.
    assert!(page.contains("2 of 3 steps done") && !page.contains("tile-value"), "{page}");
    assert!(page.contains(&format!("{}/v1/chat/completions", app.gateway.base_url())), "{page}");
    assert!(page.contains(r"&quot;it\u0027s&quot;"), "the model name is quoted for the shell: {page}");
    assert_eq!(app.client.chat(&sized_body("it's", "x", 50)).await.unwrap().status, 200);
    wait_until(async || {
        let page = admin.get("/console").await.1;
        !page.contains("Get started") && page.contains("tile-value\">1<")
    })
    .await;
}
