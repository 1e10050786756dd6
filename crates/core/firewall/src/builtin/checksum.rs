//! What check digits are made with. Everything but digits is passed over.

/// The digits of a text.
pub(super) fn digits(text: &str) -> impl DoubleEndedIterator<Item = u32> + Clone + '_ {
    text.bytes().filter(u8::is_ascii_digit).map(|digit| u32::from(digit - b'0'))
}

/// The number that some digits of a text make.
pub(super) fn number(text: &str, from: usize, count: usize) -> u64 {
    digits(text).skip(from).take(count).fold(0, |number, digit| 10 * number + u64::from(digit))
}

/// The sum of the digits, each times its weight.
pub(super) fn weighed(text: &str, weights: &[u32]) -> u32 {
    digits(text).zip(weights).map(|(digit, weight)| digit * weight).sum()
}

/// Whether the last digit is the one of Luhn's formula (ISO/IEC 7812-1).
pub(super) fn luhn(text: &str) -> bool {
    let doubled = |digit: u32| if digit > 4 { 2 * digit - 9 } else { 2 * digit };
    let parts = digits(text).rev().enumerate();
    parts.map(|(at, digit)| if at % 2 == 1 { doubled(digit) } else { digit }).sum::<u32>() % 10 == 0
}

/// Whether the last digit is the one of ISO 7064, MOD 11,10.
pub(super) fn mod_11_10(text: &str) -> bool {
    let count = digits(text).count();
    let product = digits(text).take(count - 1).fold(10, |product, digit| {
        let sum = (product + digit) % 10;
        2 * if sum == 0 { 10 } else { sum } % 11
    });
    digits(text).next_back() == Some((11 - product) % 10)
}

/// Whether the last digit is the one of Verhoeff's formula.
pub(super) fn verhoeff(text: &str) -> bool {
    /// Products in the group of a pentagon's symmetries.
    fn product(a: u32, b: u32) -> u32 {
        match (a < 5, b < 5) {
            (true, true) => (a + b) % 5,
            (true, false) => (a + b) % 5 + 5,
            (false, true) => (a + 5 - b) % 5 + 5,
            (false, false) => (a + 5 - b) % 5,
        }
    }
    const TURN: [u32; 10] = [1, 5, 7, 6, 2, 8, 3, 0, 9, 4];
    let turned = |digit: u32, times: usize| (0..times % 8).fold(digit, |digit, _| TURN[digit as usize]);
    digits(text).rev().enumerate().fold(0, |check, (at, digit)| product(check, turned(digit, at))) == 0
}

/// Whether a number has one digit only, which no office hands out and many people type.
pub(super) fn is_one_digit(text: &str) -> bool {
    digits(text).all(|digit| Some(digit) == digits(text).next())
}

/// Whether there is such a day.
pub(super) fn is_day(month: u64, day: u64) -> bool {
    let last = match month {
        2 => 29,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    (1..=12).contains(&month) && (1..=last).contains(&day)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_formula_takes_its_example_and_no_other_last_digit() {
        // The examples of the makers' pages that the rules name.
        for (formula, number) in [
            (luhn as fn(&str) -> bool, "4111 1111 1111 1111"),
            (mod_11_10, "12345678995"),
            (verhoeff, "2341 2341 2346"),
            (verhoeff, "2363"),
        ] {
            let (begin, last) = number.split_at(number.len() - 1);
            let taken: Vec<String> =
                (0..10).map(|digit| digit.to_string()).filter(|digit| formula(&format!("{begin}{digit}"))).collect();
            assert_eq!(taken, [last], "{number}");
        }
    }

    #[test]
    fn days_are_those_of_a_calendar() {
        let days = |month| (0..=40).filter(|&day| is_day(month, day)).count();
        assert_eq!([0, 1, 2, 4, 12, 13].map(days), [0, 31, 29, 30, 31, 0]);
    }
}
