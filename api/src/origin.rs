//! The origin of a request, and the ways in which the pipeline treats each origin differently.

use crate::realtime_route::RealtimeRoute;
use engine::request::batch_line::BatchLine;
use engine::routing::Target;
use std::sync::Arc;

/// The source of an inference request. Each entry point passes its origin to the pipeline.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// An ordinary client request. This includes the handshake that opens a realtime session.
    Client,
    /// A request from one line of a batch file. It uses only capacity that other requests leave unused.
    Batch(Arc<dyn BatchLine>),
    /// A response or transcription in an open realtime session, which must use that session's provider WebSocket.
    Realtime(Arc<RealtimeRoute>),
    /// A request from another gateway that buys capacity on the marketplace. It carries a signed authorization (a pass)
    /// instead of an API key.
    Buyer,
}

impl Origin {
    pub(crate) fn is_batch(&self) -> bool {
        matches!(self, Self::Batch(_))
    }

    pub(crate) fn is_realtime(&self) -> bool {
        matches!(self, Self::Realtime(_))
    }

    pub(crate) fn is_buyer(&self) -> bool {
        matches!(self, Self::Buyer)
    }

    /// Returns the line of the batch file that this request executes, or `None` if the request is not part of a batch.
    pub(crate) fn batch_line(&self) -> Option<&Arc<dyn BatchLine>> {
        match self {
            Self::Batch(line) => Some(line),
            Self::Client | Self::Realtime(_) | Self::Buyer => None,
        }
    }

    /// Returns the target whose provider batch API executes this request, or `None` if the request is sent as a direct
    /// upstream call.
    pub(crate) fn batch_service_target(&self) -> Option<&Arc<Target>> {
        self.batch_line()?.service_target()
    }

    /// Returns whether a request from this origin may interrupt a response to a marketplace buyer in order to take its
    /// capacity.
    pub(crate) fn preempts_buyers(&self) -> bool {
        match self {
            Self::Client | Self::Realtime(_) => true,
            Self::Batch(_) | Self::Buyer => false,
        }
    }

    /// Returns whether the request may use the response cache.
    pub(crate) fn may_use_cache(&self) -> bool {
        match self {
            Self::Client | Self::Realtime(_) => true,
            Self::Batch(line) => line.service_target().is_none(),
            Self::Buyer => false,
        }
    }

    /// Returns whether the caller's permissions must be checked again after the request has waited.
    pub(crate) fn needs_recheck(&self) -> bool {
        match self {
            Self::Client | Self::Realtime(_) => true,
            // A line for a provider's batch service is checked when it is submitted.
            Self::Batch(line) => line.service_target().is_none(),
            // A pass is valid for its whole request.
            Self::Buyer => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_gateways_own_clients_preempt_use_the_cache_and_are_rechecked() {
        let rules = |origin: Origin| [origin.preempts_buyers(), origin.may_use_cache(), origin.needs_recheck()];
        assert_eq!(rules(Origin::Client), [true; 3]);
        assert_eq!(rules(Origin::Buyer), [false; 3]);
    }
}
