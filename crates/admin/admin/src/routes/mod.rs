//! The handlers of the admin API, grouped by subject as the endpoints in `admin_api` are.

pub(crate) mod access;
pub(crate) mod capture;
pub(crate) mod cluster;
pub(crate) mod diagnostics;
pub(crate) mod guardrails;
pub(crate) mod limits;
pub(crate) mod mcp;
pub(crate) mod models;
pub(crate) mod shared;
pub(crate) mod spend;
