//! Distance: every link gets delay and jitter for a few seconds, within the range that the gateway supports.

use super::{Needs, Nemesis, always};
use crate::fabric::Fabric;
use crate::history::{self, Distance, Distances};
use crate::rng::Chance;

const HOLD_MS: (u64, u64) = (4_000, 7_000);

/// Every link becomes a long-distance link.
pub(super) const DISTANCE: Nemesis = Nemesis {
    name: history::DISTANCE,
    about: "round trips with jitter of up to 150 ms between nodes, 400 ms to the provider, 100 ms to clients and stores",
    cannot: always,
    needs: Needs::Proxies,
    strike: |case, chance| {
        Box::pin(async move {
            let db = &case.scene.db;
            let has_peers = db.nodes.len() > 1 && Fabric::cannot_slow().is_none();
            let distances = Distances {
                nodes: draw(chance, if has_peers { 150 } else { 0 }),
                clients: draw(chance, 100),
                provider: draw(chance, 400),
                postgres: draw(chance, if db.postgres.is_some() { 100 } else { 0 }),
                redis: draw(chance, if db.redis.is_some() { 100 } else { 0 }),
            };
            let before = db.external.delayed();
            db.external.raise(&distances);
            let raised = db.fabric.raise(distances.nodes).await;
            tokio::time::sleep(chance.millis(HOLD_MS.0, HOLD_MS.1)).await;
            let delayed = db.external.delayed() - before;
            db.external.raise(&Distances::default());
            db.fabric.raise(Distance::default()).await?;
            raised?;
            anyhow::ensure!(delayed > 0, "{distances}: there was no traffic");
            case.struck(&[], format!("{distances}, {delayed} chunks delayed"));
            Ok(())
        })
    },
};

/// Draws a distance whose round trip stays within `max_ms`, including 10% of jitter.
fn draw(chance: &mut Chance, max_ms: u64) -> Distance {
    let round_trip_ms = chance.within(max_ms / 5, max_ms * 10 / 11);
    Distance { round_trip_ms, jitter_ms: round_trip_ms / 10 }
}
