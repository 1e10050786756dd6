//! Classifies an upstream's errors and finish reasons by who can fix them.
//!
//! Retries, circuit breakers, the client's error and alerts all derive from the class.

use crate::chat::{Event, Failure, StopReason};
use crate::{FailureClass, FailureRule, rules};
use std::sync::Arc;

/// The length of the start of a message that rules are matched against. The rest can only quote the request.
const MESSAGE_BYTES_MAX: usize = 4_096;

/// The maximum number of characters that are kept of a finish reason.
const FINISH_REASON_CHARS_MAX: usize = 47;

/// The rules for one target. The default value has only the rules for every provider.
#[derive(Clone, Debug, Default)]
pub struct FailureRules(Option<Arc<[FailureRule]>>);

impl FailureRules {
    /// Combines an operator's rules with the built-in rules for `provider`.
    pub fn new(own: &[FailureRule], provider: Option<&str>) -> Result<Self, &'static str> {
        if let Some(problem) = own.iter().find_map(FailureRule::problem) {
            return Err(problem);
        }
        let mut rules = own.to_vec();
        rules.iter_mut().flat_map(|rule| &mut rule.message).for_each(|phrase| *phrase = phrase.to_lowercase());
        let provider = provider.and_then(|id| rules::providers().get(id));
        rules.extend(provider.into_iter().flat_map(|provider| &provider.failures).cloned());
        Ok(Self((!rules.is_empty()).then(|| rules.into())))
    }

    fn find(&self, matches: impl Fn(&FailureRule) -> bool) -> Option<FailureClass> {
        let own = self.0.iter().flat_map(|rules| rules.iter());
        own.chain(rules::failures()).find(|rule| matches(rule))?.class
    }

    /// Sets the class of an error, and corrects a status that would mislead the client about retrying.
    pub fn classify(&self, failure: &mut Failure) {
        use FailureClass::{Context, Credit, Generation, Key, ModelMissing, RateLimit, Request, SpendCap, Target};
        let message = failure.message[..failure.message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_lowercase();
        (failure.class, failure.is_unclassified) = match (
            self.find(|rule| rule.matches_error(failure.status, failure.code.as_deref(), &message)),
            failure.status,
        ) {
            (Some(class), _) => (class, false),
            (None, 400 | 413 | 422) => (Request, failure.param.is_none()),
            (None, 401) => (Key, false),
            (None, 402) => (Credit, false),
            // Providers also forbid single requests. Only a health check can tell the difference.
            (None, 403) => (Key, true),
            (None, 404 | 410) => (ModelMissing, false),
            (None, 429) => (RateLimit, false),
            (None, 408 | 500..) => (Target, false),
            (None, 400..) => (Generation, true),
            (None, _) => (Target, true),
        };
        failure.status = match (failure.class, failure.status) {
            (Request | Context, 500..) => 400,
            (RateLimit, 498..) | (Credit | SpendCap, 500..) => 429,
            (Target, 424) => 502,
            (_, status) => status,
        };
    }

    /// Returns the failure that a nonstandard finish reason reports, or `None` if the response ended in a normal way.
    pub fn finish_failure(&self, reason: &str) -> Option<Failure> {
        let known = self.find(|rule| rule.matches_finish_reason(reason));
        let class = Some(known.unwrap_or(FailureClass::Generation)).filter(|class| class.fails_over())?;
        let plain = |letter: char| if letter.is_ascii_alphanumeric() || "_-.".contains(letter) { letter } else { '_' };
        let reason: String = reason.chars().take(FINISH_REASON_CHARS_MAX).map(plain).collect();
        let message = format!("The provider ended the response early, with the finish reason {reason}.");
        let is_unclassified = known.is_none();
        Some(Failure {
            status: 502,
            message,
            code: Some(reason),
            class,
            is_unclassified,
            is_finish_reason: true,
            ..Failure::default()
        })
    }

    /// Classifies an error event, and replaces a nonstandard finish reason that has a standard meaning.
    pub(crate) fn apply(&self, event: &mut Event) {
        match event {
            Event::Failed(failure) => self.classify(failure),
            Event::Stop(stop) => {
                let StopReason::Other(reason) = &*stop else { return };
                *stop = match self.find(|rule| rule.matches_finish_reason(reason)) {
                    Some(FailureClass::Success) => StopReason::End,
                    Some(FailureClass::Context) => StopReason::Context,
                    Some(FailureClass::Request) => StopReason::Filter,
                    _ => return,
                };
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
