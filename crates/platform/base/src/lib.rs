//! Basics that every part of a node uses: clocks, text formats, and the error type for invalid settings.

pub mod clock;
#[cfg(feature = "sabotage")]
pub mod faults;
pub mod format;
mod problem;

pub use problem::Problem;
