//! Requests that need no admission: guardrail services, buckets, batch services, replica checks and model tests.
//! They share the connection pool with model requests.

use super::pool::Trust;
use super::{Client, UpstreamResponse, address};
use crate::routing::cloud::Signer;
use crate::routing::{CallFailure, FailureKind};

/// The maximum number of times that a request is resent if the server provably did not process it.
const RESENDS_MAX: usize = 5;

impl Client {
    /// Sends a request that bypasses admission control, such as a guardrail call or a health check, and waits for the
    /// response headers. The caller must apply its own timeout. If the caller times out while a connection is being
    /// opened, that connection is still added to the pool.
    pub(crate) async fn send_side_request(
        &self,
        mut request: reqwest::Request,
    ) -> Result<UpstreamResponse, CallFailure> {
        for _ in 0..RESENDS_MAX {
            let Some(copy) = request.try_clone() else { break };
            match self.try_side_request(request).await {
                Err(failure) if may_resend(&failure, &copy) => request = copy,
                outcome => return outcome,
            }
        }
        self.try_side_request(request).await
    }

    /// Signs a request, if there is a `signer`, and sends it with [`Self::send_side_request`].
    pub(crate) async fn send_signed_request(
        &self,
        mut request: reqwest::Request,
        signer: Option<&Signer<'_>>,
    ) -> Result<UpstreamResponse, CallFailure> {
        if let Some(signer) = signer {
            signer.sign_request(&mut request).map_err(CallFailure::connect)?;
        }
        self.send_side_request(request).await
    }

    async fn try_side_request(&self, mut request: reqwest::Request) -> Result<UpstreamResponse, CallFailure> {
        let mut outgoing = http::Request::new(request.body_mut().take().unwrap_or_default());
        *outgoing.method_mut() = request.method().clone();
        *outgoing.uri_mut() = address::path_and_query(request.url()).map_err(CallFailure::connect)?;
        *outgoing.headers_mut() = std::mem::take(request.headers_mut());
        self.pool.checkout(request.url(), Trust::Configured).await?.send(outgoing, None).await
    }
}

fn may_resend(failure: &CallFailure, request: &reqwest::Request) -> bool {
    match failure.kind {
        FailureKind::Unprocessed(_) => true,
        FailureKind::IdleClose | FailureKind::EarlyClose => request.method().is_idempotent(),
        FailureKind::Connect | FailureKind::Broken => false,
    }
}
