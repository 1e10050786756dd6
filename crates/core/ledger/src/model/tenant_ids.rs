//! The IDs of API keys, users and teams. Each has its own type, so that one cannot be passed as another. Code that
//! accepts any of them takes a [`Scope`].

use super::{Scope, ScopeKind};
use serde::{Deserialize, Serialize};

macro_rules! tenant_id {
    ($(#[$doc:meta])* $name:ident, $kind:ident, $accessor:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub [u8; 16]);

        impl $name {
            /// Returns the scope with this ID.
            pub const fn scope(self) -> Scope {
                Scope { kind: ScopeKind::$kind, id: self.0 }
            }
        }

        impl Scope {
            #[doc = concat!("Returns the scope's ID if it is a [`", stringify!($name), "`].")]
            pub const fn $accessor(self) -> Option<$name> {
                if matches!(self.kind, ScopeKind::$kind) { Some($name(self.id)) } else { None }
            }
        }

        impl From<[u8; 16]> for $name {
            fn from(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }
        }

        impl AsRef<[u8]> for $name {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
    };
}

tenant_id!(
    /// The ID of an API key.
    KeyId, Key, key
);
tenant_id!(
    /// The ID of a user.
    UserId, User, user
);
tenant_id!(
    /// The ID of a team.
    TeamId, Team, team
);

/// The choice between a key, a user and a team, for settings and pages that cannot refer to a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TenantKind {
    /// An API key.
    Key,
    /// A user.
    User,
    /// A team, which settings refer to by default.
    #[default]
    Team,
}

impl TenantKind {
    /// All kinds, from the narrowest to the widest.
    pub const ALL: [Self; 3] = [Self::Key, Self::User, Self::Team];

    /// Parses the prefix of a scope, such as `key` in `key:NAME`.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns `key`, `user` or `team`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::User => "user",
            Self::Team => "team",
        }
    }

    /// Returns the word for the kind in messages.
    pub fn noun(self) -> &'static str {
        if self == Self::Key { "API key" } else { self.name() }
    }

    /// Returns the kind of such a tenant's scope.
    pub fn scope_kind(self) -> ScopeKind {
        match self {
            Self::Key => ScopeKind::Key,
            Self::User => ScopeKind::User,
            Self::Team => ScopeKind::Team,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_yields_only_the_id_of_its_own_kind() {
        let scope = UserId([7; 16]).scope();
        assert_eq!((scope.key(), scope.user(), scope.team()), (None, Some(UserId([7; 16])), None));
    }
}
