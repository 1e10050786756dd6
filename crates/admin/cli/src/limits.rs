//! The CLI options for rate limits, budgets and quotas, which the key, user and team commands share.

use admin_api::{LimitsUpdate, Patch};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use store::identity::{LIMITS, LimitRow, quota_rows};

const RATE_LIMITS_HEADING: &str = "Rate limits (use `none` to remove a limit)";
const BUDGETS_HEADING: &str = "Budgets (use `none` to remove a budget)";
const QUOTAS_HEADING: &str = "Token and request quotas";
const QUOTA_OPTIONS: &str = "Budget and quota options";
const SESSIONS_HEADING: &str = "Agent session limits";

/// The limit options of a command, such as `--rpm`. One option is generated for each entry of [`LIMITS`]. If the user
/// omits an option, that limit is left as it is.
#[derive(Clone, Debug, Default)]
pub(super) struct Limits {
    values: Vec<(&'static str, u64)>,
    soft: Vec<&'static str>,
    time_zone: Option<String>,
}

/// The budget and quota options of a command. At least one of them must be given.
#[derive(Clone, Debug)]
pub(super) struct Quotas(Limits);

impl Args for Limits {
    fn augment_args(command: Command) -> Command {
        let command = command.args(options_under(RATE_LIMITS_HEADING));
        with_quota_options(command).args(options_under(SESSIONS_HEADING))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Limits {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |row: &LimitRow| Some((row.name, *matches.try_get_one::<u64>(row.name).ok()??));
        let soft = matches.get_many::<&'static str>(SOFT_QUOTAS_FIELD).unwrap_or_default();
        let time_zone = matches.get_one::<String>(TIME_ZONE_FIELD).cloned();
        Ok(Self { values: LIMITS.iter().filter_map(given).collect(), soft: soft.copied().collect(), time_zone })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl From<&Limits> for LimitsUpdate {
    fn from(limits: &Limits) -> Self {
        let value = |name: &str| limits.values.iter().find(|(given, _)| *given == name).map(|(_, value)| *value);
        let soft = limits.soft.iter().filter(|name| !name.is_empty()).map(|&name| name.to_owned());
        let time_zone = limits.time_zone.clone().map(|zone| if zone == "none" { String::new() } else { zone });
        Self {
            soft_quotas: Patch::set_if_some((!limits.soft.is_empty()).then(|| soft.collect())),
            time_zone: Patch::set_if_some(time_zone),
            ..Self::from_fn(value)
        }
    }
}

impl From<&Quotas> for LimitsUpdate {
    fn from(quotas: &Quotas) -> Self {
        Self::from(&quotas.0)
    }
}

impl Serialize for Limits {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (name, value) in &self.values {
            map.serialize_entry(name, value)?;
        }
        if !self.soft.is_empty() {
            let names: Vec<_> = self.soft.iter().filter(|name| !name.is_empty()).collect();
            map.serialize_entry(SOFT_QUOTAS_FIELD, &names)?;
        }
        if let Some(zone) = &self.time_zone {
            map.serialize_entry(TIME_ZONE_FIELD, if zone == "none" { "" } else { zone })?;
        }
        map.end()
    }
}

impl Args for Quotas {
    fn augment_args(command: Command) -> Command {
        let group =
            ArgGroup::new("quotas").args(quota_rows().map(|row| row.name)).args([SOFT_QUOTAS_FIELD, TIME_ZONE_FIELD]);
        with_quota_options(command).group(group.required(true).multiple(true))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Quotas {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Limits::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.update_from_arg_matches(matches)
    }
}

impl Serialize for Quotas {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

/// The name of the admin API field that lists the soft quotas, which trigger a warning instead of blocking requests.
const SOFT_QUOTAS_FIELD: &str = "soft_quotas";

/// The name of the admin API field for the time zone that determines when budgets and quotas reset.
const TIME_ZONE_FIELD: &str = "time_zone";

fn time_zone_arg() -> Arg {
    let help = "Time zone that determines when budgets and quotas reset, e.g. Europe/Berlin. Use `none` to revert to \
                the `quotas.time_zone` setting";
    Arg::new(TIME_ZONE_FIELD).long("time-zone").value_name("ZONE").help(help).help_heading(QUOTA_OPTIONS)
}

fn with_quota_options(command: Command) -> Command {
    command
        .args(options_under(BUDGETS_HEADING))
        .args(options_under(QUOTAS_HEADING))
        .arg(soft_quotas_arg())
        .arg(time_zone_arg())
}

/// Returns the limit options that appear under `heading` in the help.
fn options_under(heading: &'static str) -> impl Iterator<Item = Arg> {
    let rows: &'static [LimitRow] = &LIMITS;
    rows.iter().filter(move |row| help_heading(row) == heading).map(move |row| limit_arg(row).help_heading(heading))
}

fn help_heading(row: &LimitRow) -> &'static str {
    match row.quota() {
        Some(_) if row.is_money() => BUDGETS_HEADING,
        Some(_) => QUOTAS_HEADING,
        None if row.option.starts_with("session") => SESSIONS_HEADING,
        None => RATE_LIMITS_HEADING,
    }
}

fn limit_arg(row: &'static LimitRow) -> Arg {
    let arg = Arg::new(row.name).long(row.option).help(row.help);
    let arg = if row.name == "rps" { arg.conflicts_with("rpm") } else { arg };
    if row.is_money() {
        arg.value_name("USD").value_parser(nano_usd)
    } else {
        arg.value_name("N").value_parser(parse_limit)
    }
}

fn soft_quotas_arg() -> Arg {
    let help = "Budgets and quotas to treat as soft limits, e.g. budget-usd,tokens-per-day. Exceeding a soft limit \
                triggers a warning instead of blocking requests. Replaces the existing list of soft limits. Use \
                `none` to enforce all budgets and quotas";
    let arg = Arg::new(SOFT_QUOTAS_FIELD).long("soft").value_name("QUOTA,..").help(help).help_heading(QUOTA_OPTIONS);
    arg.value_delimiter(',').action(ArgAction::Append).value_parser(parse_soft_quota)
}

/// Returns a clap parser that maps a quota's option name, e.g. `budget-usd`, to its entry in the table of limits.
pub(super) fn quota_parser() -> impl TypedValueParser<Value = &'static LimitRow> {
    let options = PossibleValuesParser::new(quota_rows().map(|row| row.option));
    options.map(|option| quota_rows().find(|row| row.option == option).expect("it is one of them"))
}

/// Parses one value of `--soft`, which names a quota that should only warn. Converts the quota's option name, e.g.
/// `budget-usd`, to its admin API field name, and `none` to an empty string.
fn parse_soft_quota(text: &str) -> Result<&'static str, String> {
    let known = || quota_rows().map(|row| row.option).collect::<Vec<_>>().join(", ");
    let named = quota_rows().find(|row| row.option == text).map(|row| row.name);
    named.or((text == "none").then_some("")).ok_or_else(|| format!("expected `none` or one of: {}", known()))
}

/// Parses a positive limit, or `none`, which is returned as 0 and means no limit. A literal `0` is rejected, because
/// users would expect it to block all requests although the gateway treats it as unlimited.
fn parse_limit(text: &str) -> Result<u64, String> {
    match count(text) {
        _ if text == "none" => Ok(0),
        Ok(0) => Err("must be greater than 0; use `none` for no limit".to_owned()),
        Ok(limit) => Ok(limit),
        Err(_) => Err("expected a positive whole number such as 500, 20k or 2M, or `none` for no limit".to_owned()),
    }
}

/// Parses a whole number with an optional suffix for thousands or millions, e.g. `20k` or `1.5M`.
pub(super) fn count(text: &str) -> Result<u64, String> {
    let units = [('k', 3), ('K', 3), ('M', 6)];
    let (number, zeros) =
        units.into_iter().find_map(|(unit, zeros)| Some((text.strip_suffix(unit)?, zeros))).unwrap_or((text, 0));
    let (whole, part) = number.split_once('.').filter(|_| zeros > 0).unwrap_or((number, ""));
    // `1.500k` is ambiguous: depending on the locale, it means 1,500 or 1,500,000.
    let digits = (!whole.is_empty() && part.len() < 3).then(|| format!("{whole}{part:0<zeros$}"));
    digits
        .and_then(|digits| digits.parse().ok())
        .ok_or_else(|| "expected a whole number such as 500, 20k or 2M".to_owned())
}

/// Parses a limit of a model or an MCP server, which both `0` and `none` remove.
pub(super) fn count_or_none(text: &str) -> Result<u64, String> {
    if text == "none" { Ok(0) } else { count(text).map_err(|expected| format!("{expected}, or `none` for no limit")) }
}

/// Parses an amount in US dollars into nano-USD without rounding. Returns 0, meaning no budget, for `none`.
pub(super) fn nano_usd(text: &str) -> Result<u64, String> {
    if text == "none" {
        return Ok(0);
    }
    let invalid = || "expected a positive amount in US dollars with at most nine decimal places, or `none`".to_owned();
    store::identity::parse_nano_usd(text).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dollars_are_exact() {
        assert_eq!(nano_usd("25"), Ok(25_000_000_000));
        assert_eq!(nano_usd("0.000000001"), Ok(1));
        assert_eq!(nano_usd("none"), Ok(0));
        for invalid in ["", ".", "0", "-1", "1e3", "1.0000000001", "1.2.3"] {
            assert!(nano_usd(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn thousands_and_millions_use_a_suffix() {
        assert_eq!(["0", "+7", "20k", "2M", "1.25M"].map(count), [0, 7, 20_000, 2_000_000, 1_250_000].map(Ok));
        for invalid in ["", "M", "2m", "1.5", "1.500k", "1,5k", "-1k", "1.-1k", "99999999999999999M"] {
            assert!(count(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_zero_limit_is_rejected_and_none_removes_the_limit() {
        assert!(parse_limit("0").unwrap_err().starts_with("must be greater than 0"));
        assert_eq!((parse_limit("none"), parse_limit("7")), (Ok(0), Ok(7)));
    }
}
