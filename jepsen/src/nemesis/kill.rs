//! Nemeses that send `kill -9` to a node while it serves, while it opens its data, or while it catches up from a
//! snapshot.

use super::{Injection, Nemesis, Requirement, Victim, never_skip};
use crate::rng::Rng;
use anyhow::Context;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

/// The nemesis that kills a running node and restarts it after a delay.
pub(super) const KILL: Nemesis = Nemesis {
    name: "kill",
    description: "kill -9 of a node, restarted up to 3 s later",
    skip_reason: never_skip,
    needs: Requirement::Nothing,
    inject: |injection, rng| {
        Box::pin(async move {
            let victim = injection.claim_victim(rng)?;
            kill(injection, rng, &victim).await
        })
    },
};

/// The nemesis that kills the leader and restarts it after a delay.
pub(super) const KILL_LEADER: Nemesis = Nemesis {
    name: "kill-leader",
    description: "kill -9 of the leader, restarted up to 3 s later",
    skip_reason: |properties| (properties.nodes < 3).then(|| "no other node can become the leader".to_owned()),
    needs: Requirement::Nothing,
    inject: |injection, rng| {
        Box::pin(async move {
            let leader = injection.env.db.leader().await.context("no leader is known")?;
            let victim = injection.claim_node(injection.env.db.node(leader)?)?;
            kill(injection, rng, &victim).await
        })
    },
};

async fn kill(injection: &Injection<'_>, rng: &mut Rng, victim: &Victim) -> anyhow::Result<()> {
    let down = rng.millis(0, 3_000);
    victim.kill().await?;
    injection.record_effect(&[victim.id], format!("killed; down for {down:?}"));
    tokio::time::sleep(down).await;
    victim.start().await
}

/// The nemesis that repeatedly kills a node during startup, while the node is opening its Raft log.
pub(super) const KILL_OPENING: Nemesis = Nemesis {
    name: "kill-opening",
    description: "kill -9, then again two to five times while the node opens its log, at random moments",
    skip_reason: never_skip,
    needs: Requirement::Nothing,
    inject: |injection, rng| {
        Box::pin(async move {
            let victim = injection.claim_victim(rng)?;
            victim.kill().await?;
            let times = rng.range(2, 5);
            for _ in 0..times {
                victim.spawn().await?;
                tokio::time::sleep(rng.millis(1, 250)).await;
                victim.kill().await?;
            }
            injection.record_effect(&[victim.id], format!("killed {times} times while opening"));
            victim.start().await
        })
    },
};

/// The nemesis that kills a node while the node catches up from a snapshot. The node is first kept down until its peers
/// have purged the log entries that it needs.
pub(super) const KILL_BEHIND: Nemesis = Nemesis {
    name: "kill-behind",
    description: "a node stays down until it needs a snapshot, then gets kill -9 while it catches up",
    skip_reason: |properties| (properties.nodes < 3).then(|| "a single node never receives a snapshot".to_owned()),
    needs: Requirement::Snapshots,
    inject: |injection, rng| {
        Box::pin(async move {
            let victim = injection.claim_victim(rng)?;
            victim.kill().await?;
            let before = snapshots(&victim.data);
            tokio::time::sleep(rng.millis(8_000, 14_000)).await;
            for _ in 0..2 {
                victim.spawn().await?;
                tokio::time::sleep(rng.millis(100, 1_500)).await;
                victim.kill().await?;
            }
            victim.start().await?;
            // The node becomes ready before it has caught up.
            for _ in 0..POLLS_MAX {
                if snapshots(&victim.data) != before {
                    injection.record_effect(&[victim.id], "killed twice while it caught up; it received a snapshot");
                    return Ok(());
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            anyhow::bail!("the peers still had every log entry that the node needed")
        })
    },
};

/// The nemesis that makes a node take a snapshot and purge its log every few entries.
pub(super) const SNAPSHOT_STORM: Nemesis = Nemesis {
    name: "snapshot-storm",
    description: "a node is killed, and takes a snapshot every 10 entries for 4 to 8 s; then it is killed again",
    skip_reason: never_skip,
    needs: Requirement::Snapshots,
    inject: |injection, rng| {
        Box::pin(async move {
            let victim = injection.claim_victim(rng)?;
            victim.kill().await?;
            victim.spawn_with_env(&[("TOKLIGENCE_CLUSTER__SNAPSHOT_ENTRIES", "10".to_owned())]).await?;
            victim.wait_ready().await?;
            let mut seen = BTreeSet::new();
            let mut left = rng.millis(4_000, 8_000);
            while !left.is_zero() {
                seen.extend(snapshots(&victim.data));
                tokio::time::sleep(POLL_INTERVAL).await;
                left = left.saturating_sub(POLL_INTERVAL);
            }
            if seen.len() > 3 {
                injection.record_effect(&[victim.id], format!("{} snapshots", seen.len()));
            }
            victim.kill().await?;
            victim.start().await
        })
    },
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLLS_MAX: u32 = 60;

/// Returns the file names of a node's snapshots.
fn snapshots(data: &Path) -> BTreeSet<OsString> {
    std::fs::read_dir(data.join("snapshots")).into_iter().flatten().flatten().map(|entry| entry.file_name()).collect()
}
