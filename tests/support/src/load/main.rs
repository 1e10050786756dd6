//! `bench-load`: the load generator of `make bench-rivals`. It prints one JSON summary.
//!
//! It differs from `gateway bench` in what a comparison needs: it runs on one thread, keeps a schedule to a fraction of
//! a millisecond, checks the content of every response, and counts a failed request as infinitely slow.

mod connection;
mod requests;
mod streams;
mod summary;

use anyhow::Context;
use clap::Parser;
use connection::{Connection, Workload};
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Send chat completion requests to a gateway in front of the scripted upstream.
#[derive(Debug, Parser)]
struct Args {
    /// Address of the gateway, e.g. 127.0.0.1:8081.
    address: SocketAddr,
    /// Connect with TLS, and trust the CA certificate in this file.
    #[arg(long)]
    ca_file: Option<PathBuf>,
    /// JSON file with the request body. Every `@@@@@@@@@@@@` in it is replaced with the request's number.
    #[arg(long)]
    body: PathBuf,
    /// File with one API key per line. Requests cycle through the keys.
    #[arg(long)]
    keys: PathBuf,
    /// Number of connections. They are opened before the measurement starts.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    connections: u32,
    /// Time in seconds during which requests start.
    #[arg(long)]
    seconds: f64,
    /// Requests per second. Latency is measured from each request's scheduled time. By default, each connection sends
    /// its next request when the previous response is complete.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Number of the first request. Use different ranges to keep prompts new across runs.
    #[arg(long, default_value_t = 0)]
    first_number: u64,
    /// Time in seconds after --seconds at which unfinished requests fail.
    #[arg(long, default_value_t = 30.0)]
    timeout: f64,
    /// Find the number of streams that the gateway can carry, by using more of the connections until chunks are late.
    /// The value is the time in milliseconds that the upstream takes for each token.
    #[arg(long, conflicts_with = "rate", value_parser = clap::value_parser!(u64).range(1..))]
    token_interval_ms: Option<u64>,
}

fn micros(seconds: f64) -> u64 {
    (seconds * 1e6) as u64
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let read =
        |path: &PathBuf| std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()));
    let tls = args.ca_file.as_deref().map(support::certificates::client_config).transpose()?;
    let workload =
        Arc::new(Workload::new(args.address, tls, read(&args.body)?, &read(&args.keys)?, args.first_number)?);
    let mut connections = Vec::new();
    for _ in 0..args.connections {
        let connection = Connection::open(Arc::clone(&workload)).await;
        connections.push(connection.with_context(|| format!("cannot connect to {}", args.address))?);
    }
    let duration_us = micros(args.seconds);
    let summary = match args.token_interval_ms {
        Some(interval_ms) => streams::run(connections, duration_us, workload.output_tokens, interval_ms * 1_000).await,
        None => requests::run(connections, duration_us, micros(args.timeout), args.rate).await,
    };
    Ok(writeln!(std::io::stdout(), "{summary}")?)
}
