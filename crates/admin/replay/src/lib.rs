//! Replays recorded requests under the same or different limits, to predict the effect of a change.
//!
//! A replay runs the production admission logic (lease holder, scheduling policy and ledger) in simulated time. This
//! crate reads no clock and no database.
//!
//! [`ArrivalReader`] converts recorded decisions into [`Batch`]es. A [`Run`] processes the batches in order, and
//! produces a [`Tally`] for each [`Stream`], which is one caller's requests for one model.

mod arrivals;
mod fast_path_quotas;
mod limit_effects;
mod rounds;
mod run;
mod simulated_cluster;
mod stream_limits;
mod tally;
mod usage_estimate;

pub use arrivals::{Arrival, ArrivalReader, Batch, RecordedOutcomes, Stream};
pub use limit_effects::{LimitEffects, LimitStats};
pub use run::{ReplayResult, Run};
pub use simulated_cluster::{STEPS_MAX, Setup};
pub use stream_limits::{KeyPriority, PriorUsage, StreamLimits};
pub use tally::Tally;
pub use usage_estimate::{ErrorMargin, EstimateBias};

#[cfg(test)]
mod tests;
