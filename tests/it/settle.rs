//! Tests settlement: however a request ends, its permit is released, its usage is charged, and nothing stays reserved.

use crate::rig::{
    TEST_TIMEOUT, app, client_with, prompt_tokens, report, sized_body, spawn_chat, speed_aim, usage_row_for,
    wait_for_queued, wait_until, wait_until_idle,
};
use serde_json::{Value, json};
use std::time::Duration;
use support::{ClusterBuilder, Distance, GatewayClient, Reply, ReplyAction, Script, TestApp, Usage, clock};

const BURST: u64 = 2_000;

/// Starts a gateway with one permit and a token bucket that refills in one second.
async fn start_with_tight_limits(reply: Reply) -> TestApp {
    let app = app().pool("m", |pool| pool.concurrent(1).tokens_per_sec(2_000).burst_tokens(2_000));
    app.script(reply).start().await.unwrap()
}

/// Asserts that no request has leaked capacity: all gauges read zero, and a request for the full capacity is admitted.
async fn assert_no_leaked_capacity(app: &TestApp) {
    wait_until_idle(&app.client).await;
    app.upstream.set(Reply::tokens(1));
    let all = app.client.chat(&sized_body("m", "all", BURST)).await.unwrap();
    assert_eq!(all.status, 200, "{}", all.json());
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn a_mid_stream_disconnect_closes_the_upstream_and_releases_the_permit() {
    let app = start_with_tight_limits(Reply::default().spread(Duration::from_secs(60), 1)).await;
    app.upstream.set(Reply { chunk_delay_ms: 20, ..Reply::default() });
    let mut stream = app.client.open_stream(&sized_body("m", "x", 1_000), &[]).await.unwrap();
    let id = stream.headers()["x-request-id"].to_str().unwrap().to_owned();
    for _ in 0..5 {
        stream.next().await.unwrap().unwrap();
    }
    let queued = spawn_chat(&app.client, sized_body("m", "next", 100), &[]);
    wait_for_queued(&app.client, 1).await;
    let left_us = clock::boot_us();
    drop(stream);
    app.upstream.wait_until("an early close", |stats| stats.closed_early == 1).await;
    let closed_us = app.upstream.calls()[0].closed_early_at.unwrap();
    speed_aim(closed_us - left_us < 1_000_000, closed_us - left_us);

    app.upstream.wait_arrived(2).await;
    app.upstream.set(Reply::tokens(1));
    let reply = queued.await.unwrap();
    assert_eq!(reply.status, 200);
    let row = usage_row_for(&app.client, &id).await;
    let streamed = row["completion_tokens"].as_u64().unwrap();
    // At least four words of five bytes had arrived, but not the full output limit of 985 tokens.
    assert!((20..600).contains(&streamed), "{row}");
    assert_eq!((&row["status"], &row["prompt_tokens"]), (&json!("cut"), &json!(prompt_tokens("x"))), "{row}");
    assert_eq!(row["charged_tokens"], streamed + prompt_tokens("x"), "{row}");
    assert_no_leaked_capacity(&app).await;
}

/// The provider may have generated more than the gateway read, so a refund could exceed the rate limit.
#[tokio::test]
async fn a_canceled_stream_keeps_its_reservation_in_rate_limits_but_not_in_quotas() {
    const DAY: u64 = 100_000;
    let app = app().pool("m", |pool| pool).set("upstream.cancel_grace_ms", 10).start().await.unwrap();
    let key = |name: &str| json!({"name": name, "tpm": 1_000, "burst_tokens": 1_000, "tokens_per_day": DAY});
    let finisher = client_with(&app, key("finisher")).await;
    let canceler = client_with(&app, key("canceler")).await;
    let large = sized_body("m", "x", 900);
    app.upstream.set(Reply { act: ReplyAction::HangAfter { chunks: 1 }, ..Reply::tokens(5) });
    let mut stream = canceler.open_stream(&large, &[]).await.unwrap();
    stream.next().await.unwrap().unwrap();
    let id = stream.headers()["x-request-id"].to_str().unwrap().to_owned();
    drop(stream);
    let charged = usage_row_for(&app.client, &id).await["charged_tokens"].as_u64().unwrap();
    app.upstream.set(Reply::tokens(1));
    assert_eq!(finisher.chat(&large).await.unwrap().status, 200);
    tokio::time::sleep(SLICE_IDLE_TIMEOUT).await;

    assert_eq!(finisher.chat(&large).await.unwrap().status, 200);
    assert_eq!(canceler.chat(&large).await.unwrap().error_code(), "rate_limit_exceeded");
    let small = canceler.chat(&sized_body("m", "x", 50)).await.unwrap();
    assert_eq!(small.header("x-tokligence-quota-remaining"), (DAY - charged - 50).to_string());
}

#[tokio::test]
async fn a_canceled_stream_counts_toward_its_teams_rate_limit_on_distant_nodes_and_after_a_restart() {
    let builder = ClusterBuilder::new(crate::rig::GATEWAYD, 3).distance(Distance::ms(150)).pool("m", |pool| pool);
    let mut cluster = builder.set("aliases.best", "m").set("upstream.cancel_grace_ms", 10).start().await.unwrap();
    let admin = &cluster.clients[0];
    let mut keys = Vec::new();
    for team in ["finishers", "cancelers"] {
        let limits = json!({"name": team, "tpm": 1_000, "burst_tokens": 1_000});
        assert_eq!(admin.admin(reqwest::Method::POST, "/teams", Some(&limits)).await.unwrap().0, 201);
        keys.push(admin.create_key(&json!({"name": team, "team": team})).await.unwrap());
    }
    let follower = cluster.leader().await.unwrap() % 3 + 1;
    let [finisher, canceler] = [0, 1].map(|team| cluster.clients[follower - 1].with_key(&keys[team]));
    let large = sized_body("best", "x", 900);
    cluster.upstream.set(Reply { act: ReplyAction::HangAfter { chunks: 1 }, ..Reply::tokens(5) });
    let mut stream = canceler.open_stream(&large, &[]).await.unwrap();
    stream.next().await.unwrap().unwrap();
    drop(stream);
    cluster.upstream.set(Reply::tokens(1));
    assert_eq!(finisher.chat(&large).await.unwrap().status, 200);
    tokio::time::sleep(SLICE_IDLE_TIMEOUT).await;
    cluster.restart(follower).await.unwrap();

    let [finisher, canceler] = [0, 1].map(|team| cluster.clients[follower % 3].with_key(&keys[team]));
    assert_eq!(finisher.chat(&large).await.unwrap().status, 200);
    assert_eq!(canceler.chat(&large).await.unwrap().error_code(), "rate_limit_exceeded");
}

#[tokio::test]
async fn a_broken_stream_keeps_its_reservation_in_rate_limits_but_a_reported_error_does_not() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let large = sized_body("m", "x", 900);
    let mut clients = Vec::new();
    for act in [ReplyAction::CutAfter { chunks: 1, reset: false }, ReplyAction::ErrorAfter { chunks: 1 }] {
        let client = client_with(&app, json!({"name": format!("key{}", clients.len()), "tpm": 1_000})).await;
        app.upstream.set(Reply { act, ..Reply::tokens(5) });
        let mut stream = client.open_stream(&large, &[]).await.unwrap();
        while let Ok(Some(_)) = stream.next().await {}
        clients.push(client);
    }
    app.upstream.set(Reply::tokens(1));
    // The second stream ended last, so both are settled once its refund has arrived.
    wait_until(async || clients[1].chat(&large).await.unwrap().status == 200).await;
    assert_eq!(clients[0].chat(&large).await.unwrap().status, 429);
}

/// The gateway's token count is an estimate. Here it counts each five-byte word as five tokens.
#[tokio::test]
async fn an_interrupted_response_is_charged_at_most_its_allowance() {
    let app = start_with_tight_limits(Reply { chunk_delay_ms: 20, ..Reply::default() }).await;
    let mut stream = app.client.open_stream(&sized_body("m", "x", 40), &[]).await.unwrap();
    let id = stream.headers()["x-request-id"].to_str().unwrap().to_owned();
    for _ in 0..12 {
        stream.next().await.unwrap().unwrap();
    }
    drop(stream);
    let row = usage_row_for(&app.client, &id).await;
    assert_eq!((&row["status"], &row["charged_tokens"]), (&json!("cut"), &json!(40)), "{row}");
    assert_no_leaked_capacity(&app).await;
}

#[tokio::test]
async fn a_disconnect_before_the_response_closes_the_upstream_and_is_charged_in_full() {
    let app = start_with_tight_limits(Reply::tokens(1).held()).await;
    let gone = spawn_chat(&app.client, sized_body("m", "gone", 700), &[]);
    app.upstream.wait_in_flight(1).await;
    gone.abort();
    app.upstream.wait_until("an early close", |stats| stats.closed_early == 1).await;
    let rows = crate::rig::usage_rows(&app.client, 1).await;
    assert_eq!((&rows[0]["status"], &rows[0]["charged_tokens"]), (&json!("cut"), &json!(700)), "{rows:?}");
    assert_no_leaked_capacity(&app).await;
}

/// A failure case, with the error that the client should see and the expected usage record.
struct FailureCase {
    name: &'static str,
    reply: Reply,
    stream: bool,
    /// The HTTP status, and the error code in the body or the stream. The code is `None` for a successful response.
    client_result: (u16, Option<&'static str>),
    status: &'static str,
    charged: u64,
}

fn failure_cases() -> Vec<FailureCase> {
    let case = |name, reply, stream, client_result, status, charged| FailureCase {
        name,
        reply,
        stream,
        client_result,
        status,
        charged,
    };
    let honest = || Reply::tokens(10).prompt_tokens(20);
    let prompt = prompt_tokens("x");
    let ten_words = 50;
    vec![
        // This case is first, so that it runs on a connection that was not idle before.
        case(
            "closed",
            Reply { act: ReplyAction::Close, ..Reply::default() },
            false,
            (502, Some("upstream_broken")),
            "cut",
            100,
        ),
        case("plain, honest", honest(), false, (200, None), "ok", 30),
        case("stream, honest", honest(), true, (200, None), "ok", 30),
        case("plain, cut", Reply::cut_after(0), false, (502, Some("upstream_broken")), "cut", 100),
        case("stream, cut", Reply::cut_after(4), true, (200, Some("upstream_broken")), "cut", prompt + 20),
        case(
            "stream, reset",
            Reply { act: ReplyAction::CutAfter { chunks: 0, reset: true }, chunk_delay_ms: 1, ..Reply::default() },
            true,
            (200, Some("upstream_broken")),
            "cut",
            prompt,
        ),
        case("plain, no usage", honest().usage(Usage::Missing), false, (200, None), "ok", prompt + ten_words),
        case("stream, no usage", honest().usage(Usage::Missing), true, (200, None), "ok", prompt + ten_words),
        case("plain, usage too large", honest().usage(Usage::Off(490)), false, (200, None), "ok", 520),
        case("stream, usage too large", honest().usage(Usage::Off(490)), true, (200, None), "ok", 520),
        case("plain, usage absurd", honest().usage(Usage::Off(i64::MAX / 2)), false, (200, None), "ok", 100),
        case("plain, negative usage", honest().usage(Usage::Off(-5_000)), false, (200, None), "ok", prompt + ten_words),
        case("plain, usage of text", raw_usage(json!("lots")), false, (200, None), "ok", prompt + ten_words),
        case(
            "stream, usage of text",
            raw_usage(json!({"prompt_tokens": []})),
            true,
            (200, None),
            "ok",
            prompt + ten_words,
        ),
        case(
            "stream, error inside",
            Reply { act: ReplyAction::ErrorAfter { chunks: 2 }, ..honest() },
            true,
            (200, Some("server_error")),
            "cut",
            prompt + 10,
        ),
        case("plain, 500", Reply::status(500), false, (500, Some("server_error")), "failed", 0),
        case("garbage", Reply::garbage(), false, (502, Some("upstream_broken")), "cut", 100),
        case("garbage JSON", Reply::garbage_json(), false, (502, Some("upstream_broken")), "cut", 100),
    ]
}

fn raw_usage(usage: Value) -> Reply {
    Reply::tokens(10).usage(Usage::Raw(usage))
}

#[tokio::test]
async fn however_a_call_ends_it_is_charged_once_and_nothing_stays_reserved() {
    let app = start_with_tight_limits(Reply::default()).await;
    let mut problems = Vec::new();
    for case in failure_cases() {
        app.upstream.set(case.reply);
        let body = sized_body("m", "x", 100);
        let (client_result, id) = if case.stream {
            let reply = app.client.chat_stream(&body).await.unwrap();
            let error = reply.error().map(|error| error["code"].as_str().unwrap_or("no code").to_owned());
            ((reply.status, error), reply.header("x-request-id").to_owned())
        } else {
            let reply = app.client.chat(&body).await.unwrap();
            let code = Some(reply.error_code()).filter(|code| !code.is_empty());
            ((reply.status, code), reply.header("x-request-id").to_owned())
        };
        let expected = (case.client_result.0, case.client_result.1.map(str::to_owned));
        let row = usage_row_for(&app.client, &id).await;
        let seen = (client_result, row["status"].as_str().unwrap().to_owned(), row["charged_tokens"].as_u64().unwrap());
        if seen != (expected.clone(), case.status.to_owned(), case.charged) {
            problems.push(format!("{}: {seen:?}, not {:?} {} {}", case.name, expected, case.status, case.charged));
        }
        wait_until_idle(&app.client).await;
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert_no_leaked_capacity(&app).await;
    let metrics = app.client.metrics().await.unwrap();
    // Each excessive usage report overruns by 420 tokens. The implausible report is charged only the reserved amount.
    assert_eq!(metrics.sum("tokligence_reservation_overrun_tokens_total", &[]), 840.0);
}

/// A deterministic pseudorandom number generator.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// Runs one client that randomly picks streaming, a timeout and the upstream's behavior, and may disconnect at any
/// moment.
async fn run_flaky_client(client: GatewayClient, seed: u64) {
    let mut rng = SeededRng(seed);
    for i in 0..100 {
        let tag = ["fine", "fine", "slow", "cut", "close", "hang", "liar"][rng.below(7) as usize];
        let body = sized_body("m", &format!("{tag} {seed:02} {i:03}"), 50 + rng.below(200));
        let headers = [
            ("x-tokligence-timeout-ms", (5 + rng.below(100)).to_string()),
            ("x-tokligence-priority", rng.below(5).to_string()),
        ];
        let headers: Vec<(&str, &str)> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let stay = if rng.below(2) == 0 { Duration::from_millis(rng.below(60)) } else { TEST_TIMEOUT };
        // The result does not matter here, because the recorded usage is checked at the end.
        if rng.below(2) == 0 {
            drop(tokio::time::timeout(stay, client.chat_with(&body, &headers)).await);
        } else {
            let stream = async { Some(client.open_stream(&body, &headers).await.ok()?.finish().await) };
            drop(tokio::time::timeout(stay, stream).await);
        }
    }
}

/// The time without requests from a key after which a node no longer has a slice of the key's limits.
const SLICE_IDLE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

#[tokio::test]
async fn after_flaky_clients_and_upstreams_all_permits_are_released_and_tokens_recorded() {
    const DAY: u64 = 10_000_000;
    let slow = || Reply { chunk_delay_ms: 2, ..Reply::tokens(10) };
    let script = Script::from(Reply::tokens(5).prompt_tokens(20))
        .on_body("slow ", slow())
        .on_body("cut ", Reply { act: ReplyAction::CutAfter { chunks: 2, reset: false }, ..slow() })
        .on_body("close ", Reply { act: ReplyAction::Close, ..Reply::default() })
        .on_body("hang ", Reply::hang())
        .on_body("liar ", slow().usage(Usage::Off(300)));
    let pool =
        |pool: support::Pool| pool.concurrent(6).tokens_per_sec(20_000).burst_tokens(5_000).rps(400).burst_requests(40);
    let app = app().pool("m", pool).script(script).set("scheduling.priority_levels", 5);
    // The timeout ends the hanging requests, but it must outlast the requests that the test holds below.
    let app = app.set("upstream.first_byte_timeout_ms", 600).set("upstream.cancel_grace_ms", 20);
    let app = app.set("scheduling.queue_depth", 8).start().await.unwrap();
    let fields = json!({"name": "fickle", "priority_ceiling": 0, "concurrency": 8, "rps": 300, "tokens_per_day": DAY});
    let client = client_with(&app, fields).await;
    let clients: Vec<_> = (0..16).map(|seed| tokio::spawn(run_flaky_client(client.clone(), seed))).collect();
    for client in clients {
        client.await.unwrap();
    }
    wait_until_idle(&app.client).await;
    assert!(app.upstream.stats().peak_in_flight <= 6, "{:?}", app.upstream.stats());
    assert_eq!(app.upstream.wait_in_flight(0).await.in_flight, 0);

    // The key's own permits are intact: eight requests may arrive concurrently, and six of them run.
    app.upstream.set(Reply::tokens(1).held_at("after"));
    let eight: Vec<_> = (0..8).map(|i| spawn_chat(&client, sized_body("m", &format!("after {i}"), 50), &[])).collect();
    app.upstream.wait_in_flight(6).await;
    wait_for_queued(&app.client, 2).await;
    app.upstream.open_at("after");
    assert!(crate::rig::join_replies(eight).await.iter().all(|reply| reply.status == 200));
    wait_until_idle(&app.client).await;

    // The daily quota has been charged exactly what the usage records show. The header is exact only after the node has
    // released its slices of the key's limits.
    tokio::time::sleep(SLICE_IDLE_TIMEOUT).await;
    let calls = app.upstream.stats().requests;
    let last = client.chat(&sized_body("m", "last", 50)).await.unwrap();
    let left: u64 = last.header("x-tokligence-quota-remaining").parse().unwrap();
    let rows = crate::rig::usage_rows(&app.client, usize::try_from(calls + 1).unwrap()).await;
    let id = last.header("x-request-id");
    let charged = rows.iter().filter(|row| crate::rig::request_id_of(row) != id);
    let charged: u64 = charged.map(|row| row["charged_tokens"].as_u64().unwrap()).sum();
    assert_eq!((rows.len() as u64, DAY - left), (calls + 1, charged + 50));
    report(&format!("{calls} calls of fickle clients, {charged} tokens"));
    assert!(!app.gateway.log().contains("panicked"));
}
