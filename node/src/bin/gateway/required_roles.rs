//! Says in the help of each command who may use it. The roles are those of the route behind it, which decides.

use clap::Command;
use store::identity::Role;

const ANYBODY: &str = "anybody";
const DISK: &str = "whoever can open the node's data or its database";

/// Commands with the route that asks most of their user. The longest that a command begins with counts.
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
    ("team remove", "delete /teams/{team}"),
    ("model", "put /models/{*model}"),
    ("model list", "get /models"),
    ("model show", "get /models/{*model}"),
    ("model test", "post /models/{*model}"),
    ("alias", "put /aliases/{*alias}"),
    ("profile", "put /profiles/{profile}"),
    ("profile list", "get /profiles"),
    ("import", "put /spent-elsewhere"),
    ("database status", "get /database"),
    ("database move", DISK),
    ("config", "put /config"),
    ("config history", "get /config/history"),
    ("config export", "get /config"),
    ("pool", "put /pools/{*model}"),
    ("pool list", "get /pools"),
    ("quota", "put /quotas/{scope}"),
    ("quota show", "get /quotas/{scope}"),
    ("quota adjust", "post /quotas/{scope}/adjust"),
    ("time-rule", "put /time-rules/{rule}"),
    ("time-rule list", "get /time-rules"),
    ("time-rule next", "get /time-rules"),
    ("session", "put /sessions/{*session}"),
    ("session list", "get /sessions"),
    ("session show", "get /sessions/{*session}"),
    ("replica", "put /guarantees/{*model}"),
    ("replica list", "get /replicas"),
    ("batch", ANYBODY),
    ("cache", "put /caches/{scope}"),
    ("cache list", "get /caches"),
    ("price", "put /prices/{*model}"),
    ("price list", "get /prices"),
    ("firewall", "put /firewall/rules/{rule}"),
    ("firewall list", "get /firewall"),
    ("firewall stats", "get /firewall/stats"),
    ("circuit", "put /circuits/{*target}"),
    ("circuit list", "get /circuits"),
    ("circuit show", "get /circuits/{*target}"),
    ("target", "put /models/{*model}"),
    ("target key list", "get /target-keys"),
    ("route", "get /routes/{*model}"),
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
    ("cluster verify", "get /cluster"),
    ("cluster upgrade status", "get /cluster"),
    ("cluster restore", DISK),
    ("cluster recover", DISK),
    ("events", "get /events"),
    ("doctor", "get /doctor"),
    ("alerts", "post /alerts/test"),
    ("refusals", "get /refusals"),
    ("why", ANYBODY),
    ("preview", "post /preview"),
    ("advise", "get /advice"),
    ("damage", "post /damage"),
    ("audit", "get /audit"),
    ("telemetry", "get /telemetry"),
    ("marketplace", "put /marketplace/agreement"),
    ("marketplace status", "get /marketplace"),
    ("marketplace suppliers", "get /marketplace/suppliers/{*model}"),
    ("marketplace allow", "put /marketplace/access/{scope}"),
    ("marketplace deny", "put /marketplace/access/{scope}"),
    ("marketplace spend", "get /marketplace/spend"),
    ("top", "get /activity"),
    ("me", ANYBODY),
    ("login", ANYBODY),
    ("logout", ANYBODY),
    ("init", ANYBODY),
    ("bench", ANYBODY),
    ("completions", ANYBODY),
    ("man", ANYBODY),
];

/// The commands, each with its line.
pub(super) fn told(command: Command) -> Command {
    with_lines(command, "", &operator::roles_of_routes())
}

fn with_lines(command: Command, path: &str, roles: &[(String, Vec<Role>)]) -> Command {
    if command.has_subcommands() {
        return command.mut_subcommands(|below| {
            let path = format!("{path}{} ", below.get_name());
            with_lines(below, &path, roles)
        });
    }
    let rows = ROUTES.iter().filter(|(start, _)| path.strip_prefix(start).is_some_and(|rest| rest.starts_with(' ')));
    let Some((_, route)) = rows.max_by_key(|(start, _)| start.len()) else { return command };
    let name = |role: &Role| if *role == Role::TeamLead { "team_lead (within the team)" } else { role.as_str() };
    let who = match roles.iter().find(|(known, _)| known == route) {
        Some((_, roles)) => roles.iter().map(name).collect::<Vec<_>>().join(", "),
        None => (*route).to_owned(),
    };
    let before = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    command.after_help(format!("{before}Who may: {who}."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn every_command_says_who_may_by_a_route_that_there_is() {
        let all = told(crate::Command::command());
        let find = |path: &str| path.split(' ').try_fold(&all, |command, name| command.find_subcommand(name));
        let line = |command: &Command| command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let mut open = vec![&all];
        while let Some(command) = open.pop() {
            open.extend(command.get_subcommands());
            let is_told = ["root_admin", ANYBODY, DISK].iter().any(|who| line(command).contains(who));
            assert!(command.has_subcommands() || is_told, "{}: {}", command.get_name(), line(command));
        }
        assert_eq!(ROUTES.iter().filter(|(path, _)| find(path).is_none()).collect::<Vec<_>>(), [&("", ""); 0]);
        assert_eq!(
            line(find("quota extra").unwrap()),
            "Who may: gateway_admin, root_admin, team_lead (within the team)."
        );
        assert_eq!(line(find("user forget").unwrap()), "Who may: root_admin.");
    }
}
