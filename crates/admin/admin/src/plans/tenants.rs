//! The entries of profiles, teams, users and API keys.

mod attachments;
mod limits;
mod normalize;
mod read;
mod requests;
mod write;

pub(super) use attachments::{delete_tenant, write_profile};
pub(super) use limits::{drop_profile_limits, overlay};
pub(super) use normalize::{has_expired, normalize};
pub(super) use read::read;
pub(super) use requests::default_value;
pub(super) use write::Writer;
