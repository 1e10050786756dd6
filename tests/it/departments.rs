//! Tests departments of a company that sell spare capacity to each other: accounts, regions, marketplace outages, and
//! requests that are free of charge.

use crate::command::{cli_json, gateway, output_text};
use crate::market::{Seller, chat_until_served, llama_body, start_buyers, start_market};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, all_rows, wait_until, wait_until_idle};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, MarketplaceProcess, RecordingProxy, Reply};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Starts three nodes for a department that has no marketplace account yet.
async fn start_without_account(market: &MarketplaceProcess) -> Cluster {
    let cluster = ClusterBuilder::new(GATEWAYD, 3)
        .pool("llama", |pool| pool.set("dialect", "marketplace"))
        .set("provider.marketplace.base_url", format!("http://{}", market.address()))
        .set("provider.marketplace.max_price_usd_per_million", 20.0)
        .set("provider.marketplace.allowed_networks", vec![toml::Value::from("127.0.0.0/8")]);
    cluster.start().await.unwrap()
}

#[tokio::test]
#[ignore = "long"]
async fn enabling_creates_the_account_and_the_first_request_is_served_on_every_node() {
    let market = start_market().await;
    let _seller = Seller::start(&market, "seller", 8.0, 8).await;
    let mut cluster = start_without_account(&market).await;
    let rejected = cluster.clients[0].chat(&llama_body("x")).await.unwrap();
    assert!(rejected.status == 503 && rejected.json().to_string().contains("enable --buy"), "{}", rejected.json());
    let enable =
        ["marketplace", "enable", "--buy", "--accept-terms", "1", "--email", "ann@example.org", "--name", "Analysis"];
    let enabled = gateway(&cluster.nodes[0], &enable).await;
    assert!(
        enabled.status.success() && output_text(&enabled).contains("Created an account"),
        "{}",
        output_text(&enabled)
    );
    let users = market.request("GET", "/users", None, Value::Null).await.unwrap();
    let user = users["users"].as_array().unwrap().iter().find(|user| user["email"] == "ann@example.org").unwrap();
    assert_eq!(user["display_name"], "Analysis");
    let credit = json!({ "user_id": user["id"], "usd": 1_000, "reference": "May" });
    market.request("POST", "/admin/credit", None, credit).await.unwrap();
    cli_json(&cluster.nodes[1], &["marketplace", "allow", "key:test"]).await;
    for client in &cluster.clients {
        let reply = client.chat(&llama_body("x")).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.json());
    }

    // The key is stored only on the nodes' disks. Rotating the key replaces it on all nodes.
    let renewed = gateway(&cluster.nodes[2], &["marketplace", "rotate-key"]).await;
    assert!(renewed.status.success() && !output_text(&renewed).contains("mkt_"), "{}", output_text(&renewed));
    cluster.restart(1).await.unwrap();
    let first = cluster.clients[1].chat(&llama_body("x")).await.unwrap().json().to_string();
    assert!(!first.contains("enable --buy"), "a ready node has loaded its consent: {first}");
    for client in &cluster.clients {
        chat_until_served(client, "after another key").await;
    }
    assert_eq!(cli_json(&cluster.nodes[0], &["model", "target", "key", "list"]).await["target_keys"], json!([]));
}

#[tokio::test]
#[ignore = "long"]
async fn only_suppliers_of_the_buyers_region_serve_unless_it_allows_more() {
    let market = start_market().await;
    let seller = Seller::start(&market, "seller", 8.0, 8).await;
    let publish = ["marketplace", "publish", "llama", "--input-price", "8", "--output-price", "8", "--region", "us"];
    cli_json(&seller.gateway, &publish).await;
    let listed =
        async || market.request("GET", "/services", None, Value::Null).await.unwrap()["services"][0]["region"].clone();
    wait_until(async || listed().await == "us").await;
    let recorder = RecordingProxy::start(market.address()).await.unwrap();
    for (regions, expected) in [(vec![], 503), (vec!["eu-west", "US"], 200), (vec!["*"], 200), (vec!["eu-west"], 503)] {
        let [_, key] = market.create_account(&format!("buyer{}{}", regions.len(), expected), 1_000.0).await.unwrap();
        let regions: Vec<toml::Value> = regions.into_iter().map(toml::Value::from).collect();
        let app = crate::rig::app()
            .pool("llama", |pool| pool.set("dialect", "marketplace"))
            .set("provider.marketplace.base_url", recorder.url())
            .set("provider.marketplace.api_key", key)
            .set("provider.marketplace.region", "eu-west")
            .set("provider.marketplace.supplier_regions", regions.clone())
            .set("provider.marketplace.max_price_usd_per_million", 20.0)
            .set("provider.marketplace.allowed_networks", vec![toml::Value::from("127.0.0.0/8")]);
        let app = app.start().await.unwrap();
        cli_json(&app.gateway, &["marketplace", "enable", "--buy", "--accept-terms", "1"]).await;
        cli_json(&app.gateway, &["marketplace", "allow", "key:test"]).await;
        let reply = app.client.chat(&llama_body("x")).await.unwrap();
        assert_eq!(reply.status, expected, "{regions:?}: {}", reply.json());
        assert!(expected == 200 || reply.json().to_string().contains("region"), "{}", reply.json());
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_cheaper_supplier_in_another_region_does_not_take_the_buyers_credit() {
    let market = start_market().await;
    let mut sellers = Vec::new();
    for (region, price) in [("us", "0.6"), ("eu", "8")] {
        let seller = Seller::start(&market, region, 8.0, 8).await;
        let prices = ["--input-price", price, "--output-price", price];
        cli_json(&seller.gateway, &[&["marketplace", "publish", "llama", "--region", region][..], &prices].concat())
            .await;
        let listed = async || market.request("GET", "/services", None, Value::Null).await.unwrap()["services"].take();
        wait_until(async || listed().await.as_array().unwrap().iter().any(|offer| offer["region"] == region)).await;
        sellers.push(seller);
    }
    // The credit covers one pass, but not two.
    let [_, key] = market.create_account("buyer", 1.5).await.unwrap();
    let app = crate::rig::app()
        .pool("llama", |pool| pool.set("dialect", "marketplace"))
        .set("provider.marketplace.base_url", format!("http://{}", market.address()))
        .set("provider.marketplace.api_key", key)
        .set("provider.marketplace.region", "eu")
        .set("provider.marketplace.max_price_usd_per_million", 20.0)
        .set("provider.marketplace.allowed_networks", vec![toml::Value::from("127.0.0.0/8")]);
    let app = app.start().await.unwrap();
    cli_json(&app.gateway, &["marketplace", "enable", "--buy", "--accept-terms", "1"]).await;
    cli_json(&app.gateway, &["marketplace", "allow", "key:test"]).await;
    let reply = app.client.chat(&llama_body("x")).await.unwrap();
    assert_eq!(reply.status, 200, "{}", reply.json());
}

#[tokio::test]
#[ignore = "long"]
async fn fail_closed_buys_nothing_while_the_marketplace_is_unavailable() {
    let mut market = start_market().await;
    let _seller = Seller::start(&market, "seller", 8.0, 8).await;
    for (mode, expected) in [("fail_open", 200), ("fail_closed", 503)] {
        let [_, key] = market.create_account(mode, 1_000.0).await.unwrap();
        let app = crate::rig::app()
            .pool("llama", |pool| pool.set("dialect", "marketplace"))
            .set("provider.marketplace.enabled", true)
            .set("provider.marketplace.consent", "1")
            .set("provider.marketplace.base_url", format!("http://{}", market.address()))
            .set("provider.marketplace.api_key", key)
            .set("provider.marketplace.degradation_mode", mode)
            .set("provider.marketplace.max_price_usd_per_million", 20.0)
            .set("provider.marketplace.allowed_networks", vec![toml::Value::from("127.0.0.0/8")]);
        let app = app.start().await.unwrap();
        cli_json(&app.gateway, &["marketplace", "allow", "key:test"]).await;
        chat_until_served(&app.client, "x").await;
        market.kill9().await.unwrap();
        // The gateway checks the marketplace's health every five seconds, and only a purchase shows the result.
        tokio::time::sleep(Duration::from_secs(7)).await;
        let reply = app.client.chat(&llama_body("x")).await.unwrap();
        assert_eq!(reply.status, expected, "{mode}: {}", reply.json());
        market.restart().await.unwrap();
        chat_until_served(&app.client, "again").await;
    }
}

#[tokio::test]
async fn a_seller_that_stops_selling_never_causes_invalid_key_errors_for_buyers() {
    let market = start_market().await;
    let seller = Seller::start(&market, "seller", 8.0, 8).await;
    let [_, key] = market.create_account("buyer", 1_000.0).await.unwrap();
    let recorder = RecordingProxy::start(market.address()).await.unwrap();
    let cluster = start_buyers(&recorder, &key, 0).await;
    cli_json(&cluster.nodes[0], &["marketplace", "allow", "key:test"]).await;
    chat_until_served(&cluster.clients[0], "first").await;
    cli_json(&seller.gateway, &["marketplace", "unpublish", "llama"]).await;
    for client in &cluster.clients {
        let rejected = client.chat(&llama_body("x")).await.unwrap();
        assert_eq!((rejected.status, rejected.error_code()), (503, "no_supplier".to_owned()), "{}", rejected.json());
    }
}

/// A response that a supplier interrupts for its own users is free. It is charged neither by the marketplace nor to any
/// of the buyer's budgets.
#[tokio::test]
#[ignore = "long"]
async fn a_preempted_response_counts_against_no_budget() {
    let market = start_market().await;
    let seller = Seller::start(&market, "seller", 8.0, 1).await;
    let [_, key] = market.create_account("buyer", 1_000.0).await.unwrap();
    let recorder = RecordingProxy::start(market.address()).await.unwrap();
    let cluster = start_buyers(&recorder, &key, 0).await;
    let buyer = &cluster.clients[0];
    cli_json(&cluster.nodes[0], &["marketplace", "allow", "key:test"]).await;
    chat_until_served(buyer, "first").await;
    wait_until(async || !all_rows(buyer).await.is_empty()).await;
    let paid = costs_and_tokens(buyer).await;
    assert!(paid.len() == 1 && paid[0].0 > 0 && paid[0].1 > 0, "{paid:?}");

    seller.upstream.set(Reply::tokens(400).spread(Duration::from_secs(60), 400));
    for stream in [true, false] {
        let before = seller.upstream.stats().requests;
        let mut body = llama_body("taken back");
        body["stream"] = stream.into();
        let client = buyer.clone();
        let bought = tokio::spawn(async move {
            client.send(client.request(reqwest::Method::POST, "/v1/chat/completions").json(&body)).await
        });
        seller.upstream.wait_arrived(before + 1).await;
        // Let the response start, which the buyer cannot see before the first token. An earlier preemption is free too.
        tokio::time::sleep(Duration::from_millis(500)).await;
        // The seller's own request takes the only concurrency permit.
        let own_request = crate::rig::spawn_chat(&seller.client, llama_body("own"), &[]);
        let ended = tokio::time::timeout(TEST_TIMEOUT, bought).await.unwrap().unwrap();
        if let Ok(reply) = ended {
            assert!(stream || reply.status >= 500, "{stream}: {} {}", reply.status, reply.json());
        }
        seller.upstream.wait_arrived(before + 2).await;
        own_request.abort();
        wait_until_idle(&seller.client).await;
    }
    wait_until(async || all_rows(buyer).await.len() >= paid.len() + 2).await;
    let free: Vec<_> = costs_and_tokens(buyer).await.into_iter().filter(|row| !paid.contains(row)).collect();
    assert_eq!(free, [(0, 0); 2]);
}

/// Returns the cost and charged tokens of each usage record.
async fn costs_and_tokens(client: &GatewayClient) -> Vec<(u64, u64)> {
    let rows = all_rows(client).await;
    rows.iter()
        .map(|row| (row["cost_nano_usd"].as_u64().unwrap_or(0), row["charged_tokens"].as_u64().unwrap_or(0)))
        .collect()
}

#[tokio::test]
async fn the_marketplace_reads_tier_and_priority_of_a_sellers_keys_at_its_gateway() {
    let seller = crate::rig::app().pool("llama", |pool| pool).start().await.unwrap();
    seller.client.create_key(&json!({ "name": "nightly", "tier": "external" })).await.unwrap();
    let gateways = format!(
        "[{{ account = \"seller@example.org\", url = \"{}\", key = \"{}\" }}]",
        seller.gateway.base_url(),
        seller.gateway.admin_key().unwrap()
    );
    let market =
        MarketplaceProcess::start_with(crate::market::program(), &[("MARKETPLACE_GATEWAYS", &gateways)]).await.unwrap();
    let [id, key] = market.create_account("seller", 0.0).await.unwrap();
    let [_, other] = market.create_account("other", 0.0).await.unwrap();
    let path = format!("/users/{id}/keys");
    let response = market.request("GET", &path, Some(&key), Value::Null).await.unwrap();
    let nightly = response["keys"].as_array().unwrap().iter().find(|key| key["name"] == "nightly").unwrap();
    assert_eq!((&nightly["tier"], &nightly["priority"]), (&json!("external"), &json!(7)));
    assert!(market.request("GET", &path, Some(&other), Value::Null).await.is_err());
}

/// Relays a connection, but closes it instead of forwarding every second discovery request, starting with the first.
async fn drop_discoveries(mut client: TcpStream, mut server: TcpStream, count: Arc<AtomicUsize>) {
    let (mut requests, mut to_client) = client.split();
    let (mut responses, mut to_server) = server.split();
    let forward = async {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = requests.read(&mut buffer).await {
            let is_discovery = buffer[..length].starts_with(b"POST /v1/marketplace/discover");
            if is_discovery && count.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) {
                return;
            }
            to_server.write_all(&buffer[..length]).await.unwrap();
        }
    };
    tokio::select! {
        () = forward => {}
        _ = tokio::io::copy(&mut responses, &mut to_client) => {}
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_purchase_survives_a_marketplace_connection_that_closes() {
    let market = start_market().await;
    let _seller = Seller::start(&market, "seller", 8.0, 8).await;
    let [_, key] = market.create_account("buyer", 10.0).await.unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let app = crate::rig::app()
        .pool("llama", |pool| pool.set("dialect", "marketplace"))
        .set("provider.marketplace.base_url", format!("http://{}", proxy.local_addr().unwrap()))
        .set("provider.marketplace.api_key", key)
        .set("provider.marketplace.max_price_usd_per_million", 20.0)
        .set("provider.marketplace.allowed_networks", vec![toml::Value::from("127.0.0.0/8")]);
    let address = market.address().to_string();
    let discoveries = Arc::new(AtomicUsize::new(0));
    let count = discoveries.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = proxy.accept().await {
            tokio::spawn(drop_discoveries(client, TcpStream::connect(&address).await.unwrap(), count.clone()));
        }
    });
    let app = app.start().await.unwrap();
    cli_json(&app.gateway, &["marketplace", "enable", "--buy", "--accept-terms", "1"]).await;
    cli_json(&app.gateway, &["marketplace", "allow", "key:test"]).await;
    let reply = app.client.chat(&llama_body("x")).await.unwrap();
    assert_eq!(reply.status, 200, "{}", reply.json());
    assert!(discoveries.load(Ordering::Relaxed) >= 2);
    assert!(!app.gateway.log().contains("supplier discovery failed"));
}
