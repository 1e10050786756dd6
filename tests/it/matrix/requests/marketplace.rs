//! Tests a gateway that buys capacity on the marketplace against the concerns that all features share.

use super::fixture::restore_backup;
use crate::command::{cli_json, gateway};
use crate::market::{Seller, chat_until_served, llama_body, start_market};
use crate::rig::{app, client_with, usage_rows, wait_until};
use crate::routing_rules::cli;
use reqwest::Method;
use serde_json::json;
use support::{GatewayClient, MarketplaceProcess, PostgresServer, Reply, TestApp, TestAppBuilder};

/// Starts a buyer that allows the team `legal` to use suppliers. Returns it with a client of the user `ann` in that
/// team.
async fn start_buyer(market: &MarketplaceProcess, builder: TestAppBuilder) -> (TestApp, GatewayClient) {
    let [_, key] = market.create_account("buyer", 1_000.0).await.unwrap();
    let builder = builder
        .pool("llama", |pool| pool.set("dialect", "marketplace"))
        .set("provider.marketplace.base_url", format!("http://{}", market.address()))
        .set("provider.marketplace.api_key", key)
        .set("provider.marketplace.max_price_usd_per_million", 20.0)
        .set("provider.marketplace.allowed_networks", vec![toml::Value::from("127.0.0.0/8")]);
    let app = builder.start().await.unwrap();
    for line in [
        "marketplace enable --buy --accept-terms 1",
        "team create legal",
        "user create ann --team legal",
        "marketplace allow team:legal",
    ] {
        cli(&app, line).await;
    }
    let client = client_with(&app, json!({"name": "desk", "user": "ann"})).await;
    (app, client)
}

async fn error_code(client: &GatewayClient, text: &str) -> String {
    client.chat(&llama_body(text)).await.unwrap().error_code()
}

#[tokio::test]
async fn a_purchase_obeys_guardrails_size_limits_and_budgets() {
    let market = start_market().await;
    let buyer = start_buyer(&market, app().set("http.max_body_bytes", 50_000));
    let (seller, (app, client)) = tokio::join!(Seller::start(&market, "seller", 8.0, 8), buyer);
    seller.upstream.set(Reply::tokens(500).prompt_tokens(1_000));
    cli(&app, "team update legal --budget-usd 0.02").await;
    cli(&app, "guardrail set email redact").await;
    chat_until_served(&client, &format!("write to ann@example.com{}", " .".repeat(500))).await;
    let sent = seller.upstream.calls()[0].json().to_string();
    assert!(sent.contains("write to <EMAIL_") && !sent.contains("ann@"), "{sent}");
    // The cost of 1,500 tokens at $8 per million includes a commission of 5%.
    assert_eq!(usage_rows(&app.client, 1).await[0]["cost_nano_usd"], 12_600_000);

    cli_json(&seller.gateway, &["guardrail", "set", "card", "enforce", "--unreadable", "pass"]).await;
    assert_eq!(error_code(&client, "my card is 4111 1111 1111 1111").await, "firewall_blocked");
    assert_eq!(error_code(&client, &"x".repeat(60_000)).await, "request_too_large");
    assert_eq!(error_code(&client, &"word ".repeat(2_000)).await, "insufficient_quota");
    assert_eq!(seller.upstream.stats().requests, 1);
}

#[tokio::test]
async fn permission_to_buy_follows_renames_exports_and_backups_and_ends_with_its_user() {
    let market = start_market().await;
    let (_seller, (mut app, client)) =
        tokio::join!(Seller::start(&market, "seller", 8.0, 8), start_buyer(&market, app()));
    cli(&app, "team update legal --name law").await;
    cli(&app, "team create legal").await;
    let successor = client_with(&app, json!({"name": "successor", "team": "legal"})).await;
    chat_until_served(&client, "renamed").await;
    assert_eq!(error_code(&successor, "x").await, "no_supplier");

    let file = app.gateway.data_dir().with_extension("export");
    let export = String::from_utf8(gateway(&app.gateway, &["config", "export"]).await.stdout).unwrap();
    assert!(!export.contains("mkt_"), "{export}");
    std::fs::write(&file, export).unwrap();
    cli(&app, "marketplace deny team:law").await;
    assert_eq!(error_code(&client, "x").await, "no_supplier");
    cli_json(&app.gateway, &["config", "apply", file.to_str().unwrap(), "--yes"]).await;
    chat_until_served(&client, "applied").await;

    cli(&app, "user create zenobia").await;
    let leaver = client_with(&app, json!({"name": "zenobias-laptop", "user": "zenobia"})).await;
    cli(&app, "marketplace allow key:zenobias-laptop").await;
    chat_until_served(&leaver, "allowed").await;
    cli(&app, "user forget zenobia --yes").await;
    let (_, status) = app.client.admin(Method::GET, "/marketplace", None).await.unwrap();
    assert!(status["allowed"].as_object().unwrap().len() == 1 && !status.to_string().contains("zenobia"), "{status}");

    let dir = tempfile::tempdir().unwrap();
    let (_node, client) = restore_backup(&mut app, &client, dir.path()).await;
    chat_until_served(&client, "restored").await;
    assert_eq!(error_code(&client.with_key(successor.key()), "x").await, "no_supplier");
}

#[tokio::test]
async fn during_a_database_outage_only_allowed_teams_buy_and_their_usage_is_recorded_later() {
    let mut postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let market = start_market().await;
    let buyer = start_buyer(&market, app().set("identity.database_url", url));
    let (seller, (app, client)) = tokio::join!(Seller::start(&market, "seller", 8.0, 8), buyer);
    chat_until_served(&client, "before").await;
    assert_eq!(error_code(&app.client, "x").await, "no_supplier");

    postgres.kill().unwrap();
    assert_eq!(client.chat(&llama_body("during")).await.unwrap().status, 200);
    assert_eq!(error_code(&app.client, "x").await, "no_supplier");
    assert_eq!(seller.upstream.stats().requests, 2);

    postgres.restart().unwrap();
    let rows = async || app.client.admin(Method::GET, "/usage?format=json", None).await.unwrap().1;
    wait_until(async || rows().await.as_array().is_some_and(|rows| rows.len() == 2)).await;
}
