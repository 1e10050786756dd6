//! `gatewayd migrate`: migrates the database to this version's schema and exits. Nodes also migrate on startup.

use super::{fault_messages, format_error_chain, print};
use base::clock;
use config_loader::{FileArgs, Sources, database_address};
use gateway_config::Secret;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;
use store::db::{Database, DatabaseError};

/// The maximum time for which `gatewayd migrate` retries while the database is unavailable, e.g. because the database
/// server is still starting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Migrates the configured database.
///
/// # Errors
///
/// Returns an error if the configuration is invalid, with one message per problem, or if the migration fails.
pub(super) fn run(args: &FileArgs) -> Result<ExitCode, Vec<String>> {
    let file = config_loader::find_file(args.config.as_deref(), &args.env).map_err(|fault| vec![fault.to_string()])?;
    let sources = Sources { file: Some(file), environment: std::env::vars_os().collect(), flags: Vec::new() };
    let loaded = config_loader::load_with(&sources, |config| {
        if config.api.identity.admin_key.is_empty() {
            // Migration does not use the admin key.
            config.api.identity.admin_key = Secret::new("unused");
        }
        Ok(())
    });
    let config = loaded.map_err(fault_messages)?.config;
    let url = database_address(&config.api, &config.raft.node.data_dir).map_err(|problem| vec![problem.to_string()])?;
    // A crypto provider may already be installed when a test runs this.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format_error_chain(error.into()))?;
    runtime.block_on(migrate(&url)).map_err(|error| format_error_chain(error.into()))?;
    print("The database schema is up to date.\n")
}

async fn migrate(url: &str) -> Result<(), DatabaseError> {
    let started = clock::boot();
    loop {
        let database = Database::open(url).await?;
        match database.prepare().await {
            Err(error) if database.is_unavailable(&error) && clock::boot() < started + CONNECT_TIMEOUT => {
                // A closed standard error is no reason to stop.
                let _ = writeln!(std::io::stderr(), "gatewayd: {error}; waiting for the database");
                database.close().await;
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
            outcome => {
                database.close().await;
                return outcome;
            }
        }
    }
}
