//! Months of the Gregorian calendar, as numbers. The ledger reads no clock, so it has no library that could.
//!
//! Years begin in March here, so that a leap day is the last of its year, and months have 153 days in five: after Howard Hinnant,
//! <https://howardhinnant.github.io/date_algorithms.html>.

/// Days from March 1st of the year 0 to 1970-01-01.
const EPOCH: u64 = 719_468;
const DAYS_OF_400_YEARS: u64 = 146_097;

/// The month of a day, both counted since 1970 began.
pub(super) fn month_of(day: u64) -> u64 {
    let day = day.saturating_add(EPOCH);
    let (age, day) = (day / DAYS_OF_400_YEARS, day % DAYS_OF_400_YEARS);
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    // March is the first month.
    let month = (5 * day + 2) / 153;
    (age * 400 + year) * 12 + month + 2 - 1970 * 12
}

/// The first day of a month.
pub(super) fn first_day(month: u64) -> u64 {
    let month = month.saturating_add(1970 * 12 - 2);
    let (year, month) = (month / 12, month % 12);
    365 * year + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 - EPOCH
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_are_as_long_as_calendars_have_them_for_five_hundred_years() {
        let (mut day, mut month) = (0, 0);
        for year in 1970..2470 {
            let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            for days in [31, if is_leap { 29 } else { 28 }, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31] {
                assert_eq!(first_day(month), day, "{year} {month}");
                assert_eq!((month_of(day), month_of(day + days - 1)), (month, month), "{year} {month}");
                day += days;
                month += 1;
            }
        }
    }
}
