//! Reads and validates the path, query and body of an admin request.

pub(crate) mod fields;
pub(crate) mod handler;
pub(crate) mod period;
pub(crate) mod relative_time;
pub(crate) mod validation;
