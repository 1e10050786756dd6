//! Tests which secrets decrypt a backup, and that a restore with another secret reports the one that it needs.

use super::{fresh_config, restore_with, start_restored};
use crate::command::{cli_json, gateway, output_text, run};
use crate::rig::app;
use raft::Backup;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;
use store::backup_files::{BACKUP_ROWS_FILE, Content};
use support::{Config, StorageFixture};

const OTHER_ADMIN_KEY: &str = "adm_rotated-0123456789abcdef0123456789abcdef";

/// Tests a backup with the secret in a file, and returns the error message if that fails.
async fn try_with(backup: &Path, secret: &Path) -> Result<(), String> {
    let [backup, secret] = [backup, secret].map(|path| path.to_str().unwrap());
    let output = run(&["cluster", "restore", backup, "--try", "--passphrase-file", secret]).await;
    if output.status.success() { Ok(()) } else { Err(output_text(&output)) }
}

#[tokio::test]
async fn a_backup_needs_the_configured_encryption_key_and_not_the_admin_key() {
    let dir = tempfile::tempdir().unwrap();
    let mut app = app().pool("m", |pool| pool).set("seal.key", "the first encryption key").start().await.unwrap();
    let file = dir.path().join("backup");
    let created = cli_json(&app.gateway, &["cluster", "backup", file.to_str().unwrap()]).await;
    let required = "the encryption key in `seal.key` (key ID 6dbaf8e5)";
    assert_eq!((&created["required_key"], &created["is_sealed"]), (&json!(required), &json!(true)));
    app.gateway.kill9().await.unwrap();

    let config = fresh_config(&app, dir.path()).set("seal.key", "the second encryption key");
    let output = restore_with(&file, &config, &[]).await;
    assert!(output_text(&output).contains(&format!("It needs {required}.")), "{}", output_text(&output));
    assert_eq!((output.status.code(), dir.path().join("data").exists()), (Some(1), false));

    let config = config.set("seal.earlier_keys", vec!["the first encryption key"]);
    start_restored(&file, config.set("identity.admin_key", OTHER_ADMIN_KEY), app.client.key()).await;
}

#[tokio::test]
async fn without_a_configured_key_a_backup_survives_an_admin_key_rotation_or_the_loss_of_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let [file, secret] = ["backup", "secret"].map(|name| dir.path().join(name));
    let created = output_text(&gateway(&app.gateway, &["cluster", "backup", file.to_str().unwrap()]).await);
    assert!(created.contains("you need the admin key from the time of the backup, or the generated"), "{created}");
    assert_eq!(try_with(&file, &app.gateway.data_dir().join("keyring.json")).await, Ok(()));
    std::fs::write(&secret, format!("{}\n", app.client.admin_key())).unwrap();
    assert_eq!(try_with(&file, &secret).await, Ok(()));

    // The running gateway does not hide that a provided secret is wrong.
    std::fs::write(&secret, OTHER_ADMIN_KEY).unwrap();
    let args = ["cluster", "restore", file.to_str().unwrap(), "--try", "--passphrase-file", secret.to_str().unwrap()];
    let error = output_text(&gateway(&app.gateway, &args).await);
    assert!(error.contains("It needs the admin key from the time of the backup, or"), "{error}");
}

fn table_headers(backup: &[u8]) -> BTreeSet<String> {
    let rows = String::from_utf8(Backup::decode(backup).unwrap().files[BACKUP_ROWS_FILE].clone()).unwrap();
    rows.lines().filter(|line| line.starts_with('{')).map(str::to_owned).collect()
}

#[tokio::test]
async fn until_the_upgrade_is_finalized_a_backup_is_encrypted_in_the_previous_format() {
    let stored = StorageFixture::all().unwrap().into_iter().find(|stored| stored.path("partial.backup").exists());
    let dir = tempfile::tempdir().unwrap();
    let [previous, before, after] = ["previous", "before", "after"].map(|name| dir.path().join(name));
    std::fs::copy(stored.unwrap().path("ledger.backup"), &previous).unwrap();
    let config = Config::one_node(&dir.path().join("data"), OTHER_ADMIN_KEY).set("seal.key", "the encryption key");
    let (node, _) = start_restored(&previous, config, "").await;
    let created = cli_json(&node, &["cluster", "backup", before.to_str().unwrap()]).await;
    assert_eq!(created["has_history"], false);
    assert!(std::fs::read(&before).unwrap().starts_with(b"tokligence sealed by passphrase 1\n"));
    let file = std::fs::File::open(&before).unwrap();
    let key = Content::salt(&file).unwrap().unwrap().derive("the encryption key");
    let Some(Content::State(state)) = Content::read(&file, Some(&key)).unwrap() else { panic!("another format") };
    // The previous release rejects every table and column that it does not write itself.
    assert_eq!(table_headers(&state), table_headers(&std::fs::read(previous).unwrap()));

    cli_json(&node, &["cluster", "upgrade", "finalize", "--yes"]).await;
    assert_eq!(cli_json(&node, &["cluster", "backup", after.to_str().unwrap()]).await["has_history"], true);
}
