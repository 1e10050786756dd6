//! Identifies the key, user, team or profile that an MCP grant belongs to.

use crate::format;
use crate::format::parse_id;
use ledger::model::{KeyId, Scope, TeamId, TenantKind, UserId};
use serde::Serializer;
use serde::{Deserialize, Serialize};
use std::fmt;
use tenants::caller::Caller;

/// The holder of a grant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(from = "JsonSubject")]
pub enum McpSubject {
    /// A key, user or team.
    Tenant(Scope),
    /// The keys, users and teams that have the named profile.
    Profile(String),
}

impl McpSubject {
    /// Returns everything whose MCP grants apply to `caller`: its key, user and teams, and their profiles.
    pub fn for_caller(caller: &Caller) -> impl Iterator<Item = Self> {
        let owners = caller.owners.scopes().filter(|scope| scope.user().is_none() || caller.mcp_user().is_some());
        owners.map(Self::Tenant).chain(caller.mcp_profiles().iter().cloned().map(Self::Profile))
    }

    /// Returns the key, user or team, or `None` for a profile.
    pub fn scope(&self) -> Option<Scope> {
        match *self {
            Self::Tenant(scope) => Some(scope),
            Self::Profile(_) => None,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        Some(match text.split_once(':')? {
            ("profile", name) => Self::Profile(name.to_owned()),
            (kind, id) => Self::Tenant(Scope { kind: TenantKind::parse(kind)?.scope_kind(), id: parse_id(id)? }),
        })
    }
}

/// The form of a subject in `mcp.json` and in messages between nodes.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum JsonSubject {
    Key(KeyId),
    User(UserId),
    Team(TeamId),
    Profile(String),
}

impl From<JsonSubject> for McpSubject {
    fn from(subject: JsonSubject) -> Self {
        match subject {
            JsonSubject::Key(id) => Self::Tenant(id.scope()),
            JsonSubject::User(id) => Self::Tenant(id.scope()),
            JsonSubject::Team(id) => Self::Tenant(id.scope()),
            JsonSubject::Profile(name) => Self::Profile(name),
        }
    }
}

impl Serialize for McpSubject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Tenant(scope) => serializer.collect_map([(format::kind(scope.kind), scope.id)]),
            Self::Profile(name) => serializer.collect_map([("profile", name)]),
        }
    }
}

/// Writes the stored form: `key:ID`, `user:ID`, `team:ID` or `profile:NAME`.
impl fmt::Display for McpSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Profile(name) => write!(f, "profile:{name}"),
            Self::Tenant(scope) => f.write_str(&format::scope(*scope)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_subject_keeps_its_released_json_and_sql_forms() {
        let id = [0xab; 16];
        for (subject, json, text) in [
            (McpSubject::Tenant(KeyId(id).scope()), json!({ "key": id }), format!("key:{}", "ab".repeat(16))),
            (McpSubject::Tenant(UserId(id).scope()), json!({ "user": id }), format!("user:{}", "ab".repeat(16))),
            (McpSubject::Tenant(TeamId(id).scope()), json!({ "team": id }), format!("team:{}", "ab".repeat(16))),
            (McpSubject::Profile("a:b".to_owned()), json!({ "profile": "a:b" }), "profile:a:b".to_owned()),
        ] {
            assert_eq!((json!(subject), subject.to_string()), (json.clone(), text.clone()));
            assert_eq!(McpSubject::deserialize(json).unwrap(), subject);
            assert_eq!(McpSubject::parse(&text), Some(subject));
        }
    }
}
