//! Findings of `gateway doctor` about API keys that keep working after their user has left or that have more access
//! than their team allows, and about groups and users that the directory leaves without access.

use crate::error::AdminError;
use crate::state::Admin;
use engine::observability::active_findings::Finding;
use store::format::rfc3339;

/// The maximum number of names in one warning.
const LISTED_MAX: usize = 50;

// The kind, summary, impact and fix of each warning about a directory.
const UNMATCHED_GROUPS: [&str; 4] = [
    "unmatched_groups",
    "These directory groups match no team",
    "Their members get no access from these groups",
    "Create a team with the group's name. If the issuer has `teams`, add the group there",
];
const AMBIGUOUS_LEADS: [&str; 4] = [
    "ambiguous_leads",
    "These users are in a group for team leads, but their groups do not determine which team they lead",
    "They have no lead role",
    "Map one of each user's groups to `team_lead:TEAM` in the issuer's `roles`. The user must be a member of that team",
];
const USERS_WITHOUT_ACCESS: [&str; 4] = [
    "users_without_access",
    "These users have no team, profile or budget",
    "They cannot call models or tools",
    "Add each user to a team's group, or run `gateway user update NAME --team TEAM`. SCIM groups apply only to users \
     who have an `externalId`",
];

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
        let names = keys
            .iter()
            .map(|key| format!("\"{}\" (team \"{}\")", key.caller.key_name, key.team_name().unwrap_or_default()));
        found.push(warning(
            "keys_exceed_team",
            format!(
                "These API keys from an earlier release have a higher priority than their team allows: \
                 {}",
                list(names)
            ),
            "None yet. The keys continue to work",
            format!(
                "Confirm or reduce each key's priority by running `gateway key update {}` with `--priority`, \
                 or revoke the key",
                store::format::shell_quote(&keys[0].caller.key_name)
            ),
        ));
    }
    let gaps = admin.identity.directory_gaps().await?;
    for (names, [kind, summary, impact, next]) in [
        (gaps.unmatched_groups, UNMATCHED_GROUPS),
        (gaps.ambiguous_leads, AMBIGUOUS_LEADS),
        (gaps.users_without_access, USERS_WITHOUT_ACCESS),
    ] {
        if !names.is_empty() {
            let names = list(names.iter().map(|name| format!("{name:?}")));
            found.push(warning(kind, format!("{summary}: {names}"), impact, next.to_owned()));
        }
    }
    Ok(found)
}

/// Joins the first names, and adds the number of the others.
fn list(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(LISTED_MAX);
    let others = (more > 0).then(|| format!("and {more} more"));
    names.take(LISTED_MAX).chain(others).collect::<Vec<_>>().join(", ")
}
