//! An adjustable wall clock for child processes, implemented by preloading `shim/wall.c`.
//!
//! Advancing this clock advances quota windows. Leases and rate limits use a different clock and are not affected.

use anyhow::ensure;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const SOURCE: &str = include_str!("../shim/wall.c");

/// A wall clock that a test can advance.
#[derive(Debug)]
pub struct WallClock {
    dir: tempfile::TempDir,
}

impl WallClock {
    /// Creates a clock that shows the machine's time.
    ///
    /// # Errors
    /// Returns an error if there is no C compiler named `cc`. Rust also needs `cc` for linking.
    pub fn new() -> anyhow::Result<Self> {
        let clock = Self { dir: tempfile::tempdir()? };
        let source = clock.file("wall.c");
        std::fs::write(&source, SOURCE)?;
        let mut cc = Command::new("cc");
        let built =
            cc.args(["-shared", "-fPIC", "-O1", "-o"]).arg(clock.file("wall.so")).arg(source).arg("-ldl").status()?;
        ensure!(built.success(), "cc failed to compile the clock shim");
        clock.set_ahead(Duration::ZERO)?;
        Ok(clock)
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn env(&self) -> [(&'static str, String); 2] {
        let text = |path: &Path| path.display().to_string();
        // If the test itself runs with a preloaded fake date, this clock starts from that date.
        let preload = format!("{} {}", text(&self.file("wall.so")), std::env::var("LD_PRELOAD").unwrap_or_default());
        [("LD_PRELOAD", preload), ("WALL_AHEAD", text(&self.file("ahead")))]
    }

    /// Sets the clock to run `ahead` of the machine's time.
    ///
    /// # Errors
    /// Returns an error if the offset file cannot be written.
    pub fn set_ahead(&self, ahead: Duration) -> anyhow::Result<()> {
        // Write in place, because the processes have the file memory-mapped.
        let file = std::fs::OpenOptions::new().write(true).create(true).truncate(false).open(self.file("ahead"))?;
        std::os::unix::fs::FileExt::write_all_at(&file, &ahead.as_secs().to_ne_bytes(), 0)?;
        Ok(())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}
