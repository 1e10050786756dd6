//! Ensures that a request that enters the pipeline gets a log entry, however the pipeline ends.

use axum::body::Body;
use engine::app::{App, request_end};
use engine::error::Error;
use engine::marketplace::Deal;
use engine::request::context::RequestContext;
use http::Response;

/// A request in the pipeline. If it is dropped before `finish`, it reports that the client disconnected.
pub(super) struct RequestGuard<'a> {
    app: &'a App,
    pub(super) context: &'a mut RequestContext,
    has_result: bool,
}

impl<'a> RequestGuard<'a> {
    pub(super) fn new(app: &'a App, context: &'a mut RequestContext) -> Self {
        Self { app, context, has_result: false }
    }

    /// Reports the pipeline's result. An error is normally reported later, when it is converted into a response.
    pub(super) fn finish(mut self, result: &Result<Response<Body>, Error>) {
        self.has_result = true;
        match result {
            Ok(response) => request_end::record_response(self.app, self.context, response.status().as_u16()),
            // A batch may discard the error and run the line again as a new request.
            Err(error) if self.context.log.is_batch && self.context.log.has_attempts() => {
                request_end::record_error_without_decision(self.app, self.context, error);
            }
            Err(_) => {}
        }
    }
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        let log = &self.context.log;
        // A batch line that is released before its first attempt will run again.
        if self.has_result || log.is_batch && !log.has_attempts() {
            return;
        }
        if std::thread::panicking() {
            request_end::record_error_without_decision(self.app, self.context, &Error::Internal);
        } else if self.context.deal.as_ref().is_some_and(Deal::was_preempted) {
            request_end::record_error_without_decision(self.app, self.context, &Error::Preempted);
        } else {
            request_end::record_disconnect(self.app, self.context);
        }
        self.context.log.is_reported = true;
    }
}
