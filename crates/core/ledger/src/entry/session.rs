//! The parameters for starting an agent session.

use crate::model::{KeyId, Scope};
use std::sync::Arc;

/// The attributes that a session receives when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct SessionStart {
    /// The ID of the session's API key.
    pub key: KeyId,
    /// The session name that the client provided.
    pub name: Arc<str>,
    /// The parent session, whose limits also apply to this session.
    pub parent: Option<Scope>,
    /// The token limit that the client requested.
    pub tokens: Option<u64>,
    /// The budget that the client requested, in nano-USD.
    pub cost_nano_usd: Option<u64>,
    /// The maximum number of sessions that the key can start per day.
    pub per_day: u64,
    /// The session's start time in microseconds since the Unix epoch, according to the wall clock of the node that
    /// starts the session.
    pub wall_us: u64,
}
