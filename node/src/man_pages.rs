//! Generates the man pages of `gatewayd` from its command definitions.

use std::io;
use std::path::Path;

/// Writes man pages for a program and each of its commands, e.g. `gatewayd-serve.1`. Creates `dir` if needed.
pub(crate) fn write(program: clap::Command, dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    clap_mangen::generate_to(program, dir)
}
