//! Adds the required role to each command's help. The roles come from the admin route that the command calls.

use super::help::is_within;
use admin_api::ADMIN_PREFIX;
use admin_shared::route_rules::{Requirement, RouteRule, route_rules};
use clap::Command;
use std::sync::LazyLock;
use store::role::Role;

const NO_ROLE_NOTE: &str = "No role is required to run this command.";
const DISK_ACCESS_NOTE: &str = "Requires direct access to the node's data directory or database.";

/// Pairs each CLI command with the most privileged admin API route that it calls, so that the command's help can list
/// the roles that it requires.
///
/// For a command that needs no role, the second element is a note for the help instead of a route. A subcommand without
/// its own entry uses the entry of its closest parent.
const ROUTES: &[(&str, &str)] = &[
    ("key", "post /keys"),
    ("key list", "get /keys"),
    ("key show", "get /keys/{key}"),
    ("user", "post /users"),
    ("user import", "put /users"),
    ("user sync", "put /people"),
    ("user list", "get /users"),
    ("user show", "get /users/{user}"),
    ("user forget", "post /users/{user}/forget"),
    ("user unlink", "post /users/{user}/unlink"),
    ("team", "post /teams"),
    ("team list", "get /teams"),
    ("team show", "get /teams/{team}"),
    ("team delete", "delete /teams/{team}"),
    ("model", "put /models/{*model}"),
    ("model list", "get /models"),
    ("model show", "get /models/{*model}"),
    ("model test", "post /models/{*model}"),
    ("model provider list", "get /providers"),
    ("model provider models", "post /providers/discover"),
    ("model provider add", "post /providers/models"),
    ("model alias", "put /aliases/{*alias}"),
    ("model alias list", "get /models"),
    ("mcp", "patch /mcp-servers/{server}"),
    ("mcp create", "post /mcp-servers"),
    ("mcp delete", "delete /mcp-servers/{server}"),
    ("mcp list", "get /mcp-servers"),
    ("mcp show", "get /mcp-servers/{server}"),
    ("mcp token", NO_ROLE_NOTE),
    ("profile", "put /profiles/{profile}"),
    ("profile list", "get /profiles"),
    ("import", "put /spent-elsewhere"),
    ("database status", "get /database"),
    ("database move", DISK_ACCESS_NOTE),
    ("config", "put /config/settings"),
    ("config history", "get /config/history"),
    ("config export", "get /config/settings"),
    ("model limits", "put /pools/{*model}"),
    ("model limits list", "get /pools"),
    ("model limits show", "get /pools"),
    ("quota", "put /quotas/{scope}"),
    ("quota show", "get /quotas/{scope}"),
    ("quota adjust", "post /quotas/{scope}/adjust"),
    ("schedule", "put /time-rules/{rule}"),
    ("schedule list", "get /time-rules"),
    ("schedule next", "get /time-rules"),
    ("session", "put /sessions/{*session}"),
    ("session list", "get /sessions"),
    ("session show", "get /sessions/{*session}"),
    ("model replica", "put /guarantees/{*model}"),
    ("model replica list", "get /replicas"),
    ("batch", NO_ROLE_NOTE),
    ("cache", "put /caches/{scope}"),
    ("cache list", "get /caches"),
    ("capture", "put /capture/policies/{scope}"),
    ("capture status", "get /capture"),
    ("capture grant", "put /capture/readers/{scope}"),
    ("capture revoke", "delete /capture/readers/{scope}"),
    ("capture list", "get /capture/requests"),
    ("capture show", "get /capture/requests/{request}"),
    ("capture export", "get /capture/export"),
    ("model price", "put /prices/{*model}"),
    ("model price list", "get /prices"),
    ("guardrail", "put /firewall/rules/{rule}"),
    ("guardrail list", "get /firewall"),
    ("guardrail stats", "get /firewall/stats"),
    ("model circuit", "put /circuits/{*target}"),
    ("model circuit list", "get /circuits"),
    ("model circuit show", "get /circuits/{*target}"),
    ("model target", "put /models/{*model}"),
    ("model target list", "get /models"),
    ("model target key list", "get /target-keys"),
    ("model explain", "get /routes/{*model}"),
    ("model rule", "put /routing-rules/{*model}"),
    ("model rule list", "get /routing-rules/{*model}"),
    ("usage export", "get /usage/summary"),
    ("usage close", "put /usage/closed"),
    ("usage corrections", "get /usage/corrections"),
    ("usage reconcile", "post /usage/reconcile"),
    ("usage list", "get /usage"),
    ("usage show", "get /usage/{request}"),
    ("usage verify", "get /usage/verify"),
    ("cluster", "post /cluster/members"),
    ("cluster status", "get /cluster"),
    ("cluster members", "get /cluster"),
    ("cluster backup-status", "get /cluster/backups"),
    ("cluster verify", "get /cluster"),
    ("cluster upgrade status", "get /cluster"),
    ("cluster restore", DISK_ACCESS_NOTE),
    ("cluster recover", DISK_ACCESS_NOTE),
    ("events", "get /events"),
    ("status", "get /doctor"),
    ("doctor", "get /doctor"),
    ("alert", "post /alerts/test"),
    ("alert destination", "put /alert-destinations/{destination}"),
    ("alert destination list", "get /alert-destinations"),
    ("alert rule", "put /alert-rules/{rule}"),
    ("alert rule list", "get /alert-rules"),
    ("rejections", "get /refusals"),
    ("logs", NO_ROLE_NOTE),
    ("why", NO_ROLE_NOTE),
    ("preview", "post /preview"),
    ("advise", "get /advice"),
    ("impact", "post /damage"),
    ("audit", "get /audit"),
    ("telemetry", "get /telemetry"),
    ("marketplace", "put /marketplace/agreement"),
    ("marketplace status", "get /marketplace"),
    ("marketplace suppliers", "get /marketplace/suppliers/{*model}"),
    ("marketplace allow", "put /marketplace/access/{scope}"),
    ("marketplace deny", "put /marketplace/access/{scope}"),
    ("marketplace spend", "get /marketplace/spend"),
    ("top", "get /activity"),
    ("stats", "get /stats"),
    ("me", NO_ROLE_NOTE),
    ("login", NO_ROLE_NOTE),
    ("logout", NO_ROLE_NOTE),
    ("init", NO_ROLE_NOTE),
    ("bench", NO_ROLE_NOTE),
    ("completions", NO_ROLE_NOTE),
    ("man", NO_ROLE_NOTE),
];

/// The rules of all routes. They are parsed once, because the help of every command needs them.
static RULES: LazyLock<Vec<RouteRule>> = LazyLock::new(route_rules);

/// Lists the roles that can use an admin route, such as `get /keys`.
fn allowed_roles(route: &str) -> Option<String> {
    let (method, path) = route.split_once(' ')?;
    let rule = RULES.iter().find(|rule| rule.method == method && rule.path.strip_prefix(ADMIN_PREFIX) == Some(path))?;
    let Requirement::Roles(roles) = &rule.requirement else { return None };
    let name = |role: &Role| if *role == Role::TeamLead { "team_lead (own team only)" } else { role.as_str() };
    Some(roles.iter().map(name).collect::<Vec<_>>().join(", "))
}

/// Appends the required role to the help of the command at `path`.
pub(super) fn with_required_role(command: Command, path: &str) -> Command {
    let rows = ROUTES.iter().filter(|(start, _)| is_within(path, start));
    let Some((_, route)) = rows.max_by_key(|(start, _)| start.len()) else { return command };
    let line = match allowed_roles(route) {
        Some(roles) => format!("Allowed roles: {roles}."),
        None => (*route).to_owned(),
    };
    let before = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    command.after_help(format!("{before}{line}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_shows_the_roles_of_an_existing_route() {
        let all = crate::help::command();
        let find = |path: &str| path.split(' ').try_fold(&all, |command, name| command.find_subcommand(name));
        let line = |command: &Command| {
            let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            text.lines().last().unwrap_or_default().to_owned()
        };
        let mut open = vec![&all];
        while let Some(command) = open.pop() {
            open.extend(command.get_subcommands());
            let has_role =
                ["root_admin", NO_ROLE_NOTE, DISK_ACCESS_NOTE].iter().any(|note| line(command).contains(note));
            assert!(command.has_subcommands() || has_role, "{}: {}", command.get_name(), line(command));
        }
        assert_eq!(ROUTES.iter().filter(|(path, _)| find(path).is_none()).collect::<Vec<_>>(), [&("", ""); 0]);
        assert_eq!(
            line(find("quota extra").unwrap()),
            "Allowed roles: gateway_admin, root_admin, team_lead (own team only)."
        );
        assert_eq!(line(find("user forget").unwrap()), "Allowed roles: root_admin.");
        assert_eq!(line(find("pool list").unwrap()), line(find("model limits list").unwrap()));
    }
}
