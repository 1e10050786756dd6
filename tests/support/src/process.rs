//! Functions to signal test servers and wait for them to become ready.

use crate::clock;
use anyhow::{Context, bail};
use rustix::process::{Pid, Signal};
use std::time::Duration;

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn signal(process: i32, signal_kind: Signal) -> anyhow::Result<()> {
    let process = Pid::from_raw(process).context("a process id is not zero")?;
    Ok(rustix::process::kill_process(process, signal_kind)?)
}

pub(crate) fn wait_until(server: &str, condition: impl Fn() -> bool) -> anyhow::Result<()> {
    let started_us = clock::boot_us();
    while !condition() {
        if clock::elapsed_since(started_us) > WAIT_TIMEOUT {
            bail!("{server} did not respond in time");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
