//! Limits a key to the rights that its creator had and that its owner has now.
//!
//! A key stores where its rights came from. Its effective rights are computed from the current user and team whenever the key is loaded.

use super::owners::MemberKeys;
use super::record::Record;
use crate::model_patterns::ModelPatterns;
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
    /// Whether the key is restricted to the models that its team currently allows for members' keys.
    pub models_bounded: bool,
    /// The highest priority that the key can use if its team sets no priority for its members' keys. If the team sets
    /// such a priority, that is the cap instead. `None` means that the key's priority is not capped, even by the team.
    pub fallback_priority: Option<Priority>,
    /// Whether a team lead can know the key's secret, because a lead or an earlier release issued it. Such a key does
    /// not get the MCP grants and personal tokens of its user.
    pub is_secret_shared: bool,
}

/// The current state of a key's user and team.
#[derive(Clone, Debug)]
pub(super) struct OwnerState {
    /// The settings that the key's team applies to its members' keys, such as the allowed models and the priority.
    pub(super) members: MemberKeys,
    /// Whether the key's team is its user's primary team.
    pub(super) is_primary_team: bool,
    /// Whether the key's user belongs to the key's team. True for a key without a user.
    pub(super) is_member: bool,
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

    /// Returns the most urgent priority that the key can use. `member_priority` is the priority that the key's team
    /// sets for members' keys, if any.
    pub fn priority_bound(self, member_priority: Option<Priority>) -> Priority {
        self.fallback_priority.map_or(Priority(0), |fallback| member_priority.unwrap_or(fallback))
    }

    /// Reduces the role, priority and models in an API key's `record` to what these caps and the key's current user and
    /// team (`owner`) allow. Returns `false` if the key must be rejected, because a team lead or member created it and
    /// its user is not in the key's team. A member's key is also rejected if it has no team, but a member's sign-in
    /// (`is_sign_in`) is never rejected.
    pub(super) fn apply(self, record: &mut Record, owner: &OwnerState, is_sign_in: bool) -> bool {
        // The lead role applies only to the team that the user currently leads.
        let leads_elsewhere = record.role == Some(Role::TeamLead) && !owner.is_primary_team;
        let limit = if leads_elsewhere { Some(Role::GatewayUser) } else { self.role_limit };
        record.role = record.role.map(|role| limit.map_or(role, |limit| role.intersect(limit)));
        let bound = self.priority_bound(owner.members.priority).0;
        record.priority = record.priority.max(bound);
        record.ceiling = record.ceiling.max(bound);
        if self.models_bounded {
            // An empty list would allow every model. The empty pattern matches none.
            record.models = common_models(&record.models, &owner.members.models).unwrap_or_else(|| vec![String::new()]);
        }
        match self.creator {
            Some(Role::TeamLead) => owner.is_member,
            // Without a team, nothing would limit a key that a member created.
            Some(Role::GatewayUser) => is_sign_in || record.team.is_some() && owner.is_member,
            _ => true,
        }
    }
}

/// Returns the model patterns that both a key and a team allow, or `None` if they have none in common. An empty
/// `key` list stays empty, because such a key inherits its team's list when the caller is built.
pub(super) fn common_models(key: &[String], team: &[String]) -> Option<Vec<String>> {
    if key.is_empty() || team.is_empty() {
        return Some(key.to_vec());
    }
    let allowed_by = |models: &[String], others: &[String]| {
        let allowed = ModelPatterns::new(others);
        models.iter().filter(|model| allowed.allows(model)).cloned().collect::<Vec<_>>()
    };
    let mut both = allowed_by(key, team);
    let more: Vec<String> = allowed_by(team, key).into_iter().filter(|model| !both.contains(model)).collect();
    both.extend(more);
    Some(both).filter(|both| !both.is_empty())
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

    #[test]
    fn common_models_are_allowed_by_both_lists() {
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (key, team, expected) in [
            ("opus gpt-4", "gpt-*", Some("gpt-4")),
            ("gpt-*", "gpt-4 opus", Some("gpt-4")),
            ("opus", "opus", Some("opus")),
            ("opus", "", Some("opus")),
            ("opus", "gpt-*", None),
        ] {
            assert_eq!(common_models(&list(key), &list(team)), expected.map(list), "{key} in {team}");
        }
    }
}
