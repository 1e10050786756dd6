//! Passes a relay's output to its client. When the client leaves, or the gateway ends the stream for it, the relay
//! moves to a task that reads on for the usage if that is worthwhile.

use super::runtime_load;
use super::stream::{Relay, Stop};
use super::write_batch::WriteBatch;
use crate::settlement::InterruptSource;
use crate::wake_filter::WakeFilter;
use bytes::Bytes;
use engine::resources::memory::ResponseMemory;
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

/// The part of a stream that its client receives. It holds the relay until the client's stream has ended.
pub(super) struct ClientStream {
    relay: Option<Box<Relay>>,
    filter: WakeFilter,
    batch: WriteBatch,
    /// A large chunk that follows the batch that was just written.
    next: Option<Bytes>,
    has_sent_output: bool,
}

impl ClientStream {
    pub(super) fn new(relay: Box<Relay>, memory: ResponseMemory) -> Self {
        let batch = WriteBatch::new(memory);
        Self { relay: Some(relay), filter: WakeFilter::new(), batch, next: None, has_sent_output: false }
    }

    fn poll_bytes(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if self.next.is_some() {
            return Poll::Ready(self.next.take());
        }
        while let Some(relay) = &mut self.relay {
            let Poll::Ready(frame) = self.filter.poll(cx, |cx| Pin::new(&mut **relay).poll_frame(cx)) else {
                // The upstream can finish without output for the client.
                if !self.batch.is_empty() && !relay.can_delay_output() {
                    break;
                }
                return self.batch.poll_due(cx);
            };
            let now = relay.last_byte;
            let can_wait = self.has_sent_output && runtime_load::is_busy(now) && relay.can_delay_output();
            self.has_sent_output |= relay.output_size > 0;
            if relay.stop.is_some() && relay.delayed_end.is_none() {
                self.abandon();
            }
            let Some(Ok(frame)) = frame else { break };
            let chunk = frame.into_data().unwrap_or_default();
            if self.batch.must_flush_before(&chunk) {
                self.next = Some(chunk);
                break;
            }
            if let Some(bytes) = self.batch.push(chunk, now, can_wait) {
                return Poll::Ready(Some(bytes));
            }
        }
        Poll::Ready(self.batch.take())
    }

    fn abandon(&mut self) {
        let Some(mut relay) = self.relay.take().filter(|relay| relay.call.is_some()) else { return };
        let Some(completion) = relay.completion.take() else { return read_on(relay) };
        // The usage record must include the matches of external guardrails.
        completion.register(move |external| {
            if let Some(findings) = relay.call.as_mut().and_then(|call| call.findings()) {
                findings.external = external;
            }
            read_on(relay);
        });
    }
}

fn read_on(mut relay: Box<Relay>) {
    let stop = relay.stop;
    let by = if stop.is_some() { InterruptSource::Policy } else { InterruptSource::Client };
    let is_open = relay.detach_client();
    let Some(call) = &mut relay.call else { return };
    let reads = call.abandon(by);
    // A target that ignores the limit might never end, so it is read on only if closing it would save nothing.
    let is_wanted = (stop != Some(Stop::OutputLimit) || call.continues_when_closed()) && !std::thread::panicking();
    match call.read_plan(Some(&relay.reader.summary)).filter(|_| is_open && is_wanted) {
        Some(plan) => reads.start(plan, async move { while relay.frame().await.is_some() {} }),
        None => relay.settle(is_open.then_some(by)),
    }
}

impl Body for ClientStream {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.poll_bytes(cx).map(|bytes| bytes.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.batch.is_empty() && self.next.is_none() && self.relay.as_ref().is_none_or(|relay| relay.is_end_stream())
    }
}

impl Drop for ClientStream {
    fn drop(&mut self) {
        self.abandon();
    }
}
