//! The routes for API keys, users, teams, profiles, sign-in and the audit log.

pub(crate) mod access_findings;
pub(crate) mod audit_log;
mod effective;
pub(crate) mod key_grants;
pub(crate) mod keys;
mod lead_changes;
pub(crate) mod listing;
pub(crate) mod litellm;
pub(crate) mod mcp_delegation;
pub(crate) mod me;
pub(crate) mod member_keys;
pub(crate) mod own_budget;
pub(crate) mod own_keys;
pub(crate) mod owners;
pub(crate) mod profiles;
pub(crate) mod sign_in;
