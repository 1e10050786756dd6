//! Tests priority scheduling: the order of service, starvation prevention, and the priority that a request may claim.

use crate::rig::{
    app, client_with, join_replies, sized_body, spawn_chat, spawn_chat_at_priority, speed_aim, upstream_prompts,
    usage_row_for, usage_rows, wait_for_queued,
};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use support::{GatewayClient, Reply, Script, TestApp};

/// Starts a gateway with aging disabled and a single slot, which is occupied by a request that the upstream holds back.
async fn start_with_occupied_slot(policy: &str) -> (TestApp, crate::rig::Pending) {
    let app = app().pool("m", |pool| pool.concurrent(1)).set("scheduling.policy", policy);
    let app = app.set("scheduling.aging_quantum_ms", 0).script(Reply::tokens(1).held()).start().await.unwrap();
    let held = spawn_chat(&app.client, sized_body("m", "first", 100), &[]);
    app.upstream.wait_in_flight(1).await;
    (app, held)
}

#[tokio::test]
async fn p0_pri_001_requests_are_served_by_priority_then_arrival_order() {
    let (app, held) = start_with_occupied_slot("strict").await;
    let mut pending = vec![held];
    for (name, priority) in [("A", 4), ("B", 1), ("C", 4), ("D", 2)] {
        pending.push(spawn_chat_at_priority(&app.client, priority, sized_body("m", name, 100)));
        wait_for_queued(&app.client, pending.len() - 1).await;
    }
    app.upstream.open();
    let replies = join_replies(pending).await;
    assert!(replies.iter().all(|reply| reply.status == 200));
    assert_eq!(upstream_prompts(&app.upstream), ["first", "B", "D", "A", "C"]);
    assert_eq!(app.upstream.stats().peak_in_flight, 1);
    for reply in &replies[1..] {
        assert!(reply.queue_wait_ms() > 0.0);
        let position: usize = reply.header("x-tokligence-queue-position").parse().unwrap();
        assert!((1..=4).contains(&position), "{position}");
    }
}

#[tokio::test]
async fn int_001_a_high_priority_request_takes_the_next_of_ten_low_priority_slots() {
    let app = app().pool("m", |pool| pool.concurrent(10)).set("scheduling.aging_quantum_ms", 0);
    let app = app.script(Reply::tokens(1).held()).start().await.unwrap();
    let low = |name: String| spawn_chat_at_priority(&app.client, 9, sized_body("m", &name, 100));
    let mut pending: Vec<_> = (0..10).map(|i| low(format!("low {i}"))).collect();
    app.upstream.wait_in_flight(10).await;
    pending.extend((0..5).map(|i| low(format!("waiting {i}"))).collect::<Vec<_>>());
    wait_for_queued(&app.client, 5).await;
    pending.push(spawn_chat_at_priority(&app.client, 0, sized_body("m", "high", 100)));
    wait_for_queued(&app.client, 6).await;
    app.upstream.release(1);
    app.upstream.wait_arrived(11).await;
    assert_eq!(upstream_prompts(&app.upstream)[10], "high");
    app.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(app.upstream.stats().peak_in_flight, 10);
}

#[tokio::test]
async fn within_a_priority_one_busy_key_does_not_keep_another_waiting() {
    let (app, held) = start_with_occupied_slot("strict").await;
    let quiet = client_with(&app, json!({"name": "quiet"})).await;
    let mut pending = vec![held];
    pending.extend(
        (0..30).map(|i| spawn_chat(&app.client, sized_body("m", &format!("busy {i}"), 100), &[])).collect::<Vec<_>>(),
    );
    wait_for_queued(&app.client, 30).await;
    pending.extend(
        (0..5).map(|i| spawn_chat(&quiet, sized_body("m", &format!("quiet {i}"), 100), &[])).collect::<Vec<_>>(),
    );
    wait_for_queued(&app.client, 35).await;
    app.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    let order = upstream_prompts(&app.upstream);
    let last_quiet = order.iter().rposition(|text| text.starts_with("quiet")).unwrap();
    // With round-robin, the five quiet requests are among the first ten. With FIFO, they would be the last.
    assert!(last_quiet <= 12, "{order:?}");
}

/// An endless stream of priority-1 requests for a single slot, with at least three always waiting.
struct UrgentLoad {
    stop: Arc<AtomicBool>,
    clients: Vec<tokio::task::JoinHandle<u64>>,
}

impl UrgentLoad {
    fn start(client: &GatewayClient) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let clients = (0..4).map(|_| tokio::spawn(send_urgent_requests(client.clone(), stop.clone()))).collect();
        Self { stop, clients }
    }

    /// Stops the stream and returns the number of requests that were served.
    async fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let mut served = 0;
        for client in self.clients {
            served += client.await.unwrap();
        }
        served
    }
}

async fn send_urgent_requests(client: GatewayClient, stop: Arc<AtomicBool>) -> u64 {
    let mut served = 0;
    while !stop.load(Ordering::Relaxed) {
        let reply = client.chat_with(&sized_body("m", "urgent", 100), &[("x-tokligence-priority", "1")]).await.unwrap();
        assert_eq!(reply.status, 200);
        served += 1;
    }
    served
}

/// Starts a gateway with the given aging quantum and a single slot, which each request occupies for 10 ms.
async fn start_with_aging(quantum_ms: i64) -> TestApp {
    let app = app().pool("m", |pool| pool.concurrent(1)).set("scheduling.aging_quantum_ms", quantum_ms);
    app.script(Reply::tokens(1).head_delay(Duration::from_millis(10))).start().await.unwrap()
}

#[tokio::test]
async fn p0_pri_002_low_priority_is_served_within_the_aging_bound_under_urgent_load() {
    let app = start_with_aging(100).await;
    let stream = UrgentLoad::start(&app.client);
    app.upstream.wait_arrived(10).await;
    let low = spawn_chat_at_priority(&app.client, 5, sized_body("m", "low", 100)).await.unwrap();
    assert_eq!(low.status, 200);
    // The request waits (5 - 1) quanta, and then for earlier priority-1 requests.
    let wait = low.queue_wait_ms();
    assert!(wait >= 300.0, "{wait} ms");
    speed_aim(wait < 1_500.0, wait);
    let seen = app.upstream.stats().requests;
    app.upstream.wait_arrived(seen + 10).await;
    let metrics = app.client.metrics().await.unwrap();
    assert!(metrics.sum("tokligence_scheduling_starvation_prevented_total", &[]) >= 1.0);
    assert!(stream.finish().await >= 20);
}

#[tokio::test]
async fn p0_pri_002_without_aging_the_same_request_starves_and_nothing_is_counted() {
    let app = start_with_aging(0).await;
    let stream = UrgentLoad::start(&app.client);
    app.upstream.wait_arrived(10).await;
    let low = spawn_chat_at_priority(&app.client, 5, sized_body("m", "low", 100));
    wait_for_queued_at(&app.client, 5).await;
    // This many requests take three times the bound of the test above.
    app.upstream.wait_arrived(app.upstream.stats().requests + 100).await;
    assert!(!low.is_finished() && !upstream_prompts(&app.upstream).contains(&"low".to_owned()));
    stream.finish().await;
    assert_eq!(low.await.unwrap().status, 200);
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.sum("tokligence_scheduling_starvation_prevented_total", &[]), 0.0);
}

async fn wait_for_queued_at(client: &GatewayClient, priority: u8) {
    let level = priority.to_string();
    let depth = |metrics: &support::Metrics| {
        metrics.get("tokligence_scheduling_queue_depth", &[("priority", level.as_str())]) == Some(1.0)
    };
    client.metrics_until(crate::rig::TEST_TIMEOUT, depth).await.unwrap();
}

#[tokio::test]
async fn p0_pri_003_a_key_defaults_to_its_tiers_priority() {
    let (app, held) = start_with_occupied_slot("strict").await;
    let partner = client_with(&app, json!({"name": "partner", "tier": "partner"})).await;
    let internal = client_with(&app, json!({"name": "internal", "tier": "internal"})).await;
    let mut pending = vec![held, spawn_chat(&partner, sized_body("m", "partner", 100), &[])];
    wait_for_queued(&app.client, 1).await;
    pending.push(spawn_chat(&internal, sized_body("m", "internal", 100), &[]));
    wait_for_queued(&app.client, 2).await;
    app.upstream.open();
    let replies = join_replies(pending).await;
    assert_eq!(upstream_prompts(&app.upstream), ["first", "internal", "partner"]);
    for (reply, tier, priority) in [(&replies[1], "partner", 3), (&replies[2], "internal", 1)] {
        assert_eq!(reply.header("x-tokligence-tier"), tier);
        assert_eq!(usage_row_for(&app.client, reply.header("x-request-id")).await["priority"], priority);
    }
}

#[tokio::test]
async fn a_request_can_lower_its_priority_but_raise_it_only_to_its_keys_ceiling() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let client = client_with(&app, json!({"name": "bounded", "priority": 5, "priority_ceiling": 3})).await;
    let tier = |name: &str| {
        let mut body = sized_body("m", "hello", 100);
        body["service_tier"] = json!(name);
        body
    };
    let plain = sized_body("m", "hello", 100);
    let priority_header = |priority: u8| vec![("x-tokligence-priority", priority.to_string())];
    let cases = [
        (plain.clone(), Vec::new(), 5),
        (plain.clone(), priority_header(7), 7),
        (plain.clone(), priority_header(4), 4),
        (plain.clone(), priority_header(0), 3),
        (plain.clone(), vec![("x-tokligence-priority", "Background".to_owned())], 9),
        (plain, priority_header(31), 9),
        (tier("priority"), Vec::new(), 3),
        (tier("flex"), Vec::new(), 7),
        (tier("default"), Vec::new(), 5),
        (tier("priority"), priority_header(6), 6),
    ];
    for (body, headers, expected) in cases {
        let reply = spawn_chat(&client, body.clone(), &headers).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.json());
        let row = usage_row_for(&client, reply.header("x-request-id")).await;
        assert_eq!(row["priority"], expected, "{body} {headers:?}");
    }
    let rejected =
        client.chat_with(&sized_body("m", "hello", 100), &[("x-tokligence-priority", "hihg")]).await.unwrap();
    assert_eq!((rejected.status, &rejected.json()["error"]["param"]), (400, &json!("x-tokligence-priority")));
    assert!(rejected.json()["error"]["message"].as_str().unwrap().ends_with("`high`."), "{}", rejected.json());
    assert_eq!(usage_rows(&client, 10).await.len(), 10);
}

#[tokio::test]
async fn without_priorities_requests_are_fifo_and_tenants_take_turns() {
    let app = app().pool("m", |pool| pool.concurrent(1)).set("scheduling.priority_enabled", false);
    // If waiting time counted, the long waits would produce a different order.
    let app = app.set("scheduling.aging_quantum_ms", 20).script(Reply::tokens(1).held()).start().await.unwrap();
    let urgent = client_with(&app, json!({"name": "urgent", "tier": "internal", "priority_ceiling": 0})).await;
    let mut pending = vec![spawn_chat(&app.client, sized_body("m", "first", 100), &[])];
    app.upstream.wait_in_flight(1).await;
    for (name, priority) in [("A", 9), ("B", 0), ("C", 4)] {
        pending.push(spawn_chat_at_priority(&app.client, priority, sized_body("m", name, 100)));
        wait_for_queued(&app.client, pending.len() - 1).await;
    }
    for name in ["D", "E"] {
        pending.push(spawn_chat_at_priority(&urgent, 0, sized_body("m", name, 100)));
        wait_for_queued(&app.client, pending.len() - 1).await;
    }
    app.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(upstream_prompts(&app.upstream), ["first", "A", "D", "B", "E", "C"]);
    assert!(usage_rows(&app.client, 6).await.iter().all(|row| row["priority"] == 5));
    let health = app.client.send(app.client.request(reqwest::Method::GET, "/health")).await.unwrap().json();
    assert_eq!(health["priority_enabled"], false);
}

/// Queues 30 requests at each of `priorities`, and returns the priorities in the order in which they are served.
async fn service_order(policy: &str, priorities: &[u8]) -> Vec<u8> {
    let (app, held) = start_with_occupied_slot(policy).await;
    let mut pending = vec![held];
    for i in 0..30 {
        let each = priorities
            .iter()
            .map(|&p| spawn_chat_at_priority(&app.client, p, sized_body("m", &format!("{p} {i}"), 100)));
        pending.extend(each.collect::<Vec<_>>());
    }
    wait_for_queued(&app.client, pending.len() - 1).await;
    app.upstream.set(Script::from(Reply::tokens(1)));
    app.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    upstream_prompts(&app.upstream)[1..].iter().map(|text| text.split(' ').next().unwrap().parse().unwrap()).collect()
}

fn count(order: &[u8], priority: u8) -> usize {
    order.iter().filter(|served| **served == priority).count()
}

#[tokio::test]
async fn strict_drains_each_priority_before_the_next() {
    let order = service_order("strict", &[1, 4, 7]).await;
    assert!(order.is_sorted(), "{order:?}");
}

#[tokio::test]
async fn weighted_fair_gives_each_priority_its_share() {
    // With ten levels, priorities 1 and 7 have weights of 9 and 3.
    let order = service_order("weighted_fair", &[1, 7]).await;
    let first = &order[..32];
    assert!((20..=28).contains(&count(first, 1)), "{order:?}");
    assert!(count(first, 7) >= 4, "{order:?}");
}

#[tokio::test]
async fn hybrid_serves_priority_0_first_and_the_others_by_their_shares() {
    let order = service_order("hybrid", &[0, 2, 8]).await;
    assert_eq!(count(&order[..30], 0), 30, "{order:?}");
    // With ten levels, priorities 2 and 8 have weights of 8 and 2.
    let shared = &order[30..60];
    assert!((20..=28).contains(&count(shared, 2)) && count(shared, 8) >= 2, "{order:?}");
}
