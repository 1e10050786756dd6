//! The result of building an upstream request.

use crate::field_rejection::WrittenFields;
use crate::{Rewrites, SegmentedBytes};
use std::borrow::Cow;

/// A request body that is ready to send upstream, with a record of the changes made to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpstreamBody {
    /// The serialized request.
    pub body: SegmentedBytes,
    /// The changes made to the request, such as renamed tools, that must be undone in the response.
    pub rewrites: Rewrites,
    /// The names of the optional request fields that were dropped because the model does not support them. Known fields
    /// are listed by their OpenAI name, and other fields by their JSON path.
    pub omitted: Vec<Cow<'static, str>>,
    /// The request fields whose values were changed so that the model accepts them, listed by their OpenAI names.
    pub changed: Vec<&'static str>,
    /// The optional fields that the gateway wrote, and can therefore change if the provider rejects one.
    pub written: WrittenFields,
}
