//! A nemesis that sends SIGTERM to a node, which drains, exits gracefully, and is then restarted.

use super::{Nemesis, Requirement, never_skip};
use anyhow::Context;
use rustix::process::Signal;
use std::time::Duration;

/// The time allowed for a node to shut down gracefully, which includes finishing its requests and writing its usage
/// records to the database.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// The nemesis that gracefully stops and restarts a node.
pub(super) const TERM: Nemesis = Nemesis {
    name: "term",
    description: "SIGTERM: a node drains, exits with 0, and restarts",
    skip_reason: never_skip,
    needs: Requirement::Nothing,
    inject: |injection, rng| {
        Box::pin(async move {
            let victim = injection.claim_victim(rng)?;
            victim.signal(Signal::TERM).await?;
            let status = victim.wait_exit(SHUTDOWN_TIMEOUT).await.context("the node did not shut down")?;
            injection.record_effect(&[victim.id], format!("exited with {status}"));
            tokio::time::sleep(rng.millis(0, 1_000)).await;
            victim.start().await
        })
    },
};
