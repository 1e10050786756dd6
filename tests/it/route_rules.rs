//! Reads the generated list of routes, because these tests do not link the route table.

use admin_shared::route_rules::{BodyLimit, Requirement, RouteRule};
use store::role::Role;

const COPY: &str = include_str!("route_rules.txt");

/// Returns every route that a node serves, with its credential and its body limit.
pub(crate) fn route_rules() -> Vec<RouteRule> {
    COPY.lines().filter(|line| !line.starts_with('#')).filter_map(parse).collect()
}

fn parse(line: &'static str) -> Option<RouteRule> {
    let (method, rest) = line.split_once(' ')?;
    let (path, rest) = rest.split_once(' ')?;
    let (body_limit, requirement) = rest.split_once(' ')?;
    let body_limit = match body_limit {
        "unread" => BodyLimit::Unread,
        "configured" => BodyLimit::Configured,
        bytes => BodyLimit::Bytes(bytes.parse().unwrap()),
    };
    let requirement = match requirement.strip_prefix("roles ") {
        Some(names) => {
            let role = |name| Role::ALL.into_iter().find(|role| role.as_str() == name);
            Requirement::Roles(names.split(' ').filter_map(role).collect())
        }
        None if requirement == "none" => Requirement::None,
        None => Requirement::Credential(requirement),
    };
    Some(RouteRule { method, path: path.to_owned(), requirement, body_limit })
}
