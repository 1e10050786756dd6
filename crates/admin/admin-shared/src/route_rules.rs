//! The credential and body limit of each route, as listed in `tests/it/route_rules.txt` for the tests and the manual.

use std::fmt;
use store::role::Role;

/// The body limit of the routes that require no credential.
pub const PUBLIC_BODY_BYTES_MAX: usize = 16 << 10;

/// How much of a request body a route accepts. No route reads a body before it has checked its credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyLimit {
    /// The route ignores the body.
    Unread,
    /// The route rejects a larger body with status 413.
    Bytes(usize),
    /// The limits and the memory budget in the `http` section apply.
    Configured,
}

/// The method, path and body limit of the console's routes that require a session. Their handlers call the admin API
/// with the credential from the session cookie.
pub const CONSOLE_ROUTES: &[(&str, &str, BodyLimit)] = &[
    ("get", "/console", BodyLimit::Unread),
    ("get", "/console/", BodyLimit::Unread),
    ("get", "/console/{*page}", BodyLimit::Unread),
    ("get", "/console/files/{file}", BodyLimit::Unread),
    ("get", "/console/files/requests.csv", BodyLimit::Unread),
    ("get", "/console/files/requests.jsonl", BodyLimit::Unread),
    ("get", "/console/suggestions", BodyLimit::Unread),
    ("get", "/console/authorize", BodyLimit::Unread),
    ("post", "/console/authorize", BodyLimit::Bytes(1 << 10)),
    ("get", "/console/connect/{server}", BodyLimit::Unread),
    ("post", "/console/connect/{server}", BodyLimit::Unread),
    // The longest field is a guardrail's word list.
    ("post", "/console/call", BodyLimit::Bytes(2 << 20)),
    ("post", "/console/content", BodyLimit::Bytes(1 << 10)),
    ("post", "/console/preview", BodyLimit::Bytes(64 << 10)),
    ("post", "/console/playground/chat", BodyLimit::Configured),
    ("get", "/console/playground/chat/{request}", BodyLimit::Unread),
    // A longer response stays plain text.
    ("post", "/console/playground/markdown", BodyLimit::Bytes(256 << 10)),
];

/// The method, path and body limit of the console's routes that require no session.
pub const PUBLIC_CONSOLE_ROUTES: &[(&str, &str, BodyLimit)] = &[
    ("get", "/console/style.css", BodyLimit::Unread),
    ("get", "/console/console.js", BodyLimit::Unread),
    ("get", "/console/enter/{ticket}", BodyLimit::Unread),
    ("get", "/console/join/{token}", BodyLimit::Unread),
    ("post", "/console/join/{token}", BodyLimit::Unread),
    ("post", "/console/sign-in", BodyLimit::Bytes(PUBLIC_BODY_BYTES_MAX)),
    ("get", "/console/sign-in/{issuer}", BodyLimit::Unread),
    ("get", "/console/signed-in", BodyLimit::Unread),
    ("post", "/console/sign-out", BodyLimit::Unread),
];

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

/// The method and path of one HTTP route, with its credential and its body limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteRule {
    /// The HTTP method, in lowercase.
    pub method: &'static str,
    /// The absolute path, with parameters in braces.
    pub path: String,
    /// The credential that the route requires.
    pub requirement: Requirement,
    /// The limit on the request body.
    pub body_limit: BodyLimit,
}

/// Formats a line of the generated copy.
impl fmt::Display for RouteRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.method, self.path)?;
        match self.body_limit {
            BodyLimit::Unread => f.write_str("unread ")?,
            BodyLimit::Bytes(bytes) => write!(f, "{bytes} ")?,
            BodyLimit::Configured => f.write_str("configured ")?,
        }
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
