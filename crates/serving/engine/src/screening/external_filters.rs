//! What filters outside the gateway say of the texts of one request or answer.

use super::findings::Findings;
use super::services::{Filter, Services, Source, Text, Verdict};
use crate::error::Error;
use dialects::strings::{self, Look, Place};
use firewall::rules::{Mode, NEW_CHARACTERS_MAX, Unreadable};
use firewall::scan::{Found, Modes, Scanner};
use futures_util::future::BoxFuture;
use serde::Deserialize;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use store::identity::Caller;
use store::usage::RequestId;

/// The filters that a request has to pass, and its answer.
pub struct Outside {
    pub services: Arc<Services>,
    pub caller: Arc<Caller>,
    pub request: RequestId,
}

impl fmt::Debug for Outside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outside").field("request", &self.request).finish_non_exhaustive()
    }
}

/// What was said of each text, by the rules that asked.
#[derive(Debug, Default)]
pub(crate) struct Verdicts {
    of_texts: HashMap<String, Vec<(u16, Verdict)>>,
    /// Rules that have not read all, since too much was new; with how much they read, where they refuse for it.
    unread: Vec<(Arc<str>, Option<u64>)>,
}

/// A text that filters are asked about.
pub(crate) struct Asked {
    text: String,
    /// The name of the member whose value it is.
    member: String,
    /// It names a tool, and no provider takes a stand-in for that.
    is_tool: bool,
}

impl Asked {
    pub(super) fn alone(text: &str) -> Self {
        Self { text: text.to_owned(), member: String::new(), is_tool: false }
    }
}

/// What becomes of a text by them.
pub(super) enum Outcome {
    /// This rule refuses it.
    Blocked(u16),
    /// These places are found; and perhaps another text stands instead of it.
    Text { found: Vec<Found>, kinds: Vec<(usize, Arc<str>)>, changed: Option<Arc<str>> },
}

impl Outside {
    /// Asks all filters that look at these texts.
    ///
    /// # Errors
    /// [`Error::RulesUnavailable`] when one does not answer that may refuse or replace.
    pub(crate) fn ask<'a>(
        &'a self,
        by: (&'a Scanner, &'a Modes),
        is_answer: bool,
        texts: Vec<Asked>,
    ) -> BoxFuture<'a, Result<Verdicts, Error>> {
        Box::pin(self.ask_all(by, is_answer, texts))
    }

    async fn ask_all(
        &self,
        (scanner, modes): (&Scanner, &Modes),
        is_answer: bool,
        texts: Vec<Asked>,
    ) -> Result<Verdicts, Error> {
        let mut all = Verdicts::default();
        if texts.is_empty() {
            return Ok(all);
        }
        for (rule, name, of) in scanner.rules() {
            let mode = modes[usize::from(rule)];
            let Some(filter) = Filter::of(&of.finds).filter(|_| mode != Mode::Disabled) else { continue };
            let source = Source { caller: &self.caller, request: self.request, is_answer };
            let asked = texts.iter().filter(|one| !(one.is_tool && matches!(filter, Filter::Names(_))));
            let texts: Vec<Text<'_>> = asked.map(|one| Text { text: &one.text, member: &one.member }).collect();
            match self.services.ask(filter, &texts, source).await {
                Ok(verdicts) => {
                    if verdicts.iter().any(|verdict| matches!(verdict, Verdict::InPart(_))) {
                        let service = filter.service();
                        let refuses = mode.acts() && service.beyond != Some(Unreadable::Pass);
                        if refuses && is_answer {
                            return Err(Error::RulesUnavailable);
                        }
                        all.unread.push((
                            name.clone(),
                            refuses.then(|| service.new_characters_max.unwrap_or(NEW_CHARACTERS_MAX)),
                        ));
                    }
                    for (Text { text, .. }, verdict) in texts.into_iter().zip(verdicts) {
                        let verdict = if let Verdict::InPart(part) = verdict { *part } else { verdict };
                        if verdict != Verdict::Clean {
                            all.of_texts.entry(text.to_owned()).or_default().push((rule, verdict));
                        }
                    }
                }
                Err(_) if mode.acts() => {
                    tracing::debug!(rule = %name, "refused: an external filter gives no verdict");
                    return Err(Error::RulesUnavailable);
                }
                Err(_) => {}
            }
        }
        Ok(all)
    }
}

/// Whether any rule that looks asks a filter outside.
pub(super) fn asks(scanner: &Scanner, modes: &Modes) -> bool {
    scanner.rules().any(|(rule, _, of)| modes[usize::from(rule)] != Mode::Disabled && of.finds.service().is_some())
}

/// The texts of a body, each once.
pub(super) fn texts(body: &str) -> Vec<Asked> {
    struct Texts(Vec<Asked>, HashSet<u64>, HashSet<String>);
    impl Look for Texts {
        fn text(&mut self, place: &Place<'_>, text: &str) -> Option<String> {
            use std::hash::{BuildHasher, RandomState};
            static STATE: std::sync::LazyLock<RandomState> = std::sync::LazyLock::new(RandomState::new);
            if text.chars().any(char::is_alphanumeric) && self.1.insert(STATE.hash_one(text)) {
                let member = place.member.chars().take(MEMBER_MAX).collect();
                self.0.push(Asked { text: text.to_owned(), member, is_tool: self.2.contains(text) });
            }
            None
        }
        fn unreadable(&mut self) {}
    }
    let mut texts = Texts(Vec::new(), HashSet::new(), HashSet::new());
    serde_json::from_str::<Tools>(body).unwrap_or_default().names(&mut texts.2);
    strings::look(body, &mut texts);
    texts.0
}

/// Characters of a member's name that a filter is told.
const MEMBER_MAX: usize = 64;

/// A request or one of its tools, in any dialect, as far as it names tools.
#[derive(Default, Deserialize)]
struct Tools {
    name: Option<String>,
    function: Option<Box<Tools>>,
    #[serde(alias = "functions", alias = "functionDeclarations", alias = "function_declarations")]
    tools: Option<Vec<Tools>>,
}

impl Tools {
    fn names(self, all: &mut HashSet<String>) {
        all.extend(self.name);
        self.tools.into_iter().flatten().chain(self.function.map(|one| *one)).for_each(|one| one.names(all));
    }
}

impl Verdicts {
    /// Counts what a rule has not read, as `names_not_read`.
    ///
    /// # Errors
    /// [`Error::Rule`] where that rule refuses such requests.
    pub(super) fn note_unread(&self, findings: &mut Findings) -> Result<(), Error> {
        for (rule, most) in &self.unread {
            findings
                .add(&format!("{rule}_not_read").into(), if most.is_some() { Mode::Enforce } else { Mode::Monitor });
            if let Some(most) = most {
                let problem = format!(
                    "firewall_blocked: the rule `{rule}` reads {most} characters of a request that it has not seen before, and this one has \
                     more; send the text in parts, or have an admin raise `--new-characters`"
                );
                return Err(Error::Rule { code: "firewall_blocked", problem });
            }
        }
        Ok(())
    }

    /// Where filters have found something in a text, whatever their rules do with it.
    pub(super) fn places<'a>(&'a self, text: &'a str, scanner: &'a Scanner) -> impl Iterator<Item = Found> + 'a {
        let said = self.of_texts.get(text).into_iter().flatten();
        let found = said.flat_map(|(rule, verdict)| {
            let matches = if let Verdict::Found(matches) = verdict { &matches[..] } else { &[] };
            matches.iter().map(|one| Found { rule: *rule, at: one.range.clone() })
        });
        found.filter(move |found| !scanner.allows(found.rule, &text[found.at.clone()]))
    }

    /// What becomes of a text; what was found is counted.
    pub(super) fn of(&self, text: &str, (scanner, modes): (&Scanner, &Modes), findings: &mut Findings) -> Outcome {
        let (mut found, mut kinds, mut changed) = (Vec::new(), Vec::new(), None);
        for (rule, verdict) in self.of_texts.get(text).into_iter().flatten() {
            let mode = modes[usize::from(*rule)];
            let name = scanner.name(*rule);
            match verdict {
                Verdict::Clean | Verdict::InPart(_) => {}
                Verdict::Found(matches) => {
                    for one in matches.iter().filter(|one| !scanner.allows(*rule, &text[one.range.clone()])) {
                        findings.add(name, mode);
                        if mode.acts() {
                            found.push(Found { rule: *rule, at: one.range.clone() });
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
                    if mode.acts() {
                        return Outcome::Blocked(*rule);
                    }
                }
            }
        }
        Outcome::Text { found, kinds, changed }
    }
}
