//! Identifies the key, user, team or profile that an MCP grant belongs to.

use crate::format;
use crate::format::parse_id;
use ledger::model::{Scope, ScopeKind};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The holder of a grant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum McpSubject {
    /// An API key.
    Key([u8; 16]),
    /// A user.
    User([u8; 16]),
    /// A team.
    Team([u8; 16]),
    /// The keys, users and teams that have the named profile.
    Profile(String),
}

impl McpSubject {
    /// Returns the subject for a key, user or team, or `None` for any other scope.
    pub fn from_scope(Scope { kind, id }: Scope) -> Option<Self> {
        match kind {
            ScopeKind::Key => Some(Self::Key(id)),
            ScopeKind::User => Some(Self::User(id)),
            ScopeKind::Team => Some(Self::Team(id)),
            _ => None,
        }
    }

    /// Returns the key, user or team, or `None` for a profile.
    pub fn scope(&self) -> Option<Scope> {
        match *self {
            Self::Key(id) => Some(Scope { kind: ScopeKind::Key, id }),
            Self::User(id) => Some(Scope { kind: ScopeKind::User, id }),
            Self::Team(id) => Some(Scope { kind: ScopeKind::Team, id }),
            Self::Profile(_) => None,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split_once(':')? {
            ("key", id) => parse_id(id).map(Self::Key),
            ("user", id) => parse_id(id).map(Self::User),
            ("team", id) => parse_id(id).map(Self::Team),
            ("profile", name) => Some(Self::Profile(name.to_owned())),
            _ => None,
        }
    }
}

/// Writes the stored form: `key:ID`, `user:ID`, `team:ID` or `profile:NAME`.
impl fmt::Display for McpSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Profile(name) => write!(f, "profile:{name}"),
            tenant => f.write_str(&tenant.scope().map(format::scope).unwrap_or_default()),
        }
    }
}
