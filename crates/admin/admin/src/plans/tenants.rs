//! The entries of profiles, teams, users and API keys.

mod limits;
mod normalize;
mod read;
mod write;

pub(super) use limits::drop_profile_limits;
pub(super) use normalize::{has_expired, normalize};
pub(super) use read::read;
pub(super) use write::write;
