//! Checks the repository rules that the compiler does not: layering, file sizes, module docs, clocks and paths.

use crate::{assert_none, files, is_test, root};
use std::collections::BTreeSet;
use std::fs;
use toml::{Table, Value};

/// The maximum number of lines in a file, excluding its inline tests. A longer file must be split.
const LINES_MAX: usize = 600;

/// The workspace crates that each crate may depend on.
const LAYERS: [(&str, &[&str]); 37] = [
    ("build_commit", &[]),
    ("base", &[]),
    ("jobs", &["base"]),
    ("ledger", &[]),
    ("tokenizer", &[]),
    ("json_string", &[]),
    ("prompt_cache", &["json_string"]),
    ("model_types", &[]),
    ("dialects", &["json_string", "model_types", "prompt_cache", "tokenizer"]),
    ("firewall", &["ledger"]),
    ("tenants", &["ledger", "market_protocol", "model_types"]),
    ("proto", &["ledger"]),
    ("raft", &["base", "jobs", "ledger", "proto"]),
    ("market_protocol", &[]),
    ("net", &[]),
    ("mcp_protocol", &[]),
    ("mcp_client", &["base", "mcp_protocol", "net"]),
    // These two must not use `dialects`, so that a provider fix recompiles neither them nor the CLI and the console.
    ("gateway_config", &["base", "jobs", "ledger", "market_protocol", "model_types", "prompt_cache", "tenants"]),
    (
        "store",
        &["gateway_config", "base", "jobs", "ledger", "market_protocol", "model_types", "prompt_cache", "tenants"],
    ),
    ("replay", &["gateway_config", "ledger", "store"]),
    (
        "engine",
        &[
            "gateway_config",
            "base",
            "dialects",
            "firewall",
            "jobs",
            "ledger",
            "net",
            "proto",
            "raft",
            "store",
            "market_protocol",
            "mcp_client",
            "mcp_protocol",
        ],
    ),
    ("api", &["gateway_config", "base", "dialects", "engine", "firewall", "ledger", "proto", "store"]),
    ("batches", &["gateway_config", "api", "base", "dialects", "engine", "jobs", "ledger", "raft", "store"]),
    (
        "admin",
        &[
            "admin_api",
            "admin_shared",
            "gateway_config",
            "base",
            "dialects",
            "engine",
            "firewall",
            "jobs",
            "ledger",
            "mcp_client",
            "mcp_protocol",
            "net",
            "raft",
            "replay",
            "store",
            "tenants",
        ],
    ),
    ("mcp", &["api", "base", "dialects", "engine", "gateway_config", "mcp_client", "mcp_protocol", "raft", "store"]),
    ("admin_api", &[]),
    ("admin_shared", &["admin_api", "base", "gateway_config", "store"]),
    (
        "demo",
        &["admin_api", "base", "dialects", "engine", "firewall", "gateway_config", "jobs", "ledger", "raft", "store"],
    ),
    ("console", &["admin_api", "admin_shared", "gateway_config", "base", "ledger", "store"]),
    ("config_loader", &["base", "gateway_config", "raft", "store"]),
    (
        "cli",
        &[
            "admin_api",
            "admin_shared",
            "base",
            "build_commit",
            "config_loader",
            "gateway_config",
            "net",
            "raft",
            "store",
        ],
    ),
    (
        "node",
        &[
            "build_commit",
            "config_loader",
            "gateway_config",
            "api",
            "base",
            "batches",
            "console",
            "demo",
            "engine",
            "jobs",
            "mcp",
            "net",
            "admin",
            "raft",
            "store",
        ],
    ),
    ("marketplace", &["gateway_config", "base", "jobs", "net", "store", "market_protocol"]),
    ("it", &[]),
    ("support", &[]),
    ("repository", &[]),
    ("jepsen", &[]),
];

/// The workspace crates that may use each of these external dependencies. Other dependencies are unrestricted.
const RESTRICTED_DEPENDENCIES: [(&str, &[&str]); 12] = [
    ("axum", &["api", "batches", "console", "demo", "engine", "marketplace", "mcp", "admin", "support"]),
    (
        "reqwest",
        &["cli", "gateway_config", "api", "engine", "mcp_client", "net", "admin", "demo", "store", "support", "jepsen"],
    ),
    ("sqlx", &["gateway_config", "api", "batches", "engine", "marketplace", "admin", "store", "support"]),
    ("redis", &["gateway_config", "store"]),
    ("openraft", &["raft"]),
    ("sled", &["raft"]),
    ("tonic", &["proto", "raft"]),
    ("prost", &["proto"]),
    ("prometheus", &["engine", "raft", "store"]),
    ("clap", &["cli", "config_loader", "node", "marketplace", "support", "jepsen"]),
    ("anyhow", &["cli", "node", "marketplace", "support", "jepsen"]),
    ("tracing-subscriber", &["config_loader", "node", "marketplace"]),
];

/// The folder that `make proto` generates.
const GENERATED: &str = "proto/src/messages/";

/// The only dependencies that the ledger may have. This list proves that the ledger is pure.
const LEDGER_DEPENDENCIES: [&str; 2] = ["serde", "thiserror"];

fn manifest(folder: &str) -> Table {
    fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap().parse().unwrap()
}

fn dependencies(manifest: &Table, section: &str) -> BTreeSet<String> {
    let table = manifest.get(section).and_then(Value::as_table);
    table.into_iter().flat_map(|table| table.keys().cloned()).collect()
}

/// Returns the manifest of a workspace crate, given its name in [`LAYERS`].
fn crate_manifest(name: &str) -> Table {
    let workspace = manifest("");
    let dependency = workspace["workspace"]["dependencies"].get(name);
    let fallback = match name {
        "cli" => "crates/admin/cli",
        "it" => "tests/it",
        "marketplace" => "services/marketplace",
        other => other,
    };
    manifest(dependency.map_or(fallback, |dependency| dependency["path"].as_str().unwrap()))
}

#[test]
fn every_crate_belongs_to_a_layer() {
    let workspace = manifest("");
    let excluded = workspace["workspace"]["exclude"].as_array().unwrap();
    let is_member = |path: &str| !excluded.iter().any(|folder| path.starts_with(folder.as_str().unwrap()));
    let package = |manifest: &Table| manifest["package"]["name"].as_str().unwrap().to_owned();
    let members = files(&["Cargo.toml"]).into_iter().filter(|(path, _)| path != "Cargo.toml" && is_member(path));
    let members: BTreeSet<_> = members.map(|(_, text)| package(&text.parse().unwrap())).collect();
    assert_eq!(members, LAYERS.iter().map(|(name, _)| package(&crate_manifest(name))).collect());
}

#[test]
fn a_crate_depends_only_on_lower_layers() {
    let ours: BTreeSet<_> = LAYERS.iter().map(|(name, _)| *name).collect();
    let mut problems = Vec::new();
    for (folder, below) in LAYERS {
        for dependency in dependencies(&crate_manifest(folder), "dependencies") {
            if ours.contains(dependency.as_str()) && !below.contains(&dependency.as_str()) {
                problems.push(format!("{folder} must not build on {dependency}"));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn external_dependencies_stay_in_their_designated_crates() {
    let mut problems = Vec::new();
    for (folder, _) in LAYERS {
        let manifest = crate_manifest(folder);
        for dependency in dependencies(&manifest, "dependencies") {
            let allowed =
                RESTRICTED_DEPENDENCIES.iter().find(|(name, _)| *name == dependency).map(|(_, allowed)| *allowed);
            if allowed.is_some_and(|allowed| !allowed.contains(&folder)) {
                problems.push(format!("{folder} must not use {dependency}"));
            }
        }
    }
    let ledger = dependencies(&crate_manifest("ledger"), "dependencies");
    if ledger.iter().any(|dependency| !LEDGER_DEPENDENCIES.contains(&dependency.as_str())) {
        problems.push(format!("the ledger is pure and uses {LEDGER_DEPENDENCIES:?} only, not {ledger:?}"));
    }
    assert_none(&problems);
}

#[test]
fn no_file_is_too_long() {
    let mut problems = Vec::new();
    for (path, text) in files(&[".rs"]) {
        if is_test(&path) || path.starts_with(GENERATED) {
            continue;
        }
        let non_test_code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let lines = non_test_code.lines().count();
        if lines > LINES_MAX {
            problems.push(format!("{path} has {lines} lines, split it below {LINES_MAX}"));
        }
    }
    assert_none(&problems);
}

#[test]
fn every_file_has_a_module_doc() {
    let silent = files(&[".rs"]).into_iter().filter(|(_, text)| !text.starts_with("//! "));
    let problems: Vec<_> =
        silent.map(|(path, _)| format!("{path} must start with a `//! ` comment that states its job")).collect();
    assert_none(&problems);
}

#[test]
fn clocks_are_read_in_one_place() {
    // Timers come from tokio, so their deadlines may use tokio's `Instant`.
    let std_instant =
        ["use std::time::Instant", "std::time::{Instant", "Duration, Instant}", "std::time::Instant::now"];
    let reads = ["SystemTime::now", "clock_gettime(", "::now_utc(", "UtcDateTime::now(", "::now_local("];
    let mut problems = Vec::new();
    for (path, text) in files(&[".rs"]) {
        // The harness imports no workspace crate, so it reads the clock itself, also in a single place.
        if path == "crates/platform/base/src/clock.rs" || path == "jepsen/src/clock.rs" || path.starts_with("tests/") {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            let of_std = std_instant.iter().any(|read| line.contains(read)) && !line.contains("tokio::time");
            if of_std || reads.iter().any(|read| line.contains(read)) {
                problems
                    .push(format!("{path}:{}: reads a clock; only crates/platform/base/src/clock.rs does", number + 1));
            }
        }
    }
    assert_none(&problems);
}

/// A default feature could put the injected faults into a release.
#[test]
fn the_allocator_is_the_only_default_feature() {
    let by_default = LAYERS.iter().filter(|(folder, _)| {
        let features = crate_manifest(folder).get("features").and_then(Value::as_table).cloned().unwrap_or_default();
        features.get("default").is_some_and(|default| *default != Value::from(vec!["jemalloc"]))
    });
    assert_none(&by_default.map(|(folder, _)| format!("{folder} has default features")).collect::<Vec<_>>());
}

/// `make test-long` runs the tests that are marked as long. `make bench-timing` selects the benchmarks by their names.
#[test]
fn a_test_is_ignored_only_if_another_command_runs_it() {
    // The safety tests of the ledger and of access control always run in `make test`.
    let always_run = ["crates/core/ledger/src/", "tests/sim/", "tests/it/access", "tests/it/cluster.rs"];
    let mut problems = Vec::new();
    for (path, text) in files(&[".rs"]) {
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        for (number, pair) in lines.windows(2).enumerate() {
            let is_benchmark = pair[1].trim_start_matches("async ").starts_with("fn benchmark_");
            let is_valid = match pair[0].strip_prefix("#[ignore") {
                None => !is_benchmark,
                Some(r#" = "benchmark"]"#) => is_benchmark,
                Some(r#" = "long"]"#) => !is_benchmark && !always_run.iter().any(|start| path.starts_with(start)),
                Some(_) => false,
            };
            if !is_valid {
                problems.push(format!("{path}:{}: see \"Long suites\" in CONTRIBUTING.md", number + 1));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn no_file_contains_a_machine_specific_path() {
    let places = [concat!("/ro", "ot/"), concat!("/ho", "me/"), concat!("/Us", "ers/"), concat!("/wo", "rk/")];
    let mut problems = Vec::new();
    for (path, text) in files(&[".rs", ".toml", ".md", ".sh", ".sql", ".in", ".awk", "Makefile", ".mk", "run"]) {
        for (number, line) in text.lines().enumerate() {
            if places.iter().any(|place| line.contains(place)) {
                problems.push(format!("{path}:{}: names a place on a machine", number + 1));
            }
        }
    }
    assert_none(&problems);
}

/// Every log line has its origin in `target`. A field of the same name would be a duplicate key, which many parsers
/// reject.
#[test]
fn no_log_line_has_a_duplicate_target_field() {
    let mut problems = Vec::new();
    for (name, text) in files(&[".rs"]).into_iter().filter(|(name, _)| !name.starts_with("tests/")) {
        for call in text.split("tracing::").skip(1) {
            let call = call.split(");").next().unwrap_or_default();
            let fields = call.split_once('(').map_or("", |(_, fields)| fields).split(',').map(str::trim);
            let is_twice =
                |field: &str| field.starts_with("target =") || ["target", "%target", "?target"].contains(&field);
            if fields.clone().any(is_twice) {
                problems.push(format!("{name}: {}", call.lines().next().unwrap_or_default()));
            }
        }
    }
    assert_none(&problems);
}
