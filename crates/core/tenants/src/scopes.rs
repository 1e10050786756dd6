//! The route groups that a key can use.

use crate::error::SettingsError;
use model_types::Route;
use model_types::endpoints::Scope;

/// A group of routes that are allowed or denied together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteGroup {
    /// Text generation in any API format.
    Chat,
    /// The embedding routes.
    Embeddings,
    /// The model list routes.
    Models,
    /// The admin routes, to the extent that the role of the key's user allows.
    Admin,
    /// The self-service routes, with which a user manages their own API keys.
    SelfService,
    /// Image generation and OCR.
    Images,
    /// Speech, transcription and voice conversations.
    Audio,
}

impl RouteGroup {
    /// All route groups.
    pub const ALL: [Self; 7] =
        [Self::Chat, Self::Embeddings, Self::Models, Self::Admin, Self::SelfService, Self::Images, Self::Audio];

    /// Returns the group that a route belongs to.
    pub fn for_route(route: &Route) -> Self {
        let of_wire = if route.wire.is_embedding() { Scope::Embeddings } else { Scope::Chat };
        match route.kind.map_or(of_wire, |kind| kind.scope) {
            Scope::Chat => Self::Chat,
            Scope::Embeddings => Self::Embeddings,
            Scope::Images => Self::Images,
            Scope::Audio => Self::Audio,
        }
    }

    /// Returns the group's name as used in JSON and SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Chat => "chat",
            Self::Embeddings => "embeddings",
            Self::Models => "models",
            Self::Admin => "admin",
            Self::SelfService => "own",
            Self::Images => "images",
            Self::Audio => "audio",
        }
    }

    fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// The groups of API routes that a key can use. An empty set allows all model routes, but not the admin or key
/// management routes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scopes(u8);

impl Scopes {
    /// The bit that marks the key of a user's programs. It has no name, and 0.3.0 ignores it in a key record.
    const PROGRAM: u8 = 1 << 7;

    /// Returns the same groups for the key of a user's programs.
    pub(crate) fn for_program(self) -> Self {
        let groups = RouteGroup::ALL.into_iter().filter(|group| self.allows(*group));
        Self(groups.fold(Self::PROGRAM, |bits, group| bits | group.bit()))
    }

    /// Returns whether the key belongs to a user's device logins and MCP clients, which have only the permissions that
    /// the user consented to.
    pub fn is_program(self) -> bool {
        self.0 & Self::PROGRAM != 0
    }

    /// Parses a list of group names.
    pub fn parse<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> Result<Self, SettingsError> {
        let mut bits = 0;
        for name in names {
            let group = RouteGroup::ALL.into_iter().find(|group| group.as_str() == name.as_ref());
            let known = RouteGroup::ALL.map(RouteGroup::as_str).join(", ");
            bits |= group
                .ok_or_else(|| SettingsError::invalid("scopes", format!("Each scope must be one of: {known}.")))?
                .bit();
        }
        Ok(Self(bits))
    }

    /// Returns whether the routes of `group` are allowed.
    pub fn allows(self, group: RouteGroup) -> bool {
        if self.0 == 0 {
            !matches!(group, RouteGroup::Admin | RouteGroup::SelfService)
        } else {
            self.0 & group.bit() != 0
        }
    }

    /// Returns whether this set allows every group that `other` allows.
    pub fn covers(self, other: Self) -> bool {
        RouteGroup::ALL.into_iter().all(|group| self.allows(group) || !other.allows(group))
    }

    /// Returns whether the set excludes a group that a key has by default.
    pub(crate) fn restricts_inference(self) -> bool {
        !self.covers(Self::default())
    }

    /// Returns the names of the groups in the set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        RouteGroup::ALL.into_iter().filter(move |group| self.0 & group.bit() != 0).map(RouteGroup::as_str)
    }

    /// Returns the set in its stored form.
    pub fn bits(self) -> u8 {
        self.0
    }

    /// Reads the stored form of a set.
    pub fn from_bits(bits: u8) -> Self {
        Self(bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::Role;

    #[test]
    fn empty_scopes_allow_every_group_except_admin() {
        let allowed = |scopes: Scopes| RouteGroup::ALL.map(|group| scopes.allows(group));
        assert_eq!(allowed(Scopes::default()), [true, true, true, false, false, true, true]);
        assert_eq!(allowed(Scopes::parse(["chat", "admin"]).unwrap()), [true, false, false, true, false, false, false]);
        assert_eq!(Scopes::parse(["admin", "chat"]).unwrap().names().collect::<Vec<_>>(), ["chat", "admin"]);
        assert!(matches!(Scopes::parse(["root"]), Err(SettingsError::Invalid { field: "scopes", .. })));
    }

    #[test]
    fn every_role_has_its_name() {
        assert!(Role::ALL.into_iter().all(|role| Role::parse(role.as_str()) == Some(role)));
        let numbers = Role::ALL.map(|role| role as usize);
        assert_eq!(numbers, [0, 1, 2, 3, 4, 5], "records of keys hold them");
        assert_eq!(Role::parse("root"), None);
    }
}
