//! Tests of operation batches that exceed the maximum size of a log entry.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ledger::entry::{LeaseId, NodeMessage, Op, Outcome, Reply, Report, ReservationEnd};
use ledger::model::{Incarnation, NodeId, PoolLimits, Spend, Windows};
use ledger::time::BootTime;

use super::cluster::{free_addresses, settings};
use super::upgrade::start_with;
use crate::leader::Leader;

const SOON: Duration = Duration::from_secs(20);

/// Returns operations that create pools and total about one megabyte.
fn pools(node: u64) -> Vec<Op> {
    let name = |number: usize| format!("{node}-{number}-{}", "n".repeat(200));
    let set = |number| Op::SetPool { name: name(number).into(), limits: PoolLimits::default(), request_us_max: 1 };
    (0..4_000).map(set).collect()
}

async fn propose(leader: &Leader, ops: Vec<Op>) -> Vec<Outcome> {
    let proposed = async {
        loop {
            match leader.propose(ops.clone()).await {
                Ok(outcomes) => return outcomes,
                // There is no leader yet.
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    tokio::time::timeout(SOON, proposed).await.unwrap()
}

/// A large configuration, such as 680 models with long names, must not prevent a node from starting.
#[tokio::test(flavor = "multi_thread")]
async fn a_megabyte_of_operations_is_applied_from_any_node() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = free_addresses::<2>();
    let mut nodes = Vec::new();
    for id in [1, 2] {
        nodes.push(start_with(settings(dir.path(), id, &addresses, &[1, 2]), ledger::LEVEL, Box::new(|_| {})).await);
    }
    for (node, leader) in [1, 2].into_iter().zip(&nodes) {
        propose(leader, vec![Op::Finalize { level: ledger::LEVEL }]).await;
        let outcomes = propose(leader, pools(node)).await;
        assert_eq!(outcomes.len(), 4_000);
        assert!(outcomes.iter().all(|outcome| matches!(outcome, Outcome::Pool(_))));
        assert_eq!(leader.with_state(|state| state.pools(state.stamp()).len()), 4_000 * node as usize);
    }
    for node in nodes {
        node.group().shutdown().await;
    }
}

/// If a node's report is split across several entries, the node receives the reply after all of them are applied.
#[tokio::test(flavor = "multi_thread")]
async fn a_report_of_any_length_is_applied() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = free_addresses::<1>();
    let heard: Arc<Mutex<Vec<Reply>>> = Arc::default();
    let ear = heard.clone();
    let on_reply = Box::new(move |reply| ear.lock().unwrap().push(reply));
    let leader = start_with(settings(dir.path(), 1, &addresses, &[1]), ledger::LEVEL, on_reply).await;
    propose(&leader, vec![Op::Finalize { level: ledger::LEVEL }]).await;
    let up = Op::NodeUp { node: NodeId(1), boot_id: "boot".into(), life: 1 };
    let outcomes = propose(&leader, vec![up]).await;
    let [Outcome::Up(incarnation)] = outcomes[..] else { panic!("{outcomes:?}") };
    let ends: Vec<ReservationEnd> = (0..30_000)
        .map(|seq| ReservationEnd { seq, used: Some(Spend::tokens(seq)), requests: 0, forfeited_tokens: 0 })
        .collect();
    let before = leader.group().applied_index();
    leader.send_message(contact(incarnation, Report { ends, low: 30_000, ..Report::default() }));
    let answered = async {
        while !heard.lock().unwrap().iter().any(|reply| reply.in_reply_to == Some((1, BootTime(1)))) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(SOON, answered).await.unwrap();
    assert!(leader.group().applied_index() >= before + 3, "it takes several entries");
    assert!(leader.with_state(|state| state.node(NodeId(1)).unwrap().has_ended(29_999)));
    leader.group().shutdown().await;
}

fn contact(incarnation: Incarnation, report: Report) -> NodeMessage {
    let who = LeaseId { node: NodeId(1), incarnation, epoch: ledger::model::Epoch(1) };
    NodeMessage {
        lease_id: who,
        number: 1,
        sent_at: BootTime(1),
        windows: Windows::default(),
        report,
        queued: Vec::new(),
        lease_requests: Vec::new(),
        slice_requests: Vec::new(),
        last_recall: 0,
        deferrable: false,
    }
}
