//! Opens connections for calls. That may take longer than an admission holds (rule g of the ledger): TLS across an ocean does. A request
//! that finds its gate closed breaks its connection of HTTP/1.1, and its next call would be as late. So a connection that comes too late
//! is put aside unused, and the next call to that address has it at once.

use super::gated::TooLate;
use crate::gate::Gate;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use reqwest::Url;
use std::any::Any;
use std::cell::Cell;
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;
use tower::{Layer, Service, ServiceExt};

/// How long a connection is put aside. What its request had reserved is free again, so that the next call follows at once.
const SPARE_FOR: Duration = Duration::from_secs(2);

tokio::task_local! {
    /// The call at hand. The HTTP client opens a connection within the call that needs it; where another one became free meanwhile, it goes
    /// on outside of any.
    static CALL: Calling;
}

struct Calling {
    base: Box<str>,
    gate: Option<Gate>,
    has_opened: Cell<bool>,
}

/// Makes a call to a base URL, and says whether it went over a connection that was there already. It is mapped, not awaited: an `async`
/// block keeps the room of what it awaits twice.
pub(super) fn noted<T, F: Future<Output = T>>(
    base: &Url,
    gate: Option<Gate>,
    call: F,
) -> impl Future<Output = (T, bool)> + use<T, F> {
    let calling = Calling { base: base.as_str().into(), gate, has_opened: Cell::new(false) };
    CALL.scope(calling, call.map(|done| (done, !CALL.with(|call| call.has_opened.get()))))
}

/// Makes an [`Opener`] of what opens the connections of a client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Opening;

impl<S> Layer<S> for Opening {
    type Service = Opener<S>;

    fn layer(&self, connector: S) -> Opener<S> {
        Opener(Arc::new(Shared { connector, spares: Mutex::default() }))
    }
}

/// The HTTP client clones it several times for each call, and few calls open a connection: so clones share all.
pub(super) struct Opener<S>(Arc<Shared<S>>);

struct Shared<S> {
    connector: S,
    /// Of this client alone: another one may be allowed other addresses.
    spares: Mutex<Vec<Spare>>,
}

/// A connection that has carried nothing yet.
struct Spare {
    base: Box<str>,
    until: Instant,
    /// reqwest does not name its type.
    connection: Box<dyn Any + Send>,
}

impl<S> Clone for Opener<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S: Send + Sync + 'static> Shared<S> {
    fn take<C: 'static>(&self, base: &str) -> Option<C> {
        let mut spares = self.spares();
        let at = spares.iter().rposition(|spare| &*spare.base == base)?;
        spares.swap_remove(at).connection.downcast().ok().map(|connection| *connection)
    }

    fn put_aside(self: Arc<Self>, base: Box<str>, connection: Box<dyn Any + Send>, until: Instant) {
        self.spares().push(Spare { base, until, connection });
        tokio::spawn(async move {
            tokio::time::sleep_until(until).await;
            self.spares().retain(|spare| spare.until > until);
        });
    }

    fn spares(&self) -> MutexGuard<'_, Vec<Spare>> {
        self.spares.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

type Cause = Box<dyn Error + Send + Sync>;

impl<R, S> Service<R> for Opener<S>
where
    R: Send + 'static,
    S: Service<R, Response: Send + 'static, Error = Cause, Future: Send> + Clone + Send + Sync + 'static,
{
    type Response = S::Response;
    type Error = Cause;
    type Future = BoxFuture<'static, Result<S::Response, Cause>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Cause>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: R) -> Self::Future {
        let shared = self.0.clone();
        let spare = CALL.try_with(|call| {
            let spare = shared.take(&call.base);
            call.has_opened.set(spare.is_none());
            spare
        });
        if let Ok(Some(connection)) = spare {
            return ready(Ok(connection)).boxed();
        }
        let opened = shared.connector.clone().oneshot(to);
        let in_time = opened.map(|connection| {
            let connection = connection?;
            let late =
                CALL.try_with(|call| call.gate.as_ref().is_some_and(Gate::has_closed).then(|| call.base.clone()));
            let Ok(Some(base)) = late else { return Ok(connection) };
            shared.put_aside(base, Box::new(connection), Instant::now() + SPARE_FOR);
            Err(TooLate.into())
        });
        in_time.boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_that_is_put_aside_serves_one_call_to_its_address_and_is_closed_where_none_comes() {
        let (Opener(shared), (open, closed)) = (Opening.layer(()), tokio::sync::oneshot::channel::<()>());
        shared.clone().put_aside("https://a/v1".into(), Box::new(7_u8), Instant::now() + 100 * SPARE_FOR);
        shared.clone().put_aside("https://b/v1".into(), Box::new(open), Instant::now());
        assert!(tokio::time::timeout(10 * SPARE_FOR, closed).await.is_ok());
        let taken = ["https://c/v1", "https://a/v1", "https://a/v1"].map(|base| shared.take::<u8>(base));
        assert_eq!(taken, [None, Some(7), None]);
    }
}
