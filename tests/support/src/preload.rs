//! Compiles the C libraries in `shim/`, which replace system calls in child processes.

use anyhow::ensure;
use std::path::Path;
use std::process::Command;

/// Compiles `source` in `dir`, and returns the value for `LD_PRELOAD`. The value includes any library that the test
/// itself runs with, such as a fake date.
///
/// # Errors
/// Returns an error if there is no C compiler named `cc`. Rust also needs `cc` for linking.
pub fn compile(dir: &Path, source: &str) -> anyhow::Result<String> {
    let (file, library) = (dir.join("shim.c"), dir.join("shim.so"));
    std::fs::write(&file, source)?;
    let mut cc = Command::new("cc");
    let status = cc.args(["-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(&file).arg("-ldl").status()?;
    ensure!(status.success(), "cc failed to compile {}", file.display());
    Ok(format!("{} {}", library.display(), std::env::var("LD_PRELOAD").unwrap_or_default()))
}
