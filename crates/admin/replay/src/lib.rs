//! Decides again over recorded requests, under other limits or the same: the shipped lease holder, policy and ledger, in a time of their own
//! (decision 0041). Nothing here reads a clock or a database.
//!
//! [`Arrivals`] makes [`Batch`]es of recorded decisions. A [`Run`] takes them in their order, and ends with a [`Tally`] for each stream.

mod arrivals;
mod bindings;
mod far_quotas;
mod group;
mod guess;
mod party;
mod rounds;
mod run;
mod tally;

pub use arrivals::{Arrival, Arrivals, Batch, Recorded, Stream};
pub use bindings::{Bindings, LimitUse};
pub use group::{STEPS_MAX, Setup};
pub use guess::{Guesses, Leeway};
pub use party::{KeyPriority, Party, UsedBefore};
pub use run::{Replayed, Run};
pub use tally::Tally;

#[cfg(test)]
mod tests;
