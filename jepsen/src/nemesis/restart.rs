//! Nemeses that restart processes before their absence is detected, as a container runtime or systemd does.
//!
//! They restart either the leader, which may then remain the leader, or all nodes, so that no process survives.

use super::{Injection, Nemesis, Requirement, Victim, never_skip};
use crate::rng::Rng;
use anyhow::Context;
use rustix::process::Signal;
use std::time::Duration;

/// The shutdown timeout, which covers draining and shipping usage records.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// The range of the downtime, which is shorter than any election.
const DOWN_MS: (u64, u64) = (0, 300);

/// The nemesis that kills and immediately restarts the leader.
pub(super) const LEADER: Nemesis = Nemesis {
    name: "restart-leader",
    about: "kill -9 of the leader, started again within 0.3 s",
    cannot: never_skip,
    needs: Requirement::LongLog,
    strike: |case, chance| {
        Box::pin(async move {
            let leader = case.scene.db.leader().await.context("no leader is known")?;
            let victim = case.claim_node(case.scene.db.node(leader)?)?;
            restart(case, chance, &[victim], Signal::KILL).await
        })
    },
};

/// The nemesis that kills and immediately restarts all nodes.
pub(super) const ALL: Nemesis = Nemesis {
    name: "restart-all",
    about: "kill -9 of all nodes at once, started again within 0.3 s",
    cannot: never_skip,
    needs: Requirement::LongLog,
    strike: |case, chance| {
        Box::pin(async move {
            let victims = claim_all_nodes(case)?;
            restart(case, chance, &victims, Signal::KILL).await
        })
    },
};

/// The nemesis that gracefully stops and immediately restarts all nodes.
pub(super) const TERM_ALL: Nemesis = Nemesis {
    name: "term-all",
    about: "SIGTERM to all nodes at once, started again within 0.3 s of the last one's end",
    cannot: never_skip,
    needs: Requirement::LongLog,
    strike: |case, chance| {
        Box::pin(async move {
            let victims = claim_all_nodes(case)?;
            restart(case, chance, &victims, Signal::TERM).await
        })
    },
};

fn claim_all_nodes(case: &Injection<'_>) -> anyhow::Result<Vec<Victim>> {
    case.scene.db.nodes.iter().map(|node| case.claim_node(node)).collect()
}

async fn restart(case: &Injection<'_>, chance: &mut Rng, victims: &[Victim], signal: Signal) -> anyhow::Result<()> {
    for victim in victims {
        victim.signal(signal).await?;
    }
    for victim in victims {
        victim.wait_exit(SHUTDOWN_TIMEOUT).await.context("it did not end")?;
    }
    let down = chance.millis(DOWN_MS.0, DOWN_MS.1);
    let nodes: Vec<u64> = victims.iter().map(|victim| victim.id).collect();
    case.record_effect(&nodes, format!("{signal:?}; down for {down:?}"));
    tokio::time::sleep(down).await;
    for victim in victims {
        victim.spawn().await?;
    }
    for victim in victims {
        victim.wait_ready().await?;
    }
    Ok(())
}
