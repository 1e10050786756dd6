//! Lists the personal data that remains after `user forget`.

use admin_api::access::users::RemainingData;
use base::format::plural;
use ledger::model::Scope;
use store::personal_data::{DATA_STORES, Treatment};

/// The data that one erasure found but did not delete.
#[derive(Debug, Default)]
pub(crate) struct Leftovers {
    /// The keys, users and teams whose name or tag matches one of the erased names.
    pub(crate) name_matches: Vec<Scope>,
    /// The number of batches that were canceled but have not ended yet.
    pub(crate) running_batches: usize,
    /// The number of stored responses of an end user's key that cannot be attributed to an end user.
    pub(crate) unattributed_responses: u64,
    /// The number of files of an end user's key that cannot be attributed to an end user.
    pub(crate) unattributed_files: u64,
}

/// Lists the data that remains after an erasure, starting with what is specific to this user.
pub(crate) fn remaining(leftovers: &Leftovers) -> Vec<RemainingData> {
    let item = |store: &str, data: &str, reason: &str| RemainingData {
        store: store.to_owned(),
        data: data.to_owned(),
        reason: reason.to_owned(),
    };
    let mut items = Vec::new();
    if !leftovers.name_matches.is_empty() {
        let scopes: Vec<String> = leftovers.name_matches.iter().copied().map(store::format::scope).collect();
        items.push(item(
            "name_matches",
            &format!("A matching name, email address or tag in {}", scopes.join(", ")),
            "These may belong to someone else. If they do not, update them or run `gateway user forget ID`.",
        ));
    }
    if leftovers.running_batches > 0 {
        items.push(item(
            "running_batches",
            &format!("Canceled batches that have not ended yet ({})", leftovers.running_batches),
            "Each batch is deleted with its files as soon as its running requests finish.",
        ));
    }
    if leftovers.unattributed_responses > 0 {
        items.push(item(
            "unattributed_responses",
            &format!("{} of a chat server's key", plural(leftovers.unattributed_responses, "stored response")),
            "The end user is unknown. Stored responses are deleted after `responses.retention_hours`.",
        ));
    }
    if leftovers.unattributed_files > 0 {
        items.push(item(
            "unattributed_files",
            &format!("{} of a chat server's key", plural(leftovers.unattributed_files, "file")),
            "The end user is unknown. Delete them through the Files API, or they expire after \
             `batches.retention_days`.",
        ));
    }
    items.extend(DATA_STORES.iter().filter_map(|store| match store.treatment {
        Treatment::Remains { store, data, reason } => Some(item(store, data, reason)),
        Treatment::Anonymous | Treatment::Erased => None,
    }));
    items
}
