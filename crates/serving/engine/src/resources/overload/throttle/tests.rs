//! Runs the throttle on a simulated core, where every piece of work has a fixed cost.

use super::*;
use ledger::model::KeyId;
use tokio::sync::oneshot::{self, Receiver};

const REJECTION_US: u64 = 25;

/// A client that sends its next request as soon as it has a response.
struct Client {
    class: Class,
    sent_us: u64,
    verdict: Option<Receiver<Verdict>>,
}

#[derive(Debug, Default)]
struct Totals {
    served: u64,
    shed: u64,
    slowest_served_us: u64,
    slowest_shed_us: u64,
}

/// Simulates six seconds of `(priority, connections)` for each key. Returns each key's totals for the last three.
fn simulate(keys: &[(u8, usize)], request_us: u64, capacity: usize) -> Vec<Totals> {
    let mut throttle = Throttle::new(capacity);
    let mut clients = Vec::new();
    for (key, (priority, connections)) in (0..).zip(keys) {
        let class = Class { priority: Priority(*priority), key: Some(KeyId([key; 16])) };
        clients.extend((0..*connections).map(|_| Client { class, sent_us: 0, verdict: None }));
    }
    let mut totals: Vec<Totals> = keys.iter().map(|_| Totals::default()).collect();
    let mut now_us = 0;
    while now_us < 6_000_000 {
        let mut round_us = 1;
        for client in &mut clients {
            let verdict = match &mut client.verdict {
                Some(receiver) => receiver.try_recv().ok(),
                None if throttle.try_start(1) => Some(Verdict::Start),
                None => {
                    let (sender, receiver) = oneshot::channel();
                    throttle.enqueue(client.class, 1, sender);
                    client.verdict = Some(receiver);
                    None
                }
            };
            let Some(verdict) = verdict else { continue };
            round_us += if verdict == Verdict::Start { request_us } else { REJECTION_US };
            let waited_us = now_us - std::mem::replace(&mut client.sent_us, now_us);
            client.verdict = None;
            let totals = &mut totals[usize::from(client.class.key.unwrap().0[0])];
            match verdict {
                _ if now_us < 3_000_000 => {}
                Verdict::Start => {
                    totals.served += 1;
                    totals.slowest_served_us = totals.slowest_served_us.max(waited_us);
                }
                Verdict::Shed => {
                    totals.shed += 1;
                    totals.slowest_shed_us = totals.slowest_shed_us.max(waited_us);
                }
            }
        }
        now_us += round_us;
        throttle.end_round(round_us);
    }
    totals
}

#[test]
fn a_short_queue_sheds_nothing() {
    let totals = simulate(&[(5, 400)], 500, 10_000);
    assert_eq!(totals[0].shed, 0);
    assert!(totals[0].served >= 5_950, "{totals:?}");
}

#[test]
fn a_flood_keeps_the_throughput_and_is_shed_before_other_keys() {
    let totals = simulate(&[(7, 4_000), (7, 2), (0, 2)], 500, 10_000);
    let [flood, peer, urgent] = &totals[..] else { unreachable!() };
    assert!(flood.served + peer.served + urgent.served >= 5_700, "{totals:?}");
    assert!(flood.shed > 0 && flood.served > 0 && flood.slowest_served_us < 600_000, "{totals:?}");
    for other in [peer, urgent] {
        assert!(other.served > 0 && other.shed == 0 && other.slowest_served_us < 30_000, "{totals:?}");
    }
}

#[test]
fn a_flood_does_not_delay_the_rejection_of_another_key() {
    let totals = simulate(&[(0, 4_000), (7, 2)], 2_000, 10_000);
    assert!(totals[1].shed > 0 && totals[1].slowest_shed_us < 600_000, "{totals:?}");
}

#[test]
fn rejections_are_not_delayed_beyond_the_capacity() {
    let totals = simulate(&[(5, 4_000)], 2_000, 1_000);
    assert!(totals[0].served > 0 && totals[0].shed > 10_000, "{totals:?}");
}

fn enqueue(throttle: &mut Throttle, priority: u8, count: usize) -> Vec<Receiver<Verdict>> {
    let class = Class { priority: Priority(priority), key: Some(KeyId([priority; 16])) };
    let one = |_| {
        let (sender, receiver) = oneshot::channel();
        throttle.enqueue(class, 1, sender);
        receiver
    };
    (0..count).map(one).collect()
}

fn count(receivers: &mut [Receiver<Verdict>], verdict: Verdict) -> usize {
    receivers.iter_mut().filter_map(|receiver| receiver.try_recv().ok()).filter(|got| *got == verdict).count()
}

/// Returns a throttle whose core is saturated by requests that are already running.
fn paused() -> Throttle {
    let mut throttle = Throttle::new(10_000);
    (0..10).for_each(|_| _ = throttle.end_round(20_000));
    throttle
}

#[test]
fn a_saturated_core_starts_only_small_backlogs_and_recovers() {
    let mut throttle = paused();
    let mut flood = enqueue(&mut throttle, 7, 100);
    let mut urgent = enqueue(&mut throttle, 0, 2);
    (0..5).for_each(|_| _ = throttle.end_round(20_000));
    assert_eq!([count(&mut urgent, Verdict::Start), count(&mut flood, Verdict::Start)], [2, 0]);
    let (sender, mut peer) = oneshot::channel();
    throttle.enqueue(Class { priority: Priority(7), key: Some(KeyId([1; 16])) }, 1, sender);
    throttle.end_round(20_000);
    assert_eq!(peer.try_recv(), Ok(Verdict::Start), "a key of the flood's priority does not wait behind it");
    while throttle.end_round(100) {}
    assert_eq!(count(&mut flood, Verdict::Start), 100);
    assert!(throttle.try_start(1));
}

#[test]
fn exempt_requests_cannot_stop_all_others() {
    let mut throttle = paused();
    let mut waiting = enqueue(&mut throttle, 5, 100);
    assert!(throttle.start_rounds());
    (0..30).for_each(|_| throttle.record_exempt());
    throttle.end_round(20_000);
    assert_eq!(count(&mut waiting, Verdict::Start), 30);
}

#[test]
fn a_stopped_process_sheds_nothing_when_it_continues() {
    let mut throttle = Throttle::new(10_000);
    let mut waiting = enqueue(&mut throttle, 5, 1_000);
    throttle.end_round(60_000_000);
    while throttle.end_round(1_000) {}
    assert_eq!(count(&mut waiting, Verdict::Start), 1_000);
}

#[test]
fn disconnected_clients_use_no_credit() {
    let mut throttle = Throttle::new(10_000);
    drop(enqueue(&mut throttle, 5, 1_000));
    let mut waiting = enqueue(&mut throttle, 5, 100);
    assert!(!throttle.end_round(1_000));
    assert_eq!(count(&mut waiting, Verdict::Start), 100);
}

#[test]
fn only_a_key_that_is_being_shed_is_served_newest_first() {
    let mut throttle = paused();
    let _shed = enqueue(&mut throttle, 5, 10_000);
    while throttle.shed.is_empty() {
        throttle.end_round(20_000);
    }
    let mut flood = enqueue(&mut throttle, 5, 100);
    let mut other = enqueue(&mut throttle, 4, 100);
    throttle.end_round(100);
    assert_eq!([count(&mut other[..1], Verdict::Start), count(&mut other[1..], Verdict::Start)], [1, 0]);
    drop(other);
    throttle.end_round(100);
    assert_eq!([count(&mut flood[..98], Verdict::Start), count(&mut flood[98..], Verdict::Start)], [0, 2]);
}
