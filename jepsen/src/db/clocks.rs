//! Simulated clocks that make a node behave as if it ran on a separate machine. Only the test build of the gateway uses
//! them. See `crates/platform/base/src/faults/clocks.rs` for the file format.

use crate::clock;
use anyhow::ensure;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::time::Duration;

const POLLS_MAX: u32 = 300;

/// The simulated clocks of one node.
#[derive(Debug)]
pub(crate) struct Clocks {
    path: PathBuf,
    skew: Mutex<ClockSkew>,
}

/// The offsets and drift of a node's clocks relative to the real clocks.
#[derive(Clone, Copy, Debug)]
struct ClockSkew {
    from_us: u64,
    ahead_us: i64,
    rate_ppm: i64,
    wall_ahead_us: i64,
}

impl Clocks {
    /// Creates the simulated clocks of the node with the ID `node`. Its boot clock gets an offset that is unique to the
    /// node, and a drift of 450 ppm, which is within what the gateway supports.
    pub(super) fn new(data: &Path, node: u64) -> anyhow::Result<Self> {
        let rate_ppm = if node.is_multiple_of(2) { -450 } else { 450 };
        let ahead_us = i64::try_from(node)? * 1_000_000_000;
        let now = ClockSkew { from_us: clock::boot_us(), ahead_us, rate_ppm, wall_ahead_us: 0 };
        let clocks = Self { path: data.with_extension("clocks"), skew: Mutex::new(now) };
        clocks.write(now)?;
        Ok(clocks)
    }

    pub(super) fn env(&self) -> (String, String) {
        ("GATEWAYD_CLOCKS".to_owned(), self.path.display().to_string())
    }

    /// Makes the node's boot clock run `rate_ppm` parts per million faster than real time (slower if negative), and
    /// waits until the gateway applies the change.
    ///
    /// # Errors
    /// Returns an error if the gateway does not apply the change.
    pub(crate) async fn set_rate(&self, rate_ppm: i64) -> anyhow::Result<()> {
        let off = self.change(|now| {
            let at_us = clock::boot_us();
            let before = *now;
            let gained_us = i64::try_from(at_us - before.from_us)? * before.rate_ppm / 1_000_000;
            *now = ClockSkew { from_us: at_us, ahead_us: before.ahead_us + gained_us, rate_ppm, ..before };
            Ok(())
        })?;
        self.wait_until_applied(off).await
    }

    /// Sets the wall clock `ahead_us` ahead of the real time and waits until the gateway applies the change.
    ///
    /// # Errors
    /// Returns an error if the gateway does not apply the change.
    pub(crate) async fn set_wall(&self, ahead_us: i64) -> anyhow::Result<()> {
        let off = self.change(|now| {
            now.wall_ahead_us = ahead_us;
            Ok(())
        })?;
        self.wait_until_applied(off).await
    }

    fn change(&self, change: impl FnOnce(&mut ClockSkew) -> anyhow::Result<()>) -> anyhow::Result<ClockSkew> {
        let mut now = self.skew.lock();
        change(&mut now)?;
        self.write(*now)?;
        Ok(*now)
    }

    fn write(&self, off: ClockSkew) -> anyhow::Result<()> {
        let part = self.path.with_extension("part");
        std::fs::write(&part, format_skew(off))?;
        Ok(std::fs::rename(&part, &self.path)?)
    }

    async fn wait_until_applied(&self, off: ClockSkew) -> anyhow::Result<()> {
        for _ in 0..POLLS_MAX {
            if std::fs::read_to_string(self.path.with_extension("heard"))
                .is_ok_and(|applied| applied == format_skew(off))
            {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        ensure!(false, "the gateway did not apply the clock change");
        Ok(())
    }
}

fn format_skew(ClockSkew { from_us, ahead_us, rate_ppm, wall_ahead_us }: ClockSkew) -> String {
    format!("{from_us} {ahead_us} {rate_ppm} {wall_ahead_us}\n")
}
