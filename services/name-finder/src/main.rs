//! `tokligence-names` detects names, locations, addresses, birth dates and document numbers for the gateway's
//! guardrails.
//!
//! The gateway calls this service over HTTP in the same way as Presidio's analyzer. The service neither stores nor logs
//! any text.

mod encoder;
mod finder;
mod forms;
mod found;
mod hub;
mod linear;
mod passages;
mod server;
mod tagger;
mod weights;
mod words;

use anyhow::{Context, Result};
use clap::Parser;
use finder::Finder;
use linear::Precision;
use std::net::SocketAddr;
use tagger::Tagger;

/// Detect names, locations, addresses, birth dates and document numbers for Tokligence Gateway guardrails.
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    /// Hugging Face model name or local directory. It must be a BERT or DistilBERT token classification model with
    /// `config.json`, `vocab.txt` and `model.safetensors`.
    #[arg(long, env = "TOKLIGENCE_NAMES_MODEL", default_value = "dslim/distilbert-NER")]
    model: String,
    /// Precision of the model weights: `int8` is faster and uses less memory, `float32` keeps the original weights.
    #[arg(long, value_enum, default_value = "int8")]
    precision: Precision,
    /// Address and port to listen on. There is no authentication or TLS, so run this on the gateway's machine.
    #[arg(long, env = "TOKLIGENCE_NAMES_LISTEN", default_value = "127.0.0.1:5002")]
    listen: SocketAddr,
    /// Number of CPU cores to use. 0 uses all cores.
    #[arg(long, default_value_t = 0)]
    threads: usize,
}

#[tokio::main]
async fn main() -> Result<()> {
    let Args { model, precision, listen, threads } = Args::parse();
    let listener = tokio::net::TcpListener::bind(listen).await;
    let listener =
        listener.with_context(|| format!("failed to listen on {listen}; choose another address with --listen"))?;
    rayon::ThreadPoolBuilder::new().num_threads(threads).build_global()?;
    let tagger =
        Tagger::load(&hub::folder_of(&model)?, precision).with_context(|| format!("failed to load model {model}"))?;
    let finder = Finder::new(tagger);
    let characters_per_second = finder.measure().await?;
    let address = listener.local_addr()?;
    // Write both lines in one call, because a reader that needs only the first line may close the pipe after it.
    let started = format!(
        "listening at http://{address} with model {model} ({characters_per_second} characters per second on this machine)\nNext, run: gateway guardrail set names redact --team TEAM --names http://{address}\n"
    );
    print!("{started}");
    server::serve(listener, finder, server::About { model, precision, characters_per_second }).await
}
