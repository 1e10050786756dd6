//! Tests sorting, filtering and paging the lists of keys, users and teams, on both databases.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{app, client_with, sized_body, usage_rows};
use reqwest::Method;
use serde_json::{Value, json};
use support::{PostgresServer, TestApp};

async fn admin(app: &TestApp, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = app.client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!(status < 300, "{path}: {response}");
    response
}

fn joined_names(items: &Value) -> String {
    items.as_array().unwrap().iter().map(|item| item["name"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

/// Returns the names in a list, which it reads in pages of two.
async fn names(app: &TestApp, list: &str, query: &str) -> String {
    let mut pages = Vec::new();
    let mut after = String::new();
    loop {
        let page = admin(app, Method::GET, &format!("/{list}?limit=2&{query}{after}"), Value::Null).await;
        assert!(page[list].as_array().unwrap().len() <= 2, "{page}");
        pages.push(joined_names(&page[list]));
        let Some(next) = page["next"].as_str() else { return pages.join(" ").trim().to_owned() };
        after = format!("&after={next}");
    }
}

/// Creates the keys `k-c`, `k-a`, `k-B` and `k-d`, of which `k-B` sends two requests and `k-c` one.
async fn seed(app: &TestApp) {
    let price = json!({ "input_nano_usd_per_1k": 1_000_000, "output_nano_usd_per_1k": 1_000_000 });
    admin(app, Method::PUT, "/prices/m", price).await;
    admin(app, Method::POST, "/teams", json!({ "name": "red", "rpm": 6_000 })).await;
    admin(app, Method::POST, "/teams", json!({ "name": "blue" })).await;
    admin(app, Method::POST, "/users", json!({ "name": "ben", "team": "red", "role": "team_lead" })).await;
    admin(app, Method::POST, "/users", json!({ "name": "ann", "team": "blue" })).await;
    for (key, requests) in [
        (json!({ "name": "k-c", "team": "red", "rps": 20, "expires_in_s": 9_000 }), 1),
        (json!({ "name": "k-a", "suspended": true, "expires_in_s": 5_000 }), 0),
        (json!({ "name": "k-B", "user": "ann", "rpm": 900 }), 2),
        (json!({ "name": "k-d" }), 0),
    ] {
        let client = client_with(app, key).await;
        for _ in 0..requests {
            assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
        }
    }
    admin(app, Method::DELETE, "/keys/k-d", Value::Null).await;
    usage_rows(&app.client, 3).await;
}

async fn check_lists(app: &TestApp) {
    seed(app).await;
    for (list, query, expected) in [
        ("keys", "find=k-", "k-c k-a k-B"),
        ("keys", "find=k-&sort=name", "k-a k-B k-c"),
        ("keys", "find=K-&sort=-created", "k-B k-a k-c"),
        ("keys", "find=k-&sort=-spend", "k-B k-c k-a"),
        ("keys", "find=k-&sort=rpm", "k-B k-c k-a"),
        ("keys", "find=k-&sort=-rpm", "k-c k-B k-a"),
        ("keys", "find=k-&sort=team", "k-B k-c k-a"),
        ("keys", "find=k-&sort=expires", "k-a k-c k-B"),
        ("keys", "team=blue", "k-B"),
        ("keys", "user=ann&sort=spend", "k-B"),
        ("users", "sort=-spend", "ann ben"),
        ("users", "sort=-team", "ben ann"),
        ("users", "sort=-role", "ben ann"),
        ("users", "sort=status&team=red", "ben"),
        ("teams", "sort=spend", "red blue"),
        ("teams", "sort=-rpm", "red blue"),
        ("teams", "sort=name", "blue red"),
    ] {
        assert_eq!(names(app, list, query).await, expected, "{list}?{query}");
    }
    assert!(names(app, "keys", "find=k-&sort=-status&revoked=true").await.starts_with("k-d k-a "));
    assert!(names(app, "keys", "find=k-&sort=last_used").await.ends_with(" k-a"));
    let summary = admin(app, Method::GET, "/usage/summary?by=key&key=k-B", Value::Null).await;
    let page = admin(app, Method::GET, "/keys?find=k-&sort=-spend&spend=true", Value::Null).await;
    assert!(summary["sums"][0]["cost_nano_usd"].as_u64() > Some(0), "{summary}");
    assert_eq!(page["keys"][0]["month_spend_nano_usd"], summary["sums"][0]["cost_nano_usd"]);
    assert_eq!((&page["keys"][2]["month_spend_nano_usd"], &page["total"]), (&json!(0), &json!(3)));
}

#[tokio::test]
#[ignore = "long"]
async fn lists_are_sorted_across_pages_in_postgres() {
    let server = PostgresServer::start().unwrap();
    let url = server.create_database("lists").unwrap();
    check_lists(&app().pool("m", |pool| pool).set("identity.database_url", url).start().await.unwrap()).await;
}

#[tokio::test]
async fn lists_are_sorted_across_pages_and_a_lead_sees_only_their_team() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    check_lists(&app).await;
    for path in ["/teams?sort=expires", "/keys?sort=--name", "/keys?sort=name&after=x", "/users?limit=0"] {
        assert_eq!(app.client.admin(Method::GET, path, None).await.unwrap().0, 400, "{path}");
    }
    let listed = cli_json(&app.gateway, &["key", "list", "--find", "k-", "--sort", "-spend"]).await;
    assert_eq!(joined_names(&listed), "k-B k-c k-a");
    let table = output_text(&gateway(&app.gateway, &["team", "list", "--sort", "spend"]).await);
    assert!(table.contains("SPEND") && table.contains('$'), "{table}");

    // What a key spent for its former team stays hidden.
    admin(&app, Method::PATCH, "/keys/k-B", json!({ "user": null, "team": "red" })).await;
    let key = app.client.create_key(&json!({ "name": "lead", "user": "ben", "scopes": ["admin"] })).await.unwrap();
    let as_lead = async |path: &str| {
        let url = app.client.url(&format!("/api/v1/admin{path}"));
        let response = reqwest::Client::new().get(url).bearer_auth(&key).send().await.unwrap();
        (response.status().as_u16(), serde_json::from_slice::<Value>(&response.bytes().await.unwrap()).unwrap())
    };
    let (_, page) = as_lead("/keys?find=k-&sort=-spend&spend=true").await;
    assert_eq!(joined_names(&page["keys"]), "k-c k-B");
    assert_eq!((&page["keys"][1]["month_spend_nano_usd"], &page["total"]), (&json!(0), &json!(2)));
    // The response does not reveal whether a name exists in another team.
    for (filter, status) in [("team=blue", 403), ("team=none", 403), ("user=ann", 404), ("user=none", 404)] {
        assert_eq!(as_lead(&format!("/keys?{filter}&sort=name")).await.0, status, "{filter}");
    }
    assert_eq!(joined_names(&as_lead("/teams?sort=name").await.1["teams"]), "red");
}
