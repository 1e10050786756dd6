//! Basics that every part of a node uses: clocks, text formats, CSV, header values, query strings, atomic file
//! writes, operating system calls, and the error type for invalid settings.

pub mod atomic_file;
pub mod clock;
pub mod csv;
#[cfg(feature = "sabotage")]
pub mod faults;
pub mod format;
pub mod header;
mod opaque_arc;
pub mod os;
mod problem;
pub mod query;
pub mod text_file;

pub use opaque_arc::OpaqueArc;
pub use problem::Problem;
