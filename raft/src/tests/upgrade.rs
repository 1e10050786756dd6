//! Tests feature level gating in a three-node cluster whose builds are upgraded one at a time.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ledger::entry::Op;
use ledger::policy::{Config, Discipline};
use ledger::state::State;

use super::cluster::{free_addresses, settings};
use crate::group::{Group, Settings, StartError};
use crate::leader::{Leader, OnReply, ProposeError};
use crate::replica::Replica;
use crate::upgrade::{FinalizeError, UpgradeBlocker};

const SOON: Duration = Duration::from_secs(20);

async fn start(dir: &Path, id: u64, addresses: &[SocketAddr], members: &[u64], level: u32) -> Leader {
    start_with(settings(dir, id, addresses, members), level, Box::new(|_| {})).await
}

/// Starts a node and its leader loop, simulating a build with the given feature level.
pub(super) async fn start_with(settings: Settings, level: u32, on_reply: OnReply) -> Leader {
    for _ in 0..250 {
        match Group::start(settings.clone(), Replica::with_level(level)).await {
            // A child process of another test might briefly hold the lock.
            Err(StartError::AlreadyRunning { .. }) => tokio::time::sleep(Duration::from_millis(20)).await,
            group => {
                let config = Config { discipline: Discipline::Strict, levels: 10, aging_us: 0 };
                return Leader::start(group.unwrap(), config, on_reply);
            }
        }
    }
    panic!("the directory is still locked");
}

/// Finalizes the upgrade, retrying until there is a leader and every member responds.
async fn finalize(leader: &Leader) -> Result<u32, FinalizeError> {
    let finalized = async {
        loop {
            match leader.finalize().await {
                Err(FinalizeError::Unresponsive(_) | FinalizeError::ProposalFailed(_)) => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                // The member list is empty until the first leader is elected.
                Err(FinalizeError::NoHigherLevel { node: 0, .. }) => {
                    tokio::time::sleep(Duration::from_millis(20)).await
                }
                decided => return decided,
            }
        }
    };
    tokio::time::timeout(SOON, finalized).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_raises_its_level_only_when_every_build_supports_it() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = free_addresses::<4>();
    let all = [1, 2, 3];
    let one = start(dir.path(), 1, &addresses, &all, 5).await;
    let two = start(dir.path(), 2, &addresses, &all, 5).await;
    let old = start(dir.path(), 3, &addresses, &all, 1).await;
    assert_eq!(finalize(&one).await, Err(FinalizeError::NoHigherLevel { level: 1, node: 3 }));
    old.group().shutdown().await;
    assert_eq!(one.finalize().await, Err(FinalizeError::Unresponsive(3)));
    drop(old);

    let three = start(dir.path(), 3, &addresses, &all, 6).await;
    // Any node can finalize, and the new level is the highest one that all builds support.
    assert_eq!(finalize(&three).await, Ok(5));
    for node in [&one, &two, &three] {
        let there = async {
            while node.with_state(State::level) != 5 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(SOON, there).await.unwrap();
    }

    // An older build cannot join, and an existing member that is downgraded stops with an error message.
    let fourth = start(dir.path(), 4, &addresses, &[], 1).await;
    let refused = one.group().add_learner(4, addresses[3].to_string()).await.unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("Node 4 runs a release that supports feature level 1, but the cluster is at level 5"),
        "{refused}"
    );
    two.group().shutdown().await;
    drop(two);
    let back = start(dir.path(), 2, &addresses, &all, 1).await;
    let mut fatal = back.group().watch_fatal_error();
    let why = tokio::time::timeout(SOON, fatal.wait_for(Option::is_some)).await.unwrap().unwrap().clone().unwrap();
    assert!(
        why.contains(
            "the cluster is at feature level 5, but this release supports only up to level 1; upgrade this node"
        ),
        "{why}"
    );
    for node in [one, three, back, fourth] {
        node.group().shutdown().await;
    }
}

async fn wait_for_automatic_level(leader: &Leader, is_new: bool, expected: Result<u32, UpgradeBlocker>) {
    let reached = async {
        while !leader.catch_up().await || leader.automatic_level(is_new).await != expected {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, reached).await.unwrap_or_else(|_| panic!("expected {expected:?}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_or_dead_member_keeps_a_cluster_below_the_serving_level_until_it_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = free_addresses::<3>();
    let all = [1, 2, 3];
    let one = start(dir.path(), 1, &addresses, &all, ledger::LEVEL).await;
    let two = start(dir.path(), 2, &addresses, &all, ledger::LEVEL).await;
    let old = start(dir.path(), 3, &addresses, &all, 7).await;
    for is_new in [false, true] {
        wait_for_automatic_level(&one, is_new, Err(UpgradeBlocker::OldMember(3))).await;
    }
    let rejected = one.propose(vec![Op::RollQuarter { quarter: 1 }]).await;
    assert!(matches!(rejected, Err(ProposeError::NotLeader { .. })), "{rejected:?}");

    old.group().shutdown().await;
    wait_for_automatic_level(&one, false, Err(UpgradeBlocker::Unresponsive(3))).await;
    wait_for_automatic_level(&one, true, Ok(ledger::LEVEL)).await;

    one.group().remove_member(3).await.unwrap();
    // Only an operator ends the rollback to the previous release.
    wait_for_automatic_level(&one, false, Ok(ledger::SERVING_LEVEL)).await;
    one.propose_with_retry(vec![Op::Finalize { level: ledger::SERVING_LEVEL }]).await.unwrap();
    one.propose_with_retry(vec![Op::RollQuarter { quarter: 1 }]).await.unwrap();
    for node in [one, two] {
        node.group().shutdown().await;
    }
}
