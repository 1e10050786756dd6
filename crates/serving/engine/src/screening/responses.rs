//! Screens answers: what rules find in them, and the request's own values that come back.

use super::findings::Findings;
use super::outside::{Outcome, Outside, Verdicts, texts};
use super::requests::Blocked;
use crate::error::Error;
use dialects::strings::{self, Look, Place};
use firewall::answer::{AnswerText, Goes, Step};
use firewall::rules::Mode;
use firewall::scan::{Modes, Scanner};
use firewall::stand_in::StandIns;
use firewall::text_stream::joined;
use futures_util::future::BoxFuture;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What is done with the answer of a request.
#[derive(Debug)]
pub struct AnswerRules {
    pub(crate) scanner: Arc<Scanner>,
    pub(crate) modes: Modes,
    /// The request's own values.
    pub(crate) values: StandIns,
    pub(crate) trusted_tools: BTreeSet<String>,
    /// The client is a coding agent, of which every tool is trusted.
    pub(crate) is_of_agent: bool,
    /// Filters outside that look at the answer.
    pub outside: Option<Outside>,
}

impl AnswerRules {
    /// No rules, and no values.
    pub(super) fn none() -> Self {
        Self {
            scanner: Arc::default(),
            modes: Arc::default(),
            values: StandIns::default(),
            trusted_tools: BTreeSet::new(),
            is_of_agent: false,
            outside: None,
        }
    }

    /// Whether a rule may change or end the answer.
    pub(crate) fn acts(&self) -> bool {
        self.modes.iter().any(|mode| mode.acts())
    }

    /// Where a text of an answer goes.
    pub(super) fn goes(&self, is_thought: bool, tool: Option<&str>) -> Goes {
        match tool {
            _ if is_thought => Goes::Sealed,
            Some(tool) => Goes::ToTool { is_trusted: self.is_of_agent || self.trusted_tools.contains(tool) },
            None => Goes::ToClient,
        }
    }

    pub(super) fn note(&self, rule: u16, findings: &mut Findings) {
        findings.add(self.scanner.name(rule), self.modes[usize::from(rule)]);
    }

    /// Looks at an answer in one piece, filters outside too; gives it where it is another one then.
    ///
    /// # Errors
    /// [`Unscreened::Blocked`] names the rule that withholds it.
    pub fn screen<'a>(
        &'a self,
        body: &'a str,
        findings: &'a mut Findings,
    ) -> BoxFuture<'a, Result<Option<String>, Unscreened>> {
        Box::pin(async move {
            let verdicts = match &self.outside {
                Some(outside) => outside.ask((&self.scanner, &self.modes), true, texts(body)).await?,
                None => Verdicts::default(),
            };
            Ok(self.whole(body, &verdicts, findings)?)
        })
    }

    /// The same, when the filters were asked.
    pub(super) fn whole(
        &self,
        body: &str,
        verdicts: &Verdicts,
        findings: &mut Findings,
    ) -> Result<Option<String>, Blocked> {
        let mut look = WholeLook { rules: self, verdicts, findings, blocked: None };
        let changed = strings::look(body, &mut look);
        match look.blocked {
            Some(rule) => Err(Blocked { rule: self.scanner.name(rule).clone() }),
            None => Ok(changed),
        }
    }

    /// A text without what filters outside have found in it.
    pub(super) fn outside<'a>(
        &self,
        text: &'a str,
        verdicts: &Verdicts,
        findings: &mut Findings,
    ) -> Result<Cow<'a, str>, u16> {
        let own = (&*self.scanner, &self.modes);
        match verdicts.of(text, own, findings) {
            Outcome::Blocked(rule) => Err(rule),
            Outcome::Text { changed: Some(changed), .. } => Ok(Cow::Owned(changed.as_ref().to_owned())),
            Outcome::Text { found, .. } if found.is_empty() => Ok(Cow::Borrowed(text)),
            Outcome::Text { found, kinds, .. } => {
                let others = self.scanner.find(&self.modes, text, "");
                let mut edits = Vec::new();
                for (at, rule) in joined(&found, &self.modes) {
                    if others.iter().any(|other| other.at.start < at.end && at.start < other.at.end) {
                        continue;
                    }
                    if self.modes[usize::from(rule)] == Mode::Enforce {
                        return Err(rule);
                    }
                    let kind = kinds.iter().find(|(start, _)| *start == at.start).map_or("found", |(_, kind)| kind);
                    edits.push((at.clone(), self.values.in_answer(kind, &text[at])));
                }
                Ok(Cow::Owned(strings::replaced(text, &edits)))
            }
        }
    }
}

/// Why an answer does not go on.
#[derive(Debug)]
pub enum Unscreened {
    /// A rule withholds it.
    Blocked(Blocked),
    /// It cannot be looked at.
    Unknown(Error),
}

impl From<Blocked> for Unscreened {
    fn from(blocked: Blocked) -> Self {
        Self::Blocked(blocked)
    }
}

impl From<Error> for Unscreened {
    fn from(error: Error) -> Self {
        Self::Unknown(error)
    }
}

impl From<Unscreened> for Error {
    fn from(why: Unscreened) -> Self {
        match why {
            Unscreened::Blocked(blocked) => blocked.into(),
            Unscreened::Unknown(error) => error,
        }
    }
}

/// Looks at texts that come whole.
pub(super) struct WholeLook<'a> {
    pub(super) rules: &'a AnswerRules,
    pub(super) verdicts: &'a Verdicts,
    pub(super) findings: &'a mut Findings,
    pub(super) blocked: Option<u16>,
}

impl Look for WholeLook<'_> {
    fn text(&mut self, place: &Place<'_>, text: &str) -> Option<String> {
        let Self { rules, verdicts, findings, blocked } = self;
        let screened = match rules.outside(text, verdicts, findings) {
            Ok(screened) => screened,
            Err(rule) => {
                blocked.get_or_insert(rule);
                return None;
            }
        };
        if rules.values.is_empty() && !rules.acts() {
            // There is nothing to do but to count.
            rules
                .scanner
                .find(&rules.modes, &screened, &place.member)
                .iter()
                .for_each(|found| rules.note(found.rule, findings));
            return (screened != text).then(|| screened.into_owned());
        }
        let goes = rules.goes(place.thought.is_some(), place.tool.as_deref());
        let mut answer = AnswerText::new(rules.scanner.clone(), rules.modes.clone(), goes);
        let (mut out, mut is_changed) = (String::new(), screened != text);
        let mut write = |step: Step<'_>| match step {
            Step::Same(text) => out.push_str(text),
            Step::Other { text, .. } => {
                is_changed = true;
                out.push_str(text);
            }
            Step::Found(rule) => rules.note(rule, findings),
            Step::Blocked(rule) => _ = blocked.get_or_insert(rule),
        };
        answer.push(&rules.values, &screened, &place.member, &mut write);
        answer.finish(&rules.values, &place.member, &mut write);
        is_changed.then_some(out)
    }

    fn unreadable(&mut self) {}
}
