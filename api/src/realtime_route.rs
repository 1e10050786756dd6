//! The route of an open realtime session.

use dialects::endpoints::Attachments;
use engine::routing::{ResolvedModel, Target};
use std::sync::Arc;

/// The model and target that a realtime session's provider WebSocket is connected to. Every request of the session uses
/// them.
#[derive(Clone, Debug)]
pub(crate) struct RealtimeRoute {
    /// The model that the client requested. `resolved` may be a fallback for this model.
    pub(crate) requested_name: Arc<str>,
    pub(crate) resolved: ResolvedModel,
    /// The model that is charged.
    pub(crate) model: Arc<str>,
    pub(crate) target: Arc<Target>,
    /// The size of the conversation history that the provider stores for the session, which counts as input to each
    /// request.
    pub(crate) attachments: Attachments,
}
