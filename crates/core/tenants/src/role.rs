//! The roles that control access to the admin routes.

/// A user's role, which determines what the user can do in the admin API. The variants are not ordered by privilege.
/// Their order must not change, because encoded key records store the variant's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The role has no access to the admin routes.
    GatewayUser,
    /// Manages users, teams, keys, limits, prices and usage, but cannot change roles or another admin's keys.
    GatewayAdmin,
    /// The role has full access to the admin routes.
    RootAdmin,
    /// Manages the users, keys and budgets of the user's own team.
    TeamLead,
    /// Has read-only access to everything that admins can see.
    Auditor,
    /// Can view usage, prices and budgets.
    Finance,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 6] =
        [Self::GatewayUser, Self::GatewayAdmin, Self::RootAdmin, Self::TeamLead, Self::Auditor, Self::Finance];

    /// Returns whether the role can make gateway-wide changes. Only a root admin can modify a user with such a role.
    pub fn is_admin(self) -> bool {
        matches!(self, Self::GatewayAdmin | Self::RootAdmin)
    }

    /// Returns the most privileged role whose permissions are included in both `self` and `other`.
    #[must_use]
    pub fn intersect(self, other: Self) -> Self {
        match (self, other) {
            (Self::RootAdmin, role) | (role, Self::RootAdmin | Self::GatewayAdmin) | (Self::GatewayAdmin, role) => role,
            _ if self == other => self,
            _ => Self::GatewayUser,
        }
    }

    /// Returns the role's name as used in JSON and SQL.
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

    /// Parses a role name, or returns `None` if it is unknown.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.as_str() == name)
    }
}
