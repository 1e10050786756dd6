//! Dollars as people write them.

use std::fmt::{self, Display};

const NANO_DIGITS: usize = 9;

/// Dollars in billionths, exactly; none for what is no amount above 0, or has more than nine decimals.
pub fn nano_usd(text: &str) -> Option<u64> {
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    if part.len() > NANO_DIGITS || !(whole.to_owned() + part).bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    format!("{whole}{part:0<NANO_DIGITS$}").parse().ok().filter(|nano| *nano > 0)
}

/// Nano-USD as dollars, without zeros at the end: `0.0006`.
#[derive(Clone, Copy, Debug)]
pub struct Dollars(pub u64);

impl Display for Dollars {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:09}", self.0 / 1_000_000_000, self.0 % 1_000_000_000);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// Nano-USD as people write an amount: `$12.50`, `-$0.0006`. Above a dollar it has cents, and below that all its digits.
#[derive(Clone, Copy, Debug)]
pub struct Amount(pub i64);

impl Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const CENT: u64 = 10_000_000;
        let (sign, size) = (if self.0 < 0 { "-" } else { "" }, self.0.unsigned_abs());
        if size < 100 * CENT && !size.is_multiple_of(CENT) {
            return write!(f, "{sign}${}", Dollars(size));
        }
        let cents = (size + CENT / 2) / CENT;
        write!(f, "{sign}${}.{:02}", cents / 100, cents % 100)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dollars_are_exact() {
        assert_eq!((nano_usd("25"), nano_usd("0.000000001")), (Some(25_000_000_000), Some(1)));
        for wrong in ["", ".", "0", "-1", "1e3", "1.0000000001", "1.2.3", "none"] {
            assert_eq!(nano_usd(wrong), None, "{wrong}");
        }
    }
}
