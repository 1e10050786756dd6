//! Tests three nodes in front of real inference engines: llama.cpp with a tiny model.
//!
//! `make replicas` fetches both and sets `LLAMA_SERVER` and `LLAMA_MODEL`.

use super::{table, wait_for_model, wait_for_ready};
use crate::rig::{GATEWAYD, join_replies, report, spawn_chat};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::Stdio;
use support::ClusterBuilder;
use support::client::chat_body;
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn real_engines_stay_within_their_slots_and_keep_conversation_affinity() {
    let (Ok(server), Ok(model)) = (std::env::var("LLAMA_SERVER"), std::env::var("LLAMA_MODEL")) else {
        return support::skip_without("llama.cpp");
    };
    let addresses = support::free_addresses(2).unwrap();
    let start = |address: &std::net::SocketAddr| {
        let mut command = Command::new(&server);
        command.args([
            "--model",
            &model,
            "--port",
            &address.port().to_string(),
            "--api-key",
            "upstream-key",
            "--metrics",
        ]);
        command.args(["--parallel", "2", "--ctx-size", "8192", "--threads", "1"]);
        command.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap()
    };
    let mut engines: Vec<_> = addresses.iter().map(start).collect();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).set("scheduling.queue_timeout_ms", 120_000);
    let cluster = cluster.set("provider.local.m.replicas", table(&json!({"find": "list", "addresses": addresses})));
    let mut cluster = cluster.start().await.unwrap();
    let found = wait_for_ready(&cluster.clients[0], 2).await;
    assert_eq!([&found["replicas"][0]["slots"], &found["replicas"][0]["kv_tokens"]], [2, 8_192]);

    // Run four conversations, with each turn on a different node. The leader is killed partway through.
    let turn = |role: &str, text: &str| json!({"role": role, "content": text});
    let mut talks: Vec<Vec<Value>> =
        ["a", "b", "c", "d"].iter().map(|word| vec![turn("user", &word.repeat(1_000))]).collect();
    let mut homes = BTreeSet::new();
    let mut clients = cluster.clients.clone();
    let mut cached = 0;
    let mut prompts = 0;
    for round in 0..5 {
        if round == 3 {
            let leader = cluster.leader().await.unwrap();
            cluster.nodes[leader - 1].kill9().await.unwrap();
            clients.remove(leader - 1);
        }
        for (number, talk) in talks.iter_mut().enumerate() {
            let body = json!({"model": "m", "messages": talk, "max_tokens": 16});
            let reply = clients[(round + number) % clients.len()].chat(&body).await.unwrap();
            assert_eq!(reply.status, 200, "{}", reply.json());
            homes.insert((reply.header("x-tokligence-provider").to_owned(), number));
            talk.extend([turn("assistant", &reply.text()), turn("user", "more")]);
            let usage = &reply.json()["usage"];
            if round > 0 {
                cached += usage["prompt_tokens_details"]["cached_tokens"].as_u64().unwrap();
                prompts += usage["prompt_tokens"].as_u64().unwrap();
            }
        }
    }
    report(&format!("{cached} of {prompts} tokens of later turns came out of the engines' caches"));
    assert!(homes.len() == 4 && homes.iter().filter(|(home, _)| home == "m#1").count() == 2, "{homes:?}");
    assert!(cached * 10 >= prompts * 9);

    // Send six times as many requests as fit. The engines' own metrics must never show a queued request.
    let burst: Vec<_> =
        (0..24).map(|number| spawn_chat(&clients[number % 2], chat_body("m", &number.to_string(), 600), &[])).collect();
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let mut peaks = [0.0_f64; 2];
    while burst.iter().any(|request| !request.is_finished()) {
        for address in &addresses {
            let response =
                http.get(format!("http://{address}/metrics")).bearer_auth("upstream-key").send().await.unwrap();
            let metrics = support::Metrics::parse(&response.text().await.unwrap());
            let [running, queued] =
                ["llamacpp:requests_processing", "llamacpp:requests_deferred"].map(|name| metrics.sum(name, &[]));
            peaks = [peaks[0].max(running), peaks[1].max(queued)];
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    assert!(join_replies(burst).await.iter().all(|reply| reply.status == 200));
    assert_eq!(peaks, [2.0, 0.0]);

    // When one engine crashes, only the operator notices.
    engines[0].kill().await.unwrap();
    let after = (0..12)
        .map(|number| spawn_chat(&clients[number % 2], chat_body("m", &format!("after {number}"), 16), &[]))
        .collect();
    assert!(join_replies(after).await.iter().all(|reply| reply.status == 200));
    wait_for_model(&clients[0], |model| model["ready"] == 1).await;
    engines[0] = start(&addresses[0]);
    wait_for_ready(&clients[0], 2).await;
}
