//! Reads the repository's files. The tests of this crate check the repository itself: layers, conventions and links.
//!
//! The crate depends on no other crate of the workspace, so that `make repo-check` does not build the gateway.

#[cfg(test)]
mod async_rules;
#[cfg(test)]
mod conventions;
#[cfg(test)]
mod invariants;
#[cfg(test)]
mod manual;
#[cfg(test)]
mod matrix;
#[cfg(test)]
mod module_cycles;
#[cfg(test)]
mod portability;
#[cfg(test)]
mod tidy;

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the repository's top-level folder.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is in tests/repository").to_owned()
}

/// Returns the root-relative path and the text of every repository file whose name has one of the `endings`.
///
/// # Panics
/// Panics if a file cannot be read, or if there are hardly any such files.
pub fn files(endings: &[&str]) -> Vec<(String, String)> {
    let root = root();
    let mut found = Vec::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("the folder is readable") {
            let entry = entry.expect("the folder is readable");
            let path = entry.path();
            let name = entry.file_name().to_string_lossy().into_owned();
            if path.is_dir() {
                if !["target", "data", "bench-results", ".git"].contains(&name.as_str()) {
                    folders.push(path);
                }
            } else if endings.iter().any(|ending| name.ends_with(ending)) {
                let from_root = path.strip_prefix(&root).expect("the search starts at the root");
                let text = fs::read_to_string(&path).expect("the file contains text");
                found.push((from_root.to_string_lossy().into_owned(), text));
            }
        }
    }
    found.sort();
    assert!(found.len() > 3, "the repository was not found");
    found
}

/// Returns whether the root-relative `path` contains only test code.
pub fn is_test(path: &str) -> bool {
    path.contains("/tests/") || path.starts_with("tests/") || path.ends_with("tests.rs")
}

/// Fails with a list of the `problems`, if there are any.
///
/// # Panics
/// Panics unless `problems` is empty.
#[track_caller]
pub fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}
