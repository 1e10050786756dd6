//! Nemeses that restart processes before their absence is detected, as a container runtime or systemd does.
//!
//! They restart either the leader, which may then remain the leader, or all nodes, so that no process survives.

use super::{Injection, Nemesis, Requirement, Victim, never_skip};
use crate::rng::Rng;
use anyhow::Context;
use rustix::process::Signal;
use std::time::Duration;

/// The time allowed for a node to shut down gracefully, which includes finishing its requests and writing its usage
/// records to the database.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// The minimum and maximum time, in milliseconds, for which a node stays down before it is restarted. The maximum is
/// too short for a Raft election to take place.
const DOWN_MS: (u64, u64) = (0, 300);

/// The nemesis that kills and immediately restarts the leader.
pub(super) const LEADER: Nemesis = Nemesis {
    name: "restart-leader",
    description: "kill -9 of the leader, restarted within 0.3 s",
    skip_reason: never_skip,
    needs: Requirement::LongLog,
    inject: |injection, rng| {
        Box::pin(async move {
            let leader = injection.env.db.leader().await.context("no leader is known")?;
            let victim = injection.claim_node(injection.env.db.node(leader)?)?;
            restart(injection, rng, &[victim], Signal::KILL).await
        })
    },
};

/// The nemesis that kills and immediately restarts all nodes.
pub(super) const ALL: Nemesis = Nemesis {
    name: "restart-all",
    description: "kill -9 of all nodes at once, restarted within 0.3 s",
    skip_reason: never_skip,
    needs: Requirement::LongLog,
    inject: |injection, rng| {
        Box::pin(async move {
            let victims = claim_all_nodes(injection)?;
            restart(injection, rng, &victims, Signal::KILL).await
        })
    },
};

/// The nemesis that gracefully stops and immediately restarts all nodes.
pub(super) const TERM_ALL: Nemesis = Nemesis {
    name: "term-all",
    description: "SIGTERM to all nodes at once, restarted within 0.3 s of the last exit",
    skip_reason: never_skip,
    needs: Requirement::LongLog,
    inject: |injection, rng| {
        Box::pin(async move {
            let victims = claim_all_nodes(injection)?;
            restart(injection, rng, &victims, Signal::TERM).await
        })
    },
};

fn claim_all_nodes(injection: &Injection<'_>) -> anyhow::Result<Vec<Victim>> {
    injection.env.db.nodes.iter().map(|node| injection.claim_node(node)).collect()
}

async fn restart(injection: &Injection<'_>, rng: &mut Rng, victims: &[Victim], signal: Signal) -> anyhow::Result<()> {
    for victim in victims {
        victim.signal(signal).await?;
    }
    for victim in victims {
        victim.wait_exit(SHUTDOWN_TIMEOUT).await.context("the node did not exit")?;
    }
    let down = rng.millis(DOWN_MS.0, DOWN_MS.1);
    let nodes: Vec<u64> = victims.iter().map(|victim| victim.id).collect();
    injection.record_effect(&nodes, format!("{signal:?}; down for {down:?}"));
    tokio::time::sleep(down).await;
    for victim in victims {
        victim.spawn().await?;
    }
    for victim in victims {
        victim.wait_ready().await?;
    }
    Ok(())
}
