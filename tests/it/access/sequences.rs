//! A seeded property test. Users without the root role take random actions. After every action, no user holds a credential with rights
//! beyond the user's own, and no team's keys, data or spend were touched from outside.

mod actions;
mod checks;
mod mcp;
mod parents;
mod rollout;
mod scim;
mod world;

use super::company::{Caller, GROUPS};
use super::issuer::Issuer;
use crate::rig::{GATEWAYD, app, report, wait_until};
use crate::stores::Stores;
use std::time::Duration;
use support::{ClusterBuilder, GatewayClient};
use world::World;

const STEPS: usize = 60;

pub(super) fn number_from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

pub(super) fn seeds(default_count: u64) -> std::ops::Range<u64> {
    let first = number_from_env("FIRST_SEED", 0);
    first..first + number_from_env("ACCESS_SEEDS", default_count)
}

fn admin_clients(clients: &[GatewayClient]) -> Vec<Caller> {
    clients.iter().map(|client| Caller(client.with_key(client.admin_key()))).collect()
}

#[tokio::test]
async fn random_actions_never_escalate_access() {
    run_on_one_node(true).await;
}

#[tokio::test]
async fn random_actions_without_sso_never_escalate_access() {
    run_on_one_node(false).await;
}

async fn run_on_one_node(uses_sso: bool) {
    let issuer = Issuer::start().await;
    let app = world::MODELS.into_iter().fold(app(), |app, model| app.pool(model, |pool| pool));
    let app = if uses_sso {
        app.set("issuers.company", issuer.table(GROUPS)).set("issuers.directory", issuer.table(scim::DIRECTORY))
    } else {
        app
    };
    let app = app.start().await.unwrap();
    let mut accepted = 0;
    for seed in seeds(4) {
        let mut world = World::new(seed, admin_clients(std::slice::from_ref(&app.client)), issuer.clone()).await;
        for _ in 0..STEPS {
            world.step().await;
        }
        accepted += world.finish().await;
    }
    assert!(accepted * 8 > seeds(4).count() * STEPS, "only {accepted} actions succeeded, so the run shows little");
}

/// `make access` runs more seeds.
#[tokio::test]
async fn random_actions_on_three_nodes_with_outages() {
    let mut stores = Stores::start();
    let issuer = Issuer::start().await;
    let cluster =
        world::MODELS.into_iter().fold(ClusterBuilder::new(GATEWAYD, 3), |nodes, model| nodes.pool(model, |pool| pool));
    let cluster = cluster.set("issuers.company", issuer.table(GROUPS)).set("identity.redis_url", stores.redis.url());
    let cluster = cluster.set("issuers.directory", issuer.table(scim::DIRECTORY));
    let cluster = cluster.set("identity.database_url", stores.postgres.url("gateway")).start().await.unwrap();
    let nodes = admin_clients(&cluster.clients);
    for seed in seeds(1) {
        let mut world = World::new(seed, nodes.clone(), issuer.clone()).await;
        // The seeds take turns: both stores fail, only Redis fails, or only PostgreSQL fails.
        let postgres_fails = seed % 3 != 1;
        let redis_fails = seed % 3 != 2;
        let outage = 15 + seed as usize % 20..30 + seed as usize % 20;
        for step in 0..STEPS {
            if step == outage.start {
                postgres_fails.then(|| stores.postgres.kill().unwrap());
                redis_fails.then(|| stores.redis.kill().unwrap());
                world.is_database_up = !postgres_fails;
            }
            if step == outage.end {
                postgres_fails.then(|| stores.postgres.restart().unwrap());
                redis_fails.then(|| stores.redis.restart().unwrap());
                for node in &nodes {
                    wait_until(async || node.status("GET ~/profiles").await == 200).await;
                }
                // Nodes write revocations from the outage within this time. They must not be attributed to the next
                // action, and no metric shows how many are pending.
                tokio::time::sleep(Duration::from_secs(2)).await;
                world.is_database_up = true;
            }
            world.step().await;
        }
        report(&format!("seed {seed}: {} of {STEPS} actions succeeded, no violation", world.finish().await));
    }
}
