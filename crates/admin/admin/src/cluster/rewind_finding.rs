//! Describes what the database lost when it last went back in time.

use crate::format::{join_list, number};
use base::clock::cluster_wall_us;
use ledger::state::State;
use raft::Leader;
use store::error::StoreError;
use store::format;
use store::identity::{Identity, TenantList};

/// The `kind` of the `doctor` finding.
pub(crate) const DATABASE_REWOUND: &str = "database_rewound";

/// The time for which the finding is shown. The audit log keeps the loss permanently.
const SHOWN_US: u64 = 24 * 3_600_000_000;
/// The maximum number of names in each list.
const NAMED_MAX: usize = 10;

/// Returns the summary of the finding, or `None` if the database has not gone back in time recently.
pub(super) async fn describe(identity: &Identity, leader: &Leader) -> Result<Option<String>, StoreError> {
    let event = leader.with_state(State::database_mark).last_rewind;
    if cluster_wall_us() > event.at_us + SHOWN_US {
        return Ok(None);
    }
    let Some(loss) = identity.lost_changes(event).await? else { return Ok(None) };
    let after = loss.after.map(|after| format!("after {after} and ")).unwrap_or_default();
    let mut summary =
        format!("The database went back in time, and lost changes that were made {after}until {}", loss.until);
    for (label, list) in [
        ("Earlier settings apply again to", &loss.reverted),
        ("The gateway suspended again", &loss.suspended),
        ("The gateway revoked or deleted again", &loss.deleted),
    ] {
        if list.count > 0 {
            summary += &format!(". {label} {}", names(identity, list).await?);
        }
    }
    if loss.missing.count > 0 {
        summary +=
            &format!(". Keys, users and teams in use that no longer exist: {}", number(loss.missing.count as u64));
    }
    Ok(Some(summary))
}

async fn names(identity: &Identity, list: &TenantList) -> Result<String, StoreError> {
    let scopes: Vec<_> = list.scopes().take(NAMED_MAX).collect();
    let names = identity.try_names(&scopes).await?.into_iter();
    // Findings reach logs and chat tools, from which the name of an end user could not be erased.
    let named = names.filter(|(scope, _)| !scope.is_end_user());
    let mut names: Vec<String> =
        named.map(|(scope, name)| format!("{} \"{name}\"", format::kind(scope.kind))).collect();
    let listed = names.len();
    names.resize(list.count, String::new());
    Ok(join_list(&names, listed))
}
