//! Golden tests that run the scripts in `crates/core/ledger/golden/*.txt`.
//!
//! Each block of a script contains commands, a `---` line and the expected output. Set `UPDATE=1` to regenerate the
//! output, and then review the diff. The commands are documented in `script.rs`.

use super::script::Script;
use std::fs;
use std::path::Path;

fn check(name: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden").join(name).with_extension("txt");
    let text = fs::read_to_string(&path).unwrap();
    let mut script = Script::new();
    let mut written = String::new();
    for block in text.trim_end().split("\n\n") {
        let commands = block.split("\n---").next().unwrap();
        written.push_str(commands);
        let output = script.run(commands);
        if !output.is_empty() {
            written.push_str("\n---\n");
            written.push_str(output.trim_end());
        }
        written.push_str("\n\n");
    }
    let written = format!("{}\n", written.trim_end());
    script.assert_replays();
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &written).unwrap();
    } else {
        assert_eq!(text, written, "{name}: run with UPDATE=1 and read the diff");
    }
}

#[test]
fn every_script_is_run() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden");
    let mut names: Vec<_> =
        fs::read_dir(folder).unwrap().map(|file| file.unwrap().path().file_stem().unwrap().to_owned()).collect();
    names.sort();
    assert_eq!(names, SCRIPTS);
}

const SCRIPTS: [&str; 25] = [
    "budgets",
    "changes",
    "circuits",
    "claims",
    "days",
    "entries",
    "firewall",
    "hours",
    "leases",
    "leaving",
    "limits",
    "losses",
    "models",
    "permits",
    "providers",
    "refill",
    "refunds",
    "reports",
    "reservations",
    "restarts",
    "sessions",
    "settling",
    "shares",
    "slices",
    "tenants",
];

#[test]
fn a_bucket_refills_up_to_its_burst_and_pays_its_debt_first() {
    check("refill");
}

#[test]
fn limits_are_lowered_raised_removed_and_set_again() {
    check("limits");
}

#[test]
fn a_lease_is_granted_renewed_expired_and_its_units_burned() {
    check("leases");
}

#[test]
fn reports_may_be_repeated_and_reordered() {
    check("reports");
}

#[test]
fn a_refund_is_capped_by_the_past_headroom() {
    check("refunds");
}

#[test]
fn permits_outlive_epochs() {
    check("permits");
}

#[test]
fn a_provider_report_applies_to_all_nodes() {
    check("providers");
}

#[test]
fn a_restart_frees_permits_immediately_on_the_same_boot_and_later_on_another() {
    check("restarts");
}

#[test]
fn holdings_of_a_lost_process_are_reported_until_its_successor_reports() {
    check("losses");
}

#[test]
fn a_reservation_is_atomic_and_made_only_once() {
    check("reservations");
}

#[test]
fn a_share_is_granted_given_capacity_and_reclaimed_once_its_owner_acknowledges() {
    check("shares");
}

#[test]
fn a_quota_slice_stays_reserved_until_its_node_reports_usage() {
    check("slices");
}

#[test]
fn a_reservation_ends_once() {
    check("settling");
}

#[test]
fn tenants_are_rejected_immediately_and_eventually_evicted() {
    check("tenants");
}

#[test]
fn a_quota_covers_one_day_and_an_expired_reservation_is_corrected_once() {
    check("days");
}

#[test]
fn hourly_weekly_zoned_and_request_quotas_are_exact_in_their_windows() {
    check("hours");
}

#[test]
fn a_revocation_is_remembered_and_set_limits_override_older_copies() {
    check("changes");
}

#[test]
fn a_budget_is_exact_over_its_windows_and_reports_its_thresholds() {
    check("budgets");
}

#[test]
fn a_session_has_one_budget_for_all_its_agents_and_stays_ended() {
    check("sessions");
}

#[test]
fn a_circuit_opens_after_consecutive_failures_and_allows_one_probe() {
    check("circuits");
}

#[test]
fn one_request_owns_an_idempotency_key_until_the_claim_expires() {
    check("claims");
}

#[test]
fn a_drained_node_releases_its_capacity_and_a_fenced_node_forfeits_it() {
    check("leaving");
}

#[test]
fn firewall_rule_changes_are_serialized() {
    check("firewall");
}

#[test]
fn model_list_changes_are_serialized() {
    check("models");
}

#[test]
fn entries_are_ignored_or_in_order_and_time_never_moves_backward() {
    check("entries");
}
