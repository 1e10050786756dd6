//! What every part of a node stands on: its clocks, and what is said of a wrong setting.

pub mod clock;
#[cfg(feature = "sabotage")]
pub mod faults;
mod problem;

pub use problem::Problem;
