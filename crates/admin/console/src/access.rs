//! The pages for API keys, teams and users, and the My usage page.

mod agent_setups;
pub(crate) mod budget_requests;
mod cache;
pub(crate) mod code_samples;
pub(crate) mod detail;
mod dialogs;
mod fields;
pub(crate) mod invitations;
pub(crate) mod limit_dialogs;
mod limit_names;
mod limit_table;
mod limits;
pub(crate) mod list;
mod my_requests;
pub(crate) mod my_usage;
pub(crate) mod new_key;
mod parts;
mod scim_status;
mod settings;
mod setup_steps;
