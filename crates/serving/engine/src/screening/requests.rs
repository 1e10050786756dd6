//! Screens a request by scanning all of its texts before it is counted, admitted or sent.

use super::examples::{Example, Examples};
use super::external_filters::{ExternalFilters, Outcome, Verdicts, collect_texts, has_external_rules};
use super::findings::Findings;
use super::responses::ResponseRules;
use super::unreadable::{UNREADABLE, UnreadableContent};
use super::{ActiveRules, Firewall};
use crate::error::Error;
use crate::resources::blocking_work::{analyze_off_reactor, off_reactor};
use bytes::Bytes;
use dialects::Wire;
use dialects::text_visitor::{self, ReasoningStatus, TextContext, TextVisitor, Unreadable};
use firewall::effective::UnreadableModes;
use firewall::example::mask_match;
use firewall::placeholder::Placeholders;
use firewall::rules::{Mode, Rule, RuleSubject};
use firewall::scan::{Direction, Modes, RuleMatch, Scanner};
use firewall::text_stream::merge_overlaps;
use ledger::model::{ANCESTORS_MAX, KeyId, TeamId};
use sha2::{Digest, Sha256};
use simdutf8::basic::from_utf8;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of matches that are redacted in one request. The limit bounds memory use, because each
/// placeholder takes up to a kilobyte.
const REDACTED_MAX: usize = 100_000;
const TOO_MANY_MATCHES: &str = "too many matches";

/// The pseudo-rule name that is reported when a request's signed reasoning blocks are dropped. The blocks are dropped
/// instead of redacted, because redaction would invalidate their signatures.
const REASONING_DROPPED: &str = "thoughts_left_out";

/// The result of screening a request.
#[derive(Debug, Default)]
pub(crate) struct ScreeningResult {
    /// The request body with placeholders, if anything was replaced.
    pub(crate) body: Option<String>,
    /// The guardrail rules to apply to the response. It is `None` if no rule checks responses and there are no redacted
    /// values to restore in the response.
    pub(crate) response_rules: Option<ResponseRules>,
}

/// The reason that a guardrail blocked a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockReason {
    /// The name of the rule.
    pub rule: Arc<str>,
}

impl From<BlockReason> for Error {
    fn from(BlockReason { rule }: BlockReason) -> Self {
        let problem = if *rule == *UNREADABLE {
            "firewall_blocked: The request contains content that guardrails cannot scan, such as a PDF or a file \
             URL, in this turn or an earlier one. Send the content as UTF-8 text instead, or ask an admin to run \
             `gateway guardrail set RULE --unreadable pass`."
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
    pub fn rules_for(&self, subject: RuleSubject<'_>) -> Result<Option<RequestScreen>, Error> {
        let active = self.active_rules();
        if active.is_stale {
            return Err(Error::RulesUnavailable);
        }
        let Some(scanner) = &active.scanner else { return Ok(None) };
        let [request, mut response_modes] =
            [Direction::Request, Direction::Response].map(|direction| scanner.modes(subject, direction));
        let is_idle = [&request, &response_modes].iter().all(|modes| modes.iter().all(|&mode| mode == Mode::Disabled));
        if is_idle {
            return Ok(None);
        }
        let is_coding_agent = active.document.as_ref().is_some_and(|document| document.rules.is_coding_agent(subject));
        if is_coding_agent {
            // Values that a model generates for a coding agent end up in files, so they are counted but not redacted.
            let modes = scanner.rules().zip(response_modes.iter());
            let counts = |((.., rule), &mode): ((_, _, &Rule), &Mode)| match mode {
                Mode::Redact if !rule.finds.can_reject_text() => Mode::Monitor,
                _ => mode,
            };
            response_modes = modes.map(counts).collect();
        }
        let active = active.clone();
        let examples = self.examples.clone();
        let RuleSubject { key, team, ancestors, .. } = subject;
        Ok(Some(RequestScreen {
            rules: active,
            request_modes: request,
            response_modes,
            key,
            team,
            ancestors,
            is_coding_agent,
            examples,
            unreadable: None,
        }))
    }
}

/// The guardrail rules and settings with which one request and its response are screened.
#[derive(Clone, Debug)]
pub struct RequestScreen {
    rules: Arc<ActiveRules>,
    request_modes: Modes,
    response_modes: Modes,
    key: KeyId,
    /// The ID of the API key's team, if any. All keys of a team get the same placeholder for a given redacted value. A
    /// key without a team gets placeholders that are unique to that key.
    team: Option<TeamId>,
    ancestors: [Option<TeamId>; ANCESTORS_MAX],
    is_coding_agent: bool,
    examples: Arc<Examples>,
    /// The request's content that guardrails cannot scan and that is not a string in its JSON body, such as live audio.
    unreadable: Option<Unreadable>,
}

/// Two `RequestScreen`s are equal if they would screen any request identically, because they have the same rules
/// version, modes and caller.
impl PartialEq for RequestScreen {
    fn eq(&self, other: &Self) -> bool {
        let version = |screen: &Self| screen.rules.document.as_ref().map(|document| document.number);
        version(self) == version(other)
            && self.request_modes == other.request_modes
            && self.response_modes == other.response_modes
            && self.key == other.key
            && self.team == other.team
            && self.is_coding_agent == other.is_coding_agent
    }
}

impl RequestScreen {
    /// Returns the ID of the team or key whose requests share placeholders.
    fn placeholder_owner(&self) -> [u8; 16] {
        self.team.map_or(self.key.0, |team| team.0)
    }

    /// Checks that the guardrails allow live audio, which they cannot scan. Returns the rules for screening the audio's
    /// transcripts, or `None` if no screening is needed.
    ///
    /// # Errors
    /// Returns [`Error::Rule`] if content that cannot be scanned is blocked, or [`Error::NotScreened`] if an external
    /// guardrail checks responses.
    pub fn check_live_audio(self) -> Result<Option<Arc<ResponseRules>>, Error> {
        if self.rules.scanner.as_ref().is_some_and(|scanner| has_external_rules(scanner, &self.response_modes)) {
            return Err(Error::NotScreened);
        }
        let screen = self.with_unreadable(Some(Unreadable::Media));
        let screened = screen.scan(Wire::Chat, b"{}", &Verdicts::default(), &mut Findings::default())?;
        Ok(screened.response_rules.map(Arc::new))
    }

    /// Marks the request as containing content that cannot be scanned.
    pub fn with_unreadable(self, unreadable: Option<Unreadable>) -> Self {
        Self { unreadable, ..self }
    }

    /// Returns the screens for the arguments and the results of the MCP tool `tool`.
    ///
    /// A model writes the arguments and reads the results, so the rules for requests and for responses apply to both.
    /// As in model responses, coding agents and trusted tools receive the values that would otherwise be redacted.
    pub(super) fn for_tool(self, tool: &str) -> [Self; 2] {
        let is_trusted = self.rules.document.as_ref().is_some_and(|it| it.rules.trusted_tools.contains(tool));
        let rules = || self.rules.scanner.iter().flat_map(|scanner| scanner.rules());
        [self.is_coding_agent || is_trusted, self.is_coding_agent].map(|keeps_values| {
            let strictest =
                self.request_modes.iter().zip(self.response_modes.iter()).map(|(one, other)| *one.max(other));
            let modes = rules().zip(strictest).map(|((.., rule), mode)| match mode {
                Mode::Redact if keeps_values && !rule.finds.can_reject_text() => Mode::Monitor,
                _ => mode,
            });
            let response_modes = rules().map(|_| Mode::Disabled).collect();
            Self { request_modes: modes.collect(), response_modes, ..self.clone() }
        })
    }

    /// Returns the screen that redacts what a screen from [`Self::for_tool`] only counts, or `None` if there is no such
    /// rule.
    pub(super) fn for_capture(&self) -> Option<Self> {
        let scanner = self.rules.scanner.as_ref()?;
        let subject =
            RuleSubject { key: self.key, team: self.team, ancestors: self.ancestors, ..RuleSubject::default() };
        let [request, response] = [Direction::Request, Direction::Response].map(|it| scanner.modes(subject, it));
        let configured = request.iter().zip(response.iter()).map(|(one, other)| *one.max(other));
        let modes = configured.zip(self.request_modes.iter()).map(|modes| match modes {
            (Mode::Redact, Mode::Monitor) => Mode::Redact,
            _ => Mode::Disabled,
        });
        let request_modes: Modes = modes.collect();
        request_modes.contains(&Mode::Redact).then(|| Self { request_modes, ..self.clone() })
    }

    /// Scans and redacts a request.
    ///
    /// # Errors
    ///
    /// Returns an error that names the rule that blocks the request. The matches are still added to `findings`.
    pub(crate) fn scan(
        &self,
        wire: Wire,
        body: &[u8],
        verdicts: &Verdicts,
        findings: &mut Findings,
    ) -> Result<ScreeningResult, BlockReason> {
        let (Some(scanner), Some(document), Ok(text)) = (&self.rules.scanner, &self.rules.document, from_utf8(body))
        else {
            return Ok(ScreeningResult::default());
        };
        let secret =
            Sha256::new().chain_update(document.secret).chain_update(self.placeholder_owner()).finalize().into();
        let applied = scanner.rules().zip(self.request_modes.iter());
        let unreadable = document.rules.unreadable_modes(applied.map(|((_, name, rule), mode)| (&**name, rule, *mode)));
        let new_visitor = |values| RequestVisitor::new(scanner, &self.request_modes, unreadable, verdicts, values);
        let mut visitor = new_visitor(Placeholders::new(secret).with_coding_agent(self.is_coding_agent));
        visitor.records_numbers = self.response_modes.contains(&Mode::Redact);
        let mut changed = text_visitor::visit(text, &mut visitor);
        if visitor.may_have_typed_placeholder
            && visitor.enforced_matches <= REDACTED_MAX
            && !visitor.placeholders.is_empty()
        {
            // Now that all placeholders are known, a second pass can find any that the client typed literally.
            let mut again = new_visitor(std::mem::take(&mut visitor.placeholders));
            again.escapes = true;
            changed = text_visitor::visit(text, &mut again);
            visitor = again;
        }
        if let Some(content) = self.unreadable {
            visitor.unreadable.add(content, false);
        }
        let RequestVisitor { placeholders, match_counts, blocked, changed_reasoning, enforced_matches, .. } = visitor;
        for (rule, text) in visitor.examples {
            let rule = scanner.rule_name(rule).clone();
            let at_us = base::clock::wall_us();
            self.examples.record(Example { rule, key: self.key, team: self.team, text, at_us });
        }
        findings.extend(visitor.external_findings);
        for (rule, count) in (0..).zip(&match_counts) {
            (0..*count).for_each(|_| findings.add(scanner.rule_name(rule), self.request_modes[usize::from(rule)]));
        }
        findings.extend(visitor.unreadable.findings);
        if let Some(rule) = blocked {
            return Err(BlockReason { rule: scanner.rule_name(rule).clone() });
        }
        if enforced_matches > REDACTED_MAX {
            return Err(BlockReason { rule: TOO_MANY_MATCHES.into() });
        }
        if visitor.unreadable.is_rejected {
            return Err(BlockReason { rule: UNREADABLE.into() });
        }
        if changed_reasoning {
            findings.add(&REASONING_DROPPED.into(), Mode::Redact);
            let body = changed.as_deref().unwrap_or(text).as_bytes();
            let without = dialects::strip_signatures(wire, body).and_then(|body| String::from_utf8(body).ok());
            changed = without.or(changed);
        }
        let checks_response = self.response_modes.iter().any(|&mode| mode != Mode::Disabled);
        let response_rules = (checks_response || !placeholders.is_empty()).then(|| ResponseRules {
            scanner: scanner.clone(),
            modes: self.response_modes.clone(),
            placeholders,
            trusted_tools: document.rules.trusted_tools.clone(),
            is_coding_agent: self.is_coding_agent,
            external: None,
        });
        Ok(ScreeningResult { body: changed, response_rules })
    }
}

struct RequestVisitor<'a> {
    scanner: &'a Scanner,
    modes: &'a Modes,
    verdicts: &'a Verdicts,
    /// The matches of external guardrails.
    external_findings: Findings,
    placeholders: Placeholders,
    /// The match counts, indexed by rule.
    match_counts: Vec<u32>,
    /// One example match per rule index, with the matched value masked. A later match replaces an earlier one, because
    /// the newest content of a conversation comes last.
    examples: BTreeMap<u16, String>,
    /// Whether to record the long numbers that occur in the request. A number that the client sent itself is not
    /// redacted when the response repeats it. This flag is set only if a rule redacts responses.
    records_numbers: bool,
    blocked: Option<u16>,
    /// The number of matches of rules that redact or block.
    enforced_matches: usize,
    unreadable: UnreadableContent,
    changed_reasoning: bool,
    may_have_typed_placeholder: bool,
    /// Whether to escape client text that happens to equal one of this request's redaction placeholders, so that it is
    /// not mistaken for a redacted value.
    escapes: bool,
}

impl<'a> RequestVisitor<'a> {
    fn new(
        scanner: &'a Scanner,
        modes: &'a Modes,
        unreadable: UnreadableModes,
        verdicts: &'a Verdicts,
        values: Placeholders,
    ) -> Self {
        Self {
            scanner,
            modes,
            verdicts,
            external_findings: Findings::default(),
            placeholders: values,
            match_counts: vec![0; modes.len()],
            examples: BTreeMap::new(),
            records_numbers: false,
            blocked: None,
            enforced_matches: 0,
            unreadable: UnreadableContent::new(unreadable),
            changed_reasoning: false,
            may_have_typed_placeholder: false,
            escapes: false,
        }
    }

    fn record_examples(&mut self, text: &str, member: &str, found: impl Iterator<Item = RuleMatch>) {
        let last: BTreeMap<_, _> = found.map(|RuleMatch { rule, range: at }| (rule, at)).collect();
        self.examples.extend(last.into_iter().map(|(rule, at)| (rule, mask_match(text, at, member))));
    }
}

/// Returns whether a text is reasoning that a provider has signed. Tool data can look the same, but no provider
/// verifies its signature.
fn is_signed(place: &TextContext<'_>) -> bool {
    place.reasoning == Some(ReasoningStatus::Sealed) && place.tool.is_none()
}

impl TextVisitor for RequestVisitor<'_> {
    fn visit_text(&mut self, place: &TextContext<'_>, text: &str) -> Option<String> {
        let (others, kinds, changed) =
            match self.verdicts.outcome_for(text, (self.scanner, self.modes), &mut self.external_findings) {
                Outcome::Blocked(rule) => {
                    self.blocked.get_or_insert(rule);
                    return None;
                }
                Outcome::Text { found, kinds, changed } => (found, kinds, changed),
            };
        self.record_examples(text, &place.member, self.verdicts.matches(text, self.scanner));
        if self.records_numbers {
            self.placeholders.record_numbers(text);
        }
        // The match positions refer to the original text, so they do not apply to a replacement.
        let others = if changed.is_some() { Vec::new() } else { others };
        let text = changed.as_deref().unwrap_or(text);
        let mut found = self.scanner.find(self.modes, text, &place.member);
        if place.tool.is_none() {
            found.extend(self.scanner.match_end_user(self.modes, text, &place.member));
        }
        for found in &found {
            self.match_counts[usize::from(found.rule)] += 1;
        }
        self.record_examples(text, &place.member, found.iter().cloned());
        let mut edits = Vec::new();
        let is_acting = |found: &RuleMatch| self.modes[usize::from(found.rule)].is_enforcing();
        let mut acting: Vec<RuleMatch> = found.into_iter().filter(is_acting).chain(others).collect();
        self.enforced_matches += acting.len();
        if self.enforced_matches > REDACTED_MAX {
            return None;
        }
        acting.sort_by_key(|found| found.range.start);
        for (at, rule) in merge_overlaps(&acting, self.modes) {
            match self.modes[usize::from(rule)] {
                Mode::Enforce => _ = self.blocked.get_or_insert(rule),
                Mode::Redact if is_signed(place) => self.changed_reasoning = true,
                Mode::Redact => {
                    let kind = kinds.iter().find(|(start, _)| *start == at.start).map(|(_, kind)| kind);
                    let is_external = self.scanner.is_external(rule);
                    let name = kind.filter(|_| is_external).unwrap_or_else(|| self.scanner.rule_name(rule));
                    let class = self.scanner.data_class(rule);
                    for at in self.placeholders.split_match(text, at) {
                        edits.push((at.clone(), self.placeholders.redact(name, class, &text[at]).to_owned()));
                    }
                }
                Mode::Disabled | Mode::Monitor => {}
            }
        }
        if place.tool.is_some() {
            self.placeholders.redact_known_values(text, &mut edits);
        }
        // Placeholders in tool arguments were written by the model, not typed by the client.
        if place.reasoning.is_none() && place.tool.is_none() && text.contains('<') {
            if self.escapes {
                let redacted = edits.len();
                for at in self.placeholders.find_literals(text) {
                    let next = edits[..redacted].partition_point(|(other, _)| other.end <= at.start);
                    if edits[..redacted].get(next).is_none_or(|(other, _)| at.end <= other.start) {
                        edits.push((at.clone(), self.placeholders.escape_literal(&text[at])));
                    }
                }
                edits.sort_by_key(|(at, _)| at.start);
            } else {
                self.may_have_typed_placeholder |= text.contains("_") && text.contains('>');
            }
        }
        if changed.is_none() && edits.is_empty() {
            return None;
        }
        let sent = text_visitor::apply_edits(text, &edits);
        self.placeholders.record_urls(&sent);
        Some(sent)
    }

    fn visit_unreadable(&mut self, content: Unreadable, can_replace: bool) -> bool {
        self.unreadable.add(content, can_replace)
    }
}

/// Applies the built-in and external guardrails to a request body, and adds their matches to `findings`. Returns
/// `(redacted body, rules for screening the response)`, where the body is `None` if nothing was replaced and the rules
/// are `None` if the response needs no screening. Large bodies are scanned on a blocking thread.
///
/// # Errors
///
/// Returns [`Error::Rule`] if a rule blocks the request, or [`Error::RulesUnavailable`] if a guardrail that could block
/// it does not respond.
pub async fn screen(
    screen: RequestScreen,
    wire: Wire,
    body: &Bytes,
    external: impl FnOnce() -> ExternalFilters,
    findings: &mut Findings,
) -> Result<(Option<String>, Option<Arc<ResponseRules>>), Error> {
    let Some(scanner) = screen.rules.scanner.clone() else { return Ok((None, None)) };
    let [request_modes, response_modes] =
        [&screen.request_modes, &screen.response_modes].map(|modes| has_external_rules(&scanner, modes));
    let external = (request_modes || response_modes).then(external);
    let verdicts = match &external {
        Some(external) if request_modes => {
            let read = |body: &[u8]| std::str::from_utf8(body).map(collect_texts).unwrap_or_default();
            let texts = off_reactor(body, read).await?;
            external.check((&scanner, &screen.request_modes), false, texts).await?
        }
        _ => Verdicts::default(),
    };
    verdicts.record_unchecked(findings)?;
    let (outcome, found) = analyze_off_reactor(body, move |body| {
        let mut found = Findings::default();
        (screen.scan(wire, body, &verdicts, &mut found), found)
    })
    .await?;
    findings.extend(found);
    let ScreeningResult { body, response_rules } = outcome?;
    let external = external.filter(|_| response_modes);
    Ok((body, response_rules.map(|response_rules| Arc::new(ResponseRules { external, ..response_rules }))))
}
