//! The service tiers of API keys.

use ledger::model::Priority;
use serde::{Deserialize, Serialize};

/// A named service class for API keys, which determines their default priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tier {
    /// The tier for the company's own interactive workloads.
    Internal,
    /// The tier for partners.
    Partner,
    /// The default tier.
    Standard,
    /// The tier for external clients.
    External,
}

impl Tier {
    /// All tiers, from highest to lowest priority.
    pub const ALL: [Self; 4] = [Self::Internal, Self::Partner, Self::Standard, Self::External];

    /// Returns the default priority of keys in this tier.
    pub fn priority(self) -> Priority {
        match self {
            Self::Internal => Priority(1),
            Self::Partner => Priority(3),
            Self::Standard => Priority(5),
            Self::External => Priority(7),
        }
    }

    /// Returns the tier's name as used in JSON, SQL and headers.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Internal => "internal",
            Self::Partner => "partner",
            Self::Standard => "standard",
            Self::External => "external",
        }
    }

    /// Parses a tier name, or returns `None` if it is unknown.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|tier| tier.as_str() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tier_names_a_priority() {
        let pairs: Vec<_> = Tier::ALL.into_iter().map(|tier| (tier.as_str(), tier.priority().0)).collect();
        assert_eq!(pairs, [("internal", 1), ("partner", 3), ("standard", 5), ("external", 7)]);
        assert!(Tier::ALL.into_iter().all(|tier| Tier::parse(tier.as_str()) == Some(tier)));
        assert_eq!(Tier::parse("gold"), None);
    }
}
