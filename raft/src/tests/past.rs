//! Tests that replaying the log from any retained snapshot reconstructs the state that every member had at an index.

use std::time::Duration;

use ledger::entry::Op;
use ledger::model::{NodeId, PoolLimits};
use ledger::policy::{Config, Discipline};
use ledger::state::State;

use super::cluster::{free_addresses, settings};
use crate::group::{Group, Settings};
use crate::history::{EventPayload, HistoryError};
use crate::leader::Leader;
use crate::replica::Replica;

const SOON: Duration = Duration::from_secs(20);

async fn three(dir: &std::path::Path, keep_entries: u64) -> Vec<Leader> {
    let addresses = free_addresses::<3>();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let settings = Settings { keep_entries, ..settings(dir, id, &addresses, &[1, 2, 3]) };
        let group = Group::start(settings, Replica::new()).await.unwrap();
        let config = Config { discipline: Discipline::Strict, levels: 10, aging_us: 0 };
        nodes.push(Leader::start(group, config, Box::new(|_| {})));
    }
    nodes
}

/// Proposes entries through the first node until that node has applied the log up to `index`.
async fn grow(nodes: &[Leader], index: u64) {
    let grown = async {
        for number in 0.. {
            let limits = PoolLimits { concurrent: Some(number), ..PoolLimits::default() };
            let set = Op::SetPool { name: format!("pool {}", number % 7).into(), limits, request_us_max: 1 };
            let up = Op::NodeUp { node: NodeId(number % 3), boot_id: "boot".into(), life: number };
            let is_raised = nodes[0].with_state(State::level) == ledger::LEVEL;
            let ops = if is_raised { vec![set, up] } else { vec![Op::Finalize { level: ledger::LEVEL }] };
            if nodes[0].propose(ops).await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            if nodes[0].group().applied_index() >= index {
                return;
            }
        }
    };
    tokio::time::timeout(SOON, grown).await.unwrap();
}

async fn shut_down(nodes: Vec<Leader>) {
    for node in nodes {
        node.group().shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_from_any_retained_snapshot_gives_every_nodes_digest() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = three(dir.path(), 80).await;
    grow(&nodes, 330).await;
    let mut snapshots = std::collections::BTreeSet::new();
    let mut compared = 0;
    for (member, standing) in nodes[0].group().query_members().await {
        for (index, digest) in standing.unwrap_or_else(|| panic!("{member:?} is silent")).digests {
            for node in &nodes {
                match node.group().state_at(index).await {
                    Ok(past) => {
                        assert_eq!(past.digest().0, digest, "at {index}, by node {}", node.group().identity().node_id);
                        snapshots.insert(past.snapshot);
                        compared += 1;
                    }
                    Err(HistoryError::Purged { lowest, .. }) => assert!(index < lowest),
                    // One node can lag slightly behind another.
                    Err(HistoryError::NotApplied { applied, .. }) => assert!(index > applied),
                    Err(error) => panic!("{error}"),
                }
            }
        }
    }
    assert!(compared >= 9 && snapshots.len() >= 2, "{compared} comparisons from {snapshots:?}");
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purged_index_is_rejected_with_the_lowest_available_index() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = three(dir.path(), 10).await;
    grow(&nodes, 20).await;
    // While nothing is purged, the replay starts from the first entry.
    let first = nodes[0].group().state_at(15).await.unwrap();
    assert_eq!((first.snapshot, first.state().last_applied().index), (None, 15));
    grow(&nodes, 200).await;
    let group = nodes[0].group();
    // The purge after the last snapshot might still be running, so the lowest index that was just reported can be gone
    // too.
    let lowest = loop {
        let Err(HistoryError::Purged { requested: 15, lowest }) = group.state_at(15).await else {
            panic!("entry 15 is purged")
        };
        match group.state_at(lowest).await {
            Ok(_) => break lowest,
            Err(HistoryError::Purged { lowest: now, .. }) => assert!(now > lowest),
            Err(error) => panic!("{error}"),
        }
    };
    assert!(lowest > 15);
    assert!(matches!(group.state_at(lowest - 1).await, Err(HistoryError::Purged { .. })));
    assert!(matches!(group.state_at(9_999).await, Err(HistoryError::NotApplied { .. })));

    // Events are available as far back as the log itself.
    let (lowest, events) = loop {
        let Err(HistoryError::Purged { lowest, .. }) = group.events(1, 10, SOON).await else {
            panic!("entry 1 is purged")
        };
        match group.events(lowest, 10, SOON).await {
            Ok(events) => break (lowest, events),
            Err(HistoryError::Purged { lowest: now, .. }) => assert!(now > lowest),
            Err(error) => panic!("{error}"),
        }
    };
    assert_eq!(events.iter().map(|event| event.index).collect::<Vec<_>>(), (lowest..lowest + 10).collect::<Vec<_>>());
    assert!(events.iter().any(|event| matches!(&event.payload, EventPayload::Ops(entry) if !entry.ops.is_empty())));
    let next = group.applied_index() + 1;
    let (event, proposed) = tokio::join!(group.events(next, 10, SOON), nodes[1].propose(vec![Op::Checkpoint]));
    proposed.unwrap();
    assert_eq!(event.unwrap()[0].index, next);
    assert!(group.events(next + 50, 10, Duration::ZERO).await.unwrap().is_empty());
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_leader_transfers_leadership() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = three(dir.path(), 100).await;
    grow(&nodes, 10).await;
    let leads = |node: &Leader| node.group().leadership().borrow().leader;
    let leader = leads(&nodes[0]).unwrap();
    let drain = |on| Op::Drain { node: NodeId(leader), on, by: "test".into() };
    nodes[0].propose(vec![Op::NodeUp { node: NodeId(leader), boot_id: "boot".into(), life: 9_999 }]).await.unwrap();
    nodes[0].propose(vec![drain(true)]).await.unwrap();
    assert!(nodes[0].with_state(|state: &State| state.is_leaving(NodeId(leader))));
    let moved = async {
        while nodes.iter().any(|node| leads(node).is_none_or(|now| now == leader)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, moved).await.unwrap();
    shut_down(nodes).await;
}
