//! Runs the real marketplace as a child process, and records the traffic that clients send to it.

use crate::ports::free_port;
use anyhow::Context;
use serde_json::Value;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A running marketplace process, which is killed when dropped.
#[derive(Debug)]
pub struct MarketplaceProcess {
    binary: PathBuf,
    dir: tempfile::TempDir,
    address: SocketAddr,
    child: Option<Child>,
    admin_key: String,
    environment: Vec<(String, String)>,
    http: reqwest::Client,
}

impl MarketplaceProcess {
    /// Runs `tokligence-marketplace dev`.
    ///
    /// # Errors
    /// Returns an error if the marketplace cannot be spawned or does not respond in time.
    pub async fn start(binary: impl AsRef<Path>) -> anyhow::Result<Self> {
        Self::start_with(binary, &[]).await
    }

    /// Runs `tokligence-marketplace dev` with additional environment variables.
    ///
    /// # Errors
    /// Returns an error if the marketplace cannot be spawned or does not respond in time.
    pub async fn start_with(binary: impl AsRef<Path>, environment: &[(&str, &str)]) -> anyhow::Result<Self> {
        // Another test in this process may have installed a crypto provider already. Any provider works.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let mut market = Self {
            binary: binary.as_ref().to_owned(),
            dir: tempfile::tempdir()?,
            address: SocketAddr::from(([127, 0, 0, 1], free_port()?)),
            child: None,
            admin_key: String::new(),
            environment: environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            http: reqwest::Client::builder().no_proxy().build()?,
        };
        market.restart().await?;
        Ok(market)
    }

    /// Returns the address that the marketplace listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Kills the marketplace process.
    pub async fn kill9(&mut self) -> anyhow::Result<()> {
        self.child.take().context("the marketplace is not running")?.kill().await?;
        Ok(())
    }

    /// Starts the marketplace again with its existing data.
    ///
    /// # Errors
    /// Returns an error if the marketplace cannot be spawned or does not respond in time.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        let log = std::fs::OpenOptions::new().create(true).append(true).open(self.dir.path().join("log"))?;
        let mut program = Command::new(&self.binary);
        program.args(["dev", "--listen", &self.address.to_string(), "--data-dir"]).arg(self.dir.path());
        program.env("MARKETPLACE_COMMISSION_PERCENT", "5");
        // Allow a pass to cover the cost of a large response.
        program.env("MARKETPLACE_PASS_USD", "200");
        // Run a trial of each supplier every second, provided that the `trials` account has funds.
        program.env("MARKETPLACE_TRIALS_PER_DAY", "86400");
        program.envs(self.environment.iter().cloned());
        program.stdout(Stdio::null()).stderr(log).kill_on_drop(true);
        self.child = Some(program.spawn().with_context(|| format!("{} cannot be run", self.binary.display()))?);
        let up = async {
            while self.http.get(format!("http://{}/health", self.address)).send().await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(STARTUP_TIMEOUT, up).await.context("the marketplace did not respond in time")?;
        self.admin_key = std::fs::read_to_string(self.dir.path().join("admin-key"))?;
        Ok(())
    }

    /// Returns the contents of the marketplace's log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// Sends a request with `key`, or with the admin key if `key` is `None`, and returns the JSON response.
    ///
    /// # Errors
    /// Returns an error if the request does not succeed.
    pub async fn request(&self, method: &str, path: &str, key: Option<&str>, body: Value) -> anyhow::Result<Value> {
        let request = self.http.request(method.parse()?, format!("http://{}{path}", self.address));
        let request = request.bearer_auth(key.unwrap_or(&self.admin_key));
        let response = if body.is_null() { request } else { request.json(&body) }.send().await?;
        let status = response.status();
        let text = response.text().await?;
        anyhow::ensure!(status.is_success(), "{method} {path}: {status} {text}");
        Ok(serde_json::from_str(&text)?)
    }

    /// Creates an account and returns its ID and API key.
    ///
    /// # Errors
    /// Returns an error if the marketplace rejects the request.
    pub async fn create_account(&self, name: &str, usd: f64) -> anyhow::Result<[String; 2]> {
        let email = serde_json::json!({ "email": format!("{name}@example.org") });
        let created = self.request("POST", "/users", None, email).await?;
        let [id, key] = ["id", "api_key"].map(|field| created[field].as_str().unwrap_or_default().to_owned());
        if usd > 0.0 {
            let credit = serde_json::json!({ "user_id": id, "usd": usd, "reference": name });
            self.request("POST", "/admin/credit", None, credit).await?;
        }
        Ok([id, key])
    }
}

/// A TCP proxy that records all bytes sent to the server.
#[derive(Debug)]
pub struct RecordingProxy {
    address: SocketAddr,
    sent: Arc<Mutex<Vec<u8>>>,
}

impl RecordingProxy {
    /// Starts a recording proxy to `target`.
    ///
    /// # Errors
    /// Returns an error if no port is free.
    pub async fn start(target: SocketAddr) -> std::io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let recorder = Self { address: listener.local_addr()?, sent: Arc::default() };
        let sent = recorder.sent.clone();
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(forward(caller, target, sent.clone()));
            }
        });
        Ok(recorder)
    }

    /// Returns the URL that clients connect to.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns everything that clients have sent so far.
    pub fn sent(&self) -> String {
        String::from_utf8_lossy(&self.sent.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
    }
}

async fn forward(caller: TcpStream, target: SocketAddr, sent: Arc<Mutex<Vec<u8>>>) -> std::io::Result<()> {
    let mut answers_to = caller;
    let mut to = TcpStream::connect(target).await?;
    let (mut from, mut back) = answers_to.split();
    let (mut answers, mut requests) = to.split();
    let there = async {
        let mut piece = vec![0; 64 << 10];
        loop {
            let length = from.read(&mut piece).await?;
            if length == 0 {
                return requests.shutdown().await;
            }
            sent.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(&piece[..length]);
            requests.write_all(&piece[..length]).await?;
        }
    };
    let back = async {
        tokio::io::copy(&mut answers, &mut back).await?;
        back.shutdown().await
    };
    tokio::try_join!(there, back).map(drop)
}
