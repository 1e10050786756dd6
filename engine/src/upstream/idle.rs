//! Tells whether a call broke on the close of an idle connection. Providers close those after some seconds; a request that meets the
//! close on its way has reached nobody, and may be sent again.

use crate::routing::CallFailure;
use std::io::{self, ErrorKind};
use std::time::Duration;

/// A close that was on its way arrives within a round trip. What breaks later broke while somebody worked on it.
pub(super) const HEARD_WITHIN: Duration = Duration::from_secs(1);

/// Whether a call broke on a close, without a byte of an answer.
pub(super) fn is_close(failure: &CallFailure) -> bool {
    !failure.is_connect
        && failure.causes().any(|cause| {
            match (cause.downcast_ref::<hyper::Error>(), cause.downcast_ref::<io::Error>()) {
                (Some(error), _) => error.is_incomplete_message() || error.is_closed(),
                (_, Some(error)) => matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe),
                (None, None) => false,
            }
        })
}
