//! Man pages of the two programs, from what their command lines say of themselves.

use std::io;
use std::path::Path;

/// Writes a page for a program and one for each of its commands, as `gateway-key-create.1`, into a folder that it makes.
///
/// # Errors
/// When they cannot be written.
pub fn write(program: clap::Command, dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    clap_mangen::generate_to(program, dir)
}
