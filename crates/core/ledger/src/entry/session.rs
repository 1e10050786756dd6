//! How a session begins.

use crate::model::Scope;
use std::sync::Arc;

/// What a session is from its beginning.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct SessionStart {
    /// Id of its key.
    pub key: [u8; 16],
    /// Its name, as the client gave it.
    pub name: Arc<str>,
    /// The session that it is a part of, whose limits bind it, too.
    pub parent: Option<Scope>,
    /// The most tokens that its client asks for.
    pub tokens: Option<u64>,
    /// The most money that its client asks for, in nano-USD.
    pub cost_nano_usd: Option<u64>,
    /// How many sessions its key may begin in a day.
    pub per_day: u64,
    /// The wall clock of the node where it begins.
    pub wall_us: u64,
}
