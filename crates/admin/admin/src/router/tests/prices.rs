//! Tests for setting every part of a price, and for importing prices alongside manually set prices.

use super::*;

fn price(model: &str, input: u64) -> Value {
    json!({ "model": model, "input_nano_usd_per_1k": input, "output_nano_usd_per_1k": 5 })
}

/// Returns the models in an import response, each with its outcome.
fn changes(answer: &Value) -> Vec<(&str, &str)> {
    let changes = answer["changes"].as_array().unwrap().iter();
    changes.map(|row| (row["model"].as_str().unwrap(), row["change"].as_str().unwrap())).collect()
}

#[tokio::test]
async fn a_price_is_shown_with_all_its_configured_fields() {
    let fixture = Fixture::new().await;
    let set = json!({
        "input_nano_usd_per_1k": 10, "output_nano_usd_per_1k": 50, "cached_input_nano_usd_per_1k": 1,
        "cache_write_nano_usd_per_1k": 12, "cache_write_1h_nano_usd_per_1k": 20, "region_percent": 110,
        "web_search_nano_usd": 10_000_000, "file_search_nano_usd": 0, "code_run_nano_usd": 30_000_000,
        "rates": [{ "class": "batch", "above_tokens": 200_000, "input_nano_usd_per_1k": 5, "output_nano_usd_per_1k": 25,
            "cached_input_nano_usd_per_1k": 0, "cache_write_nano_usd_per_1k": 0, "cache_write_1h_nano_usd_per_1k": 0 }],
    });
    let (status, shown) = fixture.call("PUT", "/prices/m", set.clone()).await;
    assert_eq!(status, 200, "{shown}");
    let (_, listed) = fixture.get("/prices").await;
    for (field, value) in set.as_object().unwrap() {
        assert_eq!((&shown[field], &listed["prices"][0][field]), (value, value), "{field}");
    }
    let (_, free) = fixture.call("PUT", "/prices/own", json!({ "free": true })).await;
    assert_eq!((&free["free"], &free["input_nano_usd_per_1k"]), (&json!(true), &json!(0)));
    for (wrong, field) in [
        (json!({ "free": true, "input_nano_usd_per_1k": 1 }), "free"),
        (json!({ "free": true, "rates": [{ "class": "best" }] }), "class"),
        (json!({ "free": true, "rates": [{ "classes": "flex" }] }), "classes"),
        (json!({ "input_nano_usd_per_1k": 1, "output_nano_usd_per_1k": 1, "rates": [{}] }), "rates"),
    ] {
        let (status, said) = fixture.call("PUT", "/prices/m", wrong).await;
        assert_eq!((status, &said["error"]["field"]), (400, &json!(field)), "{said}");
    }
}

#[tokio::test]
async fn an_import_adds_new_prices_and_keeps_manual_ones() {
    let fixture = Fixture::new().await;
    fixture.call("PUT", "/prices/own", price("own", 7).as_object().map(without_model).unwrap()).await;
    let import = async |prices: &[(&str, u64)], more: Value| {
        let prices: Vec<Value> = prices.iter().map(|(model, input)| price(model, *input)).collect();
        let mut body = json!({ "prices": prices });
        more.as_object().into_iter().flatten().for_each(|(field, value)| body[field] = value.clone());
        let (status, answer) = fixture.call("PUT", "/prices", body).await;
        assert_eq!(status, 200, "{answer}");
        answer
    };
    let events = async || fixture.get("/audit").await.1["events"].as_array().unwrap().len();
    let before = events().await;
    let all = [("a", 1), ("b", 2), ("own", 9)];
    let expected = vec![("a", "new"), ("b", "new"), ("own", "kept")];
    assert_eq!(changes(&import(&all, json!({ "dry_run": true })).await), expected);
    assert_eq!((events().await, fixture.get("/prices").await.1["prices"].as_array().unwrap().len()), (before, 1));
    assert_eq!(changes(&import(&all, Value::Null).await), expected);
    assert_eq!(events().await, before + 1);
    // Repeating the import changes nothing and writes nothing.
    let again = import(&all, Value::Null).await;
    assert_eq!(changes(&again), [("a", "unchanged"), ("b", "unchanged"), ("own", "kept")]);
    assert_eq!(events().await, before + 1);
    let later = import(&[("a", 3), ("own", 9)], json!({ "replace": true })).await;
    assert_eq!(changes(&later), [("a", "changed"), ("own", "changed")]);
    assert_eq!(later["changes"][0]["before"]["input_nano_usd_per_1k"], 1);
    assert_eq!(later["changes"][0]["catalogue"]["input_nano_usd_per_1k"], 3);
    // A price that was set manually after the import is kept again.
    fixture.call("PUT", "/prices/a", price("a", 4).as_object().map(without_model).unwrap()).await;
    assert_eq!(changes(&import(&[("a", 3), ("own", 9)], Value::Null).await), [("a", "kept"), ("own", "unchanged")]);
    let (status, said) = fixture.call("PUT", "/prices", json!({ "prices": [price("a", 1), price("a", 2)] })).await;
    assert_eq!((status, &said["error"]["field"]), (400, &json!("prices")));
}

fn without_model(price: &serde_json::Map<String, Value>) -> Value {
    let mut price = price.clone();
    price.remove("model");
    Value::Object(price)
}

#[tokio::test]
async fn thousands_of_prices_are_imported_at_once() {
    let fixture = Fixture::new().await;
    let prices: Vec<Value> = (0..3_000).map(|number| price(&format!("model-{number}"), number)).collect();
    let (status, answer) = fixture.call("PUT", "/prices", json!({ "prices": prices })).await;
    assert_eq!((status, changes(&answer).len()), (200, 3_000));
    let (_, listed) = fixture.get("/prices").await;
    let listed = listed["prices"].as_array().unwrap();
    let wrong = |row: &&Value| row["model"] != format!("model-{}", row["input_nano_usd_per_1k"]);
    assert_eq!((listed.len(), listed.iter().find(wrong)), (3_000, None));
}
