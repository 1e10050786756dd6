//! The units of the values in tiles and charts.

use crate::formatting::{cost, count, took};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Count,
    NanoUsd,
    Microseconds,
    /// A percentage from 0 to 100.
    Percent,
}

impl Unit {
    /// Formats a value in full, e.g. `1,234,567`.
    pub(crate) fn format(self, value: f64) -> String {
        match self {
            // An average rate can be a fraction.
            Self::Count if value > 0.0 && value < 10.0 => decimal(value, 2),
            Self::Count => count(value.round() as u64),
            Self::NanoUsd => cost(value.round() as i64),
            Self::Microseconds => took(value.round() as u64),
            Self::Percent if value > 0.0 && value < 0.01 => "<0.01%".to_owned(),
            Self::Percent => format!("{}%", decimal(value, 2)),
        }
    }

    /// Formats a value briefly for an axis, e.g. `1.5M`.
    pub(super) fn abbreviate(self, value: f64) -> String {
        match self {
            Self::Count => abbreviate(value),
            Self::NanoUsd if value == 0.0 || value >= 1e9 && value % 1e9 == 0.0 => {
                format!("${}", abbreviate(value / 1e9))
            }
            Self::NanoUsd | Self::Microseconds | Self::Percent => self.format(value),
        }
    }

    /// Returns the smallest distance between two axis labels that formats as different text.
    pub(super) fn resolution(self) -> f64 {
        match self {
            Self::Count => 1.0,
            Self::NanoUsd => 100_000.0,
            Self::Microseconds => 1_000.0,
            Self::Percent => 0.1,
        }
    }
}

/// Formats a number with at most `places` decimal places, which must be at least 1.
pub(super) fn decimal(value: f64, places: usize) -> String {
    format!("{value:.places$}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

pub(super) fn abbreviate(value: f64) -> String {
    let scales = [(1e12, "T"), (1e9, "B"), (1e6, "M"), (1e3, "K")];
    // The margin turns 999,990 into 1M instead of 1000K.
    let (scale, suffix) = scales.into_iter().find(|(scale, _)| value >= scale * 0.99995).unwrap_or((1.0, ""));
    format!("{}{suffix}", decimal(value / scale, 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axis_labels_are_short() {
        let counts = [0.0, 100.0, 1_500.0, 999_990.0, 2e9].map(|value| Unit::Count.abbreviate(value));
        assert_eq!(counts, ["0", "100", "1.5K", "1M", "2B"]);
        let money = [0.0, 5e8, 1.5e9, 2e10, 1.5e12].map(|value| Unit::NanoUsd.abbreviate(value));
        assert_eq!(money, ["$0", "$0.50", "$1.50", "$20", "$1.5K"]);
    }

    #[test]
    fn a_small_percentage_is_not_shown_as_zero() {
        assert_eq!([0.0, 0.001, 1.5, 100.0].map(|value| Unit::Percent.format(value)), ["0%", "<0.01%", "1.5%", "100%"]);
    }
}
