//! Generates the man pages of `gateway` and `gatewayd` from their command definitions.

use std::io;
use std::path::Path;

/// Writes man pages for a program and each of its commands, e.g. `gateway-key-create.1`. Creates `dir` if needed.
///
/// # Errors
///
/// Returns an error if the pages cannot be written.
pub fn write(program: clap::Command, dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    clap_mangen::generate_to(program, dir)
}
