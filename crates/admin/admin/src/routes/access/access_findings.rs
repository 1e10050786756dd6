//! Findings of `gateway doctor` about API keys that keep working after their user has left, or that have more access
//! than their team allows.

use crate::error::AdminError;
use crate::state::Admin;
use engine::observability::active_findings::Finding;
use store::format::rfc3339;

/// The maximum number of API keys to list by name in the `doctor` warning about keys that have more access than their
/// team allows.
const LISTED_MAX: usize = 50;

/// Returns `gateway doctor` warnings about SCIM, personal API keys that never expire, and keys with more access than
/// their team.
pub(crate) async fn findings(admin: &Admin) -> Result<Vec<Finding>, AdminError> {
    let mut found = crate::scim::status::findings(admin).await?;
    let warning = |kind: &str, summary: String, impact: &str, next: String| Finding {
        kind: kind.to_owned(),
        severity: "warning".to_owned(),
        since: rfc3339(base::clock::wall_us()),
        what: summary,
        hits: impact.to_owned(),
        next,
        ..Finding::default()
    };
    let default_days = admin.identity.default_away_days().await?;
    for (issuer, _) in admin.issuers.away_days().filter(|(_, days)| days.unwrap_or(default_days) == 0) {
        found.push(warning(
            "personal_keys_never_expire",
            format!("Personal API keys of users who sign in with \"{issuer}\" never expire"),
            "If a user leaves the company, their API keys continue to work until you delete the user",
            format!("Set `away_days = 30` in `[issuers.{issuer}]` on every node"),
        ));
    }
    let keys = admin.identity.legacy_keys_exceeding_team().await?;
    if !keys.is_empty() {
        let names = keys.iter().take(LISTED_MAX);
        let names =
            names.map(|key| format!("\"{}\" (team \"{}\")", key.caller.key_name, key.team_name().unwrap_or_default()));
        let more = keys.len().checked_sub(LISTED_MAX).filter(|more| *more > 0);
        let more = more.map(|more| format!(", and {more} more")).unwrap_or_default();
        found.push(warning(
            "keys_exceed_team",
            format!(
                "These API keys from an earlier release have a higher priority than their team allows: \
                 {}{more}",
                names.collect::<Vec<_>>().join(", ")
            ),
            "None yet. The keys continue to work",
            format!(
                "Confirm or reduce each key's priority by running `gateway key update {}` with `--priority`, \
                 or revoke the key",
                store::format::shell_quote(&keys[0].caller.key_name)
            ),
        ));
    }
    Ok(found)
}
