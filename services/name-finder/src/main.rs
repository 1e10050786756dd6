//! `tokligence-names`: finds names, places, addresses, birth dates and document numbers for the gateway's firewall, which asks it over HTTP as
//! it asks Presidio's analyzer. It keeps no text and logs none.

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

/// Finds names, places, addresses, birth dates and document numbers for the firewall of Tokligence Gateway.
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    /// A model of the hub by its name, or a folder: BERT or DistilBERT for token classification, with `config.json`, `vocab.txt` and
    /// `model.safetensors`.
    #[arg(long, env = "TOKLIGENCE_NAMES_MODEL", default_value = "dslim/distilbert-NER")]
    model: String,
    /// How its weights are kept: `int8` is quicker and smaller, `float32` is the model as it was published.
    #[arg(long, value_enum, default_value = "int8")]
    precision: Precision,
    /// Where it listens. It has neither keys nor TLS: keep it on the gateway's machine.
    #[arg(long, env = "TOKLIGENCE_NAMES_LISTEN", default_value = "127.0.0.1:5002")]
    listen: SocketAddr,
    /// How many cores it uses; 0 is all.
    #[arg(long, default_value_t = 0)]
    threads: usize,
}

#[tokio::main]
async fn main() -> Result<()> {
    let Args { model, precision, listen, threads } = Args::parse();
    let listener = tokio::net::TcpListener::bind(listen).await;
    let listener = listener.with_context(|| format!("cannot listen at {listen}: name another place with --listen"))?;
    rayon::ThreadPoolBuilder::new().num_threads(threads).build_global()?;
    let tagger = Tagger::load(&hub::folder_of(&model)?, precision).with_context(|| format!("cannot use {model}"))?;
    let finder = Finder::new(tagger);
    let characters_per_second = finder.measure().await?;
    let address = listener.local_addr()?;
    // In one piece: whoever reads the first line alone may close the pipe then.
    let started = format!(
        "listening at http://{address} with {model}, which reads {characters_per_second} characters a second here\n\
         next: gateway firewall set names redact --team TEAM --names http://{address}\n"
    );
    print!("{started}");
    server::serve(listener, finder, server::About { model, precision, characters_per_second }).await
}
