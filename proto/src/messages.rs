//! The messages and services that prost and tonic generate from `proto/*.proto`.
//!
//! `make proto` generates the code, which is checked in so that a build does not need a protobuf compiler.

pub(crate) mod ledger;
pub mod peer;
