//! Gives test nodes a copy of an empty SQLite database that `gatewayd migrate` created.
//!
//! Migrating a new database takes more CPU time than the rest of a typical test. Nodes that a test starts directly with
//! [`crate::GatewayBuilder`] still create and migrate their own database.

use crate::config::Config;
use anyhow::{Context, ensure};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, Connection};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use tokio::process::Command;

/// Creates the SQLite database of `config`. Does nothing if the file exists or the node uses another type of database.
pub(crate) async fn create_database(binary: &Path, config: &Config) -> anyhow::Result<()> {
    let Some(path) = sqlite_path(config).filter(|path| !path.exists()) else { return Ok(()) };
    fs::create_dir_all(path.parent().context("the database has no folder")?)?;
    fs::copy(template(binary).await?, path)?;
    let mut copy = SqliteConnectOptions::new().filename(path).connect().await?;
    // Nodes compare this ID to detect that they use different databases.
    sqlx::query("UPDATE database_id SET id = lower(hex(randomblob(16)))").execute(&mut copy).await?;
    Ok(copy.close().await?)
}

fn sqlite_path(config: &Config) -> Option<&Path> {
    config.get("identity.database_url")?.as_str()?.strip_prefix("sqlite:").map(Path::new)
}

/// Returns the path of the template, which is stored next to `binary`. The template has the modification time of the
/// build that created it, so every new build creates a new template.
async fn template(binary: &Path) -> anyhow::Result<PathBuf> {
    let template = binary.with_extension("template.db");
    let built_at = binary.metadata()?.modified()?;
    if template.metadata().and_then(|file| file.modified()).is_ok_and(|time| time == built_at) {
        return Ok(template);
    }
    // Several tests can get here concurrently, so each one works in its own folder and then renames the result.
    let dir = tempfile::tempdir_in(binary.parent().context("the program has no folder")?)?;
    let mut migrated = SqliteConnectOptions::new().filename(migrate(binary, dir.path()).await?).connect().await?;
    let new = dir.path().join("template.db");
    // Unlike a file copy, this statement includes the write-ahead log.
    sqlx::query("VACUUM INTO ?").bind(new.display().to_string()).execute(&mut migrated).await?;
    migrated.close().await?;
    File::open(&new)?.set_modified(built_at)?;
    fs::rename(new, &template)?;
    Ok(template)
}

/// Runs `gatewayd migrate` on a new database in `dir`, and returns the path of the database.
async fn migrate(binary: &Path, dir: &Path) -> anyhow::Result<PathBuf> {
    let config = Config::one_node(dir, "");
    let file = dir.join("gateway.toml");
    fs::write(&file, config.to_toml())?;
    let output = Command::new(binary).args(["migrate", "--config"]).arg(file).env_clear().output().await?;
    ensure!(output.status.success(), "gatewayd migrate failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(sqlite_path(&config).context("the default database is not SQLite")?.to_owned())
}
