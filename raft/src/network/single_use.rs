//! A channel that carries one request on a connection of its own.
//!
//! If a connection closes while hyper is queueing a request for it, the request stays in the queue and does not fail
//! until the channel is dropped (hyper issue 4122 describes the same race for HTTP/1.1). A caller that kept its channel
//! would wait forever. This type drops the channel as soon as it has passed on the request. The connection and its
//! keepalive PINGs continue until the response ends.

use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::{BoxError, Service, ServiceExt};

/// A channel for a gRPC client that sends one request. A second request fails.
#[derive(Debug)]
pub(crate) struct SingleUseChannel(Option<Channel>);

impl SingleUseChannel {
    /// Wraps `channel`, which must have no clones.
    pub(super) fn new(channel: Channel) -> Self {
        Self(Some(channel))
    }
}

impl Service<http::Request<Body>> for SingleUseChannel {
    type Response = http::Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let channel = self.0.take();
        Box::pin(async move {
            let mut channel = channel.ok_or("this connection has already carried its request")?;
            let response = channel.ready().await?.call(request);
            drop(channel);
            Ok(response.await?)
        })
    }
}
