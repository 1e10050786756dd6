//! A canceled stream is charged in full, whatever changes while the gateway reads the rest of the response.

use super::{COST, full_reply, start_with, wait_for_spend, wait_for_value};
use crate::access::company::{Caller, Company};
use crate::rig::{sized_body, wait_until_idle};
use serde_json::{Value, json};
use support::PostgresServer;

/// Disconnects while the provider has the request. The provider responds when the test releases it.
async fn cancel(company: &Company, caller: &Caller) {
    company.root.send_ok("PATCH ~/teams/red", json!({ "budget_nano_usd": 10 * COST })).await;
    company.app.upstream.set(full_reply().held());
    let body = sized_body("small", "x", 30);
    tokio::select! {
        _ = caller.0.chat_stream(&body) => panic!("the response came early"),
        _ = company.app.upstream.wait_arrived(1) => {}
    }
}

async fn wait_for_exact_charge(root: &Caller, team: &str) {
    wait_for_spend(root, &format!("team:{team}"), 1).await;
    let report = format!("~/usage/summary?by=team&team={team}");
    for (field, expected) in [("cost_nano_usd", COST), ("cut", 1), ("incomplete", 0)] {
        wait_for_value(root, &report, &format!("/sums/0/{field}"), json!(expected)).await;
    }
}

#[tokio::test]
async fn a_renamed_team_pays_for_the_canceled_stream_of_an_erased_user() {
    let company = start_with(|app| app).await;
    let root = &company.root;
    cancel(&company, &company.sign_in("ann", &["red"]).await).await;
    root.send_ok("PATCH ~/teams/red", json!({ "name": "green" })).await;
    root.send_ok("POST ~/users/ann/forget", Value::Null).await;
    company.app.upstream.release(1);
    wait_for_exact_charge(root, "green").await;
}

#[tokio::test]
async fn a_canceled_stream_that_ends_during_a_database_outage_is_charged() {
    let mut postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let company = start_with(|app| app.set("identity.database_url", url)).await;
    let root = &company.root;
    cancel(&company, &root.key("POST ~/keys", json!({ "name": "app", "team": "red" })).await).await;
    postgres.kill().unwrap();
    assert_eq!(root.status("GET ~/teams").await, 503);
    company.app.upstream.release(1);
    wait_until_idle(&company.app.client).await;
    postgres.restart().unwrap();
    wait_for_exact_charge(root, "red").await;
}
