//! The `--keys` option of `gateway user sync`: creates API keys for users who have none, and saves them to a file.

use super::rows::UserRow;
use crate::Context;
use crate::failure::Failure;
use crate::output::text_cell;
use admin_api::Patch;
use admin_api::access::keys::{self, CreateKeyRequest, KeySettings};
use admin_api::access::sync::SyncStep;
use base::format::plural;
use std::collections::{HashMap, HashSet};
use std::fmt::Display;
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Checks that the new keys can be saved to `path`, before the sync applies `changes`.
pub(super) async fn check(
    context: &Context,
    path: &Path,
    users: &[UserRow],
    changes: &[SyncStep],
) -> Result<(), Failure> {
    if !exists(path) {
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(".".as_ref());
        return tempfile::tempfile_in(folder).map(drop).map_err(|error| {
            write_failure(path, &format!("directory {} is not writable ({})", folder.display(), error.kind()))
                .with_suffix("Nothing was changed.")
        });
    }
    // Until the changes are applied, the keys of a renamed user are listed under the old name.
    let renames = changes.iter().flat_map(|step| &step.changes).filter(|change| change.field == "name");
    let old_names: HashMap<&str, &str> =
        renames.filter_map(|change| Some((change.now.as_str()?, change.was.as_str()?))).collect();
    let owners = key_owners(context).await?;
    let names = users.iter().filter_map(|user| user.text("name"));
    match names.filter(|name| !owners.contains(*old_names.get(name).unwrap_or(name))).count() {
        0 => Ok(()),
        // Other users may be able to read an existing file, and it may contain keys that were not distributed yet.
        count => Err(Failure::rejected(format!(
            "Cannot save {} to {} because the file already exists. Nothing was changed. Pass a different path to \
             `--keys`, or delete the file after you distribute its keys.",
            plural(count as u64, "new API key"),
            path.display()
        ))),
    }
}

/// Creates an API key for each of `users` who has none, and writes the keys to a new CSV file at `path`. Returns the
/// number of keys created. If no key is needed, an existing file is left unchanged.
pub(super) async fn create_keys(context: &Context, path: &Path, users: &[UserRow]) -> Result<u64, Failure> {
    let owners = key_owners(context).await?;
    let users: Vec<_> = users.iter().filter(|user| !owners.contains(user.text("name").unwrap_or_default())).collect();
    if users.is_empty() && exists(path) {
        return Ok(0);
    }
    // Create the file before any key.
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut sheet = csv::Writer::from_writer(file.map_err(|error| write_failure(path, &error))?);
    let mut write_row = |row: [&str; 3]| {
        sheet.write_record(row).map_err(|error| write_failure(path, &error))?;
        // Each key is returned only once, so an interruption must not lose the earlier keys.
        sheet.flush().map_err(|error| write_failure(path, &error))
    };
    write_row(["name", "email", "key"])?;
    for user in &users {
        let name = text_cell(user.text("name"));
        let settings = KeySettings { user: Patch::Set(name.clone()), ..KeySettings::default() };
        let created =
            context.client.call(keys::CREATE.with_body(&CreateKeyRequest { name: name.clone(), settings })).await?;
        // Escape names that a spreadsheet would evaluate as formulas.
        let name = if name.starts_with(['=', '+', '-', '@']) { format!("'{name}") } else { name };
        write_row([&name, user.text("email").unwrap_or_default(), created.key.as_deref().unwrap_or_default()])?;
    }
    Ok(users.len() as u64)
}

/// Returns the names of the users who have an API key.
async fn key_owners(context: &Context) -> Result<HashSet<String>, Failure> {
    let keys = context.client.list(keys::LIST.request()).await?;
    Ok(keys.into_iter().filter_map(|key| key.into_inner().user).collect())
}

/// Returns whether `path` exists. A broken symbolic link counts, because it prevents the file's creation.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

fn write_failure(path: &Path, cause: &dyn Display) -> Failure {
    Failure::rejected(format!("Cannot write {}: {cause}.", path.display()))
}
