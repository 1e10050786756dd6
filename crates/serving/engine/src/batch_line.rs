//! What the pipeline knows of a request that is a line of a batch. It goes the way of any other; the crate `batches` stands behind this trait.

use crate::admission::Session;
use crate::error::Error;
use crate::routing::Target;
use bytes::Bytes;
use dialects::chat::Usage;
use futures_util::future::BoxFuture;
use http::Response;
use std::fmt::Debug;
use std::sync::Arc;
use store::identity::Caller;
use store::prices::Price;

/// How the names of what nodes ask each other about files and batches begin.
pub const ASKED: &str = "batches/";

/// A line of a batch on its way through the pipeline.
pub trait BatchLine: Debug + Send + Sync {
    /// The session of its batch; none while scheduling is off.
    fn session(&self) -> Option<Session>;

    /// Looks up the batch's caller again.
    ///
    /// # Errors
    /// The batch's API key can no longer use this endpoint, or cannot be checked.
    fn caller(&self) -> BoxFuture<'_, Result<Arc<Caller>, Error>>;

    /// The target whose batch service is to answer it, instead of a call.
    fn service(&self) -> Option<&Arc<Target>>;

    /// It has capacity, and is written for this path of its target. Gives the answer of the batch service, once that is there; nothing where
    /// it is to be sent now.
    ///
    /// # Errors
    /// It must not be sent, or has no answer there.
    fn before_call<'a>(
        &'a self,
        path: &'a str,
        body: &'a dialects::Pieces,
    ) -> BoxFuture<'a, Result<Option<Response<Bytes>>, Error>>;

    /// A call of it was booked.
    fn booked(&self, booking: &Booking<'_>);
}

/// What a call used and cost.
#[derive(Debug)]
pub struct Booking<'a> {
    pub usage: &'a Usage,
    pub cost_nano_usd: u64,
    pub price: &'a Price,
    /// See [`Price::charge`].
    pub cache_write_percent: [u64; 2],
    pub took_us: u64,
}
