//! `/api/v1/admin/quotas/{scope}/extra`: temporary quota increases that expire automatically.

use super::quotas::scope_quotas;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::fields::PathName as Path;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::input::period::parse_bound;
use crate::state::Admin;
use crate::tenants::find_tenant;
use admin_api::limits::quotas::{IncreaseQuotaRequest, QuotaIncrease, QuotaIncreaseList, ScopeQuotas};
use axum::extract::State;
use base::clock::wall_us;
use gateway_config::calendar::Calendar;
use jiff::civil::Weekday;
use jiff::{Timestamp, ToSpan};
use ledger::model::QuotaKind;
use store::format::{rfc3339, scope};
use store::identity::{Limits, parse_quota, quota_name};

/// The maximum duration of a temporary quota increase, in microseconds (one year). Anything longer should be a
/// permanent change of the quota.
pub(super) const DURATION_US_MAX: u64 = 366 * 86_400_000_000;

pub(crate) async fn grant(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    Path(scope): Path,
    mut input: BodyInput<IncreaseQuotaRequest>,
) -> Outcome<ScopeQuotas> {
    let IncreaseQuotaRequest { quota, amount, until, on_top } = input.body().await?;
    let tenant = find_tenant(&admin, &scope, Some(&principal)).await?;
    let amount = amount.ok_or_else(|| {
        AdminError::invalid(
            "amount",
            "`amount` is required. Specify how much to add to the budget or quota. To cancel an existing increase, \
             use 0.",
        )
    })?;
    let quota = match quota {
        Some(quota) => parse_quota("quota", &quota)?,
        None => sole_budget(&scope, &tenant.limits)?,
    };
    let now = wall_us();
    let ends_at = match until {
        Some(until) => parse_expiry(&until, &admin.quotas.calendar, now)?,
        None if amount == 0 => now,
        None => {
            return Err(AdminError::invalid(
                "until",
                "The increase needs an expiration time. Set `until` (CLI: --until) to a day or time, e.g. monday, \
                 2026-12-28 or 2026-12-28T12:00.",
            ));
        }
    };
    if amount > 0 && !(now..now + DURATION_US_MAX).contains(&ends_at) {
        return Err(AdminError::invalid("until", "`until` must be in the future, and at most one year from now."));
    }
    let before = if on_top { admin.identity.quota_increases(tenant.scope).await? } else { Vec::new() };
    let before = before.iter().find(|extra| extra.quota == quota && extra.raised_to == tenant.limits.quota(quota));
    let (amount, ends_at) =
        before.map_or((amount, ends_at), |extra| (amount + extra.amount, ends_at.max(extra.ends_at)));
    admin.identity.grant_increase(tenant.scope, quota, amount, ends_at, &principal.actor).await?;
    Ok(Reply::ok(&scope_quotas(&admin, &find_tenant(&admin, &scope, None).await?).await))
}

/// Lists all temporary quota increases.
pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<QuotaIncreaseList> {
    let increases = admin.identity.all_quota_increases().await?;
    let extras = increases.iter().map(|increase| QuotaIncrease {
        scope: scope(increase.scope),
        quota: quota_name(increase.quota).to_owned(),
        amount: increase.amount,
        limit: increase.raised_to,
        until: rfc3339(increase.ends_at),
    });
    Ok(Reply::ok(&QuotaIncreaseList { extras: extras.collect() }))
}

/// Returns the type of the only budget that is set in `limits`, or an error if there is no budget or more than one.
fn sole_budget(scope: &str, limits: &Limits) -> Result<QuotaKind, AdminError> {
    let all: Vec<QuotaKind> =
        QuotaKind::ALL.into_iter().filter(|kind| kind.is_budget() && limits.quota(*kind) > 0).collect();
    match all[..] {
        [one] => Ok(one),
        [] => Err(AdminError::invalid(
            "quota",
            format!(
                "\"{scope}\" has no budget to increase. To increase a token or request quota instead, specify its \
                 name in `quota` (CLI: --quota)."
            ),
        )),
        _ => {
            let names = all.iter().map(|kind| quota_name(*kind)).collect::<Vec<_>>().join(", ");
            Err(AdminError::invalid(
                "quota",
                format!(
                    "\"{scope}\" has more than one budget. Set `quota` (CLI: --quota) to the budget to increase: \
                     {names}."
                ),
            ))
        }
    }
}

/// Parses the expiration time of a temporary quota increase, and returns it in Unix microseconds. A weekday name or a
/// date means the start of that day.
fn parse_expiry(text: &str, calendar: &Calendar, now: u64) -> Result<u64, AdminError> {
    const DAYS: [(&str, Weekday); 7] = [
        ("monday", Weekday::Monday),
        ("tuesday", Weekday::Tuesday),
        ("wednesday", Weekday::Wednesday),
        ("thursday", Weekday::Thursday),
        ("friday", Weekday::Friday),
        ("saturday", Weekday::Saturday),
        ("sunday", Weekday::Sunday),
    ];
    let typed = text.trim().to_lowercase();
    let named = DAYS.iter().find(|(name, _)| typed == *name || typed == name[..3]).map(|(_, day)| *day);
    let epoch = Timestamp::UNIX_EPOCH.to_zoned(jiff::tz::TimeZone::UTC).date();
    let today = || epoch.checked_add(i64::try_from(calendar.windows(now).day).unwrap_or(0).days()).ok();
    let found = match named {
        Some(day) => today()
            .and_then(|today| today.nth_weekday(1, day).ok())
            .and_then(|day| calendar.wall_us(day.at(0, 0, 0, 0))),
        None if typed == "tomorrow" => {
            today().and_then(|today| today.tomorrow().ok()).and_then(|day| calendar.wall_us(day.at(0, 0, 0, 0)))
        }
        None => parse_bound(text.trim(), calendar).map(|bound| bound.wall_us),
    };
    let problem = "must be a day or a time, e.g. monday, 2026-12-28 or 2026-12-28T12:00";
    found.ok_or_else(|| AdminError::invalid("until", problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extra_quota_until_monday_expires_when_monday_starts() {
        let berlin = Calendar::for_zone("Europe/Berlin").unwrap();
        let at = |text: &str| parse_bound(text, &berlin).unwrap().wall_us;
        let friday = at("2026-12-25T15:00");
        for (text, expected) in [
            ("monday", "2026-12-28"),
            ("Fri", "2027-01-01"),
            ("tomorrow", "2026-12-26"),
            ("2026-12-28T12:00", "2026-12-28T12:00"),
        ] {
            assert_eq!(parse_expiry(text, &berlin, friday).unwrap(), at(expected), "{text}");
        }
        assert!(parse_expiry("someday", &berlin, friday).is_err());
    }
}
