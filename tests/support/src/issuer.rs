//! Runs a certified OpenID provider on loopback, using `tests/oidc/provider.mjs`.

use crate::ports::free_port;
use anyhow::Context as _;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// A running OpenID provider. It has new signing keys after each start.
#[derive(Debug)]
pub struct OpenIdProvider {
    port: u16,
    process: Child,
}

impl OpenIdProvider {
    /// Starts the provider.
    ///
    /// The provider needs Node.js. `tests/install-services.sh` installs the package.
    pub async fn start() -> anyhow::Result<Self> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let folder = root.join("target/npm");
        anyhow::ensure!(
            folder.join("node_modules/oidc-provider").is_dir(),
            "This test needs the npm package oidc-provider. Run `make services` to install it."
        );
        let port = free_port()?;
        Ok(Self { port, process: spawn_provider(&root, &folder, port).await? })
    }

    /// Stops the provider.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        self.process.kill().await.context("the OpenID provider did not exit")
    }

    /// Restarts the provider at the same address with new keys.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.stop().await?;
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        self.process = spawn_provider(&root, &root.join("target/npm"), self.port).await?;
        Ok(())
    }

    /// Returns the issuer URL as it appears in the provider's tokens.
    pub fn issuer(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns a token with the given claims.
    ///
    /// `by` selects the signer: `itself`, `another` (a key that the provider does not have) or `nobody`.
    pub async fn sign(&self, claims: Value, by: &str) -> anyhow::Result<String> {
        let body = json!({ "claims": claims, "by": by }).to_string();
        let response = reqwest::Client::new().post(format!("{}/sign", self.issuer())).body(body).send().await?;
        Ok(response.error_for_status()?.text().await?)
    }
}

async fn spawn_provider(root: &Path, folder: &Path, port: u16) -> anyhow::Result<Child> {
    let mut command = Command::new("node");
    command.arg(root.join("tests/oidc/provider.mjs")).arg(port.to_string()).arg(folder.canonicalize()?);
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn()?;
    let output = process.stdout.take().context("the OpenID provider has no standard output")?;
    let mut lines = BufReader::new(output).lines();
    while let Some(line) = lines.next_line().await? {
        if line == "ready" {
            return Ok(process);
        }
    }
    anyhow::bail!("the OpenID provider did not start")
}
