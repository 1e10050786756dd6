//! Adds the required role to each command's help. The roles come from the admin route that the command calls.

use super::help::is_within;
use admin_api::{Operation, access, capture, cluster, diagnostics, guardrails, limits, mcp, models, spend};
use admin_shared::roles::allowed_roles;
use clap::Command;
use store::role::Role;

const NO_ROLE_NOTE: &str = "No role is required to run this command.";
const DISK_ACCESS_NOTE: &str = "Requires direct access to the node's data directory or database.";

/// Pairs each CLI command with the most privileged admin API route that it calls, so that the command's help can list
/// the roles that it requires.
///
/// A subcommand without its own entry, here or in `NOTES`, uses the entry of its closest parent.
const ROUTES: &[(&str, &Operation)] = &[
    ("key", &access::keys::CREATE.operation),
    ("key list", &access::keys::LIST.operation),
    ("key show", &access::keys::GET.operation),
    ("user", &access::users::CREATE.operation),
    ("user import", &access::users::IMPORT.operation),
    ("user sync", &access::sync::SYNC.operation),
    ("user list", &access::users::LIST.operation),
    ("user invitations", &access::invitations::LIST.operation),
    ("user show", &access::users::GET.operation),
    ("user forget", &access::users::FORGET.operation),
    ("user unlink", &access::users::UNLINK.operation),
    ("team", &access::teams::CREATE.operation),
    ("team sync", &access::sync::SYNC.operation),
    ("team update", &access::teams::UPDATE.operation),
    ("team list", &access::teams::LIST.operation),
    ("team show", &access::teams::GET.operation),
    ("team delete", &access::teams::DELETE.operation),
    ("model", &models::definitions::SET.operation),
    ("model list", &models::definitions::LIST.operation),
    ("model show", &models::definitions::GET.operation),
    ("model test", &models::definitions::TEST.operation),
    ("provider list", &models::providers::LIST.operation),
    ("provider models", &models::providers::DISCOVER.operation),
    ("provider create", &models::providers::ADD_MODELS.operation),
    ("model alias", &models::aliases::SET.operation),
    ("model alias list", &models::definitions::LIST.operation),
    ("mcp", &mcp::servers::UPDATE.operation),
    ("mcp create", &mcp::servers::CREATE.operation),
    ("mcp import", &mcp::servers::CREATE.operation),
    ("mcp delete", &mcp::servers::DELETE.operation),
    ("mcp list", &mcp::servers::LIST.operation),
    ("mcp connections", &mcp::connections::LIST.operation),
    ("mcp show", &mcp::servers::GET.operation),
    ("profile", &access::profiles::SET.operation),
    ("profile list", &access::profiles::LIST.operation),
    ("import", &spend::external_usage::RECORD_SPEND.operation),
    ("database status", &cluster::database::STATUS.operation),
    ("config", &models::config_plans::APPLY.operation),
    ("config history", &models::config::HISTORY.operation),
    ("config diff", &models::config_plans::DIFF.operation),
    ("config export", &models::config_plans::EXPORT.operation),
    ("model limits", &limits::pools::UPDATE.operation),
    ("model limits list", &limits::pools::LIST.operation),
    ("model limits show", &limits::pools::LIST.operation),
    ("budget", &limits::quotas::SET.operation),
    ("budget list", &limits::quotas::LIST.operation),
    ("budget requests", &limits::budget_requests::LIST.operation),
    ("budget show", &limits::quotas::GET.operation),
    ("budget adjust", &limits::quotas::ADJUST.operation),
    ("schedule", &limits::schedules::SET.operation),
    ("schedule list", &limits::schedules::LIST.operation),
    ("schedule next", &limits::schedules::LIST.operation),
    ("session", &limits::sessions::EXTEND.operation),
    ("session list", &limits::sessions::LIST.operation),
    ("session show", &limits::sessions::GET.operation),
    ("model replica", &limits::replicas::RESERVE.operation),
    ("model replica list", &limits::replicas::LIST.operation),
    ("cache", &limits::caches::SET.operation),
    ("cache list", &limits::caches::LIST.operation),
    ("capture", &capture::SET_POLICY.operation),
    ("capture status", &capture::STATUS.operation),
    ("capture grant", &capture::GRANT.operation),
    ("capture revoke", &capture::REVOKE.operation),
    ("capture list", &capture::LIST.operation),
    ("capture show", &capture::GET.operation),
    ("capture export", &capture::EXPORT.operation),
    ("catalog", &models::catalog::UPDATE.operation),
    ("catalog history", &models::catalog::GET.operation),
    ("catalog show", &models::catalog::GET.operation),
    ("model price", &spend::prices::SET.operation),
    ("model price list", &spend::prices::LIST.operation),
    ("guardrail", &guardrails::changes::SET.operation),
    ("guardrail list", &guardrails::rules::LIST.operation),
    ("guardrail stats", &guardrails::stats::GET.operation),
    ("model circuit", &models::circuits::SET.operation),
    ("model circuit list", &models::circuits::LIST.operation),
    ("model circuit show", &models::circuits::GET.operation),
    ("model target", &models::definitions::SET.operation),
    ("model target list", &models::definitions::LIST.operation),
    ("model target key list", &models::target_keys::LIST.operation),
    ("model explain", &models::routes::EXPLAIN.operation),
    ("model rule", &models::routing_rules::SET.operation),
    ("model rule list", &models::routing_rules::LIST.operation),
    ("usage export", &spend::usage_summary::GET.operation),
    ("usage close", &spend::corrections::CLOSE_MONTH.operation),
    ("usage corrections", &spend::corrections::LIST.operation),
    ("usage reconcile", &spend::invoices::RECONCILE.operation),
    ("usage list", &spend::usage::LIST.operation),
    ("usage show", &spend::usage::GET_REQUEST.operation),
    ("usage verify", &spend::usage_verification::VERIFY.operation),
    ("cluster", &cluster::members::ADD.operation),
    ("cluster status", &cluster::members::STATUS.operation),
    ("cluster members", &cluster::members::STATUS.operation),
    ("cluster backup-status", &cluster::backups::STATUS.operation),
    ("cluster verify", &cluster::members::STATUS.operation),
    ("cluster upgrade status", &cluster::members::STATUS.operation),
    ("events", &cluster::events::LIST.operation),
    ("status", &diagnostics::doctor::LIST_ISSUES.operation),
    ("doctor", &diagnostics::doctor::LIST_ISSUES.operation),
    ("alert", &diagnostics::alerts::TEST.operation),
    ("alert destination", &diagnostics::alert_destinations::SET.operation),
    ("alert destination list", &diagnostics::alert_destinations::LIST.operation),
    ("alert rule", &diagnostics::alert_rules::SET.operation),
    ("alert rule list", &diagnostics::alert_rules::LIST.operation),
    ("rejections", &diagnostics::rejections::LIST.operation),
    ("preview", &diagnostics::preview::RUN.operation),
    ("advise", &diagnostics::advice::GET.operation),
    ("impact", &diagnostics::impact::REFUND.operation),
    ("audit", &access::audit::LIST.operation),
    ("telemetry", &cluster::telemetry::STATUS.operation),
    ("marketplace", &cluster::marketplace::SET_AGREEMENT.operation),
    ("marketplace status", &cluster::marketplace::STATUS.operation),
    ("marketplace suppliers", &cluster::marketplace_trades::LIST_SUPPLIERS.operation),
    ("marketplace allow", &cluster::marketplace::SET_ACCESS.operation),
    ("marketplace deny", &cluster::marketplace::SET_ACCESS.operation),
    ("marketplace spend", &cluster::marketplace_trades::SPEND.operation),
    ("top", &diagnostics::activity::GET.operation),
    ("stats", &diagnostics::stats::GET.operation),
];

/// The commands that call no admin route, each with the note that its help shows instead of roles.
const NOTES: &[(&str, &str)] = &[
    ("mcp token", NO_ROLE_NOTE),
    ("config check", NO_ROLE_NOTE),
    ("database move", DISK_ACCESS_NOTE),
    ("batch", NO_ROLE_NOTE),
    ("cluster restore", DISK_ACCESS_NOTE),
    ("cluster recover", DISK_ACCESS_NOTE),
    ("logs", NO_ROLE_NOTE),
    ("why", NO_ROLE_NOTE),
    ("me", NO_ROLE_NOTE),
    ("login", NO_ROLE_NOTE),
    ("logout", NO_ROLE_NOTE),
    ("init", NO_ROLE_NOTE),
    ("bench", NO_ROLE_NOTE),
    ("completions", NO_ROLE_NOTE),
    ("man", NO_ROLE_NOTE),
];

fn describe_roles(operation: &Operation) -> String {
    let name = |role: Role| if role == Role::TeamLead { "team_lead (own team only)" } else { role.as_str() };
    format!("Allowed roles: {}.", allowed_roles(operation).into_iter().map(name).collect::<Vec<_>>().join(", "))
}

/// Returns the entry of `table` for the command at `path` or its closest parent.
fn closest<T: Copy>(table: &[(&'static str, T)], path: &str) -> Option<(&'static str, T)> {
    table.iter().copied().filter(|(start, _)| is_within(path, start)).max_by_key(|(start, _)| start.len())
}

/// Appends the required role to the help of the command at `path`.
pub(super) fn with_required_role(command: Command, path: &str) -> Command {
    let roles = closest(ROUTES, path).map(|(start, operation)| (start, describe_roles(operation)));
    let note = closest(NOTES, path).map(|(start, note)| (start, note.to_owned()));
    let Some((_, line)) = roles.into_iter().chain(note).max_by_key(|(start, _)| start.len()) else { return command };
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
        let listed = ROUTES.iter().map(|(path, _)| *path).chain(NOTES.iter().map(|(path, _)| *path));
        assert_eq!(listed.filter(|path| find(path).is_none()).collect::<Vec<_>>(), [""; 0]);
        assert_eq!(
            line(find("budget extra").unwrap()),
            "Allowed roles: gateway_admin, root_admin, team_lead (own team only)."
        );
        assert_eq!(line(find("user forget").unwrap()), "Allowed roles: root_admin.");
    }
}
