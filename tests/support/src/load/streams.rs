//! Finds the number of paced streams that a gateway can carry, by adding clients until their chunks are late.
//!
//! Each client sends one request after another. The provider's pace is known, so the earliest chunk of a stream shows
//! when the others are due. The first is due within a second of the request. A chunk that is overdue at the end of a second counts as
//! late until then, so that a stalled stream raises the delay instead of lowering the load.

use crate::connection::Connection;
use crate::summary::Samples;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use support::clock::boot_us;
use tokio::task::LocalSet;

const SECOND_US: u64 = 1_000_000;
/// The p99 chunk delay up to which the gateway keeps up.
const DELAY_MAX_MS: f64 = 150.0;
/// The number of consecutive seconds without keeping up that end the run. A single one can be a pause of the machine.
const MISSES_MAX: u32 = 3;

/// The state that all clients share.
#[derive(Default)]
struct Clients {
    /// The delays and failures of the current second.
    samples: Samples,
    /// For each client, the time from its next chunk to the end of its stream. It is `0..0` without a stream.
    expected_us: Vec<Range<u64>>,
}

/// Starts the clients evenly over `ramp_us`. Returns the summary of the last second in which the gateway kept up, with
/// the number of open streams as `ok`. `is_saturated` is false if the gateway could have carried more.
pub(crate) async fn run(connections: Vec<Connection>, ramp_us: u64, tokens: u64, interval_us: u64) -> Value {
    let start_us = boot_us();
    let count = connections.len();
    let clients = Rc::new(RefCell::new(Clients { expected_us: vec![0..0; count], ..Clients::default() }));
    let tasks = LocalSet::new();
    for (index, connection) in connections.into_iter().enumerate() {
        let clients = Rc::clone(&clients);
        tasks.spawn_local(async move {
            sleep_until(start_us + ramp_us * index as u64 / count as u64).await;
            send_requests(connection, &clients, index, tokens, interval_us).await;
        });
    }
    let mut best = Samples::default().summarize(0, 0, SECOND_US);
    let mut history = Vec::new();
    let mut misses = 0;
    while misses < MISSES_MAX && (history.len() as u64) < ramp_us.div_ceil(SECOND_US) {
        tasks.run_until(sleep_until(start_us + (history.len() as u64 + 1) * SECOND_US)).await;
        let second = clients.borrow_mut().end_second(tokens, interval_us);
        misses += 1;
        if second["failed"] == 0 && second["p99_ms"].as_f64().is_some_and(|delay| delay < DELAY_MAX_MS) {
            best = second.clone();
            misses = 0;
        }
        history.push(second);
    }
    best["is_saturated"] = json!(misses == MISSES_MAX);
    best["history"] = history.into();
    best
}

impl Clients {
    fn end_second(&mut self, tokens: u64, interval_us: u64) -> Value {
        let now_us = boot_us();
        let mut samples = std::mem::take(&mut self.samples);
        for expected in &self.expected_us {
            let overdue = (expected.start..expected.end.min(now_us)).step_by(interval_us as usize);
            samples.times_us.extend(overdue.map(|due_us| now_us - due_us));
        }
        // A request that still waits for its first token is not being carried.
        let has_started =
            |expected: &&Range<u64>| (1..tokens * interval_us).contains(&expected.end.saturating_sub(expected.start));
        let open = self.expected_us.iter().filter(has_started).count();
        samples.summarize(open as u64, 0, SECOND_US)
    }
}

async fn send_requests(
    mut connection: Connection,
    clients: &RefCell<Clients>,
    index: usize,
    tokens: u64,
    interval_us: u64,
) {
    loop {
        let first_us = boot_us() + SECOND_US + interval_us;
        clients.borrow_mut().expected_us[index] = first_us..first_us + tokens * interval_us;
        let call = connection.call(|arrived| {
            let now_us = boot_us();
            let Clients { samples, expected_us } = &mut *clients.borrow_mut();
            let expected = &mut expected_us[index];
            for _ in 0..arrived {
                let early_us = expected.start.saturating_sub(now_us);
                samples.times_us.push(now_us.saturating_sub(expected.start));
                *expected = expected.start - early_us + interval_us..expected.end - early_us;
            }
        });
        if let Err(error) = call.await {
            clients.borrow_mut().samples.record_failure(&error);
            clients.borrow_mut().expected_us[index] = 0..0;
            // SDKs also wait before they retry.
            sleep_until(boot_us() + SECOND_US / 2).await;
        }
    }
}

async fn sleep_until(at_us: u64) {
    tokio::time::sleep(Duration::from_micros(at_us.saturating_sub(boot_us()))).await;
}
