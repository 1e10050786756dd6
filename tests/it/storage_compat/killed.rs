//! Tests that this build charges exactly the usage that an earlier build had not settled when it was killed.
//!
//! `tests/upgrade/record_killed.py` recorded each node with the same requests.

use super::{ADMIN_KEY, client_for, clock_at, config, launch, recorded_state};
use crate::access::company::Caller;
use crate::rig::{GATEWAYD, TEST_TIMEOUT, prompt_tokens, usage_rows};
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::{GatewayBuilder, Reply, StorageFixture, Upstream, preload};
use tokio::time::Instant;

const BOOT_ID_SHIM: &str = include_str!("../../support/shim/boot_id.c");

/// The requests that were served. Only five of their usage records had reached the database.
const SERVED: usize = 12;
/// The requests that were still waiting for the provider.
const OPEN: usize = 3;

/// The tokens and the cost in nano-USD of a request, at $3 and $15 per million tokens.
fn charge(input_tokens: u64, output_tokens: u64) -> [u64; 2] {
    [input_tokens + output_tokens, input_tokens * 3_000 + output_tokens * 15_000]
}

/// Returns the used and the reserved amount of every quota, and whether the usage records agree with them.
async fn counters(root: &Caller) -> Value {
    let mut counters = json!({ "agree": root.get("~/usage/verify").await["agree"] });
    for scope in ["key:app", "user:ann", "team:core"] {
        for quota in root.get(&format!("~/quotas/{scope}")).await["quotas"].as_array().unwrap() {
            counters[scope][quota["quota"].as_str().unwrap()] = json!([quota["used"], quota["pending"]]);
        }
    }
    counters
}

/// Checks the usage records and the quotas after `served` requests have been served.
async fn assert_charged(root: &Caller, served: usize, fixture: &StorageFixture) {
    let lost = ("lost", charge(prompt_tokens("never answered"), 500));
    let expected = [vec![lost; OPEN], vec![("ok", charge(8, 20)); served]].concat();
    let rows = usage_rows(&root.0, expected.len()).await;
    let amounts = |row: &Value| ["charged_tokens", "cost_nano_usd"].map(|field| row[field].as_u64().unwrap());
    let mut records: Vec<_> = rows.iter().map(|row| (row["status"].as_str().unwrap(), amounts(row))).collect();
    records.sort_unstable();
    assert_eq!(records, expected, "{fixture:?}");

    let [tokens, cost] = [0, 1].map(|unit| expected.iter().map(|(_, charge)| charge[unit]).sum::<u64>());
    let expected = json!({
        "agree": true,
        "key:app": { "tokens_per_day": [tokens, 0], "budget_nano_usd": [cost, 0] },
        "user:ann": { "budget_day_nano_usd": [cost, 0] },
        "team:core": { "tokens_per_month": [tokens, 0], "budget_nano_usd": [cost, 0] },
    });
    // The node reports its usage in the background.
    let deadline = Instant::now() + TEST_TIMEOUT;
    while counters(root).await != expected && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(counters(root).await, expected, "{fixture:?}");
}

#[tokio::test]
async fn a_killed_node_of_an_earlier_build_is_charged_its_journal_and_its_open_reservations() {
    let upstream = Upstream::start().await;
    upstream.set(Reply::tokens(20).prompt_tokens(8));
    for stored in StorageFixture::all().unwrap() {
        let then = recorded_state(&stored, "killed.json");
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        stored.unpack_killed(&data).unwrap();
        let clock = clock_at(&then["at"]);
        let [(_, clock_shim), (offset_variable, offset_file)] = clock.env();
        // Another boot ID would mean a power loss, after which the node cannot trust the end of its journal.
        let builder = GatewayBuilder::serve(GATEWAYD, &data, config(&data, &upstream.base_url()))
            .env("LD_PRELOAD", &format!("{} {clock_shim}", preload::compile(dir.path(), BOOT_ID_SHIM).unwrap()))
            .env("BOOT_ID_FILE", stored.path("boot_id").to_str().unwrap())
            .env(offset_variable, &offset_file);
        let (_node, client) = launch(builder).await;
        let root = Caller(client.with_key(ADMIN_KEY));
        assert_charged(&root, SERVED, &stored).await;
        let reply = client_for(&root.0, &then["keys"], "app").chat(&chat_body("slow", "more", 20)).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.text());
        assert_charged(&root, SERVED + 1, &stored).await;
    }
}
