//! Limits a key to the rights that its creator had and that its owner has now.
//!
//! A key stores where its rights came from. Its effective rights are computed from the current user and
//! team whenever the key is loaded.

use crate::role::Role;
use ledger::model::Priority;

/// The caps on an API key's role, models and priority that result from who created it, so that a key never has more
/// rights than its creator. The default value adds no caps, and applies to keys from earlier releases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delegation {
    /// The role of the key's creator, if it is known.
    pub creator: Option<Role>,
    /// The most privileged role that the key can act with, or `None` if its role is not capped.
    pub role_limit: Option<Role>,
    /// Whether the key's team is fixed, so that the key never inherits a team from its user.
    pub team_fixed: bool,
    /// Whether a team lead or a member chose the key's model list. 0.3.0 applies the team's list only to such keys.
    pub models_bounded: bool,
    /// The highest priority that the key can use if its team sets no priority for its members' keys. If the team sets
    /// such a priority, that is the cap instead. `None` means that the key's priority is not capped, even by the team.
    pub fallback_priority: Option<Priority>,
    /// Whether a team lead can know the key's secret, because a lead or an earlier release issued it. Such a key does
    /// not get the MCP grants and personal tokens of its user.
    pub is_secret_shared: bool,
}

impl Delegation {
    /// Returns these caps, tightened for a key whose secret is given to a user with `role`, so that the key grants that
    /// user no additional rights. `default_priority` becomes the priority cap if the key's team sets no priority for
    /// its members.
    #[must_use]
    pub fn restricted_to(self, role: Role, default_priority: Priority) -> Self {
        match role {
            Role::RootAdmin => self,
            Role::GatewayAdmin => self.with_role_limit(role),
            Role::TeamLead | Role::Auditor | Role::Finance | Role::GatewayUser => Self {
                creator: if self.creator == Some(Role::TeamLead) { self.creator } else { Some(role) },
                role_limit: Some(Role::GatewayUser),
                team_fixed: self.team_fixed || role == Role::TeamLead,
                models_bounded: true,
                fallback_priority: Some(default_priority),
                is_secret_shared: self.is_secret_shared || role == Role::TeamLead,
            },
        }
    }

    /// Returns a copy in which the key's role is capped at `role`, in addition to any existing cap.
    #[must_use]
    pub fn with_role_limit(self, role: Role) -> Self {
        Self { role_limit: Some(self.role_limit.map_or(role, |limit| limit.intersect(role))), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restriction_never_widens_a_delegation() {
        let from_lead = Delegation::default().restricted_to(Role::TeamLead, Priority(5));
        for role in Role::ALL {
            assert_eq!(from_lead.restricted_to(role, Priority(5)), from_lead, "{role:?}");
        }
        let from_admin = Delegation::default().restricted_to(Role::GatewayAdmin, Priority(5));
        assert_eq!(from_admin, Delegation { role_limit: Some(Role::GatewayAdmin), ..Delegation::default() });
    }
}
