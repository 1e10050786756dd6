//! A nemesis that performs a rolling upgrade under load. Each node in turn shuts down gracefully and starts with
//! another build.

use super::{Case, Ground, Needs, Nemesis};
use crate::db::Node;
use anyhow::Context;
use rustix::process::Signal;
use std::path::Path;
use std::time::Duration;

/// The shutdown timeout, which covers draining and shipping usage records.
const DRAINED_WITHIN: Duration = Duration::from_secs(30);

/// The nemesis that upgrades the cluster, which starts on the previous build.
///
/// A cluster that already runs the new build is rolled back first. This is allowed as long as the new level is not
/// finalized.
pub(super) const UPGRADE: Nemesis = Nemesis {
    name: "upgrade",
    about: "one node after the other ends and starts again with the new build, before that with the previous one",
    cannot: |ground: &Ground| {
        (!ground.has_previous).then(|| "there is no gatewayd-previous beside gatewayd".to_owned())
    },
    needs: Needs::Previous,
    strike: |case, _| {
        Box::pin(async move {
            let binaries = &case.scene.db.binaries;
            let previous = binaries.previous.as_deref().context("there is no previous build")?;
            if case.scene.db.nodes.iter().all(|node| node.program() == binaries.gatewayd) {
                roll(case, previous).await?;
            }
            roll(case, &binaries.gatewayd).await?;
            case.struck(&case.scene.db.ids(), "every node runs the new build");
            Ok(())
        })
    },
};

async fn roll(case: &Case<'_>, program: &Path) -> anyhow::Result<()> {
    for node in &case.scene.db.nodes {
        let node = case.victim_named(node)?;
        install(&node, program).await?;
    }
    Ok(())
}

async fn install(node: &Node, program: &Path) -> anyhow::Result<()> {
    node.signal(Signal::TERM).await?;
    node.wait_exit(DRAINED_WITHIN).await.context("it did not drain")?;
    node.install(program);
    node.start().await
}
