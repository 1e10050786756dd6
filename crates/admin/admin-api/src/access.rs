//! Endpoints for API keys, users, teams, limit profiles and sign-in.

pub mod audit;
pub mod effective;
pub mod invitations;
pub mod keys;
pub mod me;
pub mod owners;
pub mod profiles;
pub mod scim;
pub mod sign_in;
pub mod sync;
pub mod teams;
pub mod users;
