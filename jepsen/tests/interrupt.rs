//! Tests that an interrupted run leaves nothing behind.

#![expect(clippy::unwrap_used, reason = "a test that cannot continue fails")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// A stub for every program of a run. The stub prints its arguments and sleeps without becoming ready, so that the
/// harness waits for it.
const STAND_IN: &str = "#!/bin/sh\necho \"$@\"\nexec sleep 600\n";

fn stand_in(dir: &Path, name: &str) {
    write_script(dir, name, STAND_IN);
}

fn write_script(dir: &Path, name: &str, text: &str) {
    use std::os::unix::fs::PermissionsExt;
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

/// Returns the IDs of the processes whose standard output goes to a file in the directory.
fn processes_of(dir: &Path) -> Vec<u32> {
    let dir = dir.to_string_lossy().into_owned();
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let Ok(pid) = entry.file_name().to_string_lossy().parse() else { continue };
        let log = std::fs::read_link(format!("/proc/{pid}/fd/1")).unwrap_or_default();
        if log.to_string_lossy().starts_with(&dir) {
            found.push(pid);
        }
    }
    found
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    for _ in 0..2_000 {
        if is_so() {
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("never: {what}");
}

fn broken_off_by(signal: &str) {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    stand_in(&root, "gatewayd");
    stand_in(&root, "scripted-upstream");
    let (mut run, out) = begin(&root, "report");
    let killed = Command::new("kill").args([signal, &run.id().to_string()]).status().unwrap();
    assert!(killed.success());
    let status = run.wait().unwrap();
    until("its processes are gone", || processes_of(&out).is_empty());
    if signal != "-KILL" {
        assert_eq!(status.code(), Some(2));
        assert!(!out.join("nodes").exists());
    }
}

/// Starts a run with stub programs and waits until its upstream has started.
fn begin(root: &Path, report: &str) -> (std::process::Child, std::path::PathBuf) {
    begin_with(root, report, &["--fabric", "proxies"])
}

fn begin_with(root: &Path, report: &str, args: &[&str]) -> (std::process::Child, std::path::PathBuf) {
    let out = root.join(report);
    let run = Command::new(env!("CARGO_BIN_EXE_tokligence-jepsen"))
        .args(["run", "--time", "60"])
        .args(args)
        .arg("--bin-dir")
        .arg(root)
        .arg("--out")
        .arg(&out)
        .env("PATH", format!("{}:{}", root.display(), std::env::var("PATH").unwrap()))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    until("the upstream starts", || !processes_of(&out).is_empty());
    (run, out)
}

#[test]
fn two_concurrent_runs_do_not_conflict() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    stand_in(&root, "gatewayd");
    stand_in(&root, "scripted-upstream");
    let mut one = begin(&root, "one");
    let mut other = begin(&root, "other");
    // Returns the addresses that a run's upstream received as arguments.
    let addresses = |out: &Path| -> Vec<String> {
        let told = std::fs::read_to_string(out.join("nodes").join("upstream.log")).unwrap_or_default();
        told.split_whitespace().filter(|word| word.starts_with("127.")).map(str::to_owned).collect()
    };
    until("both upstreams have an address", || !addresses(&one.1).is_empty() && !addresses(&other.1).is_empty());
    assert!(addresses(&one.1).iter().all(|address| !addresses(&other.1).contains(address)));
    assert!(Command::new("kill").args(["-INT", &one.0.id().to_string()]).status().unwrap().success());
    one.0.wait().unwrap();
    until("the first one is gone", || processes_of(&one.1).is_empty());
    assert!(!processes_of(&other.1).is_empty(), "stopping one run also stopped the other");
    assert!(Command::new("kill").args(["-INT", &other.0.id().to_string()]).status().unwrap().success());
    other.0.wait().unwrap();
    until("the second one is gone", || processes_of(&other.1).is_empty());
}

/// Returns the `/proc` names of the network namespaces of all processes that match the filter.
fn namespaces(of: impl Fn(u32) -> bool) -> BTreeSet<PathBuf> {
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    let ids = processes.filter_map(|entry| entry.file_name().to_string_lossy().parse::<u32>().ok());
    ids.filter(|id| of(*id)).filter_map(|id| std::fs::read_link(format!("/proc/{id}/ns/net")).ok()).collect()
}

/// Returns the network devices that are visible to this process.
fn devices() -> BTreeSet<String> {
    let devices = std::fs::read_to_string("/proc/self/net/dev").unwrap();
    devices.lines().filter_map(|line| Some(line.split_once(':')?.0.trim().to_owned())).collect()
}

/// Returns whether the harness can create namespaces on this machine, based on the harness's own error message.
fn can_make_namespaces(root: &Path) -> bool {
    let args = ["run", "--nodes", "3", "--time", "1", "--fabric", "namespaces", "--bin-dir", "nowhere", "--out"];
    let tried =
        Command::new(env!("CARGO_BIN_EXE_tokligence-jepsen")).args(args).arg(root.join("tried")).output().unwrap();
    !String::from_utf8_lossy(&tried.stderr).contains("no namespaces")
}

#[test]
fn namespaced_runs_do_not_conflict_and_leave_no_namespace_device_or_process() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    stand_in(&root, "gatewayd");
    stand_in(&root, "scripted-upstream");
    if !can_make_namespaces(&root) {
        return support::skip_without("network namespaces");
    }
    let own = namespaces(|id| id == std::process::id());
    let before = devices();
    let args = ["--nodes", "3", "--fabric", "namespaces"];
    let mut one = begin_with(&root, "one", &args);
    let mut other = begin_with(&root, "other", &args);
    let of = |out: &Path| {
        let processes = processes_of(out);
        namespaces(|id| processes.contains(&id))
    };
    // Each node has one namespace, and the harness shares another with the upstream.
    until("both runs have their namespaces", || of(&one.1).len() == 4 && of(&other.1).len() == 4);
    let of_one = of(&one.1);
    let of_other = of(&other.1);
    assert!(of_one.is_disjoint(&of_other) && of_one.is_disjoint(&own));
    for (run, signal) in [(&mut one.0, "-INT"), (&mut other.0, "-KILL")] {
        assert!(Command::new("kill").args([signal, &run.id().to_string()]).status().unwrap().success());
        run.wait().unwrap();
    }
    until("no process remains in either namespace", || {
        let left = namespaces(|_| true);
        left.is_disjoint(&of_one) && left.is_disjoint(&of_other)
    });
    assert!(processes_of(&one.1).is_empty() && processes_of(&other.1).is_empty());
    assert_eq!(devices(), before);
    assert!(!one.1.join("nodes").exists());
}

#[test]
fn after_ctrl_c_no_process_and_no_data_is_left() {
    broken_off_by("-INT");
    broken_off_by("-TERM");
}

#[test]
fn even_a_killed_run_leaves_no_process() {
    broken_off_by("-KILL");
}

#[test]
fn a_run_that_is_killed_while_it_starts_a_process_leaves_no_process() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    stand_in(&root, "gatewayd");
    stand_in(&root, "scripted-upstream");
    // This script runs the real `setpriv`, but requests the parent-death signal only after the harness has died.
    let wait = r#"[ "$1" != --pdeathsig ] || while kill -0 "$PPID" 2>/dev/null; do sleep 0.05; done"#;
    let script = format!("#!/bin/sh\n: >\"$0$1\"\n{wait}\nPATH=${{PATH#*:}}\nexec setpriv \"$@\"\n");
    write_script(&root, "setpriv", &script);
    let (mut run, out) = begin(&root, "report");
    until("the script waits", || root.join("setpriv--pdeathsig").exists());
    run.kill().unwrap();
    run.wait().unwrap();
    until("its processes are gone", || processes_of(&out).is_empty());
}
