//! The `gatewayd` daemon, which assembles a node from the other crates.

mod compose;
pub mod daemon;
mod man_pages;
mod plaintext;
