//! The key, user and team that a caller's requests count toward.

use ledger::model::{KeyId, Scope, ScopeKind};

/// One of a caller's owners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnerVersion {
    /// The key, user or team.
    pub scope: Scope,
    /// The version of the record from which the caller's limits were read.
    pub version: u64,
}

/// A caller's owners, from the narrowest to the widest. The first owner is always the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerList(Vec<OwnerVersion>);

impl OwnerList {
    /// Returns the list for a key that has no user and no team.
    pub fn for_key(key: KeyId, version: u64) -> Self {
        Self(vec![OwnerVersion { scope: key.scope(), version }])
    }

    /// Returns all owners.
    pub fn as_slice(&self) -> &[OwnerVersion] {
        &self.0
    }

    /// Returns the scopes of all owners.
    pub fn scopes(&self) -> impl Iterator<Item = Scope> + '_ {
        self.0.iter().map(|owner| owner.scope)
    }

    /// Returns the narrowest owner of the type `kind`.
    pub fn find(&self, kind: ScopeKind) -> Option<OwnerVersion> {
        self.0.iter().copied().find(|owner| owner.scope.kind == kind)
    }

    pub(crate) fn key(&self) -> KeyId {
        KeyId(self.0[0].scope.id)
    }

    /// Adds an owner that is wider than all others.
    pub(crate) fn push(&mut self, scope: Scope, version: u64) {
        self.0.push(OwnerVersion { scope, version });
    }

    /// Records that the limits of the owner `scope` now have `version`.
    pub fn set_version(&mut self, scope: Scope, version: u64) {
        self.0.iter_mut().filter(|owner| owner.scope == scope).for_each(|owner| owner.version = version);
    }
}
