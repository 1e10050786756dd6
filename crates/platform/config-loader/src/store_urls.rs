//! Resolves the configured URLs of the database and Redis.

use base::Problem;
use gateway_config::{Config, Secret};
use std::path::Path;

/// Returns the configured database URL, or the URL of a SQLite file in the data directory.
pub fn database_address(config: &Config, data_dir: &Path) -> Result<String, Problem> {
    Ok(match reveal_url("database_url", &config.identity.database_url)?.as_str() {
        "" => format!("sqlite:{}", data_dir.join("identity.db").display()),
        url => url.to_owned(),
    })
}

/// Returns the configured Redis URL, which is empty if the node does not use Redis.
pub fn redis_address(config: &Config) -> Result<String, Problem> {
    reveal_url("redis_url", &config.identity.redis_url)
}

fn reveal_url(name: &str, secret: &Secret) -> Result<String, Problem> {
    secret.reveal_address().map_err(|error| Problem::new(format!("identity.{name}"), error.to_string()))
}
