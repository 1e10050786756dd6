//! Data fixtures written by earlier builds. `tests/golden/stored` has one directory per release, named after its commit.

use anyhow::{Context, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The releases that have a fixture, oldest first.
const RELEASES: [&str; 5] = ["93975bf", "c22e63d", "8aec84b", "af0c3911", "d7e5216b"];

/// The data that one earlier build stored.
#[derive(Debug)]
pub struct StorageFixture {
    folder: PathBuf,
}

impl StorageFixture {
    /// Returns all fixtures, oldest release first.
    ///
    /// # Errors
    /// Returns an error if a release has no fixture.
    pub fn all() -> anyhow::Result<Vec<Self>> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/stored");
        let mut all = Vec::new();
        for release in RELEASES {
            let folder = folder.join(release);
            ensure!(folder.is_dir(), "{} does not exist", folder.display());
            all.push(Self { folder });
        }
        Ok(all)
    }

    /// Returns the path of a file that accompanies the fixture's data directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Reads one of the fixture's files as text.
    pub fn text(&self, name: &str) -> anyhow::Result<String> {
        std::fs::read_to_string(self.path(name)).with_context(|| format!("{name} of {}", self.folder.display()))
    }

    /// Extracts a copy of the fixture's data directory into `to`.
    pub fn unpack(&self, to: &Path) -> anyhow::Result<()> {
        self.extract("data.tgz", to)
    }

    /// Extracts a copy of the data directory of a node that was killed with open reservations and unshipped usage.
    pub fn unpack_killed(&self, to: &Path) -> anyhow::Result<()> {
        self.extract("killed.tgz", to)
    }

    fn extract(&self, archive: &str, to: &Path) -> anyhow::Result<()> {
        std::fs::create_dir_all(to)?;
        let archive = self.path(archive);
        let status = Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(to).status()?;
        ensure!(status.success(), "cannot extract {}", archive.display());
        Ok(())
    }
}
