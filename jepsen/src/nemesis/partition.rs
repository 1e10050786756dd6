//! Nemeses that partition or slow down the network between nodes, for periods both shorter and longer than a lease and
//! an election.

use super::{FaultFuture, Injection, Nemesis, Requirement, RunProperties};
use crate::fabric::Fabric;
use crate::rng::Rng;
use anyhow::Context;

/// The range of a partition's duration, from shorter than a lease to much longer.
const DURATION_MS: (u64, u64) = (500, 8_000);

/// The nemesis that cuts a random node off from all others, in both directions.
pub(super) const ISOLATE: Nemesis = Nemesis {
    name: "isolate",
    about: "a node of chance is cut off from all others, both ways",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        let victim = chance.pick(&case.scene.db.ids()).copied().unwrap_or(1);
        split(case, chance, vec![victim], true)
    },
};

/// The nemesis that cuts the leader off from all other nodes, in both directions.
pub(super) const ISOLATE_LEADER: Nemesis = Nemesis {
    name: "isolate-leader",
    about: "the leader is cut off from all others, both ways",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let leader = case.scene.db.leader().await.context("no leader is known")?;
            split(case, chance, vec![leader], true).await
        })
    },
};

/// The nemesis that randomly splits the cluster into a majority and a minority.
pub(super) const HALVES: Nemesis = Nemesis {
    name: "halves",
    about: "the group falls into a majority and a minority",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        let mut nodes = case.scene.db.ids();
        chance.shuffle(&mut nodes);
        nodes.truncate(nodes.len() / 2);
        split(case, chance, nodes, true)
    },
};

/// The nemesis that drops one node's outgoing traffic but still delivers its incoming traffic.
pub(super) const ONE_WAY: Nemesis = Nemesis {
    name: "one-way",
    about: "what one node sends is lost, what it hears is not",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        let victim = chance.pick(&case.scene.db.ids()).copied().unwrap_or(1);
        split(case, chance, vec![victim], false)
    },
};

/// The nemesis that connects each node only to its neighbors in a ring, so that no two nodes see the same majority.
pub(super) const RING: Nemesis = Nemesis {
    name: "majority-ring",
    about: "each of five nodes hears only its two neighbours",
    cannot: |ground| (ground.nodes < 5).then(|| "needs five nodes".to_owned()),
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let nodes = case.scene.db.ids();
            let count = nodes.len() as u64;
            for one in &nodes {
                let far = |other: &u64| ![0, 1, count - 1].contains(&((other + count - one) % count));
                let far: Vec<u64> = nodes.iter().copied().filter(far).collect();
                case.scene.db.fabric.cut(&[*one], &far)?;
            }
            hold(case, chance, &nodes, "ring").await
        })
    },
};

/// The nemesis that splits the cluster into two halves, with one node that stays connected to both.
pub(super) const BRIDGE: Nemesis = Nemesis {
    name: "bridge",
    about: "two halves that see each other only through one node",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let mut nodes = case.scene.db.ids();
            chance.shuffle(&mut nodes);
            let (bridge, rest) = nodes.split_first().context("no node")?;
            let (one, other) = rest.split_at(rest.len() / 2);
            case.scene.db.fabric.cut(one, other)?;
            case.scene.db.fabric.cut(other, one)?;
            hold(case, chance, rest, &format!("{one:?} <- {bridge} -> {other:?}")).await
        })
    },
};

/// The nemesis that delays all traffic between a node and its peers.
pub(super) const SLOW_LINK: Nemesis = Nemesis {
    name: "slow-link",
    about: "what passes between a node and its peers takes 10 to 150 ms more, each way",
    cannot: |ground| needs_three_nodes(ground).or_else(Fabric::delay_skip_reason),
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = chance.pick(&case.scene.db.ids()).copied().unwrap_or(1);
            let ms = chance.range(10, 150);
            case.scene.db.fabric.add_delay(victim, ms).await?;
            hold(case, chance, &[victim], &format!("{ms} ms more")).await
        })
    },
};

fn needs_three_nodes(ground: &RunProperties) -> Option<String> {
    (ground.nodes < 3).then(|| "a group of one has no links".to_owned())
}

fn split<'a>(case: &'a Injection<'a>, chance: &'a mut Rng, part: Vec<u64>, both_ways: bool) -> FaultFuture<'a> {
    Box::pin(async move {
        let fabric = &case.scene.db.fabric;
        let rest: Vec<u64> = case.scene.db.ids().into_iter().filter(|node| !part.contains(node)).collect();
        fabric.cut(&part, &rest)?;
        if both_ways {
            fabric.cut(&rest, &part)?;
        }
        let note = format!("{part:?} {} {rest:?}", if both_ways { "<-/->" } else { "-/->" });
        hold(case, chance, &part, &note).await
    })
}

async fn hold(case: &Injection<'_>, chance: &mut Rng, nodes: &[u64], note: &str) -> anyhow::Result<()> {
    let fabric = &case.scene.db.fabric;
    let before = fabric.affected_count()?;
    tokio::time::sleep(chance.millis(DURATION_MS.0, DURATION_MS.1)).await;
    let held_back = fabric.affected_count()?.saturating_sub(before);
    if held_back > 0 {
        case.record_effect(nodes, format!("{note}, {held_back} sends held back"));
    }
    fabric.heal().await?;
    anyhow::ensure!(held_back > 0, "{note}: nobody sent anything");
    Ok(())
}
