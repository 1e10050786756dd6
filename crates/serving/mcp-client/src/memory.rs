//! The interface through which a server's messages count against the gateway's memory budget.

use crate::failure::Cause;
use bytes::Bytes;
use futures_util::future::BoxFuture;

/// The memory of one message at a time. Each call replaces the previous reservation, and dropping the value releases
/// it. A message that exceeds a limit fails with [`Cause::Unprocessed`].
pub trait MessageMemory: Send + Sync {
    /// Reserves a buffer of `bytes` for a message that is arriving.
    fn reserve_buffer(&mut self, bytes: usize) -> BoxFuture<'_, Result<(), Cause>>;

    /// Counts the values in a complete `message`, and reserves the memory for parsing and screening it.
    fn reserve_message<'a>(&'a mut self, message: &'a Bytes) -> BoxFuture<'a, Result<(), Cause>>;
}
