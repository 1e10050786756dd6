//! Nemeses that disturb clocks.
//!
//! The boot clock, which times leases, changes its rate within the supported bound. The wall clock, which affects only
//! quota windows and displayed times, jumps by hours or days.

use super::{Nemesis, Requirement, RunProperties};
use crate::db::Clocks;
use crate::db::Node;
use anyhow::Context;

const DURATION_MS: (u64, u64) = (2_000, 10_000);
const HOUR_US: i64 = 3_600_000_000;

/// The nemesis that makes a node's boot clock run faster or slower.
pub(super) const RATE: Nemesis = Nemesis {
    name: "clock-rate",
    about: "the boot clock of a node runs up to 450 ppm faster or slower than before",
    cannot: needs_test_build,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.claim_victim(chance)?;
            let rate_ppm = i64::try_from(chance.range(0, 900))? - 450;
            clocks(&victim)?.set_rate(rate_ppm).await?;
            case.record_effect(&[victim.id], format!("{rate_ppm} ppm"));
            tokio::time::sleep(chance.millis(DURATION_MS.0, DURATION_MS.1)).await;
            Ok(())
        })
    },
};

/// The nemesis that steps a node's wall clock.
pub(super) const STEP: Nemesis = Nemesis {
    name: "clock-step",
    about: "the wall clock of a node is set up to 40 hours back or forth, and right again up to 10 s later",
    cannot: needs_test_build,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.claim_victim(chance)?;
            let hours = i64::try_from(chance.range(0, 80))? - 40;
            clocks(&victim)?.set_wall(hours * HOUR_US).await?;
            case.record_effect(&[victim.id], format!("{hours} hours"));
            tokio::time::sleep(chance.millis(DURATION_MS.0, DURATION_MS.1)).await;
            clocks(&victim)?.set_wall(0).await
        })
    },
};

fn clocks(node: &Node) -> anyhow::Result<&Clocks> {
    node.clocks.as_ref().context("the clocks of this run are the machine's")
}

fn needs_test_build(ground: &RunProperties) -> Option<String> {
    (!ground.has_clocks).then(|| "needs gateways of the test build (--test-build)".to_owned())
}
