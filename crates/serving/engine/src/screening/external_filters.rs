//! Collects and applies the verdicts of external guardrails for the texts of one request or response.

use super::findings::Findings;
use super::services::{Filter, Services, Source, Text, Verdict};
use crate::error::Error;
use dialects::text_visitor::{self, TextContext, TextVisitor};
use firewall::rules::{Mode, NEW_CHARACTERS_MAX, UnreadablePolicy};
use firewall::scan::{Modes, RuleMatch, Scanner};
use futures_util::future::BoxFuture;
use serde::Deserialize;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use store::identity::Caller;
use store::usage::RequestId;

/// The context for calling external guardrails on a request and its response.
pub struct ExternalFilters {
    pub services: Arc<Services>,
    pub caller: Arc<Caller>,
    pub request: RequestId,
}

impl fmt::Debug for ExternalFilters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outside").field("request", &self.request).finish_non_exhaustive()
    }
}

/// The results (verdicts) that external guardrails returned for the texts of a request or response, by text and rule.
#[derive(Debug, Default)]
pub(crate) struct Verdicts {
    by_text: HashMap<String, Vec<(u16, Verdict)>>,
    /// The external guardrail rules that checked only part of the text, because the amount of new text exceeded their
    /// character limit. Each entry is the rule's name with `Some(limit)` if the rule rejects such requests, or `None`
    /// if it lets them through.
    unchecked: Vec<(Arc<str>, Option<u64>)>,
}

/// A text to send to external guardrails.
pub(crate) struct FilterInput {
    text: String,
    /// The name of the JSON field that contains the text.
    field: String,
    /// Whether the text is the name of a tool. Tool names are not sent to the model that detects personal names,
    /// because providers would reject a redaction placeholder as a tool name.
    is_tool: bool,
}

impl FilterInput {
    pub(super) fn from_text(text: &str) -> Self {
        Self { text: text.to_owned(), field: String::new(), is_tool: false }
    }
}

/// The combined effect of the external verdicts on a text.
pub(super) enum Outcome {
    /// The text is blocked. The value is the index of the rule that blocks it.
    Blocked(u16),
    /// No guardrail blocked the text as a whole. `found` lists the matches of rules that redact or block. `kinds` pairs
    /// each match's start offset with the detected entity type. `changed` is the replacement text, if a guardrail
    /// supplied one.
    Text { found: Vec<RuleMatch>, kinds: Vec<(usize, Arc<str>)>, changed: Option<Arc<str>> },
}

impl ExternalFilters {
    /// Sends the texts to all external guardrails that apply.
    ///
    /// # Errors
    ///
    /// Returns [`Error::RulesUnavailable`] if a guardrail that can block or redact does not respond.
    pub(crate) fn check<'a>(
        &'a self,
        by: (&'a Scanner, &'a Modes),
        is_response: bool,
        texts: Vec<FilterInput>,
    ) -> BoxFuture<'a, Result<Verdicts, Error>> {
        Box::pin(self.check_all(by, is_response, texts))
    }

    async fn check_all(
        &self,
        (scanner, modes): (&Scanner, &Modes),
        is_response: bool,
        texts: Vec<FilterInput>,
    ) -> Result<Verdicts, Error> {
        let mut all = Verdicts::default();
        if texts.is_empty() {
            return Ok(all);
        }
        for (rule, name, definition) in scanner.rules() {
            let mode = modes[usize::from(rule)];
            let Some(filter) = Filter::for_rule(&definition.finds).filter(|_| mode != Mode::Disabled) else { continue };
            let source = Source { caller: &self.caller, request: self.request, is_response };
            let inputs = texts.iter().filter(|one| !(one.is_tool && matches!(filter, Filter::Names(_))));
            let texts: Vec<Text<'_>> = inputs.map(|one| Text { text: &one.text, field: &one.field }).collect();
            match self.services.check(filter, &texts, source).await {
                Ok(verdicts) => {
                    if verdicts.iter().any(|verdict| matches!(verdict, Verdict::Partial(_))) {
                        let service = filter.service();
                        let rejects = mode.is_enforcing() && service.beyond != Some(UnreadablePolicy::Pass);
                        if rejects && is_response {
                            return Err(Error::RulesUnavailable);
                        }
                        all.unchecked.push((
                            name.clone(),
                            rejects.then(|| service.new_characters_max.unwrap_or(NEW_CHARACTERS_MAX)),
                        ));
                    }
                    for (Text { text, .. }, verdict) in texts.into_iter().zip(verdicts) {
                        let verdict = if let Verdict::Partial(part) = verdict { *part } else { verdict };
                        if verdict != Verdict::Clean {
                            all.by_text.entry(text.to_owned()).or_default().push((rule, verdict));
                        }
                    }
                }
                Err(_) if mode.is_enforcing() => {
                    tracing::debug!(rule = %name, "rejected a request because an external guardrail is unavailable");
                    return Err(Error::RulesUnavailable);
                }
                Err(_) => {}
            }
        }
        Ok(all)
    }
}

/// Returns whether any enabled rule uses an external guardrail.
pub(super) fn has_external_rules(scanner: &Scanner, modes: &Modes) -> bool {
    scanner
        .rules()
        .any(|(rule, _, definition)| modes[usize::from(rule)] != Mode::Disabled && definition.finds.service().is_some())
}

/// Returns the distinct texts in the JSON `body` to send to external guardrails. Texts without any letter or digit are
/// skipped.
pub(super) fn collect_texts(body: &str) -> Vec<FilterInput> {
    struct TextCollector(Vec<FilterInput>, HashSet<u64>, HashSet<String>);
    impl TextVisitor for TextCollector {
        fn visit_text(&mut self, place: &TextContext<'_>, text: &str) -> Option<String> {
            use std::hash::{BuildHasher, RandomState};
            static STATE: std::sync::LazyLock<RandomState> = std::sync::LazyLock::new(RandomState::new);
            if text.chars().any(char::is_alphanumeric) && self.1.insert(STATE.hash_one(text)) {
                let field = place.member.chars().take(FIELD_NAME_CHARS_MAX).collect();
                self.0.push(FilterInput { text: text.to_owned(), field, is_tool: self.2.contains(text) });
            }
            None
        }
    }
    let mut texts = TextCollector(Vec::new(), HashSet::new(), HashSet::new());
    serde_json::from_str::<Tools>(body).unwrap_or_default().collect_names(&mut texts.2);
    text_visitor::visit(body, &mut texts);
    texts.0
}

/// The maximum number of characters of a field name that are sent to a guardrail.
const FIELD_NAME_CHARS_MAX: usize = 64;

/// The parts of a request body that declare tool names, in any API format. The type is recursive, so it represents both
/// the request and each tool or function in it.
#[derive(Default, Deserialize)]
struct Tools {
    name: Option<String>,
    function: Option<Box<Tools>>,
    #[serde(alias = "functions", alias = "functionDeclarations", alias = "function_declarations")]
    tools: Option<Vec<Tools>>,
}

impl Tools {
    fn collect_names(self, all: &mut HashSet<String>) {
        all.extend(self.name);
        self.tools.into_iter().flatten().chain(self.function.map(|one| *one)).for_each(|one| one.collect_names(all));
    }
}

impl Verdicts {
    /// Adds a finding named `RULE_not_read` to `findings` for each rule that could not check all of the text, where
    /// `RULE` is the rule's name.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rule`] if such a rule rejects requests that it cannot check completely.
    pub(super) fn record_unchecked(&self, findings: &mut Findings) -> Result<(), Error> {
        for (rule, limit) in &self.unchecked {
            findings
                .add(&format!("{rule}_not_read").into(), if limit.is_some() { Mode::Enforce } else { Mode::Monitor });
            if let Some(limit) = limit {
                let problem = format!(
                    "firewall_blocked: Guardrail \"{rule}\" can check at most {limit} characters of new text per \
                     request, and this request has more. Send the text in smaller parts, or ask an administrator to \
                     raise the limit with `gateway guardrail set {rule} --new-characters N`."
                );
                return Err(Error::Rule { code: "firewall_blocked", problem });
            }
        }
        Ok(())
    }

    /// Returns the matches of external guardrails in a text, regardless of the rules' modes.
    pub(super) fn matches<'a>(&'a self, text: &'a str, scanner: &'a Scanner) -> impl Iterator<Item = RuleMatch> + 'a {
        let verdicts = self.by_text.get(text).into_iter().flatten();
        let found = verdicts.flat_map(|(rule, verdict)| {
            let matches = if let Verdict::Found(matches) = verdict { &matches[..] } else { &[] };
            matches.iter().map(|one| RuleMatch { rule: *rule, range: one.range.clone() })
        });
        found.filter(move |found| !scanner.is_on_allow_list(found.rule, &text[found.range.clone()]))
    }

    /// Combines the verdicts of all external guardrails on `text` into one outcome, and adds their matches to
    /// `findings`.
    pub(super) fn outcome_for(
        &self,
        text: &str,
        (scanner, modes): (&Scanner, &Modes),
        findings: &mut Findings,
    ) -> Outcome {
        let mut found = Vec::new();
        let mut kinds = Vec::new();
        let mut changed = None;
        for (rule, verdict) in self.by_text.get(text).into_iter().flatten() {
            let mode = modes[usize::from(*rule)];
            let name = scanner.rule_name(*rule);
            match verdict {
                Verdict::Clean | Verdict::Partial(_) => {}
                Verdict::Found(matches) => {
                    for one in matches.iter().filter(|one| !scanner.is_on_allow_list(*rule, &text[one.range.clone()])) {
                        findings.add(name, mode);
                        if mode.is_enforcing() {
                            found.push(RuleMatch { rule: *rule, range: one.range.clone() });
                            kinds.push((one.range.start, one.kind.clone()));
                        }
                    }
                }
                Verdict::Changed(new) => {
                    findings.add(name, mode);
                    match mode {
                        Mode::Enforce => return Outcome::Blocked(*rule),
                        Mode::Redact => changed = Some(new.clone()),
                        Mode::Disabled | Mode::Monitor => {}
                    }
                }
                Verdict::Blocked => {
                    findings.add(name, mode);
                    if mode.is_enforcing() {
                        return Outcome::Blocked(*rule);
                    }
                }
            }
        }
        Outcome::Text { found, kinds, changed }
    }
}
