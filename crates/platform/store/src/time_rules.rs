//! Validates schedules, and converts their hours and settings to the form that the ledger applies.
//!
//! This module performs no lookups, so a configuration can be checked without a running node.

use crate::error::StoreError;
use crate::identity::{LIMITS, LimitRow, Limits, LimitsChange, Tier, parse_nano_usd};
use base::Problem;
use gateway_config::calendar::hours::Hours;
use gateway_config::{Config, TimedSetting, nearest};
use ledger::model::{Scope, ScopeKind, TimedValue};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The names of the model limits that a schedule can override, spelled as in the model's configuration table.
const POOL_LIMIT_NAMES: [&str; 9] = [
    "max_rps",
    "max_rpm",
    "burst_requests",
    "max_tokens_per_sec",
    "max_tokens_per_min",
    "burst_tokens",
    "max_concurrent",
    "max_input_tokens_per_min",
    "max_output_tokens_per_min",
];

/// The maximum load-balancing weight that a schedule can set for a target.
const WEIGHT_MAX: u64 = 1_000;
const PRIORITY_MAX: u64 = 9;

/// The maximum number of entries in one schedule's `set` list. Schedules are stored in the ledger, so this bounds its
/// size.
const SETTINGS_MAX: usize = 100;

/// The overrides that a schedule applies while it is active. Each item pairs a subject (a model, target, key, user,
/// team or tier) with the values to apply to it.
pub(crate) type Settings = Vec<(Subject, Vec<TimedValue>)>;

/// The object whose settings a schedule entry overrides, identified by its name in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A model (`MODEL`) or one of its targets (`MODEL@TARGET`).
    Pool(Arc<str>),
    /// A key, a user or a team.
    Tenant(ScopeKind, String),
    /// All keys in a tier.
    Tier(Tier),
}

/// The names of the configured models and targets that a schedule entry can apply to.
#[derive(Clone, Debug, Default)]
pub struct RuleSubjects(BTreeMap<String, SubjectKind>);

/// Whether the name in a schedule entry refers to a model or to a target. This determines which settings the entry can
/// contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SubjectKind {
    Pool,
    /// A target (one upstream endpoint) of a model. `is_limited` is true if the target has its own limits, which a
    /// schedule can then override.
    Target {
        is_limited: bool,
    },
}

/// A validation error in a schedule: the path of the invalid field, and a message.
type RuleError = (String, String);

/// Validates the schedules in a configuration and returns all problems.
pub fn check(config: &Config) -> Vec<Problem> {
    let subjects = RuleSubjects::from_config(config);
    let mut found = Vec::new();
    for (name, rule) in &config.time_rules {
        let table = format!("time_rules.{}", gateway_config::quote_toml_key(name));
        if let Err(problem) = check_name(name) {
            found.push(Problem::new(table.clone(), problem.to_string()));
        }
        let errors = parse_rule(rule, &config.quotas.time_zone, &subjects).err().unwrap_or_default();
        found.extend(errors.into_iter().map(|(key, problem)| Problem::new(format!("{table}.{key}"), problem)));
    }
    if config.time_rules.len() > ledger::state::TIME_RULES_MAX {
        let problem = format!("at most {} schedules are allowed", ledger::state::TIME_RULES_MAX);
        found.push(Problem::new("time_rules", problem));
    }
    found
}

/// The error for an invalid schedule name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a schedule name must be 1 to 64 characters long and contain only letters, digits, `-` and `_`")]
pub struct ScheduleNameError;

/// Validates the name of a schedule.
pub fn check_name(name: &str) -> Result<(), ScheduleNameError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let is_fit = (1..=64).contains(&name.len()) && name.chars().all(is_plain);
    is_fit.then_some(()).ok_or(ScheduleNameError)
}

/// Validates a schedule and returns the overrides that it applies. `zone` is the time zone to use if the schedule
/// specifies none.
pub fn parse_rule(
    rule: &gateway_config::TimeRule,
    zone: &str,
    subjects: &RuleSubjects,
) -> Result<Settings, Vec<RuleError>> {
    let mut errors = Vec::new();
    let zone = if rule.time_zone.is_empty() { zone } else { &rule.time_zone };
    if let Err((part, problem)) = Hours::parse(&rule.days, &rule.from, &rule.to, zone) {
        errors.push((part.to_owned(), problem));
    }
    if rule.set.is_empty() {
        errors.push((
            "set".to_owned(),
            "must contain at least one scheduled limit, e.g. an entry with `of` set to \"gpt-4\" and `max_rpm` set \
             to 600"
                .to_owned(),
        ));
    }
    if rule.set.len() > SETTINGS_MAX {
        errors.push(("set".to_owned(), format!("can contain at most {SETTINGS_MAX} entries")));
    }
    let mut sets = Vec::new();
    for (at, line) in (1..).zip(&rule.set) {
        match parse_entry(line, subjects) {
            Ok(set) => sets.push(set),
            Err((key, problem)) => errors.push((format!("set[{at}].{key}"), problem)),
        }
    }
    if errors.is_empty() { Ok(sets) } else { Err(errors) }
}

impl RuleSubjects {
    /// Collects the names of the models and targets in a configuration.
    pub fn from_config(config: &Config) -> Self {
        let mut subjects = BTreeMap::new();
        for (label, pool) in config.pools() {
            subjects.insert(label.to_owned(), SubjectKind::Pool);
            for target in &pool.targets {
                let is_limited = target.limits_pool_name(label).is_some();
                subjects.insert(format!("{label}@{}", target.name), SubjectKind::Target { is_limited });
            }
        }
        Self(subjects)
    }
}

fn parse_entry(line: &TimedSetting, subjects: &RuleSubjects) -> Result<(Subject, Vec<TimedValue>), RuleError> {
    let at = |key: &str, problem: &str| (key.to_owned(), problem.to_owned());
    let Some(subject) = line.get("of").and_then(Value::as_str) else {
        return Err(at("of", "must be a model name, MODEL@TARGET, key:NAME, user:NAME, team:NAME or tier:NAME"));
    };
    if line.len() == 1 {
        return Err(at("of", "the entry must set at least one limit, weight or priority"));
    }
    if let Some(subject_kind) = subjects.0.get(subject) {
        return Ok((Subject::Pool(subject.into()), parse_pool_values(line, *subject_kind)?));
    }
    let kind = |name: &str| match name {
        "key" => Some(ScopeKind::Key),
        "user" => Some(ScopeKind::User),
        "team" => Some(ScopeKind::Team),
        _ => None,
    };
    match subject.split_once(':') {
        Some(("tier", name)) => {
            let names = || Tier::ALL.map(Tier::as_str).join(", ");
            let tier =
                Tier::parse(name).ok_or_else(|| ("of".to_owned(), format!("the tier must be one of {}", names())))?;
            check_known_keys(line, &["priority"])?;
            Ok((Subject::Tier(tier), parse_priority(line)?.into_iter().collect()))
        }
        Some((scope, name)) if kind(scope).is_some() && !name.is_empty() => {
            let kind = kind(scope).unwrap_or(ScopeKind::Key);
            Ok((Subject::Tenant(kind, name.to_owned()), parse_tenant_values(line, kind)?))
        }
        _ => {
            let near = nearest(subject, subjects.0.keys().map(String::as_str));
            let near = near.map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
            Err(("of".to_owned(), format!("model \"{subject}\" is not configured{near}")))
        }
    }
}

fn parse_pool_values(line: &TimedSetting, subject_kind: SubjectKind) -> Result<Vec<TimedValue>, RuleError> {
    let is_target = subject_kind != SubjectKind::Pool;
    let names: Vec<&str> = POOL_LIMIT_NAMES.into_iter().chain(is_target.then_some("weight")).collect();
    check_known_keys(line, &names)?;
    let mut values = BTreeMap::new();
    for name in POOL_LIMIT_NAMES {
        if let Some(value) = line.get(name) {
            values.insert(name, parse_integer(name, value, crate::identity::LIMIT_MAX)?);
        }
    }
    if let (Some(name), SubjectKind::Target { is_limited: false }) = (values.keys().next(), subject_kind) {
        let problem = "this target has no limits to change; set limits on the target in the configuration first";
        return Err(((*name).to_owned(), problem.to_owned()));
    }
    let limits = gateway_config::pool_limits(&values)?;
    let has = |names: &[&str]| names.iter().any(|name| values.contains_key(name));
    let mut set = Vec::new();
    set.extend(has(&POOL_LIMIT_NAMES[..3]).then_some(TimedValue::Requests(limits.requests)));
    set.extend(has(&POOL_LIMIT_NAMES[3..6]).then_some(TimedValue::Tokens(limits.tokens)));
    set.extend(has(&POOL_LIMIT_NAMES[6..7]).then_some(TimedValue::Concurrent(limits.concurrent)));
    set.extend(has(&POOL_LIMIT_NAMES[7..8]).then_some(TimedValue::InputTokens(limits.input_tokens)));
    set.extend(has(&POOL_LIMIT_NAMES[8..]).then_some(TimedValue::OutputTokens(limits.output_tokens)));
    if let Some(weight) = line.get("weight") {
        let invalid_weight = || ("weight".to_owned(), format!("must be between 1 and {WEIGHT_MAX}"));
        let weight =
            parse_integer("weight", weight, WEIGHT_MAX).ok().filter(|weight| *weight > 0).ok_or_else(invalid_weight)?;
        set.push(TimedValue::Weight(u32::try_from(weight).map_err(|_| invalid_weight())?));
    }
    Ok(set)
}

fn parse_tenant_values(line: &TimedSetting, kind: ScopeKind) -> Result<Vec<TimedValue>, RuleError> {
    let rows: Vec<&LimitRow> = LIMITS.iter().filter(|row| row.timed_kind().is_some()).collect();
    let dollars: Vec<Option<String>> = rows.iter().map(|row| row.usd_name()).collect();
    let names = rows.iter().map(|row| row.name).chain(dollars.iter().flatten().map(String::as_str));
    let names: Vec<&str> = names.chain((kind == ScopeKind::Key).then_some("priority")).collect();
    if let Some(row) = LIMITS.iter().find(|row| row.timed_kind().is_none() && line.contains_key(row.name)) {
        return Err((
            row.name.to_owned(),
            "is fixed when a session starts and cannot be changed by a schedule".to_owned(),
        ));
    }
    check_known_keys(line, &names)?;
    let mut change = LimitsChange::default();
    for (row, in_dollars) in rows.into_iter().zip(&dollars) {
        if let Some(value) = line.get(row.name) {
            change.set(row.name, Some(parse_integer(row.name, value, crate::identity::LIMIT_MAX)?));
        }
        if let Some((name, value)) = in_dollars.as_ref().and_then(|name| Some((name, line.get(name)?))) {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let nano = if text == "0" { Some(0) } else { parse_nano_usd(&text) };
            let invalid_amount =
                || (name.clone(), "must be an amount in USD, e.g. 5 or \"0.5\" (0 means no limit)".to_owned());
            change.set(row.name, Some(nano.ok_or_else(invalid_amount)?));
        }
    }
    let limits = change.apply_to(Limits::default());
    if let Err(StoreError::Invalid { field, problem }) = limits.check().map_err(StoreError::from) {
        return Err((field.to_owned(), problem));
    }
    let limits = limits.to_tenant_limits(Scope { kind, id: [0; 16] }, 0, 0);
    let mut set: Vec<TimedValue> =
        change.timed_kinds().into_iter().filter_map(|kind| kind.tenant_value(&limits)).collect();
    set.extend(parse_priority(line)?);
    Ok(set)
}

fn parse_priority(line: &TimedSetting) -> Result<Option<TimedValue>, RuleError> {
    let Some(value) = line.get("priority") else { return Ok(None) };
    let priority = parse_integer("priority", value, PRIORITY_MAX)?;
    Ok(u8::try_from(priority).ok().map(TimedValue::Priority))
}

/// Returns an error if the schedule entry `line` has a key that is not in `names`. The message suggests the closest
/// valid key.
fn check_known_keys(line: &TimedSetting, names: &[&str]) -> Result<(), RuleError> {
    let names: BTreeSet<&str> = names.iter().copied().collect();
    let Some(unknown) = line.keys().find(|key| *key != "of" && !names.contains(key.as_str())) else { return Ok(()) };
    let near = nearest(unknown, names.iter().copied());
    let near = near.map_or_else(
        || format!("; valid keys are {}", names.iter().copied().collect::<Vec<_>>().join(", ")),
        |near| format!("; did you mean `{near}`?"),
    );
    Err((unknown.clone(), format!("unknown key{near}")))
}

fn parse_integer(name: &str, value: &Value, max: u64) -> Result<u64, RuleError> {
    let number = value.as_u64().filter(|number| *number <= max);
    number.ok_or_else(|| (name.to_owned(), format!("must be a whole number from 0 to {max}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use gateway_config::{Dialect, Pool, Target};
    use ledger::model::{BucketLimit, QuotaWindow, Rate};
    use serde_json::json;

    fn config() -> Config {
        let mut config = Config::default();
        let target = |name: &str, max_rpm| Target { name: name.into(), max_rpm, ..Target::default() };
        let targets = vec![target("east", 60), target("west", 0)];
        let pool = Pool { dialect: Dialect::Loopback, targets, ..Pool::default() };
        config.provider.local.pools.insert("gpt-4.1".into(), pool);
        config
    }

    fn rule(set: Value) -> gateway_config::TimeRule {
        let from = "22:00".to_owned();
        let to = "06:00".to_owned();
        gateway_config::TimeRule {
            from,
            to,
            set: serde_json::from_value(set).unwrap(),
            ..gateway_config::TimeRule::default()
        }
    }

    #[test]
    fn settings_convert_to_the_ledger_format() {
        let set = json!([
            { "of": "gpt-4.1", "max_rpm": 600, "max_concurrent": 0 },
            { "of": "gpt-4.1@west", "weight": 5 },
            { "of": "key:batch", "tpm": 600, "budget_usd": 2.5, "priority": 2 },
            { "of": "tier:external", "priority": 4 },
        ]);
        let read = parse_rule(&rule(set), "UTC", &RuleSubjects::from_config(&config())).unwrap();
        let rate = |units, burst| Some(BucketLimit { rate: Rate::per_min(units), burst });
        let expected = vec![
            (Subject::Pool("gpt-4.1".into()), vec![TimedValue::Requests(rate(600, 10)), TimedValue::Concurrent(None)]),
            (Subject::Pool("gpt-4.1@west".into()), vec![TimedValue::Weight(5)]),
            (
                Subject::Tenant(ScopeKind::Key, "batch".into()),
                vec![
                    TimedValue::Tokens(rate(600, 600)),
                    TimedValue::Quota(QuotaWindow::Month.budget(), Some(2_500_000_000)),
                    TimedValue::Priority(2),
                ],
            ),
            (Subject::Tier(Tier::External), vec![TimedValue::Priority(4)]),
        ];
        assert_eq!(read, expected);
    }

    #[test]
    fn every_validation_error_has_a_location_and_a_suggested_fix() {
        let mut config = config();
        let set = json!([
            { "of": "gpt-4", "max_rpm": 600 },
            { "of": "gpt-4.1", "max_rpn": 600 },
            { "of": "gpt-4.1", "max_rpm": 600, "max_rps": 1 },
            { "of": "gpt-4.1@west", "max_rpm": 600 },
            { "of": "gpt-4.1", "weight": 5 },
            { "of": "gpt-4.1@east", "weight": 0 },
            { "of": "key:a", "session_tokens": 5 },
            { "of": "user:a", "priority": 5 },
            { "of": "tier:gold", "priority": 5 },
            { "of": "key:a" },
            { "max_rpm": 5 },
        ]);
        config.time_rules.insert("night".into(), gateway_config::TimeRule { from: "late".into(), ..rule(set) });
        let found: Vec<String> = check(&config).iter().map(Problem::to_string).collect();
        let says = [
            "time_rules.night.from: `late` is not a valid time; use the format HH:MM, e.g. 06:30",
            "time_rules.night.set[1].of: model \"gpt-4\" is not configured; did you mean `gpt-4.1`?",
            "time_rules.night.set[2].max_rpn: unknown key; did you mean `max_rp",
            "time_rules.night.set[3].max_rpm: cannot be set together with `max_rps`",
            "time_rules.night.set[4].max_rpm: this target has no limits to change",
            "time_rules.night.set[5].weight: unknown key",
            "time_rules.night.set[6].weight: must be between 1 and 1000",
            "time_rules.night.set[7].session_tokens: is fixed when a session starts",
            "time_rules.night.set[8].priority: unknown key",
            "time_rules.night.set[9].of: the tier must be one of internal",
            "time_rules.night.set[10].of: the entry must set at least one limit",
            "time_rules.night.set[11].of: must be a model name",
        ];
        assert_eq!(found.len(), says.len(), "{found:#?}");
        for (found, says) in found.iter().zip(says) {
            assert!(found.starts_with(says), "{found}\n{says}");
        }
    }
}
