//! Resolves what a guardrail rule does to one request: its mode, and its action on content that it cannot scan.

use crate::rules::{Detector, Mode, ModelNames, Rule, RuleScope, RuleSet, RuleSubject, UnreadablePolicy};
use ledger::model::Scope;

/// The mode in which one rule applies to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveMode {
    /// The name of the rule.
    pub rule: String,
    /// The mode. It is `Disabled` only if `scope` has an exception.
    pub mode: Mode,
    /// The scope that the mode comes from.
    pub scope: RuleScope,
}

/// An entry of [`Rule::modes`].
type Setting<'a> = (&'a RuleScope, &'a Mode);

/// The actions on content that cannot be scanned. `Monitor` forwards the content, `Redact` replaces it with a notice,
/// and `Enforce` rejects the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreadableModes {
    /// The action on images, audio and video.
    pub media: Mode,
    /// The action on all other content, such as PDFs.
    pub documents: Mode,
}

impl Rule {
    /// Returns the mode in which this rule applies to the request `subject`.
    pub fn mode(&self, subject: RuleSubject<'_>) -> Mode {
        self.deciding_setting(subject).map_or(Mode::Disabled, |(_, mode)| *mode)
    }

    /// Returns the strictest setting of all scopes that cover the request. `disabled` is an admin's exception, which
    /// cancels the settings of the wider scopes. No exception cancels the setting of an ancestor team.
    fn deciding_setting(&self, subject: RuleSubject<'_>) -> Option<Setting<'_>> {
        let of_tenant = |tenant: Scope| self.modes.get_key_value(&RuleScope::Tenant(tenant));
        let cluster = self.modes.get_key_value(&RuleScope::Cluster);
        let team = subject.team.and_then(|team| of_tenant(team.scope()));
        let key = of_tenant(subject.key.scope());
        let narrow = |wider, setting| match setting {
            (_, &Mode::Disabled) => setting,
            _ => stricter(wider, setting),
        };
        let own = subject.per_model().filter_map(|subject| {
            [cluster, self.model_setting(subject.model), team, key].into_iter().flatten().reduce(narrow)
        });
        let ancestors = subject.ancestors.into_iter().rev().flatten().filter_map(|team| of_tenant(team.scope()));
        ancestors.filter(|(_, mode)| **mode != Mode::Disabled).chain(own).reduce(stricter)
    }

    /// Returns the strictest setting among a model's names, so that no name weakens the mode of another name.
    fn model_setting(&self, names: ModelNames<'_>) -> Option<Setting<'_>> {
        let settings = self.modes.iter().take_while(|(scope, _)| scope.tenant().is_none());
        let is_named = |scope: &RuleScope| matches!(scope, RuleScope::Model(name) if names.contains(&name.as_str()));
        settings.filter(|(scope, _)| is_named(scope)).reduce(stricter)
    }
}

fn stricter<'a>(first: Setting<'a>, second: Setting<'a>) -> Setting<'a> {
    if second.1 > first.1 { second } else { first }
}

impl RuleSet {
    /// Returns the mode of each rule that applies to `subject` or that an exception disables for it, ordered by name.
    pub fn effective_modes(&self, subject: RuleSubject<'_>) -> Vec<EffectiveMode> {
        let enabled = self.rules.iter().filter(|(_, rule)| rule.strictest_mode() != Mode::Disabled);
        let effective = enabled.filter_map(|(name, rule)| {
            let (scope, &mode) = rule.deciding_setting(subject)?;
            let is_off = mode == Mode::Disabled && *scope == RuleScope::Cluster;
            (!is_off).then(|| EffectiveMode { rule: name.clone(), mode, scope: scope.clone() })
        });
        effective.collect()
    }

    /// Returns the strictest actions on unscannable content among `applied`, which lists the name, the definition and
    /// the mode of a request's rules.
    pub fn unreadable_modes<'a>(&self, applied: impl Iterator<Item = (&'a str, &'a Rule, Mode)>) -> UnreadableModes {
        let mut modes = UnreadableModes { media: Mode::Monitor, documents: Mode::Monitor };
        for (name, rule, mode) in applied {
            // This rule reads only the fields that identify an end user, so it misses nothing in an attachment.
            if name == "end_user" && rule.finds == Detector::BuiltIn {
                continue;
            }
            // The cluster's `refuse` concerns only rules in `enforce` mode.
            let shared = self.unreadable.filter(|policy| *policy == UnreadablePolicy::Pass || mode == Mode::Enforce);
            let policy = rule.unreadable.or(shared);
            if policy != Some(UnreadablePolicy::Pass) {
                modes.documents = modes.documents.max(mode);
            }
            if policy == Some(UnreadablePolicy::Refuse) {
                modes.media = modes.media.max(mode);
            }
        }
        modes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Mode::{Disabled, Enforce, Monitor, Redact};
    use UnreadablePolicy::{Pass, Refuse};
    use ledger::model::{KeyId, TeamId};

    const KEY: KeyId = KeyId([1; 16]);
    const TEAM: TeamId = TeamId([2; 16]);
    const PARENT: TeamId = TeamId([3; 16]);
    const SUBJECT: RuleSubject<'static> =
        RuleSubject { key: KEY, team: Some(TEAM), ancestors: [Some(PARENT), None], model: ["m"; 3], other_models: &[] };

    fn model(name: &str) -> RuleScope {
        RuleScope::Model(name.to_owned())
    }

    /// The scopes that cover [`SUBJECT`]: the cluster, the model, the team, the key and the parent team.
    fn scopes() -> [RuleScope; 5] {
        let [team, key, parent] = [TEAM.scope(), KEY.scope(), PARENT.scope()].map(RuleScope::Tenant);
        [RuleScope::Cluster, model("m"), team, key, parent]
    }

    #[test]
    fn the_strictest_mode_applies_unless_a_narrower_scope_is_disabled() {
        let choices = [None, Some(Disabled), Some(Monitor), Some(Redact), Some(Enforce)];
        for number in 0..5_usize.pow(5) {
            let set = [1, 5, 25, 125, 625].map(|unit| choices[number / unit % 5]);
            let modes = scopes().into_iter().zip(set).filter_map(|(scope, mode)| Some((scope, mode?)));
            let rule = Rule { modes: modes.collect(), ..Rule::default() };
            let exception = set[..4].iter().rposition(|mode| *mode == Some(Disabled)).unwrap_or(0);
            let expected = set[exception..].iter().flatten().copied().max().unwrap_or_default();
            assert_eq!(rule.mode(SUBJECT), expected, "{set:?}");
            assert_eq!(rule.mode(RuleSubject::default()), set[0].unwrap_or_default(), "{set:?}");
        }
    }

    #[test]
    fn the_strictest_mode_among_all_names_and_models_applies() {
        let modes = [
            (RuleScope::Cluster, Redact),
            (model("alias"), Disabled),
            (model("external-*"), Enforce),
            (model("in-house"), Disabled),
        ];
        let rule = Rule { modes: modes.into(), ..Rule::default() };
        let mode = |model, other_models| rule.mode(RuleSubject { model, other_models, ..RuleSubject::default() });
        assert_eq!(mode(["alias", "external-1", "external-*"], &[]), Enforce);
        assert_eq!(mode(["other-alias", "in-house", "in-house"], &[]), Disabled);
        assert_eq!(mode(["fallback"; 3], &[["in-house"; 3]]), Redact);
        assert_eq!(mode(["in-house"; 3], &[["primary"; 3]]), Redact);
    }

    #[test]
    fn an_effective_mode_names_its_scope() {
        let [cluster, of_model, team, key, _] = scopes();
        let rule = |name: &str, modes: [(&RuleScope, Mode); 2]| {
            (
                name.to_owned(),
                Rule { modes: modes.map(|(scope, mode)| (scope.clone(), mode)).into(), ..Rule::default() },
            )
        };
        let rules = [
            rule("card", [(&cluster, Enforce), (&key, Disabled)]),
            rule("email", [(&of_model, Redact), (&team, Monitor)]),
            rule("phone", [(&cluster, Disabled), (&model("other"), Redact)]),
        ];
        let modes = RuleSet { rules: rules.into(), ..RuleSet::default() }.effective_modes(SUBJECT);
        let modes: Vec<_> = modes.iter().map(|it| (it.rule.as_str(), it.mode, &it.scope)).collect();
        assert_eq!(modes, [("card", Disabled, &key), ("email", Redact, &of_model)]);
    }

    #[test]
    fn a_document_passes_only_if_every_rule_allows_it() {
        for (shared, rules, expected) in [
            (None, vec![(None, Monitor)], [Monitor, Monitor]),
            (None, vec![(None, Redact)], [Monitor, Redact]),
            (None, vec![(None, Redact), (None, Enforce)], [Monitor, Enforce]),
            (None, vec![(None, Redact), (Some(Pass), Enforce)], [Monitor, Redact]),
            (None, vec![(Some(Refuse), Redact), (Some(Refuse), Disabled)], [Redact, Redact]),
            (Some(Pass), vec![(None, Redact), (None, Enforce)], [Monitor, Monitor]),
            (Some(Pass), vec![(Some(Refuse), Enforce)], [Enforce, Enforce]),
            (Some(Refuse), vec![(None, Redact)], [Monitor, Redact]),
            (Some(Refuse), vec![(None, Enforce)], [Enforce, Enforce]),
            (Some(Refuse), vec![(Some(Pass), Enforce)], [Monitor, Monitor]),
        ] {
            let built: Vec<_> = rules.iter().map(|&(unreadable, _)| Rule { unreadable, ..Rule::default() }).collect();
            let applied = built.iter().zip(&rules).map(|(rule, (_, mode))| ("email", rule, *mode));
            let modes = RuleSet { unreadable: shared, ..RuleSet::default() }.unreadable_modes(applied);
            assert_eq!([modes.media, modes.documents], expected, "{shared:?} {rules:?}");
        }
        let modes = RuleSet::default().unreadable_modes([("end_user", &Rule::default(), Redact)].into_iter());
        assert_eq!(modes.documents, Monitor);
    }
}
