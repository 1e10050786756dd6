//! Screens requests and responses with guardrails. This module holds the rules that are in effect on this node and
//! records their matches.

mod attempt_matches;
pub mod counts;
mod deferred_completion;
mod encryption;
pub mod examples;
mod external_filters;
mod external_stream;
mod findings;
pub mod match_report;
mod requests;
mod responses;
pub(crate) mod services;
mod streams;
mod tool_calls;
mod unreadable;

pub use attempt_matches::CallFindings;
pub use deferred_completion::DeferredCompletion;
pub use external_filters::ExternalFilters;
pub use external_stream::ExternalFilterStream;
pub use findings::Findings;
pub use requests::{RequestScreen, screen};
pub use responses::{ResponseRules, ScreeningError};
pub use services::{Match, NamesModel};
pub use streams::StreamScreener;
pub use tool_calls::{ToolData, ToolScreen};

use firewall::rules::{BadRule, RuleSet};
use firewall::scan::Scanner;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The guardrail rules in the form that nodes exchange. `Debug` does not show the secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesDocument {
    /// The version number of the rules, which increases by one with each change.
    pub number: u64,
    /// The secret from which redaction placeholders and the encryption key for stored conversations are derived. It is
    /// generated with the first version of the rules and never changes.
    pub secret: [u8; 32],
    /// The current rules.
    pub rules: RuleSet,
    /// The rules before the last change, kept so that the change can be undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<RuleSet>,
}

impl fmt::Debug for RulesDocument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Document").field("number", &self.number).finish_non_exhaustive()
    }
}

/// The guardrail state of this node.
#[derive(Debug, Default)]
pub struct Firewall {
    active: RwLock<Arc<ActiveRules>>,
    /// Masked examples of recent matches.
    pub examples: Arc<examples::Examples>,
}

/// A snapshot of the rules that are in effect.
#[derive(Debug, Default)]
pub struct ActiveRules {
    /// The rules together with their version and secret, or `None` if no rules have been set yet.
    pub document: Option<RulesDocument>,
    /// The compiled rules, or `None` if no rule is active.
    scanner: Option<Arc<Scanner>>,
    /// Whether this node's rules are out of date: the cluster has newer rules that block or redact content, and this
    /// node has not received them yet.
    pub(crate) is_stale: bool,
}

impl Firewall {
    /// Activates a rules document for future requests.
    ///
    /// # Errors
    ///
    /// Returns an error that names the rule that cannot be compiled. The previous rules then stay in effect.
    pub fn activate(&self, document: RulesDocument) -> Result<(), BadRule> {
        document.rules.check()?;
        let scanner =
            if document.rules.are_all_disabled() { None } else { Some(Arc::new(Scanner::new(&document.rules)?)) };
        self.replace(ActiveRules { document: Some(document), scanner, is_stale: false });
        Ok(())
    }

    /// Records whether this node is missing newer rules that the cluster has.
    pub fn set_stale(&self, is_behind: bool) {
        let now = self.active_rules();
        if now.is_stale != is_behind {
            self.replace(ActiveRules {
                document: now.document.clone(),
                scanner: now.scanner.clone(),
                is_stale: is_behind,
            });
        }
    }

    /// Returns the version of the active rules, or 0 if there are none.
    pub fn version(&self) -> u64 {
        self.active_rules().document.as_ref().map_or(0, |document| document.number)
    }

    /// Returns the rules that are currently in effect.
    pub fn active_rules(&self) -> Arc<ActiveRules> {
        self.active.read().clone()
    }

    fn replace(&self, active: ActiveRules) {
        *self.active.write() = Arc::new(active);
    }
}

#[cfg(test)]
mod tests;
