//! Reports that are computed from recorded requests: explanations, replays and invoice reconciliation.

pub(crate) mod csv_writer;
pub(crate) mod decision_reader;
pub(crate) mod explain;
pub(crate) mod reconcile;
pub(crate) mod replays;
