//! Limits as arguments, of keys, users and teams alike.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use store::identity::{LIMITS, LimitRow, quota_rows};

/// Limits that are to be set; what is not given stays, or is none. There is an option for each row of [`LIMITS`].
#[derive(Clone, Debug, Default)]
pub(super) struct Limits {
    values: Vec<(&'static str, u64)>,
    soft: Vec<&'static str>,
    time_zone: Option<String>,
}

/// Quotas that are to be set, one at least.
#[derive(Clone, Debug)]
pub(super) struct Quotas(Limits);

impl Args for Limits {
    fn augment_args(command: Command) -> Command {
        command.args(LIMITS.iter().map(option)).arg(soft()).arg(zone())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Limits {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |row: &LimitRow| Some((row.name, *matches.try_get_one::<u64>(row.name).ok()??));
        let soft = matches.get_many::<&'static str>(SOFT).unwrap_or_default();
        let time_zone = matches.get_one::<String>(ZONE).cloned();
        Ok(Self { values: LIMITS.iter().filter_map(given).collect(), soft: soft.copied().collect(), time_zone })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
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
            map.serialize_entry(SOFT, &names)?;
        }
        if let Some(zone) = &self.time_zone {
            map.serialize_entry(ZONE, if zone == "none" { "" } else { zone })?;
        }
        map.end()
    }
}

impl Args for Quotas {
    fn augment_args(command: Command) -> Command {
        let group = ArgGroup::new("quotas").args(quota_rows().map(|row| row.name)).args([SOFT, ZONE]);
        command.args(quota_rows().map(option)).arg(soft()).arg(zone()).group(group.required(true).multiple(true))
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

/// The member of a request that names the quotas which only warn.
const SOFT: &str = "soft_quotas";

/// The member that says where days begin.
const ZONE: &str = "time_zone";

fn zone() -> Arg {
    let help = "Where its hours, days, weeks and months begin, as Europe/Berlin; none: as for all, in quotas.time_zone";
    Arg::new(ZONE).long("time-zone").value_name("ZONE").help(help)
}

fn option(row: &'static LimitRow) -> Arg {
    let arg = Arg::new(row.name).long(row.option).help(row.help);
    let arg = if row.name == "rps" { arg.conflicts_with("rpm") } else { arg };
    if row.is_money() { arg.value_name("X").value_parser(nano_usd) } else { arg.value_name("N").value_parser(limit) }
}

fn soft() -> Arg {
    let options = quota_rows().map(|row| row.option).collect::<Vec<_>>().join(", ");
    let help = format!("All quotas that only warn, by their options: {options}; or none");
    let arg = Arg::new(SOFT).long("soft").value_name("QUOTA,..").help(help);
    arg.value_delimiter(',').action(ArgAction::Append).value_parser(soft_quota)
}

/// A quota by the option that sets it.
pub(super) fn quota() -> impl TypedValueParser<Value = &'static LimitRow> {
    let options = PossibleValuesParser::new(quota_rows().map(|row| row.option));
    options.map(|option| quota_rows().find(|row| row.option == option).expect("it is one of them"))
}

/// A quota that only warns, by its name in JSON; `none` is no name.
fn soft_quota(text: &str) -> Result<&'static str, String> {
    let known = || quota_rows().map(|row| row.option).collect::<Vec<_>>().join(", ");
    let named = quota_rows().find(|row| row.option == text).map(|row| row.name);
    named.or((text == "none").then_some("")).ok_or_else(|| format!("must be one of {}, or none", known()))
}

/// A limit, or `none`. One of 0 would read like "nothing at all" and mean "no limit".
fn limit(text: &str) -> Result<u64, String> {
    match count(text) {
        _ if text == "none" => Ok(0),
        Ok(0) => Err("must be above 0; without a limit, leave the option out, or say none".to_owned()),
        Ok(limit) => Ok(limit),
        Err(_) => Err("must be a whole number above 0, as 500, 20k or 2M, or none".to_owned()),
    }
}

/// A whole number, also in thousands or millions: `20k`, `1.5M`.
pub(super) fn count(text: &str) -> Result<u64, String> {
    let units = [('k', 3), ('K', 3), ('M', 6)];
    let (number, zeros) =
        units.into_iter().find_map(|(unit, zeros)| Some((text.strip_suffix(unit)?, zeros))).unwrap_or((text, 0));
    let (whole, part) = number.split_once('.').filter(|_| zeros > 0).unwrap_or((number, ""));
    // `1.500k` is 1,500 to some and 1,500,000 to others.
    let digits = (!whole.is_empty() && part.len() < 3).then(|| format!("{whole}{part:0<zeros$}"));
    digits.and_then(|digits| digits.parse().ok()).ok_or_else(|| "must be a whole number, as 500, 20k or 2M".to_owned())
}

/// Dollars in billionths, exactly; `none` is no budget.
pub(super) fn nano_usd(text: &str) -> Result<u64, String> {
    if text == "none" {
        return Ok(0);
    }
    let wrong = || "must be dollars above 0 with at most nine decimals, or none".to_owned();
    store::identity::nano_usd(text).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dollars_are_exact() {
        assert_eq!(nano_usd("25"), Ok(25_000_000_000));
        assert_eq!(nano_usd("0.000000001"), Ok(1));
        assert_eq!(nano_usd("none"), Ok(0));
        for wrong in ["", ".", "0", "-1", "1e3", "1.0000000001", "1.2.3"] {
            assert!(nano_usd(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn thousands_and_millions_have_a_letter() {
        assert_eq!(["0", "+7", "20k", "2M", "1.25M"].map(count), [0, 7, 20_000, 2_000_000, 1_250_000].map(Ok));
        for wrong in ["", "M", "2m", "1.5", "1.500k", "1,5k", "-1k", "1.-1k", "99999999999999999M"] {
            assert!(count(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_limit_of_nothing_is_refused_and_none_takes_it_away() {
        assert!(limit("0").unwrap_err().starts_with("must be above 0"));
        assert_eq!((limit("none"), limit("7")), (Ok(0), Ok(7)));
    }
}
