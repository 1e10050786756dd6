//! What a key may be used for, by groups of routes, and what its user's role allows on the admin routes.

use super::store::StoreError;
use dialects::Route;
use dialects::kinds::Scope;

/// Routes that are allowed or not together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteGroup {
    /// Text from a model, in any dialect.
    Chat,
    /// Embeddings.
    Embeddings,
    /// Lists of models.
    Models,
    /// The admin routes, as far as the role of the key's user goes.
    Admin,
    /// The keys of whoever it belongs to.
    Own,
    /// Pictures that are made, and pages that are read.
    Images,
    /// Speech, transcriptions and conversations by voice.
    Audio,
}

impl RouteGroup {
    /// Every group.
    pub const ALL: [Self; 7] =
        [Self::Chat, Self::Embeddings, Self::Models, Self::Admin, Self::Own, Self::Images, Self::Audio];

    /// The one of a route.
    pub fn of(route: &Route) -> Self {
        let of_wire = if route.wire.is_embedding() { Scope::Embeddings } else { Scope::Chat };
        match route.kind.map_or(of_wire, |kind| kind.scope) {
            Scope::Chat => Self::Chat,
            Scope::Embeddings => Self::Embeddings,
            Scope::Images => Self::Images,
            Scope::Audio => Self::Audio,
        }
    }

    /// Its name, as in JSON and SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Chat => "chat",
            Self::Embeddings => "embeddings",
            Self::Models => "models",
            Self::Admin => "admin",
            Self::Own => "own",
            Self::Images => "images",
            Self::Audio => "audio",
        }
    }

    fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// The groups of routes that a key may use. Without any named: models alone, neither admin routes nor keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scopes(u8);

impl Scopes {
    /// Reads names of groups.
    ///
    /// # Errors
    /// [`StoreError::Invalid`] for a name that is none.
    pub fn parse<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> Result<Self, StoreError> {
        let mut bits = 0;
        for name in names {
            let group = RouteGroup::ALL.into_iter().find(|group| group.as_str() == name.as_ref());
            let known = RouteGroup::ALL.map(RouteGroup::as_str).join(", ");
            bits |= group.ok_or_else(|| StoreError::invalid("scopes", format!("each must be one of {known}")))?.bit();
        }
        Ok(Self(bits))
    }

    /// Whether the routes of `group` may be used.
    pub fn allows(self, group: RouteGroup) -> bool {
        if self.0 == 0 { !matches!(group, RouteGroup::Admin | RouteGroup::Own) } else { self.0 & group.bit() != 0 }
    }

    /// The names.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        RouteGroup::ALL.into_iter().filter(move |group| self.0 & group.bit() != 0).map(RouteGroup::as_str)
    }

    pub(super) fn bits(self) -> u8 {
        self.0
    }

    pub(super) fn of_bits(bits: u8) -> Self {
        Self(bits)
    }
}

/// What a user may do on the admin routes. The order is that of records of keys, and says nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Nothing.
    GatewayUser,
    /// Users, teams, keys, limits, prices and usage; nobody's role, no key of another admin.
    GatewayAdmin,
    /// Everything.
    RootAdmin,
    /// People, keys and budgets of the own team.
    TeamLead,
    /// Sees what admins see, and changes nothing.
    Auditor,
    /// Sees usage, prices and budgets.
    Finance,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 6] =
        [Self::GatewayUser, Self::GatewayAdmin, Self::RootAdmin, Self::TeamLead, Self::Auditor, Self::Finance];

    /// Whether it changes what belongs to everybody, so that only a root admin may touch who has it.
    pub fn is_admin(self) -> bool {
        matches!(self, Self::GatewayAdmin | Self::RootAdmin)
    }

    /// Returns the strongest role whose rights both roles have.
    #[must_use]
    pub fn intersect(self, other: Self) -> Self {
        match (self, other) {
            (Self::RootAdmin, role) | (role, Self::RootAdmin | Self::GatewayAdmin) | (Self::GatewayAdmin, role) => role,
            _ if self == other => self,
            _ => Self::GatewayUser,
        }
    }

    /// Its name, as in JSON and SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::GatewayUser => "gateway_user",
            Self::GatewayAdmin => "gateway_admin",
            Self::RootAdmin => "root_admin",
            Self::TeamLead => "team_lead",
            Self::Auditor => "auditor",
            Self::Finance => "finance",
        }
    }

    /// The role of that name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.as_str() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_scope_is_every_group_but_admin() {
        let allowed = |scopes: Scopes| RouteGroup::ALL.map(|group| scopes.allows(group));
        assert_eq!(allowed(Scopes::default()), [true, true, true, false, false, true, true]);
        assert_eq!(allowed(Scopes::parse(["chat", "admin"]).unwrap()), [true, false, false, true, false, false, false]);
        assert_eq!(Scopes::parse(["admin", "chat"]).unwrap().names().collect::<Vec<_>>(), ["chat", "admin"]);
        assert!(matches!(Scopes::parse(["root"]), Err(StoreError::Invalid { field: "scopes", .. })));
    }

    #[test]
    fn every_role_has_its_name() {
        assert!(Role::ALL.into_iter().all(|role| Role::parse(role.as_str()) == Some(role)));
        let numbers = Role::ALL.map(|role| role as usize);
        assert_eq!(numbers, [0, 1, 2, 3, 4, 5], "records of keys hold them");
        assert_eq!(Role::parse("root"), None);
        assert_eq!(Role::ALL.map(Role::as_str), crate::config::ROLES);
    }
}
