//! The settings of keys, users, teams and profiles, and the rules that combine them. The crate has no clock and no I/O.
//!
//! [`resolve`] turns a key and its owners into one [`Policy`], which caches store. [`Policy::to_caller`] gives it the
//! form that requests use. Each level can only narrow the rules of the others.

pub mod admin_settings;
pub mod allowed_ips;
pub mod caller;
pub mod change;
mod combine;
pub mod delegation;
pub mod error;
pub mod fields;
pub mod key;
pub mod limits;
pub mod model_patterns;
pub mod model_quotas;
pub mod narrowing;
pub mod owner;
pub mod owner_list;
pub mod policy;
pub mod profile;
pub mod regions;
pub mod resolve;
pub mod role;
pub mod scopes;
pub mod session_limits;
pub mod source;
pub mod tag;
#[cfg(test)]
mod tests;
pub mod tier;

pub use policy::Policy;
pub use resolve::resolve;
