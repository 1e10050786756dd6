//! Runs a real Redis server for one test on a dedicated port. The server starts empty and is killed when dropped.

use crate::certificates::CertificateFiles;
use crate::ports::free_port;
use crate::process::{signal, wait_until};
use anyhow::Context;
use rustix::process::Signal;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};

/// A Redis server.
#[derive(Debug)]
pub struct RedisServer {
    dir: tempfile::TempDir,
    port: u16,
    child: Option<Child>,
    tls: Option<CertificateFiles>,
}

impl RedisServer {
    /// Starts the server. `make services` installs Redis.
    pub fn start() -> anyhow::Result<Self> {
        Self::start_with(None)
    }

    /// Starts the server. If `tls` is set, the server accepts only TLS and requires client certificates.
    pub fn start_with(tls: Option<CertificateFiles>) -> anyhow::Result<Self> {
        let mut server = Self { dir: tempfile::tempdir()?, port: free_port()?, child: None, tls };
        server.launch()?;
        Ok(server)
    }

    /// Returns the socket address, for use with a [`crate::Link`].
    pub fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.port).into()
    }

    /// Returns the server's connection URL.
    pub fn url(&self) -> String {
        match &self.tls {
            None => format!("redis://127.0.0.1:{}", self.port),
            Some(CertificateFiles { cert, key, ca }) => {
                let [cert, key, ca] = [cert, key, ca].map(|path| path.display());
                format!("rediss://localhost:{}?ssl_ca_certs={ca}&ssl_certfile={cert}&ssl_keyfile={key}", self.port)
            }
        }
    }

    /// Makes the server reject new keys, as if its memory were full.
    pub fn simulate_full_memory(&self) -> anyhow::Result<()> {
        let words = ["config", "set", "maxmemory", "1"];
        let output = self.cli().args(words).output()?;
        anyhow::ensure!(output.stdout.starts_with(b"OK"), "it did not take that");
        Ok(())
    }

    /// Returns the number of stored keys.
    pub fn key_count(&self) -> anyhow::Result<u64> {
        let output = self.cli().arg("dbsize").output()?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().parse()?)
    }

    /// Kills the server.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        let mut child = self.child.take().context("Redis is not running")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Restarts the server on the same port with no data.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        if self.child.is_some() {
            self.kill()?;
        }
        self.launch()
    }

    /// Suspends the server.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)
    }

    /// Resumes the server.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)
    }

    fn cli(&self) -> Command {
        let mut command = Command::new("redis-cli");
        command.args(["-h", "localhost", "-p", &self.port.to_string()]);
        if let Some(CertificateFiles { cert, key, ca }) = &self.tls {
            command.arg("--tls").arg("--cert").arg(cert).arg("--key").arg(key).arg("--cacert").arg(ca);
        }
        command
    }

    fn signal(&self, signal_kind: Signal) -> anyhow::Result<()> {
        let child = self.child.as_ref().context("Redis is not running")?;
        signal(i32::try_from(child.id())?, signal_kind)
    }

    fn launch(&mut self) -> anyhow::Result<()> {
        let mut command = Command::new("redis-server");
        command.args(["--save", "", "--appendonly", "no", "--bind", "127.0.0.1"]);
        match &self.tls {
            None => command.arg("--port"),
            Some(CertificateFiles { cert, key, ca }) => {
                command.args(["--port", "0", "--tls-cert-file"]).arg(cert).arg("--tls-key-file").arg(key);
                command.arg("--tls-ca-cert-file").arg(ca).arg("--tls-port")
            }
        };
        command.arg(self.port.to_string());
        command.arg("--dir").arg(self.dir.path()).stdin(Stdio::null()).stdout(Stdio::null());
        self.child = Some(command.spawn().context("no Redis server is installed: run `make services`")?);
        wait_until("Redis", || TcpStream::connect(("127.0.0.1", self.port)).is_ok())
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
