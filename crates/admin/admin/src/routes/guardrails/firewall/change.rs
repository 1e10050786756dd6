//! Parses a request's changes to a guardrail rule and merges them into the current rule.

use super::external_filter::FilterFields;
use super::{ALL_RULES, parse_unreadable_change};
use crate::error::AdminError;
use admin_api::guardrails::changes::GuardrailUpdate;
use firewall::builtin;
use firewall::rules::{DEFAULT_MATCH_BYTES, Detector, Mode, Rule, RuleScope, RuleSet, ScanTarget, UnreadablePolicy};
use firewall::scan::{Direction, Scanner};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The fields of a rule that a request can set. Omitted fields keep their values.
pub(super) struct RuleFields {
    scope: RuleScope,
    /// The rule's new mode in `scope`. `None` keeps the current mode, and `Some(None)` clears it so that the mode of
    /// the broader scope applies.
    mode: Option<Option<Mode>>,
    pattern: Option<String>,
    match_bytes_max: Option<u64>,
    words: Option<Vec<String>>,
    filter: FilterFields,
    context_keywords: Option<Vec<String>>,
    allow: Option<Vec<String>>,
    scan_target: Option<ScanTarget>,
    /// The new policy for content that cannot be scanned. `Some(None)` removes the policy.
    unreadable: Option<Option<UnreadablePolicy>>,
}

impl RuleFields {
    pub(super) fn parse(update: GuardrailUpdate, scope: RuleScope) -> Result<Self, AdminError> {
        let GuardrailUpdate { mode, pattern, longest, words, near, allow, looks_at, unreadable, service } = update;
        Ok(Self {
            scope,
            mode: mode.into_text_change().map(|mode| mode.as_deref().map(parse_mode).transpose()).transpose()?,
            pattern,
            match_bytes_max: longest,
            words: words.into_value_or_empty(),
            filter: FilterFields::parse(service)?,
            context_keywords: near.into_value_or_empty(),
            allow: allow.into_value_or_empty(),
            scan_target: looks_at.as_deref().map(parse_direction).transpose()?,
            unreadable: parse_unreadable_change(unreadable.as_deref())?,
        })
    }

    /// Returns whether the request configures an external guardrail.
    pub(super) fn has_service(&self) -> bool {
        self.filter.has_any_setting()
    }

    /// Returns the JSON that describes this guardrail change in the audit log. Word lists and the pattern may contain
    /// sensitive terms, so only their sizes are included.
    pub(super) fn audit_detail(&self) -> Value {
        let count = |texts: &Option<Vec<String>>| texts.as_ref().map(Vec::len);
        let mode = self.mode.map(|mode| mode.map_or("inherit", Mode::as_str));
        let detail = json!({
            "for": (mode.is_some() || self.allow.is_some()).then(|| self.scope.to_string()), "mode": mode,
            "pattern_bytes": self.pattern.as_ref().map(String::len), "longest": self.match_bytes_max,
            "words": count(&self.words), "near": count(&self.context_keywords), "allow": count(&self.allow),
            "looks_at": self.scan_target, "service": self.filter.audit_detail(),
            "unreadable": self.unreadable.map(|policy| policy.map_or(json!("default"), |policy| json!(policy))),
        });
        let Value::Object(detail) = detail else { return detail };
        detail.into_iter().filter(|(_, value)| !value.is_null()).collect::<serde_json::Map<_, _>>().into()
    }

    /// Applies the requested mode and policy for unscannable content to every guardrail rule in `rules`. Fails if the
    /// request has no mode or sets any other field.
    pub(super) fn apply_to_all(&self, rules: &mut RuleSet) -> Result<(), AdminError> {
        let is_more = self.pattern.is_some()
            || self.match_bytes_max.is_some()
            || self.words.is_some()
            || self.context_keywords.is_some()
            || self.allow.is_some()
            || self.scan_target.is_some()
            || self.has_service();
        let Some(mode) = self.mode.filter(|_| !is_more) else {
            return Err(AdminError::invalid(
                "mode",
                "To update all guardrails in one request, specify `mode` and no other settings. To change other \
                 settings, update each guardrail by name.",
            ));
        };
        for name in builtin::names() {
            rules.rules.entry(name.to_owned()).or_default();
        }
        // Name detection takes seconds, so it runs only where that rule was enabled explicitly.
        let is_set = |rule: &&mut Rule| {
            let is_on = rule.modes.get(&self.scope).is_some_and(|mode| *mode != Mode::Disabled);
            !matches!(rule.finds, Detector::Names(_)) || is_on || mode == Some(Mode::Disabled)
        };
        for rule in rules.rules.values_mut().filter(is_set) {
            set_mode(rule, &self.scope, mode);
            rule.unreadable = self.unreadable.unwrap_or(rule.unreadable);
        }
        Ok(())
    }

    /// Creates or updates the guardrail rule `name` in `rules` with the requested fields. A new rule starts in monitor
    /// mode unless the request specifies a mode.
    pub(super) fn apply_to(self, name: &str, rules: &mut RuleSet) -> Result<(), AdminError> {
        if name == ALL_RULES {
            return Err(AdminError::invalid(
                "name",
                "The name \"all\" is reserved, because it refers to all guardrails. Choose a different name.",
            ));
        }
        let before = rules.rules.get(name).cloned();
        let mut rule = before.clone().unwrap_or_default();
        if before.is_none() && self.mode.is_none() {
            // An external guardrail only receives the text of the scope that was specified.
            rule.modes.insert(if self.has_service() { self.scope.clone() } else { RuleScope::Cluster }, Mode::Monitor);
        }
        if let Some(mode) = self.mode {
            set_mode(&mut rule, &self.scope, mode);
        }
        rule.unreadable = self.unreadable.unwrap_or(rule.unreadable);
        let Self { context_keywords: near, allow, scan_target: looks_at, .. } = &self;
        let looks_at = *looks_at;
        rule.near = near.clone().map_or(rule.near, trim_and_dedup);
        match (allow.clone().map(trim_and_dedup), &self.scope) {
            (None, _) => {}
            (Some(allow), RuleScope::Cluster) => rule.allow = allow,
            (Some(allow), _) if allow.is_empty() => _ = rule.allow_for.remove(&self.scope),
            (Some(allow), scope) => _ = rule.allow_for.insert(scope.clone(), allow),
        }
        rule.finds = self.merge_detector(rule.finds)?;
        let is_filter = rule.finds.service().is_some();
        // Responses are delayed by an external guardrail, so by default it scans only requests.
        let default_target = if is_filter { ScanTarget::Requests } else { ScanTarget::Both };
        rule.looks_at = looks_at.unwrap_or(if before.is_none() { default_target } else { rule.looks_at });
        if before.as_ref().is_none_or(|before| !matches_same_content(before, &rule)) {
            compile_rule(name, &mut rule)?;
        }
        rules.rules.insert(name.to_owned(), rule);
        Ok(())
    }

    fn merge_detector(self, before: Detector) -> Result<Detector, AdminError> {
        let local_kinds = [("pattern", self.pattern.is_some()), ("words", self.words.is_some())];
        let local_kinds = local_kinds.into_iter().filter(|(_, is_given)| *is_given).map(|(kind, _)| kind);
        let named: Vec<&str> = local_kinds.chain(self.filter.kinds()).collect();
        if let [_, second, ..] = named[..] {
            return Err(AdminError::invalid(
                second,
                format!(
                    "A guardrail cannot use both `{}` and `{second}`. Create a separate guardrail for each.",
                    named[0]
                ),
            ));
        }
        let longest = self.match_bytes_max.and_then(|longest| usize::try_from(longest).ok());
        let detector = self.filter.apply_to(match (self.pattern, self.words, before) {
            (Some(pattern), ..) => Detector::Pattern { pattern, longest: longest.unwrap_or(DEFAULT_MATCH_BYTES) },
            (_, Some(words), _) => Detector::Words { words: trim_and_dedup(words) },
            (.., Detector::Pattern { pattern, longest: before }) => {
                Detector::Pattern { pattern, longest: longest.unwrap_or(before) }
            }
            (.., before) => before,
        })?;
        if longest.is_some() && !matches!(detector, Detector::Pattern { .. }) {
            return Err(AdminError::invalid("longest", "applies only to guardrails that have a `pattern`"));
        }
        Ok(detector)
    }
}

fn set_mode(rule: &mut Rule, scope: &RuleScope, mode: Option<Mode>) {
    match mode {
        Some(mode) => _ = rule.modes.insert(scope.clone(), mode),
        None => _ = rule.modes.remove(scope),
    }
}

/// Trims the strings and removes empty strings and duplicates, preserving the order.
fn trim_and_dedup(texts: Vec<String>) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::new();
    let texts = texts.into_iter().map(|text| text.trim().to_owned());
    texts.filter(|text| !text.is_empty() && seen.insert(text.clone())).collect()
}

/// Returns whether two guardrail rules have the same detector, context keywords and allowlists, so that they match the
/// same text. Their modes are ignored.
fn matches_same_content(one: &Rule, other: &Rule) -> bool {
    (&one.finds, &one.near, &one.allow, &one.allow_for) == (&other.finds, &other.near, &other.allow, &other.allow_for)
}

/// Validates a guardrail rule by compiling it, so that an invalid rule is never sent to other nodes. For a pattern
/// rule, also stores the length of the longest possible match in `rule`.
fn compile_rule(name: &str, rule: &mut Rule) -> Result<(), AdminError> {
    let modes = BTreeMap::from([(RuleScope::Cluster, Mode::Redact)]);
    let trial_rule = Rule { modes, looks_at: ScanTarget::Both, ..rule.clone() };
    let rules = RuleSet { rules: [(name.to_owned(), trial_rule)].into(), ..RuleSet::default() };
    let bad = |bad: firewall::rules::BadRule| AdminError::from(bad);
    rules.check().map_err(bad)?;
    let scanner = Scanner::new(&rules).map_err(bad)?;
    if let Detector::Pattern { longest, .. } = &mut rule.finds {
        let subject = firewall::rules::RuleSubject::default();
        *longest = scanner.max_match_len(&scanner.modes(subject, Direction::Request));
    }
    Ok(())
}

pub(super) fn parse_mode(text: &str) -> Result<Mode, AdminError> {
    let mode = Mode::ALL.into_iter().find(|mode| mode.as_str() == text);
    let names = || Mode::ALL.map(Mode::as_str).join(", ");
    mode.ok_or_else(|| AdminError::invalid("mode", format!("must be one of {}", names())))
}

fn parse_direction(text: &str) -> Result<ScanTarget, AdminError> {
    match text {
        "both" => Ok(ScanTarget::Both),
        "requests" => Ok(ScanTarget::Requests),
        "answers" => Ok(ScanTarget::Answers),
        _ => Err(AdminError::invalid("looks_at", "must be `requests`, `answers` (model responses) or `both`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::validation::request_schema;

    #[test]
    fn the_api_accepts_the_longest_match_that_the_scanner_supports() {
        let schema = request_schema::<GuardrailUpdate>();
        assert_eq!(schema["properties"]["longest"]["maximum"], firewall::rules::MATCH_BYTES_MAX);
    }
}
