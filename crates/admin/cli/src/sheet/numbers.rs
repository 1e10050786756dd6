//! Reads numbers as spreadsheets format them in different locales, e.g. `$1,200.75`, `1 200,75` or `1'200.75`.

/// The thousands separators that no locale uses as a decimal separator.
const GROUP_SEPARATORS: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '\u{2019}'];

/// The ways to write US dollars before or after an amount.
const CURRENCY_SIGNS: [&str; 5] = ["US$", "$US", "USD", "usd", "$"];

/// A number that is not negative.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Number {
    /// A number with only one meaning, as digits with an optional decimal point.
    Exact(String),
    /// A number such as `1.250`, whose separator marks thousands in some locales and decimals in others.
    Ambiguous { whole: String, separator: char, rest: String },
}

/// Parses a number, which can have a dollar sign. Returns `None` if the cell is not a number.
pub(crate) fn parse_number(cell: &str) -> Option<Number> {
    let without_sign = |sign| cell.strip_prefix(sign).or_else(|| cell.strip_suffix(sign));
    let text = CURRENCY_SIGNS.into_iter().find_map(without_sign).unwrap_or(cell).trim();
    let Some((whole, rest)) = text.rsplit_once([',', '.']) else {
        return join_groups(text, ' ').map(Number::Exact);
    };
    let (separator, other) = if text[whole.len()..].starts_with(',') { (',', '.') } else { ('.', ',') };
    if whole.contains(separator) {
        return join_groups(text, separator).map(Number::Exact);
    }
    if !is_digits(rest) {
        return None;
    }
    if rest.len() == 3 && is_leading_group(whole) {
        // A leading dollar sign with a comma is the US currency format.
        if cell.starts_with('$') && separator == ',' {
            return Some(Number::Exact(format!("{whole}{rest}")));
        }
        return Some(Number::Ambiguous { whole: whole.to_owned(), separator, rest: rest.to_owned() });
    }
    let whole = if whole.is_empty() { "0".to_owned() } else { join_groups(whole, other)? };
    Some(Number::Exact(format!("{whole}.{rest}")))
}

/// Removes the thousands separators from a whole number. Returns `None` if the digits are not grouped correctly.
fn join_groups(text: &str, separator: char) -> Option<String> {
    let groups: Vec<&str> = text.split(|sign| sign == separator || GROUP_SEPARATORS.contains(&sign)).collect();
    let is_grouped = match groups.as_slice() {
        // The Indian format has groups of two digits, as in 12,00,000.
        [first, middle @ .., last] => {
            is_leading_group(first) && middle.iter().all(|group| matches!(group.len(), 2 | 3)) && last.len() == 3
        }
        _ => true,
    };
    (is_grouped && groups.iter().all(|group| is_digits(group))).then(|| groups.concat())
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether `text` can be the digits before the first thousands separator.
fn is_leading_group(text: &str) -> bool {
    text.len() <= 3 && is_digits(text) && !text.starts_with('0')
}

/// Parses an amount in US dollars into digits with an optional decimal point.
pub(crate) fn parse_amount(cell: &str) -> Result<String, String> {
    match parse_number(cell) {
        Some(Number::Exact(amount)) => Ok(amount),
        Some(Number::Ambiguous { whole, rest, .. }) => Err(format!(
            "\"{cell}\" could mean {whole}{rest} or {whole}.{rest}; write either {whole}{rest} or {whole}.{rest}0"
        )),
        None => Err(format!("\"{cell}\" is not an amount in US dollars; write a number such as 25 or 1200.75")),
    }
}

/// Parses a whole number, including spreadsheet forms such as `5.0` and `10 000`.
pub(crate) fn parse_count(cell: &str) -> Result<u64, String> {
    let has_currency = CURRENCY_SIGNS.iter().any(|sign| cell.contains(sign));
    let count = match parse_number(cell).filter(|_| !has_currency) {
        Some(Number::Ambiguous { .. }) => {
            return Err(format!("\"{cell}\" is ambiguous; write the number without commas or periods"));
        }
        Some(Number::Exact(number)) => {
            let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
            whole.parse().ok().filter(|_| fraction.bytes().all(|digit| digit == b'0'))
        }
        None => None,
    };
    count.ok_or_else(|| format!("\"{cell}\" is not a whole number; write a number such as 60 or 100000"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_the_same_in_every_locale() {
        for cell in [
            "1200.75",
            "1200,75",
            "$1,200.75",
            "$ 1.200,75",
            "1 200,75",
            "1\u{202f}200,75 $US",
            "1.200,75 $",
            "1\u{2019}200.75",
            "US$1,200.75",
            "1,200.75 USD",
        ] {
            assert_eq!(parse_amount(cell).as_deref(), Ok("1200.75"), "{cell}");
        }
        for (cell, expected) in [
            ("5", "5"),
            (".5", "0.5"),
            ("0,125", "0.125"),
            ("$1,250", "1250"),
            ("1.2500", "1.2500"),
            ("1200,750", "1200.750"),
            ("1.250.000", "1250000"),
            ("1,20,000.50", "120000.50"),
        ] {
            assert_eq!(parse_amount(cell).as_deref(), Ok(expected), "{cell}");
        }
    }

    #[test]
    fn other_currencies_and_misplaced_separators_are_rejected() {
        for cell in ["", "$", "€5", "5 EUR", "R$5", "-5", "5%", "1,2,3.5", "12 00", "1.200.75", "1,200.75,5", "5 5"] {
            assert!(parse_amount(cell).unwrap_err().contains("is not an amount"), "{cell}");
        }
    }

    #[test]
    fn an_amount_with_two_meanings_is_rejected() {
        for cell in ["1,250", "1.250", "$1.250", "1,250 $"] {
            assert!(parse_amount(cell).unwrap_err().contains("could mean 1250 or 1.250"), "{cell}");
        }
    }

    #[test]
    fn a_count_has_no_fraction_and_no_currency() {
        let counts = ["5", "5.0", "5,00", "10 000", "1,000.00", "1.000", "5.5", "5 5", "$5", "x"];
        let expected = [Some(5), Some(5), Some(5), Some(10_000), Some(1_000), None, None, None, None, None];
        assert_eq!(counts.map(|cell| parse_count(cell).ok()), expected);
    }
}
