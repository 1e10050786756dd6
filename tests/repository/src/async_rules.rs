//! Rules for the code of the servers: long-running tasks use the job runner, and async threads do not block.
//!
//! The checks read source text. They find direct calls, so a new caller of a listed blocking function still needs a reviewer's eye.

mod exceptions;

use crate::{files, is_test};
use exceptions::{BLOCKING, DETACHED};
use std::collections::{BTreeMap, BTreeSet};

const SERVERS: [&str; 16] = [
    "crates/serving/mcp/src/",
    "crates/platform/config/src/",
    "crates/platform/config-loader/src/",
    "api/src/",
    "crates/serving/batches/src/",
    "crates/admin/console/src/",
    "crates/admin/demo/src/",
    "crates/serving/engine/src/",
    "crates/serving/mcp/src/",
    "crates/serving/mcp-client/src/",
    "services/marketplace/src/",
    "crates/platform/net/src/",
    "node/src/",
    "crates/admin/admin/src/",
    "raft/src/",
    "crates/platform/store/src/",
];

const SPAWNS: [&str; 4] = [".spawn(", "::spawn(", ".spawn_on(", "spawn_local("];

/// Calls that wait for a disk, a child process, a name server or another thread.
const BLOCKING_CALLS: [&str; 29] = [
    "AtomicFile::new(",
    " fs::",
    "(fs::",
    "std::fs::",
    " File::open(",
    "::File::open(",
    "File::create(",
    "OpenOptions::new(",
    "DirBuilder::new(",
    "tempfile::",
    "private_file::",
    "write_atomic(",
    "sync_dir(",
    ".sync_all(",
    ".sync_data(",
    "statvfs(",
    ".exists()",
    ".is_dir()",
    "stderr().write",
    "pem_file_iter(",
    "load_native_certs(",
    ".reveal(",
    ".reveal_address(",
    " Command::new(",
    "thread::sleep(",
    ".to_socket_addrs(",
    ".recv_timeout(",
    ".blocking_",
    ".block_on(",
];

/// Calls whose argument runs without blocking an async thread.
const OFFLOADS: [&str; 5] =
    ["blocking::run(", "blocking::try_run(", "blocking::in_place(", "spawn_blocking(", "run_blocking_io("];

/// Returns the path and code of each server file, without tests, comments and imports.
fn server_code() -> Vec<(String, String)> {
    let is_server = |path: &str| SERVERS.iter().any(|folder| path.starts_with(folder)) && !path.contains("/bin/");
    let servers = files(&[".rs"]).into_iter().filter(|(path, _)| is_server(path) && !is_test(path));
    let code = |text: &str| {
        let non_test_code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let is_code = |line: &&str| !["//", "use "].iter().any(|start| line.trim_start().starts_with(start));
        non_test_code.lines().filter(is_code).collect::<Vec<_>>().join("\n")
    };
    servers.map(|(path, text)| (path, code(&text))).collect()
}

/// Returns the name of the enclosing function for each of the `calls` in `code`, except within the arguments of an offloading call.
fn callers<'a>(code: &'a str, calls: &[&str]) -> Vec<&'a str> {
    let positions = |patterns: &[&str]| -> Vec<usize> {
        patterns.iter().flat_map(|pattern| code.match_indices(*pattern).map(|(at, _)| at)).collect()
    };
    let arguments = |start: usize| {
        let mut depth = 0;
        let closes = |byte: u8| {
            depth += i32::from(byte == b'(') - i32::from(byte == b')');
            byte == b')' && depth == 0
        };
        start..start + code[start..].bytes().position(closes).unwrap_or(0)
    };
    let offloaded: Vec<_> = positions(&OFFLOADS).into_iter().map(arguments).collect();
    let caller = |at: usize| {
        let signature = code[..at].rsplit_once("fn ").map_or("", |(_, signature)| signature);
        signature.split(['(', '<']).next().unwrap_or_default()
    };
    let is_direct_call =
        |at: &usize| !code[..*at].ends_with("fn ") && !offloaded.iter().any(|range| range.contains(at));
    positions(calls).into_iter().filter(is_direct_call).map(caller).collect()
}

/// Compares the functions that contain one of the `calls` with the listed exceptions.
fn check(calls: &[&str], exceptions: &[(&str, &[&str])], advice: &str) {
    let mut unused: BTreeSet<&str> = exceptions.iter().flat_map(|(_, places)| *places).copied().collect();
    let listed = unused.clone();
    let mut problems = BTreeSet::new();
    for (path, code) in server_code() {
        for function in callers(&code, calls) {
            let place = format!("{path}: {function}");
            let covers = |entry: &&&str| **entry == place || !entry.contains(':') && path.starts_with(**entry);
            match listed.iter().find(covers) {
                Some(entry) => _ = unused.remove(entry),
                None => _ = problems.insert(format!("{place}: {advice}")),
            }
        }
    }
    problems.extend(unused.iter().map(|entry| format!("{entry}: remove this unused exception")));
    assert!(problems.is_empty(), "\n{}\n", Vec::from_iter(problems).join("\n"));
}

#[test]
fn long_running_tasks_use_the_job_runner() {
    check(&SPAWNS, DETACHED, "start the task through `jobs::Jobs`, or list it in async_rules/exceptions.rs");
}

#[test]
fn async_threads_do_not_block() {
    let advice = "use `jobs::blocking::run` or `Secret::fetch`, or list the function in async_rules/exceptions.rs";
    check(&BLOCKING_CALLS, BLOCKING, advice);
}

#[test]
fn a_blocking_call_is_found_unless_it_is_offloaded() {
    let code = "async fn bad() { blocking::run(|| a(b)).await; std::fs::read(path); }
                async fn good() { blocking::run(|| { a(b); std::fs::read(path) }).await; tokio::fs::read(path).await; }
                fn secret<T>() { key.reveal() }";
    assert_eq!(callers(code, &BLOCKING_CALLS), ["bad", "secret"]);
}

#[test]
fn the_manual_lists_every_job() {
    let manual = BTreeMap::from_iter(files(&[".md"])).remove("docs/operations/background-jobs.md").unwrap();
    let mut missing = Vec::new();
    for (_, code) in server_code() {
        for start in ["Job::new(", ".critical(", "(job(", "JOB: &'static str ="] {
            let names =
                code.split(start).skip(1).filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next());
            missing.extend(names.filter(|name| !manual.contains(&format!("`{name}`"))).map(str::to_owned));
        }
    }
    assert!(missing.is_empty(), "add these jobs to docs/operations/background-jobs.md: {missing:?}");
}
