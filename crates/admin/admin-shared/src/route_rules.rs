//! The credential that each route requires, for the CLI's help, the manual and tests.
//!
//! They read a generated copy of the route table, because the table itself would link every admin handler.

use std::fmt;
use store::role::Role;

const COPY: &str = include_str!("route_rules.txt");

/// The credential that a route requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// No credential.
    None,
    /// The route requires the credential that the text describes, e.g. "An SSO session".
    Credential(&'static str),
    /// The caller must have one of the listed roles.
    Roles(Vec<Role>),
}

/// The method and path of one HTTP route, with the credential that the route requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteRule {
    /// The HTTP method, in lowercase.
    pub method: &'static str,
    /// The absolute path, with parameters in braces.
    pub path: String,
    /// The credential that the route requires.
    pub requirement: Requirement,
}

/// Formats a line of the generated copy.
impl fmt::Display for RouteRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.method, self.path)?;
        match &self.requirement {
            Requirement::None => f.write_str("none"),
            Requirement::Credential(credential) => f.write_str(credential),
            Requirement::Roles(roles) => {
                f.write_str("roles")?;
                roles.iter().try_for_each(|role| write!(f, " {}", role.as_str()))
            }
        }
    }
}

/// Returns every route that a node serves, with the credential that it requires.
pub fn route_rules() -> Vec<RouteRule> {
    COPY.lines().filter(|line| !line.starts_with('#')).filter_map(parse).collect()
}

fn parse(line: &'static str) -> Option<RouteRule> {
    let (method, rest) = line.split_once(' ')?;
    let (path, requirement) = rest.split_once(' ')?;
    let requirement = match requirement.strip_prefix("roles ") {
        Some(names) => {
            let role = |name| Role::ALL.into_iter().find(|role| role.as_str() == name);
            Requirement::Roles(names.split(' ').filter_map(role).collect())
        }
        None if requirement == "none" => Requirement::None,
        None => Requirement::Credential(requirement),
    };
    Some(RouteRule { method, path: path.to_owned(), requirement })
}
