//! `POST /api/v1/admin/firewall/test`: shows what the rules match in a sample text, before real requests depend on
//! them.
//!
//! The text is not stored. The test uses separate placeholders, so it does not reveal the placeholders of any team.

use super::change::RuleFields;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::state::Admin;
use admin_api::guardrails::dry_run::{GuardrailMatch, GuardrailTest, TestGuardrailsRequest, TrialGuardrail};
use axum::extract::State;
use engine::screening::Match;
use firewall::placeholder::Placeholders;
use firewall::rules::{Detector, Mode, Rule, RuleScope, RuleSet, RuleSubject, ScanTarget};
use firewall::scan::{Direction, RuleMatch, Scanner};
use firewall::text_stream::merge_overlaps;
use firewall::{builtin, rules::BadRule};
use ledger::model::{ANCESTORS_MAX, KeyId, ScopeKind, TeamId};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::identity::{KeyRef, OwnerRef};

/// The key, team or model whose request the test simulates.
#[derive(Default)]
struct SimulatedCaller {
    key: KeyId,
    team: Option<TeamId>,
    ancestors: [Option<TeamId>; ANCESTORS_MAX],
    model: [String; 3],
}

pub(crate) async fn test_text(
    State(admin): State<Admin>,
    mut input: BodyInput<TestGuardrailsRequest>,
) -> Outcome<GuardrailTest> {
    let TestGuardrailsRequest { text, r#as, rules } = input.body().await?;
    let caller = resolve_caller(&admin, r#as).await?;
    let mut trial_rules = Vec::new();
    for TrialGuardrail { name, rule } in rules {
        let name = name.ok_or_else(|| AdminError::invalid("name", "Every entry in `rules` must have a `name`."))?;
        trial_rules.push((name, RuleFields::parse(rule, RuleScope::Cluster)?));
    }
    let rules = admin.settings.rules.state().await.rules;
    // The only external guardrail that is called is the one that runs next to the gateway, with its stored settings. A
    // rule that is only being tested cannot direct the text to an address.
    let mut names = BTreeMap::new();
    for (name, rule) in rules.rules.iter().filter(|(name, _)| trial_rules.iter().all(|(other, _)| other != *name)) {
        if let Detector::Names(service) = &rule.finds {
            names.extend(
                admin.app.firewall_services.find_names(service, &text).await.map(|found| (name.clone(), found)),
            );
        }
    }
    let found = jobs::blocking::try_run(move || {
        let mut rules = rules;
        for (name, given) in trial_rules {
            given.apply_to(&name, &mut rules)?;
        }
        scan_text(&rules, &caller, &text, &names)
    });
    Ok(Reply::ok(&found.await.map_err(|_| AdminError::Internal)??))
}

async fn resolve_caller(admin: &Admin, text: Option<String>) -> Result<SimulatedCaller, AdminError> {
    let Some(text) = text else { return Ok(SimulatedCaller::default()) };
    match text.split_once(':') {
        Some(("key", name)) => {
            let caller = admin.identity.key(&KeyRef::parse(name)?).await.map_err(AdminError::from_lookup(name))?.caller;
            Ok(SimulatedCaller {
                key: caller.key_id(),
                team: caller.team(),
                ancestors: caller.ancestors(),
                ..SimulatedCaller::default()
            })
        }
        Some(("team", name)) => {
            let team = admin.identity.owner(ScopeKind::Team, &OwnerRef::parse(name)).await;
            let team = TeamId(team.map_err(AdminError::from_lookup(name))?.scope.id);
            let above = admin.identity.ancestors(team).await?;
            let ancestors = std::array::from_fn(|level| above.get(level)?.scope.team());
            Ok(SimulatedCaller { team: Some(team), ancestors, ..SimulatedCaller::default() })
        }
        Some(("model", name)) => {
            let found = admin.app.pools.find(name);
            let names = found.as_ref().map_or([name; 3], |found| [name, &found.model, &found.pool.label]);
            Ok(SimulatedCaller { model: names.map(str::to_owned), ..SimulatedCaller::default() })
        }
        _ => Err(AdminError::invalid("as", "must be `key:NAME`, `team:NAME` or `model:NAME`")),
    }
}

/// Scans the text with all rules, including disabled rules, so that users can see what a rule would match before they
/// enable it.
fn scan_text(
    rules: &RuleSet,
    caller: &SimulatedCaller,
    text: &str,
    names: &BTreeMap<String, Arc<[Match]>>,
) -> Result<GuardrailTest, AdminError> {
    let bad = |bad: BadRule| AdminError::from(bad);
    let model = caller.model.each_ref().map(String::as_str);
    let subject =
        RuleSubject { key: caller.key, team: caller.team, ancestors: caller.ancestors, model, other_models: &[] };
    let mut all: BTreeMap<String, Rule> = builtin::names().map(|name| (name.to_owned(), Rule::default())).collect();
    all.extend(rules.rules.clone());
    let modes: BTreeMap<String, Mode> = all.iter().map(|(name, rule)| (name.clone(), rule.mode(subject))).collect();
    let is_untested = |name: &String, rule: &Rule| rule.finds.service().is_some() && !names.contains_key(name);
    let untested: Vec<String> =
        all.extract_if(.., |name, rule| is_untested(name, rule)).map(|(name, _)| name).collect();
    for (name, rule) in &mut all {
        rule.modes = [(RuleScope::Cluster, modes[name].max(Mode::Monitor))].into();
        rule.looks_at = ScanTarget::Both;
    }
    let scanner = Scanner::new(&RuleSet { rules: all, ..RuleSet::default() }).map_err(bad)?;
    let rule_modes = scanner.modes(subject, Direction::Request);
    let mut found = scanner.find(&rule_modes, text, "");
    let mut kinds = BTreeMap::new();
    for (rule, name, _) in scanner.rules().filter(|(rule, ..)| rule_modes[usize::from(*rule)] != Mode::Disabled) {
        for one in names
            .get(&**name)
            .into_iter()
            .flat_map(|all| all.iter())
            .filter(|one| !scanner.is_on_allow_list(rule, &text[one.range.clone()]))
        {
            found.push(RuleMatch { rule, range: one.range.clone() });
            kinds.insert((rule, one.range.start), &one.kind);
        }
    }
    found.sort_by_key(|found| found.range.start);
    let mode = |found: &RuleMatch| modes[&**scanner.rule_name(found.rule)];
    let place = |found: &RuleMatch| {
        let [begin, end] = [found.range.start, found.range.end].map(|at| text[..at].chars().count() as u64);
        GuardrailMatch {
            rule: scanner.rule_name(found.rule).to_string(),
            mode: mode(found).as_str().to_owned(),
            begin,
            end,
        }
    };
    let rejected_by =
        found.iter().find(|found| mode(found) == Mode::Enforce).map(|found| scanner.rule_name(found.rule));
    let redacted: Vec<RuleMatch> = found.iter().filter(|found| mode(found) == Mode::Redact).cloned().collect();
    let mut after = String::new();
    let mut at = 0;
    let mut placeholders = Placeholders::new([0; 32]);
    for (place, rule) in merge_overlaps(&redacted, &rule_modes) {
        after.push_str(&text[at..place.start]);
        after.push_str(placeholders.redact(
            kinds.get(&(rule, place.start)).unwrap_or(&scanner.rule_name(rule)),
            scanner.data_class(rule),
            &text[place.clone()],
        ));
        at = place.end;
    }
    after.push_str(&text[at..]);
    Ok(GuardrailTest {
        found: found.iter().map(place).collect(),
        text: after,
        refused_by: rejected_by.map(ToString::to_string),
        not_asked: untested,
    })
}
