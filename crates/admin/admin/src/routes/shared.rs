//! The lookups and conversions that the routes of several subjects use.

pub(crate) mod callers;
pub(crate) mod fallback_access;
pub(crate) mod limit_fields;
pub(crate) mod new_quotas;
pub(crate) mod unpriced;
