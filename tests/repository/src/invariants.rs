//! Checks the invariants listed in `docs/architecture.md`, allowing for the exceptions documented there.

use crate::module_cycles::uses_of;
use crate::{files, is_test};
use std::collections::BTreeSet;

/// Returns the files under `folders` that have a line matching `is_match`, ignoring tests and comments.
fn files_with(folders: &[&str], is_match: fn(&str) -> bool) -> BTreeSet<String> {
    let sources = files(&[".rs"]).into_iter().filter(|(path, _)| !is_test(path));
    let sources = sources.filter(|(path, _)| folders.iter().any(|folder| path.starts_with(folder)));
    let has_match = |text: &str| {
        let code = text.split("\n#[cfg(test)]\nmod ").next().unwrap_or_default();
        code.lines().map(|line| line.split("//").next().unwrap_or_default()).any(is_match)
    };
    sources.filter(|(_, text)| has_match(text)).map(|(path, _)| path).collect()
}

fn name_set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}

#[test]
fn the_environment_is_read_only_where_documented() {
    let readers = files_with(
        &[
            "api/",
            "crates/core/dialects/",
            "crates/core/model-types/",
            "crates/core/tenants/",
            "crates/serving/engine/",
            "crates/core/ledger/",
            "node/",
            "crates/platform/config/src/",
            "crates/platform/config-loader/src/",
            "crates/admin/cli/src/",
            "crates/admin/admin/",
            "proto/",
            "crates/platform/store/",
        ],
        |line| line.contains("env::var"),
    );
    let known = [
        "crates/platform/config/src/secret.rs",
        "crates/serving/engine/src/upstream/proxy.rs",
        // Reached only in tests, because `gatewayd` installs its embedded catalog first.
        "crates/core/model-types/src/models/rules.rs",
        // Compiled only in tests.
        "crates/admin/cli/src/docs.rs",
        "crates/platform/config/src/presets/page.rs",
        // The terminal's width, and the variables that an imported file names.
        "crates/admin/cli/src/columns.rs",
        "crates/admin/cli/src/import/source.rs",
        "crates/admin/cli/src/mcp/import.rs",
        // The node's own settings.
        "crates/platform/config-loader/src/file_args.rs",
        "node/src/daemon/dev.rs",
        "node/src/daemon/dev_container.rs",
        // Reads only the names, to warn that a demo ignores them.
        "node/src/daemon/dev_demo.rs",
        "node/src/daemon/log.rs",
        "node/src/daemon/migrate.rs",
    ];
    assert_eq!(readers, name_set(&known));
}

#[test]
fn a_dialect_does_not_depend_on_other_vendors() {
    let uses = uses_of("crates/core/dialects/src/");
    for (dialect, others) in [
        ("openai", ["anthropic", "gemini", "responses"]),
        ("anthropic", ["openai", "gemini", "responses"]),
        ("gemini", ["openai", "anthropic", "responses"]),
        // OpenAI's Responses format shares readers and writers with its Chat Completions format.
        ("responses", ["anthropic", "gemini", "embed"]),
    ] {
        let known: Vec<_> = others.into_iter().filter(|&other| uses[dialect].contains(other)).collect();
        assert!(known.is_empty(), "{dialect} uses {known:?}");
    }
}

#[test]
fn an_error_becomes_http_in_one_place() {
    let is_own = |line: &str| line.contains("status_mut() = StatusCode::") && !line.contains("from_u16");
    let writers = files_with(&["api/src/", "crates/serving/engine/src/"], is_own);
    // A node that shuts down before it has a response returns only a status code.
    assert_eq!(writers, name_set(&["api/src/server.rs"]));
}
