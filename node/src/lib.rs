//! The `gatewayd` daemon, which assembles a node from the other crates.
//!
//! This package also builds the `gateway` binary from the `cli` crate, so that one `cargo install` installs both.

mod compose;
pub mod daemon;
mod man_pages;
