//! The shared code of the `gatewayd` daemon and the `gateway` CLI. Both programs are thin layers over the other crates.

mod compose;
pub mod config;
pub mod daemon;
pub mod man_pages;

pub use compose::database_address;
