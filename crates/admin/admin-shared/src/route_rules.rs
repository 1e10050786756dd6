//! The credential that each route requires, as listed in `tests/it/route_rules.txt` for the tests and the manual.

use std::fmt;
use store::role::Role;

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
