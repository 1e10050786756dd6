//! Screens requests and answers by the rules of the firewall: those that are in force on this node, and what they found.

mod answers;
mod call;
pub mod counts;
pub mod examples;
mod findings;
pub mod found_by;
mod late_end;
mod outside;
mod outside_stream;
mod requests;
mod sealing;
pub(crate) mod services;
mod streams;

pub use answers::{AnswerRules, Unscreened};
pub use call::CallFindings;
pub use findings::Findings;
pub use late_end::LateEnd;
pub use outside::Outside;
pub use outside_stream::OutsideStream;
pub use requests::{Screen, screen};
pub use services::{Match, NamesModel};
pub use streams::AnswerStream;

use firewall::rules::{BadRule, RuleSet};
use firewall::scan::Scanner;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

/// The rules as nodes have them from each other. `Debug` does not show the secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Document {
    /// Grows by one with each change.
    pub number: u64,
    /// Of the first document, and the same ever since: what stand-ins and kept conversations are made with.
    pub secret: [u8; 32],
    /// What is decided.
    pub rules: RuleSet,
    /// What was decided before the last change, so that it can be undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<RuleSet>,
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Document").field("number", &self.number).finish_non_exhaustive()
    }
}

/// What is in force on this node.
#[derive(Debug, Default)]
pub struct Firewall {
    in_force: RwLock<Arc<InForce>>,
    /// What its rules found lately.
    pub examples: Arc<examples::Examples>,
}

/// The rules of a moment.
#[derive(Debug, Default)]
pub struct InForce {
    /// None until there are rules.
    pub document: Option<Document>,
    /// None where no rule looks at anything.
    scanner: Option<Arc<Scanner>>,
    /// The group has later rules, some of which refuse or redact, and this node does not know them yet.
    pub(crate) is_behind: bool,
}

impl Firewall {
    /// Puts rules in force, for requests to come.
    ///
    /// # Errors
    /// Names the rule that cannot be built; those before it stay in force.
    pub fn put(&self, document: Document) -> Result<(), BadRule> {
        document.rules.check()?;
        let scanner = if document.rules.is_idle() { None } else { Some(Arc::new(Scanner::new(&document.rules)?)) };
        self.replace(InForce { document: Some(document), scanner, is_behind: false });
        Ok(())
    }

    /// Notes that the group has later rules than this node, or that it has them again.
    pub fn set_behind(&self, is_behind: bool) {
        let now = self.now();
        if now.is_behind != is_behind {
            self.replace(InForce { document: now.document.clone(), scanner: now.scanner.clone(), is_behind });
        }
    }

    /// Returns the version of the active rules, or 0 if there are none.
    pub fn version(&self) -> u64 {
        self.now().document.as_ref().map_or(0, |document| document.number)
    }

    /// What is in force.
    pub fn now(&self) -> Arc<InForce> {
        self.in_force.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn replace(&self, in_force: InForce) {
        *self.in_force.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(in_force);
    }
}

#[cfg(test)]
mod tests;
