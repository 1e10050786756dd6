//! Simulates a week on call by injecting faults into three nodes with PostgreSQL and Redis under traffic.
//!
//! `gateway doctor` must identify each fault within two minutes and blame nothing else, and its advice must fix the
//! fault. `make week` runs all faults, and the normal test run only the quick ones.

mod faults;
mod site;

use crate::rig::report;
use faults::{FAULTS, Fault, Remedy};
use site::{Finding, Site, command_in};
use std::time::Duration;
use support::clock;

const DIAGNOSED_WITHIN: Duration = Duration::from_secs(120);
/// The time within which findings must clear after a fix. Findings about rejected requests cover the last minute.
const CLEARED_WITHIN: Duration = Duration::from_secs(150);
/// The time to keep watching for incorrect findings, which may appear only after a while.
const WATCH_TIME: Duration = Duration::from_secs(3);

/// The outcome of one fault.
struct FaultOutcome {
    diagnosis: String,
    diagnosed_after: Duration,
    cleared_after: Duration,
    requests: (u64, u64),
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn each_fault_is_diagnosed_correctly_and_fixed_by_the_suggested_remedy() {
    let is_whole = std::env::var_os("WEEK").is_some();
    let only = std::env::var("ONLY").unwrap_or_default();
    let mut site = Site::start(is_whole).await;
    let mut problems = Vec::new();
    report("| fault | diagnosis | diagnosed after | cleared after | requests, failed |");
    for fault in FAULTS
        .iter()
        .filter(|fault| (is_whole || fault.is_quick) && only.split(',').any(|part| fault.name.contains(part)))
    {
        match run_fault(&mut site, fault).await {
            Ok(outcome) => {
                let (all, failed) = outcome.requests;
                let [diagnosed, cleared] =
                    [outcome.diagnosed_after, outcome.cleared_after].map(|took| took.as_secs_f64());
                report(&format!(
                    "| {} | {} | {diagnosed:.1} s | {cleared:.1} s | {all}, {failed} |",
                    fault.name, outcome.diagnosis
                ));
            }
            Err(reason) => {
                report(&format!("| {} | WRONG: {reason} |", fault.name));
                problems.push(format!("{}: {reason}", fault.name));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

async fn run_fault(site: &mut Site, fault: &Fault) -> Result<FaultOutcome, String> {
    let before = site.wait_until_healthy().await?;
    let is_new = |finding: &Finding| !before.iter().any(|known| known.has_same_subject(finding));
    let first = site.traffic.started();
    let started = clock::boot_us();
    (fault.inject)(site).await;
    let (kind, words) = fault.expected_finding;
    let is_expected = |finding: &Finding| finding.kind == kind && finding.text().contains(words);
    let mut diagnosis = None;
    let mut last = Vec::new();
    while diagnosis.is_none() && clock::elapsed_since(started) < DIAGNOSED_WITHIN {
        last = site.doctor().await.into_iter().filter(is_new).collect();
        diagnosis = last.iter().find(|finding| is_expected(finding)).cloned();
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let diagnosed_after = clock::elapsed_since(started);
    let blamed = |found: &[Finding]| {
        let is_unrelated =
            |finding: &&Finding| !is_expected(finding) && !fault.allowed_findings.contains(&&*finding.kind);
        found.iter().find(is_unrelated).map(|finding| format!("blames {}", finding.text()))
    };
    let mut outcome = diagnosis.clone().ok_or_else(|| format!("never reported {kind} {words}: {last:?}"));
    let watched = clock::boot_us();
    while clock::elapsed_since(watched) < WATCH_TIME && outcome.is_ok() {
        let now: Vec<Finding> = site.doctor().await.into_iter().filter(is_new).collect();
        if let Some(reason) = blamed(&now) {
            outcome = Err(reason);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let fixed_us = clock::boot_us();
    match (&fault.fix, &diagnosis) {
        (Remedy::Action(work), _) => work(site).await,
        (Remedy::SuggestedCommand(value), Some(finding)) => match command_in(&finding.next, value) {
            Some(words) => site.gateway(&words).await?,
            None => return Err(format!("suggests no command: {}", finding.next)),
        },
        (Remedy::SuggestedCommand(_), None) => {}
    }
    let outcome = outcome?;
    loop {
        let left: Vec<Finding> =
            site.doctor().await.into_iter().filter(|finding| is_new(finding) && !finding.is_past()).collect();
        if left.is_empty() {
            break;
        }
        if clock::elapsed_since(fixed_us) > CLEARED_WITHIN {
            return Err(format!("persists after the fix: {left:?}"));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    site.stop_load();
    let cleared_after = clock::elapsed_since(fixed_us);
    let all = site.traffic.started() - first;
    let (failed, reason) = site.traffic.failed_since(first).await;
    if failed > fault.failures_max {
        return Err(format!("{failed} of {all} requests failed: {reason:?}"));
    }
    Ok(FaultOutcome { diagnosis: outcome.what, diagnosed_after, cleared_after, requests: (all, failed) })
}
