//! The API format and operation that the path of a client's request selects.

use crate::Wire;
use crate::endpoints::EndpointKind;

/// The properties of a request that are known from its route, before the body is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The wire format of the request.
    pub wire: Wire,
    /// The model name, if the path contains one.
    pub model: Option<String>,
    /// Whether the path requests a streaming response.
    pub stream: bool,
    /// Whether a streaming response is sent as one JSON array (a Gemini option) instead of as server-sent events.
    pub is_array: bool,
    /// The endpoint type, for endpoints other than chat and embeddings.
    pub kind: Option<&'static EndpointKind>,
}

impl Route {
    /// Creates a route that specifies only the wire format.
    pub fn from_wire(wire: Wire) -> Self {
        Self { wire, model: None, stream: false, is_array: false, kind: None }
    }

    /// Creates the route for an endpoint type.
    pub fn from_kind(kind: &'static EndpointKind) -> Self {
        Self { kind: Some(kind), ..Self::from_wire(kind.wire) }
    }
}
