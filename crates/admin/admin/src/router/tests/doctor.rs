//! Tests that findings and rejections show names instead of IDs.

use super::*;

#[tokio::test]
async fn findings_and_rejections_show_names_and_filter_by_key_reason_and_id() {
    let fixture = Fixture::new().await;
    let get = async |path: &str| fixture.call("GET", path, Value::Null).await.1;
    fixture.call("POST", "/teams", json!({ "name": "core", "tokens_per_day": 1 })).await;
    let (_, made) = fixture.call("POST", "/keys", json!({ "name": "app", "team": "core" })).await;
    let request = http::Request::post("/v1/chat/completions").header("content-type", "application/json");
    let request = request.header("authorization", format!("Bearer {}", made["key"].as_str().unwrap()));
    let body = json!({ "model": "m", "messages": [{ "role": "user", "content": "hello" }] }).to_string();
    let refused = fixture.router.clone().oneshot(request.body(Body::from(body)).unwrap()).await.unwrap();
    assert!(refused.status().is_client_error(), "{refused:?}");
    let id = refused.headers()["x-request-id"].to_str().unwrap().to_owned();
    let found = get("/doctor").await;
    let what = found["findings"][0]["what"].as_str().unwrap();
    assert!(what.starts_with("Team \"core\" has reached a quota or budget"), "{found}");
    for (query, count) in
        [("", 1), ("?key=app", 1), ("?key=other", 0), ("?reason=x", 0), (&*format!("?id={id}"), 1), ("?limit=0", 0)]
    {
        let found = get(&format!("/refusals{query}")).await;
        assert_eq!(found["refusals"].as_array().unwrap().len(), count, "{query}: {found}");
    }
    assert_eq!(get("/refusals").await["refusals"][0]["limit_of"], "team:core");
    let activity = get("/activity").await;
    assert_eq!((&activity["running"], &activity["refused"][0]["refused"]), (&json!([]), &json!(1)));
}
