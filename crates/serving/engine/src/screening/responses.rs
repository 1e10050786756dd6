//! Applies guardrails to responses, and restores the values that were redacted from the request.

use super::external_filters::{ExternalFilters, Outcome, Verdicts, collect_texts};
use super::findings::Findings;
use super::requests::BlockReason;
use crate::error::Error;
use dialects::text_visitor::{self, TextContext, TextVisitor};
use firewall::placeholder::Placeholders;
use firewall::response_filter::{FilterEvent, ResponseFilter, TextDestination};
use firewall::rules::Mode;
use firewall::scan::{Modes, Scanner};
use firewall::text_stream::merge_overlaps;
use futures_util::future::BoxFuture;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The guardrail settings that apply to the response to one request.
#[derive(Debug)]
pub struct ResponseRules {
    pub(crate) scanner: Arc<Scanner>,
    pub(crate) modes: Modes,
    /// The values that were redacted from the request, with their placeholders.
    pub(crate) placeholders: Placeholders,
    pub(crate) trusted_tools: BTreeSet<String>,
    /// Whether the client is a coding agent. If so, all of its tools are treated as if they were listed in
    /// `trusted_tools`.
    pub(crate) is_coding_agent: bool,
    /// The external guardrails that check the response.
    pub external: Option<ExternalFilters>,
}

impl ResponseRules {
    /// Returns an empty set of rules with no redacted values.
    pub(super) fn none() -> Self {
        Self {
            scanner: Arc::default(),
            modes: Arc::default(),
            placeholders: Placeholders::default(),
            trusted_tools: BTreeSet::new(),
            is_coding_agent: false,
            external: None,
        }
    }

    /// Returns whether any rule can modify or block the response.
    pub(crate) fn can_modify_or_block(&self) -> bool {
        self.modes.iter().any(|mode| mode.is_enforcing())
    }

    /// Classifies a text in the response by where it goes: into a signed reasoning block, into a call to the tool
    /// `tool`, or to the client.
    pub(super) fn destination(&self, is_reasoning: bool, tool: Option<&str>) -> TextDestination {
        match tool {
            _ if is_reasoning => TextDestination::Signed,
            Some(tool) => {
                TextDestination::ToTool { is_trusted: self.is_coding_agent || self.trusted_tools.contains(tool) }
            }
            None => TextDestination::ToClient,
        }
    }

    pub(super) fn record_match(&self, rule: u16, findings: &mut Findings) {
        findings.add(self.scanner.rule_name(rule), self.modes[usize::from(rule)]);
    }

    /// Screens a complete response, including with external guardrails. Returns the new body if it was modified.
    ///
    /// # Errors
    ///
    /// Returns [`ScreeningError::Blocked`] with the rule's name if a rule blocks the response.
    pub fn screen<'a>(
        &'a self,
        body: &'a str,
        findings: &'a mut Findings,
    ) -> BoxFuture<'a, Result<Option<String>, ScreeningError>> {
        Box::pin(async move {
            let verdicts = match &self.external {
                Some(external) => external.check((&self.scanner, &self.modes), true, collect_texts(body)).await?,
                None => Verdicts::default(),
            };
            Ok(self.screen_with_verdicts(body, &verdicts, findings)?)
        })
    }

    /// Screens a complete response, using the `verdicts` that external guardrails have already returned. Returns the
    /// new body if it was modified, `None` if it is unchanged, or an error if a rule blocks it.
    pub(super) fn screen_with_verdicts(
        &self,
        body: &str,
        verdicts: &Verdicts,
        findings: &mut Findings,
    ) -> Result<Option<String>, BlockReason> {
        let mut visitor = ResponseVisitor { rules: self, verdicts, findings, blocked: None };
        let changed = text_visitor::visit(body, &mut visitor);
        match visitor.blocked {
            Some(rule) => Err(BlockReason { rule: self.scanner.rule_name(rule).clone() }),
            // Log probabilities spell out the original text.
            None if self.can_modify_or_block() => Ok(changed.map(text_visitor::stream::strip_logprobs)),
            None => Ok(changed),
        }
    }

    /// Applies the verdicts of external guardrails to `text`, and adds their matches to `findings`. Returns the text
    /// with any redactions, or the index of the rule that blocks it as the error.
    pub(super) fn apply_verdicts<'a>(
        &self,
        text: &'a str,
        verdicts: &Verdicts,
        findings: &mut Findings,
    ) -> Result<Cow<'a, str>, u16> {
        let own = (&*self.scanner, &self.modes);
        match verdicts.outcome_for(text, own, findings) {
            Outcome::Blocked(rule) => Err(rule),
            Outcome::Text { changed: Some(changed), .. } => Ok(Cow::Owned(changed.as_ref().to_owned())),
            Outcome::Text { found, .. } if found.is_empty() => Ok(Cow::Borrowed(text)),
            Outcome::Text { found, kinds, .. } => {
                let others = self.scanner.find(&self.modes, text, "");
                let mut edits = Vec::new();
                for (at, rule) in merge_overlaps(&found, &self.modes) {
                    if others.iter().any(|other| other.range.start < at.end && at.start < other.range.end) {
                        continue;
                    }
                    if self.modes[usize::from(rule)] == Mode::Enforce {
                        return Err(rule);
                    }
                    let kind = kinds.iter().find(|(start, _)| *start == at.start).map_or("found", |(_, kind)| kind);
                    edits.push((at.clone(), self.placeholders.response_replacement(kind, &text[at])));
                }
                Ok(Cow::Owned(text_visitor::apply_edits(text, &edits)))
            }
        }
    }
}

/// The reason that a response is withheld from the client.
#[derive(Debug)]
pub enum ScreeningError {
    /// A rule blocked the response.
    Blocked(BlockReason),
    /// The response could not be checked, e.g. because an external guardrail is unavailable.
    Unchecked(Error),
}

impl From<BlockReason> for ScreeningError {
    fn from(blocked: BlockReason) -> Self {
        Self::Blocked(blocked)
    }
}

impl From<Error> for ScreeningError {
    fn from(error: Error) -> Self {
        Self::Unchecked(error)
    }
}

impl From<ScreeningError> for Error {
    fn from(cause: ScreeningError) -> Self {
        match cause {
            ScreeningError::Blocked(blocked) => blocked.into(),
            ScreeningError::Unchecked(error) => error,
        }
    }
}

/// A visitor that screens complete, non-streamed texts.
pub(super) struct ResponseVisitor<'a> {
    pub(super) rules: &'a ResponseRules,
    pub(super) verdicts: &'a Verdicts,
    pub(super) findings: &'a mut Findings,
    pub(super) blocked: Option<u16>,
}

impl TextVisitor for ResponseVisitor<'_> {
    fn visit_text(&mut self, place: &TextContext<'_>, text: &str) -> Option<String> {
        let Self { rules, verdicts, findings, blocked } = self;
        let screened = match rules.apply_verdicts(text, verdicts, findings) {
            Ok(screened) => screened,
            Err(rule) => {
                blocked.get_or_insert(rule);
                return None;
            }
        };
        if rules.placeholders.is_empty() && !rules.can_modify_or_block() {
            // Nothing can change the text, so only count the matches.
            rules
                .scanner
                .find(&rules.modes, &screened, &place.member)
                .iter()
                .for_each(|found| rules.record_match(found.rule, findings));
            return (screened != text).then(|| screened.into_owned());
        }
        let destination = rules.destination(place.reasoning.is_some(), place.tool.as_deref());
        let mut filter = ResponseFilter::new(rules.scanner.clone(), rules.modes.clone(), destination);
        let mut out = String::new();
        let mut is_changed = screened != text;
        let mut write = |step: FilterEvent<'_>| match step {
            FilterEvent::Unchanged(text) => out.push_str(text),
            FilterEvent::Replaced { text, .. } => {
                is_changed = true;
                out.push_str(text);
            }
            FilterEvent::Found(rule) => rules.record_match(rule, findings),
            FilterEvent::Blocked(rule) => _ = blocked.get_or_insert(rule),
        };
        filter.push(&rules.placeholders, &screened, &place.member, &mut write);
        filter.finish(&rules.placeholders, &place.member, &mut write);
        is_changed.then_some(out)
    }
}
