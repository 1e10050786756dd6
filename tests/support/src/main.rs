//! `scripted-upstream`: runs the scripted upstream as a standalone process that is configured through its control
//! routes.

use anyhow::Context;
use clap::Parser;
use hyper::Version;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use support::TestCa;
use support::mcp::{Generation, McpServer};
use support::upstream::{Options, Script, Upstream};

/// A mock of an OpenAI-compatible upstream, for tests and benchmarks.
#[derive(Debug, Parser)]
struct Args {
    /// Address to bind; port 0 picks a free one.
    #[arg(long, default_value = "127.0.0.1:9999")]
    listen: SocketAddr,
    /// Keep only counters, and discard request records, headers and bodies.
    #[arg(long)]
    lean: bool,
    /// JSON file with the initial response script, in the format that `PUT /_control/script` accepts.
    #[arg(long)]
    script: Option<PathBuf>,
    /// Run an MCP server of this generation at `/mcp` instead. `POST /_mcp/script` changes its behavior, and
    /// `GET /_mcp/requests` returns the requests that it received.
    #[arg(long, conflicts_with = "script")]
    mcp: Option<Generation>,
    /// File to write the bound address to once the server is listening.
    #[arg(long)]
    address_file: Option<PathBuf>,
    /// Also listen with TLS and HTTP/2. The directory receives the CA certificate `ca.pem` and the file `address`.
    #[arg(long, conflicts_with = "mcp")]
    tls_dir: Option<PathBuf>,
    /// Use HTTP/1.1 instead of HTTP/2 with TLS.
    #[arg(long, requires = "tls_dir")]
    http1: bool,
    /// Number of worker threads.
    #[arg(long, default_value_t = 1)]
    threads: usize,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    // The single-threaded runtime has the least overhead, and a benchmark mock should use as little CPU as possible.
    let runtime = match args.threads {
        0 | 1 => tokio::runtime::Builder::new_current_thread().enable_all().build()?,
        threads => tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?,
    };
    runtime.block_on(serve(args))
}

async fn serve(args: Args) -> anyhow::Result<()> {
    if let Some(generation) = args.mcp {
        let server = McpServer::listen(args.listen, generation, !args.lean).await;
        let server = server.with_context(|| format!("cannot listen on {}", args.listen))?;
        publish_address(args.address_file.as_deref(), server.address())?;
        writeln!(std::io::stdout(), "scripted MCP server on {}", server.url())?;
        return std::future::pending().await;
    }
    let script = match &args.script {
        Some(path) => {
            let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
            serde_json::from_slice(&text).with_context(|| format!("{} is not a valid script", path.display()))?
        }
        None => Script::default(),
    };
    let options = Options { listen: Some(args.listen), counters_only: args.lean, script };
    let upstream = Upstream::start_with(options).await;
    let mut upstream = upstream.with_context(|| format!("cannot listen on {}", args.listen))?;
    if let Some(dir) = &args.tls_dir {
        let version = if args.http1 { Version::HTTP_11 } else { Version::HTTP_2 };
        let address = upstream.listen_tls(&TestCa::new()?.write_for(dir, "127.0.0.1")?, version).await?;
        publish_address(Some(&dir.join("address")), address)?;
    }
    publish_address(args.address_file.as_deref(), upstream.addr())?;
    writeln!(std::io::stdout(), "scripted upstream on {}", upstream.base_url())?;
    upstream.serve_forever().await;
    Ok(())
}

/// Writes the address to `file` atomically, so that a waiting script never reads a part of it.
fn publish_address(file: Option<&Path>, address: SocketAddr) -> std::io::Result<()> {
    let Some(path) = file else { return Ok(()) };
    let part = path.with_extension("part");
    std::fs::write(&part, address.to_string())?;
    std::fs::rename(&part, path)
}
