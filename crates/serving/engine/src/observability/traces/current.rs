//! Tracks the trace ID of the current request, for use in log lines.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

thread_local! {
    static CURRENT: Cell<Option<[u8; 16]>> = const { Cell::new(None) };
}

/// Returns the hex-encoded trace ID of the request that this thread is currently serving, or `None` outside a traced
/// request.
pub fn current() -> Option<String> {
    CURRENT.get().map(hex::encode)
}

/// A future wrapper that sets a thread-local trace ID while the inner future is polled, so that log lines include the
/// ID. A span from the `tracing` crate is not used for this, because it would cost more per request than all of the
/// request's exported OTLP spans.
pub struct TracedFuture<F> {
    trace: [u8; 16],
    inner: F,
}

impl<F> TracedFuture<F> {
    pub fn new(trace: [u8; 16], inner: F) -> Self {
        Self { trace, inner }
    }
}

impl<F: Future + Unpin> Future for TracedFuture<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let before = CURRENT.replace(Some(self.trace));
        let outcome = Pin::new(&mut self.inner).poll(context);
        CURRENT.set(before);
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_trace_id_is_visible_only_inside_its_trace() {
        let inner = Box::pin(async {
            tokio::task::yield_now().await;
            current()
        });
        let (known, beside) = tokio::join!(TracedFuture::new([0xab; 16], inner), async { current() });
        assert_eq!((known, beside, current()), (Some("ab".repeat(16)), None, None));
    }
}
