//! Usage in units other than tokens: images, audio time, characters, pages and requests.

use crate::db::sql::Row;
use model_types::endpoints::Unit;

/// The billing units other than tokens, in the order of their columns in [`COLUMNS`].
const UNITS: [Unit; 5] = [Unit::Image, Unit::Second, Unit::Character, Unit::Page, Unit::Request];
/// The columns of `usage_quarters` and `usage_entries_classified` that hold usage in units other than tokens. The last
/// one, `measured`, counts the attempts that have such usage.
pub(super) const COLUMNS: [&str; 6] = ["images", "milliseconds", "characters", "pages", "requests", "measured"];

/// The total usage of a group of attempts in units other than tokens, such as images or audio time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quantities {
    /// The usage in each unit, as `[images, milliseconds of audio, characters, pages, requests]`.
    pub amounts: [u64; 5],
    /// The number of attempts that reported usage in a unit other than tokens.
    pub measured: u64,
}

impl Quantities {
    /// Returns the unit and the total amount, if all of this usage is in a single unit. Audio time is in milliseconds.
    /// Returns `None` if there is no such usage or it is in several units. Also returns `None` if the total is
    /// incomplete, because fewer attempts reported an amount than the `succeeded` successful attempts.
    pub fn single_unit_total(&self, succeeded: u64) -> Option<(Unit, u64)> {
        let mut used = UNITS.into_iter().zip(self.amounts).filter(|(_, amount)| *amount > 0);
        used.next().filter(|_| used.next().is_none() && self.measured >= succeeded)
    }

    pub(super) fn read(row: &Row) -> Result<Self, sqlx::Error> {
        let mut amounts = [0; 5];
        for (amount, column) in amounts.iter_mut().zip(COLUMNS) {
            *amount = row.unsigned(column)?;
        }
        Ok(Self { amounts, measured: row.unsigned("measured")? })
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (amount, more) in self.amounts.iter_mut().zip(other.amounts) {
            *amount = amount.saturating_add(more);
        }
        self.measured = self.measured.saturating_add(other.measured);
    }
}
