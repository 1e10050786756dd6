//! The messages and services that prost and tonic generate from `proto/*.proto`.
//!
//! `make proto` generates the code, which is checked in so that a build does not need a protobuf compiler.

pub(crate) mod ledger;
#[expect(clippy::large_enum_variant, reason = "a grant is the usual case, so a box would add an allocation")]
pub mod peer;
