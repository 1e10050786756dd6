//! Access control where features meet: identities, delegated keys, sign-outs, IP allow-lists and the route table.

mod allow_lists;
mod body_limits;
mod budget_requests;
mod captured_content;
pub(crate) mod company;
mod delegation;
mod effective_rules;
mod identity_providers;
mod invitations;
mod isolation;
pub(crate) mod issuer;
mod lead_changes;
mod linking;
mod mcp_tokens;
mod moved_history;
mod moves;
mod no_access;
mod parents;
mod programs;
mod random_policies;
mod route_table;
mod scim;
mod sequences;
mod sign_out;
mod slow_secret;
