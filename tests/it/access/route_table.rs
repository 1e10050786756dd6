//! Every route enforces its rule in the route table, and the manual's table of roles is generated from the same table.

use super::company::Company;
use crate::route_rules::route_rules;
use admin_shared::route_rules::{Requirement, RouteRule};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use store::role::Role;

const START: &str = "<!-- Generated from the route table. Run its test with UPDATE_DOCS=1 to rewrite it. -->\n";
const END: &str = "<!-- End of the generated table. -->\n";
const ROLES: [Role; 5] = [Role::RootAdmin, Role::GatewayAdmin, Role::TeamLead, Role::Auditor, Role::Finance];

/// Returns `METHOD PATH` with every parameter set to a name that does not exist.
pub(super) fn request_line(rule: &RouteRule) -> String {
    let parts = rule.path.split('/').map(|part| if part.starts_with('{') { "nothing" } else { part });
    format!("{} {}", rule.method.to_uppercase(), parts.collect::<Vec<_>>().join("/"))
}

#[tokio::test]
async fn every_route_rejects_the_callers_that_its_rule_excludes() {
    let company = Company::start().await;
    let unknown = company.root.with_secret(&format!("tok_{:043}", 0));
    let mut callers = vec![(Role::GatewayUser, company.sign_in("max", &["red"]).await)];
    for (role, group) in ROLES.into_iter().zip(["owners", "platform", "leads", "audit", "controlling"]).skip(1) {
        callers.push((role, company.sign_in(group, &["red", group]).await));
    }
    let headers = [("sec-fetch-site", "same-origin")];
    let mut rejections = 0;
    for rule in route_rules().iter().filter(|rule| rule.requirement != Requirement::None) {
        let route = request_line(rule);
        let body = if rule.method == "get" { Value::Null } else { json!({}) };
        let status = unknown.send(&route, &body, &headers).await.status;
        // The realtime route needs a WebSocket handshake first.
        assert!(status == 401 || rule.path == "/v1/realtime" && status == 400, "{route}: {status}");
        let Requirement::Roles(roles) = &rule.requirement else { continue };
        for (role, caller) in callers.iter().filter(|(role, _)| !roles.contains(role)) {
            assert_eq!(caller.send(&route, &body, &[]).await.status, 403, "{route} as {role:?}");
            rejections += 1;
        }
    }
    assert!(rejections > 300, "{rejections}");
}

/// Returns the tables of the manual. Routes with the same first path segment and the same roles share a row.
fn generated_tables() -> String {
    let mut by_roles: BTreeMap<(String, [bool; 5]), Vec<String>> = BTreeMap::new();
    let mut by_credential: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for RouteRule { method, path, requirement, .. } in route_rules() {
        let short = path.strip_prefix("/api/v1/admin").unwrap_or(&path).replace("{*", "{");
        let route = format!("`{} {short}`", method.to_uppercase());
        match requirement {
            Requirement::Roles(roles) => {
                let area = short.split('/').nth(1).unwrap().to_owned();
                by_roles.entry((area, ROLES.map(|role| !roles.contains(&role)))).or_default().push(route);
            }
            Requirement::Credential(credential) => by_credential.entry(credential).or_default().push(route),
            Requirement::None => by_credential.entry("None").or_default().push(route),
        }
    }
    let mut text = format!("\n| Admin routes | {} |\n|---|{}\n", ROLES.map(Role::as_str).join(" | "), "---|".repeat(5));
    for ((_, is_denied), routes) in by_roles {
        let allowed = |role| if role == Role::TeamLead { "own team" } else { "yes" };
        let cells =
            ROLES.into_iter().zip(is_denied).map(|(role, is_denied)| if is_denied { "" } else { allowed(role) });
        writeln!(text, "| {} | {} |", routes.join(", "), cells.collect::<Vec<_>>().join(" | ")).unwrap();
    }
    text.push_str("\n| Credential | Other routes |\n|---|---|\n");
    for (credential, routes) in by_credential {
        writeln!(text, "| {credential} | {} |", routes.join(", ")).unwrap();
    }
    text + "\n"
}

#[test]
fn the_manuals_table_of_roles_matches_the_route_table() {
    let path = &repository::root().join("docs/reference/permissions.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (before, rest) = page.split_once(START).unwrap();
    let (tables, after) = rest.split_once(END).unwrap();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(path, [before, START, &generated_tables(), END, after].concat()).unwrap();
    }
    assert!(tables == generated_tables(), "docs/reference/permissions.md is out of date: run `make docs-reference`");
}
