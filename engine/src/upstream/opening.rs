//! Opens connections for calls. That may take longer than an admission holds (rule g of the ledger): TLS across an ocean does. A request
//! that finds its gate closed breaks its connection of HTTP/1.1, and its next call would be as late. So a connection that comes too late
//! is left unused at the gate, and the request has it at once for its next call.

use super::gated::TooLate;
use crate::gate::Gate;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use reqwest::Url;
use std::cell::Cell;
use std::error::Error;
use std::sync::Arc;
use std::task::{Context, Poll};
use tower::{Layer, Service, ServiceExt};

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
        Opener(Arc::new(connector))
    }
}

/// The HTTP client clones it several times for each call, and few calls open a connection: so clones share the one that is cloned then.
pub(super) struct Opener<S>(Arc<S>);

impl<S> Clone for Opener<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

type Cause = Box<dyn Error + Send + Sync>;

impl<R, S> Service<R> for Opener<S>
where
    R: Send + 'static,
    S: Service<R, Response: Send + 'static, Error = Cause, Future: Send> + Clone + Send + 'static,
{
    type Response = S::Response;
    type Error = Cause;
    type Future = BoxFuture<'static, Result<S::Response, Cause>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Cause>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: R) -> Self::Future {
        let spare = CALL.try_with(|call| {
            let spare = call.gate.as_ref().and_then(|gate| gate.take_connection(&call.base));
            call.has_opened.set(spare.is_none());
            spare
        });
        if let Ok(Some(connection)) = spare {
            return ready(Ok(connection)).boxed();
        }
        let in_time = S::clone(&self.0).oneshot(to).map(|connection| {
            let connection = connection?;
            let late = CALL.try_with(|call| Some((call.gate.clone().filter(Gate::has_closed)?, call.base.clone())));
            let Ok(Some((gate, base))) = late else { return Ok(connection) };
            gate.leave_connection(base, connection);
            Err(TooLate.into())
        });
        in_time.boxed()
    }
}
