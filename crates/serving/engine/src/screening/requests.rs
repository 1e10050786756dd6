//! Screens a request: one look at all of its texts, before anything is counted, admitted or sent.

use super::answers::AnswerRules;
use super::examples::{Example, Examples};
use super::findings::Findings;
use super::outside::{Outcome, Outside, Verdicts, asks, texts};
use super::{Firewall, InForce};
use crate::error::Error;
use crate::off_reactor::{off_reactor, words_off_reactor};
use bytes::Bytes;
use dialects::Wire;
use dialects::strings::{self, Look, Place, Thought};
use firewall::example::masked;
use firewall::rules::{Mode, Rule, Unreadable, Whose};
use firewall::scan::{Found, Modes, Scanner, Way};
use firewall::stand_in::StandIns;
use firewall::text_stream::joined;
use sha2::{Digest, Sha256};
use simdutf8::basic::from_utf8;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What parts that nobody can read are counted as.
const UNREADABLE: &str = "unreadable";

/// The most matches that are redacted in one request. Each takes up to a kilobyte for its placeholder.
const REDACTED_MAX: usize = 100_000;
const TOO_MANY_MATCHES: &str = "too many matches";

/// What sealed thoughts are counted as that are left out, since a rule would change them.
const LEFT_OUT: &str = "thoughts_left_out";

/// A request that was looked at.
#[derive(Debug, Default)]
pub(crate) struct Screened {
    /// The request with stand-ins, where there are any.
    pub(crate) body: Option<String>,
    /// What its answer needs; none where no rule looks at it and nothing has to come back.
    pub(crate) answer: Option<AnswerRules>,
}

/// Why a request goes nowhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The rule's name.
    pub rule: Arc<str>,
}

impl From<Blocked> for Error {
    fn from(Blocked { rule }: Blocked) -> Self {
        let problem = if *rule == *UNREADABLE {
            "firewall_blocked: it has a picture, a PDF or a file that the firewall cannot read; send its text instead"
                .to_owned()
        } else if *rule == *TOO_MANY_MATCHES {
            "firewall_blocked: The request has more than 100,000 matches to redact, which is the limit. Split it into smaller requests."
                .to_owned()
        } else {
            format!(
                "firewall_blocked: the rule `{rule}` found something that may not be sent; take it out and send the rest"
            )
        };
        Self::Rule { code: "firewall_blocked", problem }
    }
}

impl Firewall {
    /// What looks at the requests and answers of a caller; none where no rule does.
    ///
    /// # Errors
    /// [`Error::RulesUnavailable`] while others have rules that this node lacks.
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
            // What a model makes up for an agent ends in files: it is counted, and stays.
            let modes = scanner.rules().zip(answer.iter());
            let counts = |((.., rule), &mode): ((_, _, &Rule), &Mode)| match mode {
                Mode::Redact if !rule.finds.judges() => Mode::Monitor,
                _ => mode,
            };
            answer = modes.map(counts).collect();
        }
        let (in_force, examples, Whose { key, team, .. }) = (in_force.clone(), self.examples.clone(), whose);
        Ok(Some(Screen { in_force, request, answer, key, team, is_of_agent, examples, is_unreadable: false }))
    }
}

/// The rules that look at one request.
#[derive(Clone, Debug)]
pub struct Screen {
    in_force: Arc<InForce>,
    request: Modes,
    answer: Modes,
    key: [u8; 16],
    /// Whose stand-ins are alike; a key without one has its own.
    team: Option<[u8; 16]>,
    is_of_agent: bool,
    examples: Arc<Examples>,
    /// Whether it has what nobody here can read, whatever else it has.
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
    /// [`Error::Rule`] if unreadable content is blocked, and [`Error::NotScreened`] if an external filter checks responses.
    pub fn check_live_audio(self) -> Result<Option<Arc<AnswerRules>>, Error> {
        if self.in_force.scanner.as_ref().is_some_and(|scanner| asks(scanner, &self.answer)) {
            return Err(Error::NotScreened);
        }
        let screened =
            self.with_unreadable().look(Wire::Chat, b"{}", &Verdicts::default(), &mut Findings::default())?;
        Ok(screened.answer.map(Arc::new))
    }

    /// For a request with what nobody here can read.
    pub fn with_unreadable(self) -> Self {
        Self { is_unreadable: true, ..self }
    }

    /// Looks at a request.
    ///
    /// # Errors
    /// Names the rule that refuses it. What was found stands in `findings` all the same.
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
            // Now that all stand-ins are known, those that a client typed can be found.
            let mut again = RequestLook::new(scanner, &self.request, verdicts, std::mem::take(&mut look.values));
            again.escapes = true;
            changed = strings::look(text, &mut again);
            look = again;
        }
        let unreadable = look.unreadable + usize::from(self.is_unreadable);
        let RequestLook { values, found, blocked, changed_thoughts, outside, examples, acted_on, .. } = look;
        for (rule, text) in examples {
            let (rule, at_us) = (scanner.name(rule).clone(), base::clock::wall_us());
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
    /// What filters outside have found.
    outside: Findings,
    values: StandIns,
    /// By rule.
    found: Vec<u32>,
    /// By rule, of the last text in which it found something: what a conversation has gained comes last.
    examples: BTreeMap<u16, String>,
    /// A rule might replace them in the answer.
    notes_numbers: bool,
    blocked: Option<u16>,
    /// The matches of rules that redact or block.
    acted_on: usize,
    unreadable: usize,
    changed_thoughts: bool,
    may_have_typed: bool,
    /// What a client typed that is a stand-in of this request is said otherwise.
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
        // Places are those of the text before.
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
        // In the arguments of tools they are what the model wrote itself.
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

/// Looks at a request, filters outside too; a large one where that holds up nobody.
///
/// # Errors
/// [`Error::Rule`] where a rule refuses it, [`Error::RulesUnavailable`] where a filter does not answer that might.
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
