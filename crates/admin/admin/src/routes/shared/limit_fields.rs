//! Converts the limits of keys, users, teams and profiles between their API form and their stored form.

use crate::error::AdminError;
use admin_api::{Dollars, LimitsUpdate};
use serde_json::Value;
use store::identity::{LIMIT_MAX, LIMITS, Limits, LimitsChange, SoftQuotas, ZoneName, parse_nano_usd, quota_name};

/// Converts the stored limits of a key, user, team or profile to their admin API representation.
pub(crate) fn view(limits: &Limits) -> admin_api::Limits {
    let value = |name: &str| LIMITS.iter().find(|row| row.name == name).map_or(0, |row| row.get(limits));
    let soft_quotas = limits.soft_quotas.iter().map(|kind| quota_name(kind).to_owned()).collect();
    admin_api::Limits::from_fn(value, soft_quotas, limits.time_zone.name().map(str::to_owned))
}

/// Validates the limits in a request and converts them to a `LimitsChange`. If a budget is given both in dollars and in
/// nano-USD, the dollar value is used.
pub(crate) fn parse(update: &LimitsUpdate) -> Result<LimitsChange, AdminError> {
    let mut change = LimitsChange::default();
    for (name, value, dollars) in update.entries() {
        let from_dollars = dollars.map(|dollars| parse_dollars(&name.replace("_nano_usd", "_usd"), dollars));
        change.set(name, from_dollars.transpose()?.or(value));
    }
    change.soft_quotas = update.soft_quotas.clone().into_value_or_empty().map(SoftQuotas::parse).transpose()?;
    change.time_zone = update.time_zone.clone().into_value_or_empty().map(|zone| ZoneName::parse(&zone)).transpose()?;
    Ok(change)
}

/// Converts an amount in dollars to nano-USD.
pub(crate) fn parse_dollars(field: &str, dollars: &Dollars) -> Result<u64, AdminError> {
    let text = match &dollars.0 {
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        _ => String::new(),
    };
    let nano = if ["0", "0.0"].contains(&text.as_str()) { Some(0) } else { parse_nano_usd(&text) };
    // A price of 0 is free, but a budget of 0 is unlimited.
    let zero_hint = if field.ends_with("_per_million") { "" } else { ". Use 0 for no limit" };
    nano.filter(|nano| *nano <= LIMIT_MAX)
        .ok_or_else(|| AdminError::invalid(field, format!("must be an amount in US dollars, e.g. 5 or 0.5{zero_hint}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_api_has_exactly_the_stored_limits() {
        assert_eq!(admin_api::Limits::NAMES, LIMITS.map(|row| row.name));
    }

    #[test]
    fn every_limit_reaches_the_store_and_comes_back() {
        let position = |name: &str| LIMITS.iter().position(|row| row.name == name).map(|index| index as u64 + 1);
        let update = LimitsUpdate { budget_usd: Some(Dollars("0.5".into())), ..LimitsUpdate::from_fn(position) };
        let shown = view(&parse(&update).unwrap().apply_to(Limits::default()));
        for row in &LIMITS {
            let expected = if row.name == "budget_nano_usd" { Some(500_000_000) } else { position(row.name) };
            assert_eq!(shown.get(row.name), expected, "{}", row.name);
        }
    }
}
