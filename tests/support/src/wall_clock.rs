//! An adjustable wall clock for child processes, implemented by preloading `shim/wall.c`.
//!
//! Advancing this clock advances quota windows. Leases and rate limits use a different clock and are not affected.

use std::path::PathBuf;
use std::time::Duration;

const SOURCE: &str = include_str!("../shim/wall.c");

/// A wall clock that a test can advance.
#[derive(Debug)]
pub struct WallClock {
    dir: tempfile::TempDir,
    preload: String,
}

impl WallClock {
    /// Creates a clock that shows the machine's time.
    ///
    /// # Errors
    /// Returns an error if there is no C compiler named `cc`. Rust also needs `cc` for linking.
    pub fn new() -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let clock = Self { preload: crate::preload::compile(dir.path(), SOURCE)?, dir };
        clock.set_ahead(Duration::ZERO)?;
        Ok(clock)
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn env(&self) -> [(&'static str, String); 2] {
        [("LD_PRELOAD", self.preload.clone()), ("WALL_AHEAD", self.file("ahead").display().to_string())]
    }

    /// Sets the clock to run `ahead` of the machine's time.
    pub fn set_ahead(&self, ahead: Duration) -> anyhow::Result<()> {
        self.set_offset(ahead.as_secs().try_into()?)
    }

    /// Sets the clock to the machine's time plus `seconds`, which can be negative.
    pub fn set_offset(&self, seconds: i64) -> anyhow::Result<()> {
        // Write in place, because the processes have the file memory-mapped.
        let file = std::fs::OpenOptions::new().write(true).create(true).truncate(false).open(self.file("ahead"))?;
        std::os::unix::fs::FileExt::write_all_at(&file, &seconds.to_ne_bytes(), 0)?;
        Ok(())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}
