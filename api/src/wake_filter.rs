//! Skips the polls of a future or a body that cannot make progress.
//!
//! A connection's task polls all its parts whenever one of them is woken, and hyper polls a pending body twice. An
//! upstream connection that runs in the same task also wakes that task for each chunk that it passes on.

use futures_util::task::AtomicWaker;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// The source is pending, and has not been woken.
const WAITING: u8 = 0;
const POLLING: u8 = 1;
/// The source can make progress, and the task has been woken or will poll it anyway.
const DUE: u8 = 2;

/// Polls a source only if it was ready the last time, or has been woken since.
pub(crate) struct WakeFilter {
    signal: Arc<Signal>,
    waker: Waker,
}

struct Signal {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(DUE, Ordering::AcqRel) == WAITING {
            self.task.wake();
        }
    }
}

impl WakeFilter {
    pub(crate) fn new() -> Self {
        let signal = Arc::new(Signal { state: AtomicU8::new(DUE), task: AtomicWaker::new() });
        Self { waker: signal.clone().into(), signal }
    }

    /// Calls `source` if it can make progress. Every call must poll the same source.
    pub(crate) fn poll<T>(&mut self, cx: &Context<'_>, source: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        let Signal { state, task } = &*self.signal;
        if state.load(Ordering::Acquire) == DUE {
            // Unlike a store, a swap synchronizes with a wake that has arrived since the load.
            state.swap(POLLING, Ordering::AcqRel);
            let outcome = source(&mut Context::from_waker(&self.waker));
            if outcome.is_ready() {
                state.swap(DUE, Ordering::AcqRel);
                return outcome;
            }
            // This fails if the source was woken during the poll.
            let _ = state.compare_exchange(POLLING, WAITING, Ordering::AcqRel, Ordering::Acquire);
        }
        task.register(cx.waker());
        if state.load(Ordering::Acquire) == DUE {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Task(AtomicU8);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_useless_polls_and_wakes_are_dropped() {
        let task = Arc::new(Task::default());
        let waker = task.clone().into();
        let cx = Context::from_waker(&waker);
        let mut filter = WakeFilter::new();
        for (outcome, wakes) in [(Poll::Ready(()), 0), (Poll::Pending, 1)] {
            let wakes_itself = |cx: &mut Context<'_>| {
                cx.waker().wake_by_ref();
                outcome
            };
            assert_eq!((filter.poll(&cx, wakes_itself), task.0.load(Ordering::Relaxed)), (outcome, wakes));
        }
        // The source moves to another task while it is pending.
        assert_eq!(filter.poll(&Context::from_waker(Waker::noop()), |_| Poll::<()>::Pending), Poll::Pending);
        assert_eq!(filter.poll(&cx, |_| Poll::Ready(())), Poll::Pending);
        filter.waker.wake_by_ref();
        assert_eq!((filter.poll(&cx, |_| Poll::Ready(())), task.0.load(Ordering::Relaxed)), (Poll::Ready(()), 2));
    }

    #[tokio::test]
    async fn no_wake_from_another_thread_is_lost() {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        std::thread::spawn(move || (0..5_000).try_for_each(|number| sender.blocking_send(number)));
        let mut filter = WakeFilter::new();
        for number in 0..5_000 {
            assert_eq!(std::future::poll_fn(|cx| filter.poll(cx, |cx| receiver.poll_recv(cx))).await, Some(number));
        }
    }
}
