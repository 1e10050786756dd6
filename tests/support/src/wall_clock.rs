//! A wall clock that a test sets, for the processes that are started with it: `shim/wall.c`, loaded under them. What windows of
//! quotas go by runs on; leases and rates have another clock, which stays.

use anyhow::ensure;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const SOURCE: &str = include_str!("../shim/wall.c");

/// The clock.
#[derive(Debug)]
pub struct WallClock {
    dir: tempfile::TempDir,
}

impl WallClock {
    /// A clock that shows the machine's time.
    ///
    /// # Errors
    /// When there is no C compiler named `cc`, which linking Rust needs, too.
    pub fn new() -> anyhow::Result<Self> {
        let clock = Self { dir: tempfile::tempdir()? };
        let source = clock.file("wall.c");
        std::fs::write(&source, SOURCE)?;
        let mut cc = Command::new("cc");
        let built = cc.args(["-shared", "-fPIC", "-O1", "-o"]).arg(clock.file("wall.so")).arg(source).status()?;
        ensure!(built.success(), "cc does not build the clock");
        clock.set_ahead(Duration::ZERO)?;
        Ok(clock)
    }

    /// What a process is started with to go by this clock.
    pub fn env(&self) -> [(&'static str, String); 2] {
        let text = |path: &Path| path.display().to_string();
        [("LD_PRELOAD", text(&self.file("wall.so"))), ("WALL_AHEAD", text(&self.file("ahead")))]
    }

    /// Has the clock show so much more than the machine's, from now on.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn set_ahead(&self, ahead: Duration) -> anyhow::Result<()> {
        // Written in place: the processes have the file mapped.
        let file = std::fs::OpenOptions::new().write(true).create(true).truncate(false).open(self.file("ahead"))?;
        std::os::unix::fs::FileExt::write_all_at(&file, &ahead.as_secs().to_ne_bytes(), 0)?;
        Ok(())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}
