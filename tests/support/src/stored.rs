//! Data fixtures written by earlier builds. `tests/golden/stored` has one directory per storage format, named after the
//! format's first commit.

use anyhow::{Context, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The data that one earlier build stored.
#[derive(Debug)]
pub struct StorageFixture {
    folder: PathBuf,
}

impl StorageFixture {
    /// Returns all fixtures, sorted by name.
    ///
    /// # Errors
    /// Returns an error if there are no fixtures.
    pub fn all() -> anyhow::Result<Vec<Self>> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/stored");
        let mut all = Vec::new();
        for entry in std::fs::read_dir(&folder)? {
            all.push(Self { folder: entry?.path() });
        }
        ensure!(!all.is_empty(), "no storage fixtures found in {}", folder.display());
        all.sort_by(|a, b| a.folder.cmp(&b.folder));
        Ok(all)
    }

    /// Returns the path of a file that accompanies the fixture's data directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Reads one of the fixture's files as text.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn text(&self, name: &str) -> anyhow::Result<String> {
        std::fs::read_to_string(self.path(name)).with_context(|| format!("{name} of {}", self.folder.display()))
    }

    /// Extracts a copy of the fixture's data directory into `to`.
    ///
    /// # Errors
    /// Returns an error if `tar` fails.
    pub fn unpack(&self, to: &Path) -> anyhow::Result<()> {
        std::fs::create_dir_all(to)?;
        tar(&["-xzf".as_ref(), self.path("data.tgz").as_ref(), "-C".as_ref(), to.as_ref()])
    }
}

/// Packs a data directory into an archive.
///
/// # Errors
/// Returns an error if `tar` fails.
pub fn pack(data: &Path, to: &Path) -> anyhow::Result<()> {
    tar(&["-czf".as_ref(), to.as_ref(), "-C".as_ref(), data.as_ref(), ".".as_ref()])
}

fn tar(args: &[&std::ffi::OsStr]) -> anyhow::Result<()> {
    ensure!(Command::new("tar").args(args).status()?.success(), "tar {args:?} failed");
    Ok(())
}
