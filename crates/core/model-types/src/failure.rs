//! The classes of upstream failures, and the rules that assign them.

use serde::{Deserialize, Serialize};

/// The cause of a failure, by who can fix it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureClass {
    /// Nothing failed.
    Success,
    /// The request is invalid, and only the client can fix it.
    Request,
    /// The prompt does not fit the context window, and the client must shorten it.
    Context,
    /// Only this generation failed, e.g. with a malformed tool call.
    Generation,
    /// The target is broken or overloaded.
    #[default]
    Target,
    /// The target has no capacity for the request at the moment.
    RateLimit,
    /// The target does not serve the model, e.g. because it was retired.
    ModelMissing,
    /// The provider rejects the gateway's API key.
    Key,
    /// The provider account has no credit.
    Credit,
    /// The provider account has reached a spending limit.
    SpendCap,
    /// The gateway ended the call, because of one of its own rules or because the client left.
    #[serde(skip)]
    Policy,
}

impl FailureClass {
    /// Returns whether another target might serve the request.
    pub fn fails_over(self) -> bool {
        !matches!(self, Self::Success | Self::Request | Self::Context | Self::Policy)
    }

    /// Returns whether the failure counts toward the circuit breaker once it is confirmed. A missing model or a lack of
    /// credit does not, because models that are not affected can share the circuit breaker.
    pub fn opens_circuit(self) -> bool {
        matches!(self, Self::Target | Self::Key)
    }

    /// Returns whether the failure lasts until an operator acts.
    pub fn needs_operator(self) -> bool {
        matches!(self, Self::ModelMissing | Self::Key) || self.is_unfunded()
    }

    /// Returns whether the provider account cannot pay for requests.
    pub fn is_unfunded(self) -> bool {
        matches!(self, Self::Credit | Self::SpendCap)
    }
}

/// A rule that assigns a class to errors or to finish reasons. An empty list is not a condition.
///
/// An error matches if it has one of the statuses, and also one of the codes or one of the phrases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FailureRule {
    /// The class to assign. It is required, but the configuration loader checks each field on its own.
    pub class: Option<FailureClass>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    status: Vec<u16>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    code: Vec<String>,
    /// Phrases, one of which the message must contain.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub message: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    finish_reason: Vec<String>,
}

impl FailureRule {
    /// Returns a description of what makes the rule invalid, if anything does.
    pub fn problem(&self) -> Option<&'static str> {
        let is_for_errors = !(self.status.is_empty() && self.code.is_empty() && self.message.is_empty());
        if self.class.is_none() {
            Some("a rule needs a `class`")
        } else if is_for_errors != self.finish_reason.is_empty() {
            Some("a rule needs either `finish_reason`, or at least one of `status`, `code` and `message`")
        } else if is_for_errors && self.class == Some(FailureClass::Success) {
            Some("only a `finish_reason` can have the class \"success\"")
        } else if self.message.iter().any(|phrase| phrase.trim().is_empty()) {
            Some("a phrase in `message` is empty")
        } else {
            None
        }
    }

    /// Returns whether the rule applies to the finish reason `reason`.
    pub fn matches_finish_reason(&self, reason: &str) -> bool {
        contains_word(&self.finish_reason, reason)
    }

    /// Returns whether the rule applies to an error. `message` must be in lowercase.
    pub fn matches_error(&self, status: u16, code: Option<&str>, message: &str) -> bool {
        let has_code = code.is_some_and(|code| contains_word(&self.code, code));
        let has_phrase = || self.message.iter().any(|phrase| message.contains(phrase));
        self.finish_reason.is_empty()
            && (self.status.is_empty() || self.status.contains(&status))
            && (self.code.is_empty() && self.message.is_empty() || has_code || has_phrase())
    }
}

fn contains_word(words: &[String], word: &str) -> bool {
    words.iter().any(|known| known.eq_ignore_ascii_case(word))
}
