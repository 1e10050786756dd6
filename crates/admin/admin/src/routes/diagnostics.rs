//! The routes for findings, explanations, previews, the request log and statistics.

pub(crate) mod advice;
pub(crate) mod cache_misses;
pub(crate) mod doctor;
pub(crate) mod explain_request;
pub(crate) mod limit_impact;
pub(crate) mod preview;
pub(crate) mod request_logs;
pub(crate) mod stats;
