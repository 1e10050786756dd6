//! The `--config` and `--env` options, which `gatewayd` and `gateway` share.

use crate::{Fault, LoadedConfig, Sources, find_file, load};
use clap::Args;
use std::path::PathBuf;

/// The options that select a node's configuration file.
#[derive(Clone, Debug, Args)]
pub struct FileArgs {
    /// Path to the configuration file, or to a directory that contains ENV/gateway.toml, where ENV is the value of
    /// --env. Defaults to the `config` directory.
    #[arg(long, value_name = "DIR_OR_FILE")]
    pub config: Option<PathBuf>,
    /// Environment to load the configuration for, e.g. dev, test or live.
    #[arg(long, env = "TOKLIGENCE_ENV", default_value = "live")]
    pub env: String,
}

impl FileArgs {
    /// Loads and validates the configuration. On failure, returns one message per problem.
    pub fn load(&self) -> Result<LoadedConfig, Vec<String>> {
        let file = find_file(self.config.as_deref(), &self.env).map_err(|fault| vec![fault.to_string()])?;
        let sources = Sources { file: Some(file), environment: std::env::vars_os().collect(), flags: Vec::new() };
        load(&sources).map_err(|faults| faults.iter().map(Fault::to_string).collect())
    }
}
