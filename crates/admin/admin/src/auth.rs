//! Identifies the caller of an operator route, and decides what that caller can do.

pub(crate) mod access_rule;
pub(crate) mod authentication;
pub(crate) mod permissions;
pub(crate) mod principal;
pub(crate) mod viewer;
