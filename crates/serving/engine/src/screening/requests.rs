//! Screens a request by scanning all of its texts before it is counted, admitted or sent.

use super::examples::{Example, Examples};
use super::external_filters::{Outcome, Outside, Verdicts, asks, texts};
use super::findings::Findings;
use super::responses::AnswerRules;
use super::{Firewall, InForce};
use crate::error::Error;
use crate::off_reactor::{off_reactor, words_off_reactor};
use bytes::Bytes;
use dialects::Wire;
use dialects::strings::{self, Look, Place, Thought};
use firewall::example::masked;
use firewall::placeholder::StandIns;
use firewall::rules::{Mode, Rule, Unreadable, Whose};
use firewall::scan::{Found, Modes, Scanner, Way};
use firewall::text_stream::joined;
use sha2::{Digest, Sha256};
use simdutf8::basic::from_utf8;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The rule name under which content that cannot be scanned is counted.
const UNREADABLE: &str = "unreadable";

/// The maximum number of matches that are redacted in one request. Each placeholder takes up to a kilobyte.
const REDACTED_MAX: usize = 100_000;
const TOO_MANY_MATCHES: &str = "too many matches";

/// The rule name that counts signed reasoning blocks that were dropped because a rule would have modified them.
const LEFT_OUT: &str = "thoughts_left_out";

/// The result of screening a request.
#[derive(Debug, Default)]
pub(crate) struct Screened {
    /// The request body with placeholders, if anything was replaced.
    pub(crate) body: Option<String>,
    /// The rules for the response, or `None` if no rule checks it and no value has to be restored.
    pub(crate) answer: Option<AnswerRules>,
}

/// The reason that a guardrail blocked a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The name of the rule.
    pub rule: Arc<str>,
}

impl From<Blocked> for Error {
    fn from(Blocked { rule }: Blocked) -> Self {
        let problem = if *rule == *UNREADABLE {
            "firewall_blocked: The request contains an image, PDF or file that guardrails cannot scan. Send its \
             content as text instead."
                .to_owned()
        } else if *rule == *TOO_MANY_MATCHES {
            "firewall_blocked: The request has more than 100,000 matches to redact, which is the limit. Split it into smaller requests."
                .to_owned()
        } else {
            format!(
                "firewall_blocked: Guardrail \"{rule}\" found content that is not allowed. Remove that content and \
                 try again."
            )
        };
        Self::Rule { code: "firewall_blocked", problem }
    }
}

impl Firewall {
    /// Returns the rules that apply to a caller's requests and responses, or `None` if no rule applies.
    ///
    /// # Errors
    ///
    /// Returns [`Error::RulesUnavailable`] while this node lacks rules that other nodes have.
    pub fn screen(&self, whose: Whose<'_>) -> Result<Option<Screen>, Error> {
        let in_force = self.now();
        if in_force.is_behind {
            return Err(Error::RulesUnavailable);
        }
        let Some(scanner) = &in_force.scanner else { return Ok(None) };
        let [request, mut answer] = [Way::Request, Way::Answer].map(|way| scanner.modes(whose, way));
        let is_idle = [&request, &answer].iter().all(|modes| modes.iter().all(|&mode| mode == Mode::Disabled));
        if is_idle {
            return Ok(None);
        }
        let is_of_agent = in_force.document.as_ref().is_some_and(|document| document.rules.is_of_coding_agent(whose));
        if is_of_agent {
            // Values that a model generates for a coding agent end up in files, so they are counted but not redacted.
            let modes = scanner.rules().zip(answer.iter());
            let counts = |((.., rule), &mode): ((_, _, &Rule), &Mode)| match mode {
                Mode::Redact if !rule.finds.judges() => Mode::Monitor,
                _ => mode,
            };
            answer = modes.map(counts).collect();
        }
        let in_force = in_force.clone();
        let examples = self.examples.clone();
        let Whose { key, team, .. } = whose;
        Ok(Some(Screen { in_force, request, answer, key, team, is_of_agent, examples, is_unreadable: false }))
    }
}

/// The rules that apply to one request.
#[derive(Clone, Debug)]
pub struct Screen {
    in_force: Arc<InForce>,
    request: Modes,
    answer: Modes,
    key: [u8; 16],
    /// The team whose keys share the same placeholders. A key without a team has its own placeholders.
    team: Option<[u8; 16]>,
    is_of_agent: bool,
    examples: Arc<Examples>,
    /// Whether the request is known to contain content that cannot be scanned, regardless of its body.
    is_unreadable: bool,
}

/// Two screens are equal if they treat the same request in the same way.
impl PartialEq for Screen {
    fn eq(&self, other: &Self) -> bool {
        let version = |screen: &Self| screen.in_force.document.as_ref().map(|document| document.number);
        version(self) == version(other)
            && self.request == other.request
            && self.answer == other.answer
            && self.key == other.key
            && self.team == other.team
            && self.is_of_agent == other.is_of_agent
    }
}

impl Screen {
    /// Checks that live audio may be sent, and returns the rules for its transcripts.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rule`] if unreadable content is blocked, or [`Error::NotScreened`] if an external guardrail
    /// checks responses.
    pub fn check_live_audio(self) -> Result<Option<Arc<AnswerRules>>, Error> {
        if self.in_force.scanner.as_ref().is_some_and(|scanner| asks(scanner, &self.answer)) {
            return Err(Error::NotScreened);
        }
        let screened =
            self.with_unreadable().look(Wire::Chat, b"{}", &Verdicts::default(), &mut Findings::default())?;
        Ok(screened.answer.map(Arc::new))
    }

    /// Marks the request as containing content that cannot be scanned.
    pub fn with_unreadable(self) -> Self {
        Self { is_unreadable: true, ..self }
    }

    /// Scans and redacts a request.
    ///
    /// # Errors
    ///
    /// Returns an error that names the rule that blocks the request. The matches are still added to `findings`.
    pub(crate) fn look(
        &self,
        wire: Wire,
        body: &[u8],
        verdicts: &Verdicts,
        findings: &mut Findings,
    ) -> Result<Screened, Blocked> {
        let (Some(scanner), Ok(text)) = (&self.in_force.scanner, from_utf8(body)) else {
            return Ok(Screened::default());
        };
        let secret = self.in_force.document.as_ref().map_or([0; 32], |document| document.secret);
        let secret = Sha256::new().chain_update(secret).chain_update(self.team.unwrap_or(self.key)).finalize().into();
        let mut look =
            RequestLook::new(scanner, &self.request, verdicts, StandIns::new(secret).of_agent(self.is_of_agent));
        look.notes_numbers = self.answer.contains(&Mode::Redact);
        let mut changed = strings::look(text, &mut look);
        if look.may_have_typed && look.acted_on <= REDACTED_MAX && !look.values.is_empty() {
            // Now that all placeholders are known, a second pass can find any that the client typed literally.
            let mut again = RequestLook::new(scanner, &self.request, verdicts, std::mem::take(&mut look.values));
            again.escapes = true;
            changed = strings::look(text, &mut again);
            look = again;
        }
        let unreadable = look.unreadable + usize::from(self.is_unreadable);
        let RequestLook { values, found, blocked, changed_thoughts, outside, examples, acted_on, .. } = look;
        for (rule, text) in examples {
            let rule = scanner.name(rule).clone();
            let at_us = base::clock::wall_us();
            self.examples.note(Example { rule, key: self.key, team: self.team, text, at_us });
        }
        findings.extend(outside);
        for (rule, count) in (0..).zip(&found) {
            (0..*count).for_each(|_| findings.add(scanner.name(rule), self.request[usize::from(rule)]));
        }
        let rules = self.in_force.document.as_ref().map(|document| &document.rules);
        let enforces = self.request.contains(&Mode::Enforce);
        let refuses = enforces && rules.is_some_and(|rules| rules.unreadable == Some(Unreadable::Refuse));
        if unreadable > 0 {
            let mode = if refuses { Mode::Enforce } else { Mode::Monitor };
            (0..unreadable).for_each(|_| findings.add(&UNREADABLE.into(), mode));
        }
        if let Some(rule) = blocked {
            return Err(Blocked { rule: scanner.name(rule).clone() });
        }
        if acted_on > REDACTED_MAX {
            return Err(Blocked { rule: TOO_MANY_MATCHES.into() });
        }
        if unreadable > 0 && refuses {
            return Err(Blocked { rule: UNREADABLE.into() });
        }
        if changed_thoughts {
            findings.add(&LEFT_OUT.into(), Mode::Redact);
            let body = changed.as_deref().unwrap_or(text).as_bytes();
            let without = dialects::without_seals(wire, body).and_then(|body| String::from_utf8(body).ok());
            changed = without.or(changed);
        }
        let looks = self.answer.iter().any(|&mode| mode != Mode::Disabled);
        let answer = (looks || !values.is_empty()).then(|| {
            let trusted_tools = rules.map(|rules| rules.trusted_tools.clone()).unwrap_or_default();
            AnswerRules {
                scanner: scanner.clone(),
                modes: self.answer.clone(),
                values,
                trusted_tools,
                is_of_agent: self.is_of_agent,
                outside: None,
            }
        });
        Ok(Screened { body: changed, answer })
    }
}

struct RequestLook<'a> {
    scanner: &'a Scanner,
    modes: &'a Modes,
    verdicts: &'a Verdicts,
    /// The matches of external guardrails.
    outside: Findings,
    values: StandIns,
    /// The match counts, indexed by rule.
    found: Vec<u32>,
    /// A masked example per rule, from the last text that matched. The newest content of a conversation comes last.
    examples: BTreeMap<u16, String>,
    /// Whether to record the numbers in the request, because a rule might redact them in the response.
    notes_numbers: bool,
    blocked: Option<u16>,
    /// The number of matches of rules that redact or block.
    acted_on: usize,
    unreadable: usize,
    changed_thoughts: bool,
    may_have_typed: bool,
    /// Whether to escape text typed by the client that equals one of this request's placeholders.
    escapes: bool,
}

impl<'a> RequestLook<'a> {
    fn new(scanner: &'a Scanner, modes: &'a Modes, verdicts: &'a Verdicts, values: StandIns) -> Self {
        Self {
            scanner,
            modes,
            verdicts,
            outside: Findings::default(),
            values,
            found: vec![0; modes.len()],
            examples: BTreeMap::new(),
            notes_numbers: false,
            blocked: None,
            acted_on: 0,
            unreadable: 0,
            changed_thoughts: false,
            may_have_typed: false,
            escapes: false,
        }
    }

    fn note_examples(&mut self, text: &str, member: &str, found: impl Iterator<Item = Found>) {
        let last: BTreeMap<_, _> = found.map(|Found { rule, at }| (rule, at)).collect();
        self.examples.extend(last.into_iter().map(|(rule, at)| (rule, masked(text, at, member))));
    }
}

impl Look for RequestLook<'_> {
    fn text(&mut self, place: &Place<'_>, text: &str) -> Option<String> {
        let (others, kinds, changed) = match self.verdicts.of(text, (self.scanner, self.modes), &mut self.outside) {
            Outcome::Blocked(rule) => {
                self.blocked.get_or_insert(rule);
                return None;
            }
            Outcome::Text { found, kinds, changed } => (found, kinds, changed),
        };
        self.note_examples(text, &place.member, self.verdicts.places(text, self.scanner));
        if self.notes_numbers {
            self.values.note_numbers(text);
        }
        // The match positions refer to the original text, so they do not apply to a replacement.
        let others = if changed.is_some() { Vec::new() } else { others };
        let text = changed.as_deref().unwrap_or(text);
        let mut found = self.scanner.find(self.modes, text, &place.member);
        if place.tool.is_none() {
            found.extend(self.scanner.whose(self.modes, text, &place.member));
        }
        for found in &found {
            self.found[usize::from(found.rule)] += 1;
        }
        self.note_examples(text, &place.member, found.iter().cloned());
        let mut edits = Vec::new();
        let is_acting = |found: &Found| self.modes[usize::from(found.rule)].acts();
        let mut acting: Vec<Found> = found.into_iter().filter(is_acting).chain(others).collect();
        self.acted_on += acting.len();
        if self.acted_on > REDACTED_MAX {
            return None;
        }
        acting.sort_by_key(|found| found.at.start);
        for (at, rule) in joined(&acting, self.modes) {
            match self.modes[usize::from(rule)] {
                Mode::Enforce => _ = self.blocked.get_or_insert(rule),
                Mode::Redact if place.thought == Some(Thought::Sealed) => self.changed_thoughts = true,
                Mode::Redact => {
                    let kind = kinds.iter().find(|(start, _)| *start == at.start).map(|(_, kind)| kind);
                    let is_outside = self.scanner.asks_outside(rule);
                    let name = kind.filter(|_| is_outside).unwrap_or_else(|| self.scanner.name(rule));
                    let class = self.scanner.class(rule);
                    for at in self.values.parts(text, at) {
                        edits.push((at.clone(), self.values.put(name, class, &text[at]).to_owned()));
                    }
                }
                Mode::Disabled | Mode::Monitor => {}
            }
        }
        if place.tool.is_some() {
            self.values.put_known(text, &mut edits);
        }
        // Placeholders in tool arguments were written by the model, not typed by the client.
        if place.thought.is_none() && place.tool.is_none() && text.contains('<') {
            if self.escapes {
                let redacted = edits.len();
                for at in self.values.typed(text) {
                    let next = edits[..redacted].partition_point(|(other, _)| other.end <= at.start);
                    if edits[..redacted].get(next).is_none_or(|(other, _)| at.end <= other.start) {
                        edits.push((at.clone(), self.values.put_typed(&text[at])));
                    }
                }
                edits.sort_by_key(|(at, _)| at.start);
            } else {
                self.may_have_typed |= text.contains("_") && text.contains('>');
            }
        }
        if changed.is_none() && edits.is_empty() {
            return None;
        }
        let sent = strings::replaced(text, &edits);
        self.values.note_addresses(&sent);
        Some(sent)
    }

    fn unreadable(&mut self) {
        self.unreadable += 1;
    }
}

/// Screens a request, including with external guardrails. Large bodies are scanned on a blocking thread.
///
/// # Errors
///
/// Returns [`Error::Rule`] if a rule blocks the request, or [`Error::RulesUnavailable`] if a guardrail that could block
/// it does not respond.
pub async fn screen(
    screen: Screen,
    wire: Wire,
    body: &Bytes,
    outside: impl FnOnce() -> Outside,
    findings: &mut Findings,
) -> Result<(Option<String>, Option<Arc<AnswerRules>>), Error> {
    let Some(scanner) = screen.in_force.scanner.clone() else { return Ok((None, None)) };
    let [of_request, of_answer] = [&screen.request, &screen.answer].map(|modes| asks(&scanner, modes));
    let outside = (of_request || of_answer).then(outside);
    let verdicts = match &outside {
        Some(outside) if of_request => {
            let read = |body: &[u8]| std::str::from_utf8(body).map(texts).unwrap_or_default();
            let texts = off_reactor(body, read).await?;
            outside.ask((&scanner, &screen.request), false, texts).await?
        }
        _ => Verdicts::default(),
    };
    verdicts.note_unread(findings)?;
    let (outcome, found) = words_off_reactor(body, move |body| {
        let mut found = Findings::default();
        (screen.look(wire, body, &verdicts, &mut found), found)
    })
    .await?;
    findings.extend(found);
    let Screened { body, answer } = outcome?;
    let outside = outside.filter(|_| of_answer);
    Ok((body, answer.map(|answer| Arc::new(AnswerRules { outside, ..answer }))))
}
