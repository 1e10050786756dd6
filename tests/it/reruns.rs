//! Tests the CI rerun rules: `tests/run.sh` with a fake cargo, and `jepsen/ci.sh` with a fake fault-injection harness.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Replays `outputN` and `statusN` on its Nth run. Listing the tests is not a run.
const FAKE: &str = r#"#!/bin/sh
case "$*" in *--list*) printf 'a::timed: test\na::other: test\n'; exit ;; esac
echo "$*" >>calls
n=$(grep -c . calls)
cat "output$n"
exit "$(cat "status$n")"
"#;
const LIST: &str = "# A comment.\na::timed Compares durations.\n";
const TIMING: &str = "timing bound missed: took 3 s";
const PASSED: &str = "     Summary [   1.000s] 1 test run: 1 passed, 0 skipped\n";

struct Outcome {
    passed: bool,
    /// The arguments of each run of the fake.
    calls: Vec<String>,
    stderr: String,
    rerun_log: String,
}

fn run(script: &str, list: &str, runs: &[(&str, u8)]) -> Outcome {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    // A child process writes the program: a write handle inherited by another test's child would make it "text file busy".
    fs::write(path("source"), FAKE).unwrap();
    assert!(Command::new("cp").args([path("source"), path("fake")]).status().unwrap().success());
    fs::set_permissions(path("fake"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(path("list"), list).unwrap();
    for (number, (output, status)) in (1..).zip(runs) {
        fs::write(path(&format!("output{number}")), output).unwrap();
        fs::write(path(&format!("status{number}")), status.to_string()).unwrap();
    }
    let output = Command::new("sh")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(script))
        .current_dir(dir.path())
        .envs([("CARGO", "./fake"), ("JEPSEN", "./fake"), ("TIMING_TESTS", "list"), ("RERUN_LOG", "reruns")])
        .output()
        .unwrap();
    let read = |name: &str| fs::read_to_string(path(name)).unwrap_or_default();
    Outcome {
        passed: output.status.success(),
        calls: read("calls").lines().map(str::to_owned).collect(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        rerun_log: read("reruns"),
    }
}

/// Returns nextest's output for a run in which these tests ended with this status and these panic messages.
fn run_output(tests: &[(&str, &str, &[&str])]) -> String {
    let heading = |status: &str, name: &str| format!("{status:>12} [   3.036s] (  83/2200) a::it {name}\n");
    let mut text = heading("PASS", "a::good");
    for (status, name, panics) in tests {
        text += &heading(status, name);
        text += "  stderr ───\n";
        for message in *panics {
            text += &format!("\n    thread '{name}' (7) panicked at a.rs:1:1:\n    {message}\n");
        }
    }
    let failed = tests.len();
    text += &format!("     Summary [   9.000s] {} tests run: 1 passed, {failed} failed, 0 skipped\n", failed + 1);
    text.extend(tests.iter().map(|(status, name, _)| heading(status, name)));
    text
}

fn failures(tests: &[(&str, &[&str])]) -> String {
    run_output(&tests.iter().map(|&(name, panics)| ("FAIL", name, panics)).collect::<Vec<_>>())
}

#[test]
fn a_passing_suite_runs_once_and_reports_no_rerun() {
    let outcome = run("tests/run.sh", LIST, &[(PASSED, 0)]);
    assert!(outcome.passed && outcome.calls.len() == 1 && outcome.rerun_log.is_empty(), "{}", outcome.stderr);
}

#[test]
fn a_listed_test_that_misses_a_timing_bound_is_rerun_once_and_reported() {
    let missed = failures(&[("a::timed", &[TIMING])]);
    let outcome = run("tests/run.sh", LIST, &[(&missed, 101), (PASSED, 0)]);
    assert!(outcome.passed, "{}", outcome.stderr);
    assert!(outcome.calls[1].ends_with("--test-threads 1 -- --exact a::timed"), "{:?}", outcome.calls);
    assert!(outcome.stderr.contains("RERUN: a::timed") && outcome.rerun_log.contains("RERUN: a::timed"));

    for second in [(missed.as_str(), 101), ("     Summary [   0.001s] 0 tests run: 0 passed, 9 skipped\n", 0)] {
        let outcome = run("tests/run.sh", LIST, &[(&missed, 101), second, (PASSED, 0)]);
        assert!(!outcome.passed && outcome.calls.len() == 2, "{second:?}");
    }
}

#[test]
fn no_other_test_failure_is_rerun() {
    let missed = failures(&[("a::timed", &[TIMING])]);
    for output in [
        failures(&[("a::timed", &["limit exceeded"])]),
        failures(&[("a::timed", &["limit exceeded", TIMING])]),
        failures(&[("a::timed", &[&format!("limit exceeded\n{TIMING}")])]),
        failures(&[("a::timed", &[])]),
        failures(&[("a::other", &[TIMING])]),
        failures(&[("a::timed", &[TIMING]), ("a::other", &["limit exceeded"])]),
        failures(&[("a::timed", &[TIMING]), ("a::timed", &["limit exceeded"])]),
        run_output(&[("SIGABRT", "a::timed", &[TIMING])]),
        run_output(&[("FAIL", "a::timed", &[TIMING]), ("TIMEOUT", "a::other", &[])]),
        // The run was interrupted.
        missed.replace("2 tests run", "2/9 tests run"),
        "error: could not compile `a`\n".to_owned(),
    ] {
        let outcome = run("tests/run.sh", LIST, &[(&output, 101), (PASSED, 0)]);
        assert!(!outcome.passed && outcome.calls.len() == 1, "{output}");
    }
}

#[test]
fn a_stale_or_unexplained_entry_in_the_list_is_an_error() {
    for (list, error) in [("a::renamed Compares durations.\n", "no such test"), ("a::timed\n", "no reason")] {
        let outcome = run("tests/run.sh", list, &[(PASSED, 0)]);
        assert!(!outcome.passed && outcome.stderr.contains(error), "{}", outcome.stderr);
    }
}

#[test]
fn fault_injection_is_rerun_only_after_a_timing_miss() {
    for (statuses, passed, runs) in [
        ([0, 0, 0], true, 1),
        ([1, 0, 0], false, 1),
        ([2, 0, 0], false, 1),
        ([101, 0, 0], false, 1),
        ([3, 0, 0], true, 2),
        ([3, 1, 0], false, 2),
        ([3, 3, 0], false, 2),
    ] {
        let outcome = run("jepsen/ci.sh", "", &statuses.map(|status| ("", status)));
        assert_eq!((outcome.passed, outcome.calls.len()), (passed, runs), "{statuses:?}");
        assert_eq!(outcome.stderr.contains("RERUN"), runs == 2, "{statuses:?}");
        assert_eq!(outcome.rerun_log.contains("RERUN"), passed && runs == 2, "{statuses:?}");
    }
}
