//! Functions to signal test servers and wait for them to become ready.

use crate::clock;
use anyhow::{Context, bail};
use rustix::process::{Pid, Signal};
use std::time::Duration;

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn signal(process: i32, what: Signal) -> anyhow::Result<()> {
    let process = Pid::from_raw(process).context("a process id is not zero")?;
    Ok(rustix::process::kill_process(process, what)?)
}

pub(crate) fn wait_until(server: &str, is_so: impl Fn() -> bool) -> anyhow::Result<()> {
    let began_us = clock::boot_us();
    while !is_so() {
        if clock::elapsed_since(began_us) > WAIT_TIMEOUT {
            bail!("{server} does not answer");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
