//! Rules for phone numbers.

use super::checksum::{digits, is_repeated_digit, parse_digits};
use super::{BuiltInRule, DataClass};

/// The detection rule for phone numbers whose format is unambiguous, so that no label is needed before them. It matches
/// numbers with a country code, in North American format, or with the national trunk prefix 0.
pub(super) const PHONE: BuiltInRule = BuiltInRule {
    name: "phone",
    title: "phone number",
    class: DataClass::Personal,
    pattern: concat!(
        r"\+[1-9]([ ./-]{0,3}\(?[0-9]\)?){6,15}",
        r"|00[1-9][0-9]{0,2}[ ./-]([0-9][ ./-]?){5,12}[0-9]",
        r"|(1[ .-])?(\([2-9][0-9]{2}\) ?|[2-9][0-9]{2}[.-])[2-9][0-9]{2}[ .-][0-9]{4}|[2-9][0-9]{2} [2-9][0-9]{2}-[0-9]{4}",
        r"|\(?0[1-9][0-9]{0,3}\)?( [/-] |[ ./-])[0-9]{2,8}([ .-][0-9]{2,5}){0,4}",
        r"|\([1-9][0-9]\) ?9?[0-9]{4}-[0-9]{4}",
    ),
    max_match_len: 40,
    check: is_formatted_phone,
    context_words: &[],
};

/// The detection rule for phone numbers in an ambiguous format: plain digits, or digit groups that other kinds of
/// numbers also use. A context word such as `phone` must precede the number.
pub(super) const PHONE_DIGITS: BuiltInRule = BuiltInRule {
    name: "phone_digits",
    title: "unformatted phone number, after a label such as `phone`",
    class: DataClass::Personal,
    pattern: r"[0-9]{9,13}|[1-9][0-9]{1,4}([ -][0-9]{2,7}){1,4}",
    max_match_len: 24,
    check: is_plausible_phone,
    context_words: CONTEXT_WORDS,
};

/// The words, such as `phone` or `tel`, that mark a following number as a phone number. They cover the languages that
/// are most common in requests.
#[rustfmt::skip]
const CONTEXT_WORDS: &[&str] = &[
    "phone", "phones", "phonenumber", "telephone", "tel", "telno", "mobile", "mobilenumber", "mobilephone", "cell", "cellphone", "fax",
    "my number is", "contact number", "meine nummer", "mon numéro", "mijn nummer", "bel me", "mobiel", "mój numer", "moj numer", "mi número",
    "whatsapp", "sms", "msisdn", "call me", "call us", "call him", "call her", "text me", "reach me", "ring me",
    "telefon", "telefonnummer", "handy", "handynummer", "mobil", "mobilnummer", "rufnummer", "durchwahl",
    "téléphone", "portable", "appelez", "rappelez", "teléfono", "móvil", "movil", "celular", "llámame",
    "telefono", "cellulare", "telefone", "telemóvel", "telefoon", "telefoonnummer", "telefonu", "komórka", "телефон",
    "电话", "手机", "手机号", "手机号码", "電話", "電話番号", "携帯", "전화", "전화번호", "휴대폰",
];

/// Returns the length of each group of digits in `text`.
fn group_lengths(text: &str) -> Vec<usize> {
    let groups = text.split(|letter: char| !letter.is_ascii_digit()).map(str::len);
    groups.filter(|&length| length > 0).collect()
}

/// Returns whether `text` is a plausible formatted phone number.
///
/// A number has at most 15 digits including the country code (ITU-T E.164). A North American number has ten digits
/// after the country code 1, and its area code starts with a digit from 2 to 9.
fn is_formatted_phone(text: &str) -> bool {
    let count = digits(text).count();
    let is_of_country = |skipped: usize| match parse_digits(text, skipped, 1) {
        1 => count == skipped + 11 && parse_digits(text, skipped + 1, 1) > 1,
        // Allow one extra digit for the trunk prefix that is sometimes written as "(0)".
        _ => (8..=16).contains(&(count - skipped)) && !text.ends_with("000000"),
    };
    if text.starts_with('+') {
        return text.matches('(').count() == text.matches(')').count() && is_of_country(0);
    }
    // Account, card and voucher numbers have groups of four digits and a remainder.
    let groups = group_lengths(text);
    let is_in_fours = matches!(groups[..], [4, 4, 1 | 2 | 4, ..]);
    if text.starts_with("00") {
        return is_of_country(2) && !is_in_fours;
    }
    if !text.trim_start_matches('(').starts_with('0') {
        return !is_repeated_digit(text);
    }
    // Exclude a date that is followed by a time.
    let is_date = groups.starts_with(&[2, 2, 4]) && matches!(parse_digits(text, 4, 2), 19 | 20);
    text.contains('(') == text.contains(')') && (9..=12).contains(&count) && !is_in_fours && !is_date
}

fn is_plausible_phone(text: &str) -> bool {
    let groups = group_lengths(text);
    let count = digits(text).count();
    let begin = parse_digits(text, 0, 2);
    let is_of_length = match count {
        9 => begin >= 10,
        // Unix timestamps in seconds start with 1, but North American area codes never do.
        10 => !(10..20).contains(&begin),
        11 | 12 => true,
        // Exclude Unix timestamps in milliseconds.
        13 => !(10..20).contains(&begin),
        _ => false,
    };
    let is_date = groups.starts_with(&[4, 2, 2]) || (groups.len() == 1 && count == 12 && begin == 20);
    // The `phone` rule covers these formats.
    let is_written_out = text.contains('-') && matches!(groups[..], [3, 3, 4] | [1, 3, 3, 4]);
    is_of_length && !is_date && !is_written_out && !is_repeated_digit(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phone_numbers_are_distinguished_from_dates_and_other_numbers() {
        for (text, expected) in [
            ("+1 (415) 555-0132", true),
            ("+49 (0)30 901820", true),
            ("0044 20 7946 0958", true),
            ("020 7946 0958", true),
            ("0171/1234567", true),
            ("01 99 00 12 34", true),
            ("415-555-0132", true),
            ("+1 115 555 0132", false),
            ("+1 415 555 013", false),
            ("+45000000", false),
            ("04-12-2024 10", false),
            ("0123 4567 8901", false),
            ("0044 0532 0130 00", false),
            ("0532 0130 00", false),
            ("01 99 00", false),
        ] {
            assert_eq!(is_formatted_phone(text), expected, "{text}");
        }
        for (text, expected) in [
            ("4155550132", true),
            ("07700900123", true),
            ("612 345 678", true),
            ("347 1234567", true),
            ("13800138000", true),
            ("138-0013-8000", true),
            ("1705312800", false),
            ("1705312800123", false),
            ("202401151030", false),
            ("2024-01-15 10", false),
            ("415-555-0132", false),
            ("9999999999", false),
        ] {
            assert_eq!(is_plausible_phone(text), expected, "{text}");
        }
    }
}
