//! A seeded property test. It generates companies, routes and failures, and compares what every mock provider and MCP
//! server received with a reference model. To repeat a failure, set `FIRST_SEED` to its seed and `ACCESS_SEEDS` to 1.

mod deployment;
mod reference;
mod scenario;
mod traffic;

use super::sequences::{number_from_env, seeds};
use crate::rig::report;
use deployment::Deployment;
use futures_util::{StreamExt, stream};
use scenario::{Random, Scenario};
use std::collections::BTreeMap;

const SEEDS: u64 = 3;
const REQUESTS_PER_ROUND: usize = 45;
/// A model saves up ten retries, so this many requests cannot exhaust its retry budget.
const CONCURRENCY: usize = 6;

/// The cases that a run must contain, or else it shows too little.
const CLASSES: [&str; 28] = [
    "served directly",
    "served by alias",
    "served by fallback",
    "served by larger model",
    "served by rule",
    "served in a batch",
    "served on a socket",
    "served for the team in the header",
    "skipped fallback",
    "skipped larger model",
    "skipped rule",
    "all targets failed",
    "denied by key",
    "denied by team",
    "denied by team despite an admin's list",
    "denied by parent",
    "denied by grandparent",
    "denied by region",
    "denied by address",
    "denied by membership",
    "MCP allowed",
    "MCP allowed in a region",
    "MCP denied",
    "search allowed",
    "search denied",
    "email blocked",
    "email redacted",
    "email passed",
];

#[tokio::test]
async fn data_reaches_exactly_the_destinations_that_every_rule_allows() {
    let mut coverage = BTreeMap::from(CLASSES.map(|class| (class, 0)));
    let mut failures = Vec::new();
    for seed in seeds(SEEDS) {
        for class in run_company(seed, &mut failures).await {
            *coverage.get_mut(class).expect(class) += 1;
        }
    }
    report(&format!("{coverage:?}"));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    // A run that repeats one seed may miss a class.
    if seeds(SEEDS).count() as u64 >= SEEDS {
        assert!(coverage.values().all(|count| *count > 0), "a class never occurred: {coverage:#?}");
    }
}

/// Checks one company, which changes before each round. Returns the classes of its requests.
async fn run_company(seed: u64, failures: &mut Vec<String>) -> Vec<&'static str> {
    let random = &mut Random(seed);
    let mut scenario = Scenario::generate(random);
    let deployment = Deployment::start(&scenario).await;
    let mut classes = Vec::new();
    for round in 0..number_from_env("POLICY_ROUNDS", 3) {
        let before = scenario.clone();
        scenario.change(random);
        deployment.update(&before, &scenario).await;

        let requests: Vec<_> = (0..REQUESTS_PER_ROUND).map(|_| scenario.request(random)).collect();
        let checks = requests.iter().map(|request| traffic::check_request(&deployment, &scenario, request));
        let mut problems: Vec<_> = stream::iter(checks).buffered(CONCURRENCY).collect().await;
        for request in requests.iter().step_by(6) {
            problems.push(traffic::check_model_list(&deployment, &scenario, request).await);
        }
        let problems: Vec<String> = problems.into_iter().filter_map(Result::err).collect();
        if !problems.is_empty() {
            failures.push(format!("seed {seed}, round {round}:\n{}\n{scenario}", problems.join("\n")));
        }
        classes.extend(requests.iter().flat_map(|request| reference::expect(&scenario, request).classes));
    }
    classes
}
