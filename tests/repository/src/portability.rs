//! Checks the repository rules that keep the programs working on macOS, and that a Linux build does not enforce.

use crate::{files, is_test};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Text that shows that code depends on the operating system.
const SYSTEM_SPECIFIC: [&str; 14] = [
    "\"/proc",
    "\"/sys/",
    "\"/dev/shm",
    "\"/dev/fd",
    "target_os",
    "target_vendor",
    "os::linux",
    "libc::",
    "rustix::system",
    "rustix::thread",
    "rustix::time",
    "setrlimit",
    "::nice(",
    "fallocate",
];

/// The only files of the programs that may depend on the operating system.
const SYSTEM_FILES: [&str; 5] = [
    "crates/platform/base/src/clock.rs",
    "crates/platform/base/src/os.rs",
    "crates/platform/base/src/os/linux_memory.rs",
    // Sets `TCP_USER_TIMEOUT`. On macOS, only keepalive probes and request timeouts detect a dead connection.
    "crates/serving/engine/src/upstream/pool/dialer.rs",
    // Selects the allocator. If `base::os` did this, most crates would have to wait for jemalloc to compile.
    "node/src/bin/gatewayd.rs",
];

/// Paths of code that only tests and benchmarks use. These run on Linux.
const TEST_CODE: [&str; 3] = ["jepsen/", "/benches/", "store/src/db/query_timer.rs"];

#[test]
fn only_designated_files_depend_on_the_operating_system() {
    let mut found = BTreeSet::new();
    for (path, text) in files(&[".rs"]) {
        if is_test(&path) || TEST_CODE.iter().any(|part| path.contains(part)) {
            continue;
        }
        let program = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let mut code = program.lines().filter(|line| !line.trim_start().starts_with("//"));
        if code.any(|line| SYSTEM_SPECIFIC.iter().any(|mark| line.contains(mark))) {
            found.insert(path);
        }
    }
    assert_eq!(
        found,
        SYSTEM_FILES.map(String::from).into(),
        "move code that uses any of {SYSTEM_SPECIFIC:?} to base::os, and give it a macOS equivalent"
    );
}

#[test]
fn no_two_paths_differ_only_in_case() {
    let files = files(&[".rs", ".toml", ".md", ".sh", ".py", ".sql", ".yaml", ".json", ".js", ".css", ".txt"]);
    let mut spellings = BTreeMap::new();
    for path in files.iter().flat_map(|(path, _)| Path::new(path).ancestors()) {
        let first = *spellings.entry(path.to_string_lossy().to_lowercase()).or_insert(path);
        assert_eq!(first, path, "these paths are the same on the default file system of macOS; rename one");
    }
}
