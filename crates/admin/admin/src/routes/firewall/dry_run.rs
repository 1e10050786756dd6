//! `POST /api/v1/admin/firewall/test`: what the rules find in a text, before anybody's request depends on it. Nothing of it is kept, and
//! its stand-ins are its own: nobody learns here which ones a team has.

use super::super::Admin;
use super::super::fields::Fields;
use super::change::RuleFields;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use engine::screening::Match;
use firewall::rules::{Finds, For, LooksAt, Mode, Rule, RuleSet, Whose};
use firewall::scan::{Found, Scanner, Way};
use firewall::stand_in::StandIns;
use firewall::text_stream::joined;
use firewall::{builtin, rules::BadRule};
use http::StatusCode;
use ledger::model::ScopeKind;
use serde_json::{Value, json as value};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::identity::{KeyRef, OwnerRef};

/// The longest body.
const BODY_MAX: usize = 1 << 20;

/// Whose request the text is tried as.
#[derive(Default)]
struct As {
    key: [u8; 16],
    team: Option<[u8; 16]>,
    model: [String; 3],
}

pub(in super::super) async fn try_text(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::of_large_body(request.into_body(), BODY_MAX).await?;
    let (text, of, rules) = (fields.text("text")?, fields.text("as")?, fields.objects("rules")?);
    fields.done()?;
    let text = text.ok_or_else(|| AdminError::invalid("text", "is missing"))?;
    let whose = whose(&admin, of).await?;
    let mut tried = Vec::new();
    for mut rule in rules {
        let name = rule.text("name")?.ok_or_else(|| AdminError::invalid("name", "is missing in one of `rules`"))?;
        let given = RuleFields::read(&mut rule, For::Cluster)?;
        rule.done()?;
        tried.push((name, given));
    }
    let rules = admin.settings.rules.state().await.rules;
    // Of filters outside, the one that runs beside the gateway is asked, as it is set: a rule that is only tried names no address to send to.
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
            let caller = admin.identity.key(&KeyRef::parse(name)?).await?.caller;
            Ok(As { key: caller.key_id, team: caller.team, ..As::default() })
        }
        Some(("team", name)) => Ok(As {
            team: Some(admin.identity.owner(ScopeKind::Team, &OwnerRef::parse(name)).await?.scope.id),
            ..As::default()
        }),
        Some(("model", name)) => {
            let found = admin.app.pools.find(name);
            let names = found.as_ref().map_or([name; 3], |found| [name, &found.model, &found.pool.label]);
            Ok(As { model: names.map(str::to_owned), ..As::default() })
        }
        _ => Err(AdminError::invalid("as", "must be key:NAME, team:NAME or model:NAME")),
    }
}

/// Looks with all rules, also with those that are disabled: so people see what one would find before they switch it on.
fn find(rules: &RuleSet, whose: &As, text: &str, names: &BTreeMap<String, Arc<[Match]>>) -> Result<Value, AdminError> {
    let bad = |bad: BadRule| AdminError::invalid(&bad.rule, bad.problem);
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
    let (mut found, mut kinds) = (scanner.find(&looks, text, ""), BTreeMap::new());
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
    let (mut after, mut at, mut stand_ins) = (String::new(), 0, StandIns::new([0; 32]));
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
