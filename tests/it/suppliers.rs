//! Tests edge cases of marketplace suppliers: trials by the marketplace itself, interrupted responses, and which target
//! serves when no supplier may be called.

use crate::command::cli_json;
use crate::market::{Seller, chat_until_served, llama_body, start_buyers, start_market, wait_for_settled};
use crate::rig::wait_until;
use serde_json::{Value, json};
use std::time::Duration;
use support::{MarketplaceProcess, RecordingProxy, Reply};

#[tokio::test]
#[ignore = "long"]
async fn a_supplier_is_tested_against_its_declared_reference() {
    let market = start_market().await;
    let standard = Seller::start_with_reference(&market, "standard", 4.0, 8, "").await;
    let reference = standard.gateway.base_url();
    let honest = Seller::start_with_reference(&market, "honest", 4.0, 8, &reference).await;
    let greedy = Seller::start_with_reference(&market, "greedy", 4.0, 8, &reference).await;
    let call = ("c1".to_owned(), "add".to_owned(), r#"{"a":1,"b":2}"#.to_owned());
    let right = Reply { tools: vec![call], ..Reply::tokens(20).prompt_tokens(100) };
    standard.upstream.set(right.clone());
    honest.upstream.set(right);
    greedy.upstream.set(Reply::tokens(30).prompt_tokens(150));
    let trials = async |seller: &Seller| listed_offer(&market, seller).await["trials"].clone();
    // Check that no trial runs during this time.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(trials(&honest).await, Value::Null, "nobody pays for trials yet");

    let credit = json!({ "user_id": "trials", "usd": 900, "reference": "trials" });
    market.request("POST", "/admin/credit", None, credit).await.unwrap();
    let is_compared = async |seller: &Seller| trials(seller).await["compared"].as_u64().is_some_and(|count| count >= 5);
    wait_until(async || is_compared(&honest).await && is_compared(&greedy).await).await;
    let honest_ones = trials(&honest).await;
    let greedy_ones = trials(&greedy).await;
    let count = |trials: &Value, field: &str| trials[field].as_u64().unwrap();
    assert_eq!(honest_ones["reference"], reference.as_str());
    assert_eq!(count(&honest_ones, "same_tool_calls"), count(&honest_ones, "compared"), "{honest_ones}");
    assert_eq!(honest_ones["prompt_tokens"], honest_ones["reference_prompt_tokens"]);
    assert_eq!(count(&greedy_ones, "same_tool_calls"), 0, "{greedy_ones}");
    assert_eq!(count(&greedy_ones, "prompt_tokens") * 2, count(&greedy_ones, "reference_prompt_tokens") * 3);
    assert_eq!(
        listed_offer(&market, &honest).await["health"]["success_rate"],
        1.0,
        "five trials count until buyers say more"
    );

    // Trials are paid for like any other request.
    let paid = async || market.request("GET", "/admin/books", None, Value::Null).await.unwrap();
    wait_until(async || paid().await["commission_nano_usd"].as_u64().unwrap() > 0).await;
    let books = paid().await;
    assert_eq!((&books["sum_nano_usd"], &books["wrong_accounts"]), (&json!(0), &json!([])), "{books}");
}

/// Returns a seller's offer as the marketplace lists it.
async fn listed_offer(market: &MarketplaceProcess, seller: &Seller) -> Value {
    let services = market.request("GET", "/services", None, Value::Null).await.unwrap()["services"].clone();
    let endpoint = seller.gateway.base_url();
    services.as_array().unwrap().iter().find(|service| service["endpoint"] == endpoint.as_str()).unwrap().clone()
}

#[tokio::test]
async fn a_response_interrupted_by_the_client_is_paid_for_as_far_as_it_was_read() {
    let market = start_market().await;
    let [_, key] = market.create_account("buyer", 1_000.0).await.unwrap();
    let seller = Seller::start_with_reference(&market, "seller", 8.0, 8, "").await;
    let recorder = RecordingProxy::start(market.address()).await.unwrap();
    let cluster = start_buyers(&recorder, &key, 0).await;
    cli_json(&cluster.nodes[0], &["marketplace", "allow", "key:test"]).await;
    for client in &cluster.clients {
        chat_until_served(client, "first").await;
    }
    seller.upstream.set(Reply { chunk_delay_ms: 30, ..Reply::tokens(600).prompt_tokens(100) });
    for number in 0..4 {
        let mut body = llama_body("a long story");
        body["stream"] = true.into();
        let mut stream = cluster.clients[number % 3].open_stream(&body, &[]).await.unwrap();
        assert_eq!(stream.status(), 200);
        for _ in 0..3 + number {
            stream.next().await.unwrap().unwrap();
        }
        drop(stream);
    }
    let rows = wait_for_settled(&market, &key, 7).await;
    for row in &rows {
        let state = row["state"].as_str().unwrap();
        assert!(["paid", "cut"].contains(&state) && row["cost_nano_usd"].as_u64().unwrap() > 0, "{rows:?}");
    }
}

/// P3-RATE-001 rejects requests for models that only suppliers serve. A model's own targets keep serving.
#[tokio::test]
#[ignore = "long"]
async fn other_targets_serve_a_model_once_the_daily_supplier_limit_is_reached() {
    let market = start_market().await;
    let [_, key] = market.create_account("buyer", 1_000.0).await.unwrap();
    let seller = Seller::start_with_reference(&market, "seller", 8.0, 8, "").await;
    let recorder = RecordingProxy::start(market.address()).await.unwrap();
    let cluster = start_buyers(&recorder, &key, 2).await;
    cli_json(&cluster.nodes[0], &["marketplace", "allow", "key:test"]).await;
    chat_until_served(&cluster.clients[0], "first").await;
    let mut body = llama_body("x");
    body["model"] = "both".into();
    for number in 0..4 {
        let reply = cluster.clients[number % 3].chat(&body).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.json());
        assert_eq!(reply.header("x-tokligence-provider").starts_with("marketplace/"), number == 0, "{number}");
    }
    assert_eq!(seller.upstream.stats().requests, 2);
    assert_eq!(cluster.clients[0].chat(&llama_body("x")).await.unwrap().status, 429);
}
