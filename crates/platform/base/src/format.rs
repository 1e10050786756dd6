//! Formats money, counts, durations and times for human-readable text. JSON, CSV and headers use exact values instead.

use jiff::Timestamp;

const NANO_USD_PER_CENT: u64 = 10_000_000;

/// Formats a count with thousands separators: `1,234,567`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    groups.join(",")
}

/// Formats a count with a noun whose plural ends in "s": `1 request`, `1,204 requests`.
pub fn plural(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", count(number), if number == 1 { "" } else { "s" })
}

/// Formats nano-USD as `$1,234.50`. An amount below one cent has four decimals, or as many as it needs to differ from
/// zero.
pub fn money(nano_usd: u64) -> String {
    if nano_usd == 0 || nano_usd >= NANO_USD_PER_CENT {
        let cents = nano_usd.saturating_add(NANO_USD_PER_CENT / 2) / NANO_USD_PER_CENT;
        return format!("${}.{:02}", count(cents / 100), cents % 100);
    }
    let dropped_digits = nano_usd.ilog10().min(5);
    let unit = 10_u64.pow(dropped_digits);
    format!("$0.{:0decimals$}", (nano_usd + unit / 2) / unit, decimals = 9 - dropped_digits as usize)
}

/// Formats a unit price in nano-USD as `$2.50` or `$0.075`. Fractions of a cent are kept, because a rounded unit price
/// would be wrong.
pub fn unit_price(nano_usd: u64) -> String {
    exact_dollars(nano_usd, 9)
}

/// Formats a price that is given in nano-USD per thousand tokens as dollars per million tokens, in the style of
/// [`unit_price`].
pub fn price_per_million(nano_usd_per_1k: u64) -> String {
    exact_dollars(nano_usd_per_1k, 6)
}

/// Formats `amount`, in units of 10^-`decimals` dollars, as a dollar string without rounding. Trailing zeros are
/// removed, but at least two decimal places are shown.
fn exact_dollars(amount: u64, decimals: u32) -> String {
    let dollar = 10_u64.pow(decimals);
    let fraction = format!("{:0width$}", amount % dollar, width = decimals as usize);
    format!("${}.{:0<2}", count(amount / dollar), fraction.trim_end_matches('0'))
}

/// Formats nano-USD that can be negative, such as a refund: `-$12.50`.
pub fn signed_money(nano_usd: i64) -> String {
    format!("{}{}", if nano_usd < 0 { "-" } else { "" }, money(nano_usd.unsigned_abs()))
}

/// Formats microseconds as `350 ms`, `1.2 s`, `30 s`, `12 min`, `3.5 h` or `7 days`.
///
/// Milliseconds and seconds are rounded up, so that a client that waits for this long has waited long enough.
pub fn duration(us: u64) -> String {
    let tenths = |tenths: u64, unit: &str| match tenths % 10 {
        0 => format!("{} {unit}", count(tenths / 10)),
        fraction => format!("{}.{fraction} {unit}", count(tenths / 10)),
    };
    let rounded = |unit_us: u64| us.saturating_add(unit_us / 2) / unit_us;
    match us {
        0..=999_000 => format!("{} ms", us.div_ceil(1_000)),
        999_001..120_000_000 => tenths(us.div_ceil(100_000), "s"),
        120_000_000..7_200_000_000 => format!("{} min", rounded(60_000_000)),
        7_200_000_000..172_800_000_000 => tenths(rounded(360_000_000), "h"),
        _ => tenths(rounded(8_640_000_000), "days"),
    }
}

/// Formats microseconds since the Unix epoch as `2027-01-01 14:59:20 UTC`.
pub fn time(wall_us: u64) -> String {
    match i64::try_from(wall_us).map(Timestamp::from_microsecond) {
        Ok(Ok(at)) => at.strftime("%F %T UTC").to_string(),
        _ => "after the year 9999".to_owned(),
    }
}

/// Returns the display label for a usage record's status. In usage records, `refused` means that the provider returned
/// a 4xx status, so it is shown as an upstream error and not as a rejection by the gateway.
pub fn usage_status(status: &str) -> &str {
    attempt_outcome(if status == "refused" { "failed" } else { status })
}

/// Returns the display label for the outcome code of an upstream attempt, e.g. `interrupted` for `cut`. Other codes are
/// returned unchanged.
pub fn attempt_outcome(outcome: &str) -> &str {
    match outcome {
        "refused" => "rejected",
        "failed" => "upstream error",
        "cut" => "interrupted",
        "unreached" => "provider unreachable",
        "left" => "client disconnected",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_have_separators_and_plurals() {
        assert_eq!([0, 999, 1_204, 2_000_000].map(count), ["0", "999", "1,204", "2,000,000"]);
        assert_eq!([0, 1, 1_204].map(|number| plural(number, "key")), ["0 keys", "1 key", "1,204 keys"]);
    }

    #[test]
    fn money_has_cents_and_is_never_rounded_to_zero() {
        let amounts = [0, 1, 23_000, 600_000, 2_695_500, 69_219_500, 1_999_999_999_999];
        assert_eq!(
            amounts.map(money),
            ["$0.00", "$0.000000001", "$0.00002", "$0.0006", "$0.0027", "$0.07", "$2,000.00"]
        );
        assert_eq!(signed_money(-12_500_000_000), "-$12.50");
    }

    #[test]
    fn durations_use_the_unit_that_fits() {
        let durations = [0, 1, 350_000, 999_500, 1_150_000, 29_979_000, 720_000_000, 12_600_000_000, 604_800_000_000];
        assert_eq!(
            durations.map(duration),
            ["0 ms", "1 ms", "350 ms", "1 s", "1.2 s", "30 s", "12 min", "3.5 h", "7 days"]
        );
    }

    #[test]
    fn times_include_their_zone() {
        assert_eq!(time(1_798_815_560_999_999), "2027-01-01 14:59:20 UTC");
        assert_eq!(time(u64::MAX), "after the year 9999");
    }
}
