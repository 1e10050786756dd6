//! Which quotas there are: what each counts, and for how long.

use super::{CallerAmounts, Dimension, Spend};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// For how long a quota counts before it begins anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaWindow {
    /// An hour.
    Hour,
    /// A day.
    Day,
    /// A week; it begins on Monday.
    Week,
    /// A month.
    Month,
    /// It never begins anew.
    Total,
}

/// What a quota counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaUnit {
    /// Tokens.
    Tokens,
    /// Money, in nano-USD.
    Money,
    /// Requests.
    Requests,
}

/// A quota: what it counts, and over which window.
///
/// Shape: its place in [`KINDS`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaKind(u8);

/// The quotas that there are, with their names in events. Stored limits, log entries, messages and usage rows have them by their places, so a
/// new one goes to the end.
const KINDS: [(&str, QuotaUnit, QuotaWindow); 15] = [
    ("DayTokens", QuotaUnit::Tokens, QuotaWindow::Day),
    ("MonthTokens", QuotaUnit::Tokens, QuotaWindow::Month),
    ("DayCost", QuotaUnit::Money, QuotaWindow::Day),
    ("MonthCost", QuotaUnit::Money, QuotaWindow::Month),
    ("TotalTokens", QuotaUnit::Tokens, QuotaWindow::Total),
    ("TotalCost", QuotaUnit::Money, QuotaWindow::Total),
    ("HourTokens", QuotaUnit::Tokens, QuotaWindow::Hour),
    ("WeekTokens", QuotaUnit::Tokens, QuotaWindow::Week),
    ("HourCost", QuotaUnit::Money, QuotaWindow::Hour),
    ("WeekCost", QuotaUnit::Money, QuotaWindow::Week),
    ("HourRequests", QuotaUnit::Requests, QuotaWindow::Hour),
    ("DayRequests", QuotaUnit::Requests, QuotaWindow::Day),
    ("WeekRequests", QuotaUnit::Requests, QuotaWindow::Week),
    ("MonthRequests", QuotaUnit::Requests, QuotaWindow::Month),
    ("TotalRequests", QuotaUnit::Requests, QuotaWindow::Total),
];

impl QuotaWindow {
    /// The quota of tokens over this window.
    pub const fn tokens(self) -> QuotaKind {
        QuotaKind::new(QuotaUnit::Tokens, self)
    }

    /// The quota of money over this window, in nano-USD.
    pub const fn money(self) -> QuotaKind {
        QuotaKind::new(QuotaUnit::Money, self)
    }

    /// The quota of requests over this window.
    pub const fn requests(self) -> QuotaKind {
        QuotaKind::new(QuotaUnit::Requests, self)
    }
}

impl QuotaKind {
    /// Every kind, in the order of their numbers.
    pub const ALL: [Self; KINDS.len()] = {
        let mut all = [Self(0); KINDS.len()];
        let mut number = 0;
        while number < all.len() {
            all[number] = Self(number as u8);
            number += 1;
        }
        all
    };

    const fn new(unit: QuotaUnit, window: QuotaWindow) -> Self {
        let mut number = 0;
        while KINDS[number].1 as u8 != unit as u8 || KINDS[number].2 as u8 != window as u8 {
            number += 1;
        }
        Self(number as u8)
    }

    /// The number that it is stored under.
    pub const fn number(self) -> u8 {
        self.0
    }

    /// What it counts.
    pub fn unit(self) -> QuotaUnit {
        KINDS[usize::from(self.0)].1
    }

    /// For how long it counts.
    pub fn window(self) -> QuotaWindow {
        KINDS[usize::from(self.0)].2
    }

    /// Whether it never begins anew.
    pub fn is_total(self) -> bool {
        self.window() == QuotaWindow::Total
    }

    /// Whether it counts money.
    pub fn is_money(self) -> bool {
        self.unit() == QuotaUnit::Money
    }

    /// What it counts of one request.
    pub fn of(self, spend: Spend) -> u64 {
        self.of_all(CallerAmounts::request(spend))
    }

    /// What it counts of any number of requests.
    pub(crate) fn of_all(self, amounts: CallerAmounts) -> u64 {
        match self.unit() {
            QuotaUnit::Tokens => amounts.spend.tokens_in_all(),
            QuotaUnit::Money => amounts.spend.cost_nano_usd,
            QuotaUnit::Requests => amounts.requests,
        }
    }

    /// Whether nodes may hold slices of it.
    pub(crate) fn is_lendable(self) -> bool {
        self.unit() != QuotaUnit::Requests && self.window() != QuotaWindow::Hour
    }

    /// The limit that a refusal names.
    pub fn dimension(self) -> Dimension {
        Dimension::Quota(self)
    }
}

impl fmt::Debug for QuotaKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(KINDS[usize::from(self.0)].0)
    }
}

/// Shape: that of an enum without fields.
impl Serialize for QuotaKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_unit_variant("QuotaKind", self.0.into(), KINDS[usize::from(self.0)].0)
    }
}

impl<'de> Deserialize<'de> for QuotaKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = u32::deserialize(deserializer)?;
        let known = Self::ALL.into_iter().find(|kind| u32::from(kind.0) == number);
        known.ok_or_else(|| D::Error::custom(format!("there is no quota {number}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn there_is_one_for_each_unit_and_window_and_its_number_stays() {
        let all: BTreeSet<_> = QuotaKind::ALL.into_iter().map(|kind| (kind.unit(), kind.window())).collect();
        assert_eq!(all.len(), 15);
        assert_eq!((QuotaWindow::Day.tokens().number(), QuotaWindow::Total.requests().number()), (0, 14));
        for kind in QuotaKind::ALL {
            assert_eq!(QuotaKind::new(kind.unit(), kind.window()), kind);
            let bytes = bincode::serde::encode_to_vec(kind, bincode::config::standard()).unwrap();
            assert_eq!(bytes, [kind.number()]);
            let read: (QuotaKind, usize) =
                bincode::serde::decode_from_slice(&bytes, bincode::config::standard()).unwrap();
            assert_eq!(read.0, kind);
        }
        assert!(bincode::serde::decode_from_slice::<QuotaKind, _>(&[15], bincode::config::standard()).is_err());
        assert_eq!(serde_json::to_string(&QuotaWindow::Month.money()).unwrap(), r#""MonthCost""#);
    }
}
