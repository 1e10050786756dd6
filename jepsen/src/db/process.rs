//! Child processes that do not outlive the harness.

use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsString;
use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::process::{Child, Command};

/// The specification of a child process.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessSpec {
    /// The command line of an optional wrapper that executes the program.
    pub(crate) wrapper: Vec<OsString>,
    pub(crate) program: PathBuf,
    pub(crate) args: Vec<OsString>,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) log: PathBuf,
    /// Whether the child's standard input is a pipe that stays open until the process handle is dropped. Otherwise, it
    /// is `/dev/null`. Some programs exit when their standard input closes.
    pub(crate) keeps_stdin: bool,
}

impl ProcessSpec {
    /// Starts the process. The process is killed when the handle is dropped, or by the kernel when the harness is
    /// killed.
    pub(crate) fn spawn(&self) -> anyhow::Result<Child> {
        let mut command = self.command();
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.with_context(|| format!("cannot write {}", self.log.display()))?;
        command.stdin(if self.keeps_stdin { Stdio::piped() } else { Stdio::null() });
        command.stdout(log.try_clone()?).stderr(log);
        command.spawn().with_context(|| format!("cannot run {}", self.program.display()))
    }

    /// Runs the process to completion and returns its output, without writing to the log file.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started or times out.
    pub(crate) async fn output(&self, timeout: Duration) -> anyhow::Result<Output> {
        let program = self.program.display();
        let ended = tokio::time::timeout(timeout, self.command().stdin(Stdio::null()).output()).await;
        let ended = ended.with_context(|| format!("{program} did not exit within {timeout:?}"))?;
        ended.with_context(|| format!("cannot run {program}"))
    }

    fn command(&self) -> Command {
        let mut words: Vec<OsString> = Vec::new();
        if let Some(setpriv) = setpriv() {
            words.push(setpriv.into());
            words.extend(die_with_harness().map(Into::into));
        }
        words.extend(self.wrapper.iter().cloned());
        words.push(self.program.clone().into());
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(&self.args);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("TOKLIGENCE_") {
                command.env_remove(name);
            }
        }
        command.envs(self.env.iter().map(|(name, value)| (name, value))).kill_on_drop(true);
        // With a separate process group, Ctrl-C reaches only the harness, which then stops its children in order.
        command.process_group(0);
        command
    }
}

/// Returns the final arguments of `setpriv`, which run the program that follows them under the same process ID, and
/// ensure that it does not survive `kill -9` of the harness.
///
/// The kernel sends no parent-death signal if the harness died before `setpriv` requested it. The shell therefore
/// checks afterward that the harness is still the parent.
pub(super) fn die_with_harness() -> [String; 7] {
    let harness = std::process::id().to_string();
    ["--pdeathsig", "KILL", "--", "sh", "-c", r#"[ "$PPID" = "$0" ] && exec "$@""#, &harness].map(str::to_owned)
}

/// Sends a signal to a child process.
///
/// # Errors
/// Returns an error if the process has exited.
pub(crate) fn signal(child: &Child, signal: Signal) -> anyhow::Result<()> {
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
    Ok(kill_process(pid.context("the process has exited")?, signal)?)
}

fn setpriv() -> Option<&'static Path> {
    static SETPRIV: OnceLock<Option<PathBuf>> = OnceLock::new();
    let find = || {
        let path = std::env::var_os("PATH")?;
        std::env::split_paths(&path).map(|dir| dir.join("setpriv")).find(|file| file.exists())
    };
    SETPRIV.get_or_init(find).as_deref()
}
