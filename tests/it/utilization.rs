//! Tests that worst-case reservations do not leave capacity idle. Unused tokens must be refunded in time for other
//! requests.

use crate::rig::{app, sized_body};
use std::time::Duration;
use support::{Reply, clock};

const RATE: u32 = 4_000;
const MAX_TOKENS: u64 = 1_000;
const USED: u64 = 600;

/// The minimum utilization, in percent.
///
/// The test reaches 97% when it runs alone on two cores, but here it shares them with every other test.
const UTILIZATION_PERCENT_MIN: u64 = 85;

/// Streams five-second responses to more clients than there is capacity for, and returns the share of the limit that
/// was charged in the steady state.
///
/// The result is a percentage of the rate limit.
async fn charged_percent(burst_seconds: u32) -> u64 {
    let pool = move |pool: support::Pool| pool.tokens_per_sec(RATE).burst_tokens(RATE * burst_seconds);
    let reply = Reply::tokens(USED).spread(Duration::from_secs(5), 20);
    let app = app().pool("m", pool).script(reply).start().await.unwrap();
    let started_us = clock::boot_us();
    let clients: Vec<_> = (0..70)
        .map(|_| {
            let client = app.client.clone();
            tokio::spawn(async move {
                while clock::boot_us() < started_us + 30_000_000 {
                    let mut body = sized_body("m", "x", MAX_TOKENS);
                    body["stream"] = true.into();
                    // A client retries when its wait ends, so demand stays above the limit.
                    let _ = client.chat_stream(&body).await.unwrap();
                }
            })
        })
        .collect();
    let from_us = started_us + 12_000_000;
    let to_us = started_us + 30_000_000;
    // Run the load until the measurement window ends.
    tokio::time::sleep(Duration::from_micros(to_us.saturating_sub(clock::boot_us()))).await;
    clients.iter().for_each(tokio::task::JoinHandle::abort);
    let charged: i64 = app
        .upstream
        .calls()
        .iter()
        .filter(|call| (from_us..to_us).contains(&call.arrived_us))
        .map(|call| call.prompt_tokens.unwrap_or(0) + i64::try_from(USED).unwrap())
        .sum();
    u64::try_from(charged).unwrap() * 100 / (u64::from(RATE) * (to_us - from_us) / 1_000_000)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark"]
async fn benchmark_partly_used_reservations_fill_the_limit_with_a_four_second_burst() {
    let (four, one) = tokio::join!(charged_percent(4), charged_percent(1));
    #[expect(clippy::print_stdout, reason = "what was measured is part of the test's answer")]
    {
        println!("charged of the limit: {four} % with a burst of 4 s, {one} % with 1 s");
    }
    assert!(four >= UTILIZATION_PERCENT_MIN, "{four} % of the limit were charged");
    assert!(one < four, "a burst of one second cannot make up for {MAX_TOKENS} reserved and {USED} used");
}
