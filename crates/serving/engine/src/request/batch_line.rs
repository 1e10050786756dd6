//! The request pipeline's interface to a batch line, which is one request of a batch. Such a request takes the same
//! path as any other request. The `batches` crate implements the trait.

use crate::admission::Session;
use crate::error::Error;
use crate::routing::Target;
use bytes::Bytes;
use dialects::chat::Usage;
use futures_util::future::BoxFuture;
use gateway_config::prices::Price;
use http::Response;
use std::fmt::Debug;
use std::sync::Arc;
use store::identity::Caller;

/// The name prefix of the requests that nodes send each other about files and batches.
pub const PEER_REQUEST_PREFIX: &str = "batches/";

/// The hooks through which the request pipeline interacts with one batch line, which is a single request from a batch's
/// input file.
pub trait BatchLine: Debug + Send + Sync {
    /// Returns the session that the batch's requests count toward, or `None` if scheduling is disabled.
    fn session(&self) -> Option<Session>;

    /// Looks up the batch's caller again.
    ///
    /// # Errors
    /// Returns an error if the batch's API key can no longer use this endpoint or cannot be checked.
    fn caller(&self) -> BoxFuture<'_, Result<Arc<Caller>, Error>>;

    /// Returns the target whose provider-side batch API will receive this request, or `None` if the request is sent as
    /// a regular upstream request.
    fn service_target(&self) -> Option<&Arc<Target>>;

    /// A hook that runs just before the upstream request, after this batch line has been admitted and its `body` has
    /// been encoded for the target's endpoint `path`.
    ///
    /// If the line goes through the provider's batch API, waits for that API's response and returns it. Returns `None`
    /// if the line should be sent now as a regular request.
    ///
    /// # Errors
    /// Returns an error if the line must not be sent or the provider's batch API has no response for it.
    fn before_call<'a>(
        &'a self,
        path: &'a str,
        body: &'a dialects::SegmentedBytes,
    ) -> BoxFuture<'a, Result<Option<Response<Bytes>>, Error>>;

    /// A hook that runs after the usage of one of this batch line's upstream requests has been recorded. `booking`
    /// contains the usage and its cost.
    fn on_usage_recorded(&self, booking: &RecordedUsage<'_>);
}

/// The usage and cost of an upstream request.
#[derive(Debug)]
pub struct RecordedUsage<'a> {
    pub usage: &'a Usage,
    pub cost_nano_usd: u64,
    pub price: &'a Price,
    /// The price of prompt cache writes as a percentage of the input price, for the default and the one-hour cache
    /// lifetime. See [`Price::charge`].
    pub cache_write_percent: [u64; 2],
    pub duration_us: u64,
}
