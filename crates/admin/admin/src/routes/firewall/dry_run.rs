//! `POST /api/v1/admin/firewall/test`: shows what the rules match in a sample text, before real requests depend on
//! them.
//!
//! The text is not stored. The test uses separate placeholders, so it does not reveal the placeholders of any team.

use super::super::Admin;
use super::super::fields::Fields;
use super::change::RuleFields;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use engine::screening::Match;
use firewall::placeholder::StandIns;
use firewall::rules::{Finds, For, LooksAt, Mode, Rule, RuleSet, Whose};
use firewall::scan::{Found, Scanner, Way};
use firewall::text_stream::joined;
use firewall::{builtin, rules::BadRule};
use http::StatusCode;
use ledger::model::ScopeKind;
use serde_json::{Value, json as value};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::identity::{KeyRef, OwnerRef};

/// The maximum body size.
const BODY_MAX: usize = 1 << 20;

/// The key, team or model whose request the test simulates.
#[derive(Default)]
struct As {
    key: [u8; 16],
    team: Option<[u8; 16]>,
    model: [String; 3],
}

pub(in super::super) async fn try_text(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::of_large_body(request.into_body(), BODY_MAX).await?;
    let text = fields.text("text")?;
    let of = fields.text("as")?;
    let rules = fields.objects("rules")?;
    fields.done()?;
    let text = text.ok_or_else(|| AdminError::invalid("text", "is required"))?;
    let whose = whose(&admin, of).await?;
    let mut tried = Vec::new();
    for mut rule in rules {
        let name = rule
            .text("name")?
            .ok_or_else(|| AdminError::invalid("name", "Every entry in `rules` must have a `name`."))?;
        let given = RuleFields::read(&mut rule, For::Cluster)?;
        rule.done()?;
        tried.push((name, given));
    }
    let rules = admin.settings.rules.state().await.rules;
    // The only external guardrail that is called is the one that runs next to the gateway, with its stored settings. A
    // rule that is only being tested cannot direct the text to an address.
    let mut names = BTreeMap::new();
    for (name, rule) in rules.rules.iter().filter(|(name, _)| tried.iter().all(|(other, _)| other != *name)) {
        if let Finds::Names(service) = &rule.finds {
            names.extend(admin.app.firewall_services.names_in(service, &text).await.map(|found| (name.clone(), found)));
        }
    }
    let found = tokio::task::spawn_blocking(move || {
        let mut rules = rules;
        for (name, given) in tried {
            given.over(&name, &mut rules)?;
        }
        find(&rules, &whose, &text, &names)
    });
    Ok(json(StatusCode::OK, &found.await.map_err(|_| AdminError::Internal)??))
}

async fn whose(admin: &Admin, text: Option<String>) -> Result<As, AdminError> {
    let Some(text) = text else { return Ok(As::default()) };
    match text.split_once(':') {
        Some(("key", name)) => {
            let caller = admin.identity.key(&KeyRef::parse(name)?).await.map_err(AdminError::naming(name))?.caller;
            Ok(As { key: caller.key_id, team: caller.team, ..As::default() })
        }
        Some(("team", name)) => Ok(As {
            team: Some(
                admin
                    .identity
                    .owner(ScopeKind::Team, &OwnerRef::parse(name))
                    .await
                    .map_err(AdminError::naming(name))?
                    .scope
                    .id,
            ),
            ..As::default()
        }),
        Some(("model", name)) => {
            let found = admin.app.pools.find(name);
            let names = found.as_ref().map_or([name; 3], |found| [name, &found.model, &found.pool.label]);
            Ok(As { model: names.map(str::to_owned), ..As::default() })
        }
        _ => Err(AdminError::invalid("as", "must be `key:NAME`, `team:NAME` or `model:NAME`")),
    }
}

/// Scans the text with all rules, including disabled rules, so that users can see what a rule would match before they
/// enable it.
fn find(rules: &RuleSet, whose: &As, text: &str, names: &BTreeMap<String, Arc<[Match]>>) -> Result<Value, AdminError> {
    let bad = |bad: BadRule| AdminError::from(bad);
    let model = whose.model.each_ref().map(String::as_str);
    let whose = Whose { key: whose.key, team: whose.team, model, other_models: &[] };
    let mut all: BTreeMap<String, Rule> = builtin::names().map(|name| (name.to_owned(), Rule::default())).collect();
    all.extend(rules.rules.clone());
    let modes: BTreeMap<String, Mode> = all.iter().map(|(name, rule)| (name.clone(), rule.mode(whose))).collect();
    let is_not_asked = |name: &String, rule: &Rule| rule.finds.service().is_some() && !names.contains_key(name);
    let outside: Vec<String> =
        all.extract_if(.., |name, rule| is_not_asked(name, rule)).map(|(name, _)| name).collect();
    for (name, rule) in &mut all {
        rule.modes = [(For::Cluster, modes[name].max(Mode::Monitor))].into();
        rule.looks_at = LooksAt::Both;
    }
    let scanner = Scanner::new(&RuleSet { rules: all, ..RuleSet::default() }).map_err(bad)?;
    let looks = scanner.modes(whose, Way::Request);
    let mut found = scanner.find(&looks, text, "");
    let mut kinds = BTreeMap::new();
    for (rule, name, _) in scanner.rules().filter(|(rule, ..)| looks[usize::from(*rule)] != Mode::Disabled) {
        for one in names
            .get(&**name)
            .into_iter()
            .flat_map(|all| all.iter())
            .filter(|one| !scanner.allows(rule, &text[one.range.clone()]))
        {
            found.push(Found { rule, at: one.range.clone() });
            kinds.insert((rule, one.range.start), &one.kind);
        }
    }
    found.sort_by_key(|found| found.at.start);
    let mode = |found: &Found| modes[&**scanner.name(found.rule)];
    let place = |found: &Found| {
        let [begin, end] = [found.at.start, found.at.end].map(|at| text[..at].chars().count());
        value!({ "rule": scanner.name(found.rule), "mode": mode(found), "begin": begin, "end": end })
    };
    let refused_by = found.iter().find(|found| mode(found) == Mode::Enforce).map(|found| scanner.name(found.rule));
    let redacted: Vec<Found> = found.iter().filter(|found| mode(found) == Mode::Redact).cloned().collect();
    let mut after = String::new();
    let mut at = 0;
    let mut stand_ins = StandIns::new([0; 32]);
    for (place, rule) in joined(&redacted, &looks) {
        after.push_str(&text[at..place.start]);
        after.push_str(stand_ins.put(
            kinds.get(&(rule, place.start)).unwrap_or(&scanner.name(rule)),
            scanner.class(rule),
            &text[place.clone()],
        ));
        at = place.end;
    }
    after.push_str(&text[at..]);
    Ok(value!({
        "found": found.iter().map(place).collect::<Vec<_>>(), "text": after, "refused_by": refused_by, "not_asked": outside,
    }))
}
