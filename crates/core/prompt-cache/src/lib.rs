//! Explains the misses of providers' prompt caches without keeping any prompt text.
//!
//! The request path reduces each prompt to [`PromptHashes`], and records them with the usage as a [`Turn`]. A background
//! job then compares each turn with the previous turn of its conversation. The crate performs no I/O.

mod cause;
mod comparison;
mod hashes;
mod scanner;
mod turn;

pub use cause::Cause;
pub use comparison::Miss;
pub use hashes::{HashKey, Position, PromptHashes};
pub use turn::{Marking, Premium, Route, Turn, TurnUsage};

#[cfg(test)]
mod tests;
