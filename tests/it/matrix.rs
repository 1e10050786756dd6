//! Tests of each feature against the concerns that all features share. `tests/matrix` lists the test of every cell.

pub(crate) mod access;
pub(crate) mod operations;
mod requests;
