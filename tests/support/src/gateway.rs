//! Runs the real gateway as a child process that tests can kill and restart. The process is killed when dropped.

use crate::clock;
use crate::clouds;
use crate::config::Config;
use anyhow::{Context, bail};
use serde_json::Value;
use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::process::{Child, Command};

/// A builder for a `gatewayd` process.
#[derive(Debug)]
pub struct GatewayBuilder {
    binary: PathBuf,
    dir: Option<PathBuf>,
    config: Option<Config>,
    args: Vec<OsString>,
    env: Vec<(String, String)>,
    ready_timeout: Duration,
}

impl GatewayBuilder {
    /// Creates a builder for `gatewayd dev`. Pass `env!("CARGO_BIN_EXE_gatewayd")` as `binary`.
    pub fn dev(binary: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            dir: None,
            config: None,
            args: Vec::new(),
            env: Vec::new(),
            ready_timeout: Duration::from_secs(30),
        }
    }

    /// Creates a builder for `gatewayd serve --config FILE`. `data_dir` must match `node.data_dir` in `config`.
    pub fn serve(binary: impl Into<PathBuf>, data_dir: impl Into<PathBuf>, config: Config) -> Self {
        Self { config: Some(config), ..Self::dev(binary) }.data_dir(data_dir)
    }

    /// Stores the gateway's data in `dir` instead of a temporary directory.
    #[must_use]
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.dir = Some(dir.into());
        self
    }

    /// Adds a command-line argument.
    #[must_use]
    pub fn arg(mut self, arg: impl Into<OsString>) -> Self {
        self.args.push(arg.into());
        self
    }

    /// Sets an environment variable. The gateway does not inherit any `TOKLIGENCE_*` variables.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the timeout for the gateway to become ready. The default is 30 seconds.
    #[must_use]
    pub fn ready_timeout(mut self, timeout: Duration) -> Self {
        self.ready_timeout = timeout;
        self
    }

    /// Starts the gateway and waits until it is ready.
    ///
    /// # Errors
    /// Returns an error if the gateway cannot be spawned, exits, or is not ready in time. The message includes the end
    /// of the log.
    pub async fn start(self) -> anyhow::Result<GatewayProcess> {
        let (dir, kept) = match &self.dir {
            Some(dir) => (dir.clone(), None),
            None => {
                let temp = tempfile::tempdir().context("no temporary directory")?;
                (temp.path().join("data"), Some(temp))
            }
        };
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
        let mut process = GatewayProcess { builder: self, dir, _temp_dir: kept, child: None, address: String::new() };
        process.launch().await?;
        Ok(process)
    }
}

/// A running gateway process, which is killed when dropped.
#[derive(Debug)]
pub struct GatewayProcess {
    builder: GatewayBuilder,
    dir: PathBuf,
    _temp_dir: Option<tempfile::TempDir>,
    child: Option<Child>,
    address: String,
}

impl GatewayProcess {
    /// Returns the gateway's URL, `http://ADDR`, without a path.
    pub fn base_url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the address of the HTTP listener as `ADDR:PORT`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the gateway's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the process ID, or `None` if the gateway is not running.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// Returns the API key that `gatewayd dev` generated.
    pub fn key(&self) -> anyhow::Result<String> {
        read_key(&self.dir.join("key"))
    }

    /// Returns the admin key from the configuration, or else from the file that `gatewayd dev` generated.
    ///
    /// # Errors
    /// Returns an error if neither source has a key.
    pub fn admin_key(&self) -> anyhow::Result<String> {
        let configured = self.builder.config.as_ref().and_then(|config| config.get("identity.admin_key"));
        match configured.and_then(|value| value.as_str()) {
            Some(key) => Ok(key.to_owned()),
            None => read_key(&self.dir.join("admin-key")),
        }
    }

    /// Returns everything that the gateway has written to stdout and stderr, across all restarts.
    pub fn log(&self) -> String {
        std::fs::read(self.log_path()).map(|text| String::from_utf8_lossy(&text).into_owned()).unwrap_or_default()
    }

    /// Returns the path of the file that [`GatewayProcess::log`] reads.
    pub fn log_path(&self) -> PathBuf {
        self.dir.with_extension("log")
    }

    /// Returns the gateway's resident memory in kilobytes.
    ///
    /// # Errors
    /// Returns an error if the gateway is not running or the platform is not Linux.
    pub fn rss_kb(&self) -> anyhow::Result<u64> {
        let pid = self.pid().context("the gateway is not running")?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
        Ok(line.trim().trim_end_matches("kB").trim().parse()?)
    }

    /// Returns the configuration, if the gateway was started with one.
    pub fn config(&self) -> Option<&Config> {
        self.builder.config.as_ref()
    }

    /// Replaces the configuration for the next start.
    pub fn set_config(&mut self, config: Config) {
        self.builder.config = Some(config);
    }

    /// Sets an environment variable for the next start.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.builder.env.push((name.to_owned(), value.to_owned()));
    }

    /// Kills the gateway with `SIGKILL` and waits for it to exit.
    pub async fn kill9(&mut self) -> anyhow::Result<()> {
        let child = self.child.as_mut().context("the gateway is not running")?;
        child.kill().await?;
        self.child = None;
        Ok(())
    }

    /// Requests a shutdown with `SIGTERM`.
    pub fn sigterm(&self) -> anyhow::Result<()> {
        self.signal(rustix::process::Signal::TERM)
    }

    /// Suspends the gateway with `SIGSTOP`.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(rustix::process::Signal::STOP)
    }

    /// Resumes the gateway after [`GatewayProcess::pause`].
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(rustix::process::Signal::CONT)
    }

    /// Waits for the gateway to exit.
    ///
    /// # Errors
    /// Returns an error if the gateway is not running or does not exit within `timeout`.
    pub async fn wait_exit(&mut self, timeout: Duration) -> anyhow::Result<ExitStatus> {
        let child = self.child.as_mut().context("the gateway is not running")?;
        let status =
            tokio::time::timeout(timeout, child.wait()).await.context("the gateway did not exit in time")??;
        self.child = None;
        Ok(status)
    }

    /// Restarts the gateway with the same data, killing it first if it is running. The port may change.
    ///
    /// # Errors
    /// Returns an error if the gateway fails to start, as described for [`GatewayBuilder::start`].
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        if self.child.is_some() {
            self.kill9().await?;
        }
        self.launch().await
    }

    fn signal(&self, signal: rustix::process::Signal) -> anyhow::Result<()> {
        let pid = self.pid().context("the gateway is not running")?;
        let pid = rustix::process::Pid::from_raw(i32::try_from(pid)?).context("a process id is not zero")?;
        Ok(rustix::process::kill_process(pid, signal)?)
    }

    async fn launch(&mut self) -> anyhow::Result<()> {
        let ready = self.dir.join("ready.json");
        // A file left by a previous process would contain the wrong port.
        match std::fs::remove_file(&ready) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
        let mut command = Command::new(&self.builder.binary);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("TOKLIGENCE_") || clouds::is_cloud_variable(&name.to_string_lossy()) {
                command.env_remove(name);
            }
        }
        command.envs(clouds::loopback_env("127.0.0.1:1"));
        match &self.builder.config {
            Some(config) => {
                let file = self.dir.with_extension("toml");
                std::fs::write(&file, config.to_toml())?;
                command.arg("serve").arg("--config").arg(file);
            }
            None => {
                command.arg("dev").arg("--data-dir").arg(&self.dir).args(["--listen", "127.0.0.1:0"]);
            }
        }
        let log: File = OpenOptions::new().create(true).append(true).open(self.log_path())?;
        command.args(&self.builder.args).envs(self.builder.env.iter().map(|(name, value)| (name, value)));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
        let child = command.spawn().with_context(|| format!("cannot run {}", self.builder.binary.display()))?;
        self.child = Some(child);
        self.address = self.await_ready(&ready).await?;
        Ok(())
    }

    async fn await_ready(&mut self, ready: &Path) -> anyhow::Result<String> {
        let started_us = clock::boot_us();
        loop {
            if let Ok(text) = std::fs::read(ready) {
                let value: Value = serde_json::from_slice(&text).context("ready.json is not JSON")?;
                return Ok(value["address"].as_str().context("ready.json contains no address")?.to_owned());
            }
            if let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().transpose()).transpose()? {
                self.child = None;
                bail!("the gateway exited with {status} before it was ready:\n{}", self.log_tail());
            }
            if clock::elapsed_since(started_us) > self.builder.ready_timeout {
                bail!("the gateway was not ready in {:?}:\n{}", self.builder.ready_timeout, self.log_tail());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(40)..].join("\n")
    }
}

fn read_key(path: &Path) -> anyhow::Result<String> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(text.trim().to_owned())
}
