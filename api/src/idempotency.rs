//! Handles requests with an `Idempotency-Key`. Only one request per key is executed, even if its retries arrive at
//! different nodes.
//!
//! The ledger decides which request is served. The node that serves it stores the response on disk, and other nodes
//! fetch the response from there.
//!
//! This module wraps the main path (`pipeline.rs`), but only for requests that have an idempotency key. Such a request
//! continues after its client disconnects, because the client may retry to get the response.

use crate::origin::Origin;
use crate::{azure, credential, pipeline};
use axum::body::Body;
use bytes::Bytes;
use dialects::Route;
use engine::app::App;
use engine::error::{Error, envelope};
use engine::request::body;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::off_reactor;
use engine::storage::response_store::{
    ClaimResult, KeyedRequest, ResponseClaim, ResponseStoreHandle, SavedResponse, TeeBody,
};
use http::header::HeaderValue;
use http::{Request, Response};
use http_body_util::BodyExt;
use ledger::state::IdempotencyClaim;
use sha2::{Digest, Sha256};
use store::identity::RouteGroup;

/// The header that contains the idempotency key.
pub(crate) const KEY_HEADER: &str = "idempotency-key";

/// The maximum length of an idempotency key, in bytes.
const KEY_BYTES_MAX: usize = 255;

/// The maximum number of attempts to claim an idempotency key. Another attempt is needed whenever the request that held
/// the key ends without storing a response.
const TRIES_MAX: usize = 20;

/// Serves a request that has an idempotency key, or returns the stored response of the first request with that key.
///
/// # Errors
/// Returns the errors of [`pipeline::infer`], or [`Error::IdempotencyKeyReused`], [`Error::OutcomeUnknown`] or
/// [`Error::IdempotencyUnavailable`] if the key can be neither claimed nor replayed.
pub(crate) async fn serve_idempotent(
    app: &App,
    route: Route,
    request: Box<Request<Body>>,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let (mut head, body) = request.into_parts();
    let client = context.arrival.client;
    let group = RouteGroup::for_route(&route);
    let caller = credential::authenticate(&app.identity, &head.headers, &head.uri, group, client).await?;
    context.caller = Some(caller.clone());
    let key = head.headers.get(KEY_HEADER).map_or(&b""[..], HeaderValue::as_bytes);
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        return Err(Error::invalid(
            "Idempotency-Key",
            format!("The Idempotency-Key header must be 1 to {KEY_BYTES_MAX} bytes long."),
        ));
    }
    // End users who share an API key must not receive each other's responses.
    let end_user = caller.end_user_source().and(caller.user());
    let key = short_hash(&[&caller.key_id().0, end_user.as_ref().map_or(&[], AsRef::as_ref), key]);
    let (body, upload) = body::collect_body_or_form(&app.body_limits, (&route, &head.headers), body, context).await?;
    // Gemini streams have two formats under the same path.
    let place = format!("{} {}\n", azure::client_path(&head.extensions, &head.uri), route.is_array);
    let files = upload.as_ref().map_or_else(Vec::new, |upload| upload.digest.to_vec());
    let request_hash = off_reactor(&body, move |body| short_hash(&[place.as_bytes(), body, &files])).await?;
    if let Some(upload) = upload {
        head.extensions.insert(upload);
    }
    let claim =
        match claim_key(&app.response_store, KeyedRequest { owner: caller.key_id().0, key, request_hash }, context)
            .await?
        {
            KeyClaim::Replay(stored) => {
                let response = stored.into_response();
                engine::app::request_end::record_replay(app, context, response.status().as_u16());
                return Ok(response);
            }
            KeyClaim::Acquired(claim) => claim,
        };
    context.body = Some(body);
    let request = Box::new(Request::from_parts(head, Body::empty()));
    let outcome = pipeline::infer(app, route, Origin::Client, request, context).await;
    let Some(claim) = claim else { return outcome };
    store_outcome(app, claim, outcome, context).await
}

fn short_hash(parts: &[&[u8]]) -> [u8; 16] {
    let hash = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)).finalize();
    std::array::from_fn(|at| hash[at])
}

/// The result of claiming an idempotency key.
enum KeyClaim {
    /// This request claimed the key and must be executed. The claim is `None` if the node has no response store, in
    /// which case the response is not saved for retries.
    Acquired(Option<ResponseClaim>),
    /// Another request has already produced the response.
    Replay(SavedResponse),
}

/// Claims the idempotency key, or waits for the response of the request that has claimed it.
async fn claim_key(
    response_store: &ResponseStoreHandle,
    keyed: KeyedRequest,
    context: &RequestContext,
) -> Result<KeyClaim, Error> {
    let Some(store) = response_store.store() else { return Ok(KeyClaim::Acquired(None)) };
    // The last request whose stored response was looked up and not found.
    let mut empty = None;
    for _ in 0..TRIES_MAX {
        let known = store.current_claim(keyed.key).filter(|claim| empty != Some(claim.request));
        let claim = match known {
            Some(claim) => claim,
            None => match store.claim(keyed, context.arrival.id).await? {
                ClaimResult::Acquired(acquired) => return Ok(KeyClaim::Acquired(Some(acquired))),
                ClaimResult::HeldBy(claim) => claim,
                ClaimResult::Released => continue,
            },
        };
        let IdempotencyClaim { node, request, asked, .. } = claim;
        if asked != keyed.request_hash {
            return Err(Error::IdempotencyKeyReused);
        }
        // The ledger still has the claim, so that request was interrupted or its response was not stored.
        if empty == Some(request) {
            return Err(Error::OutcomeUnknown);
        }
        match store.fetch_response(node, request).await {
            Ok(Some(stored)) => return Ok(KeyClaim::Replay(stored)),
            Ok(None) => empty = Some(request),
            Err(cause) => {
                tracing::warn!(request_id = %context.arrival.id, cause = cause.to_string(), "failed to fetch the stored response for an idempotency key");
                return Err(Error::OutcomeUnknown);
            }
        }
    }
    Err(Error::IdempotencyUnavailable)
}

/// Stores a request's outcome. A failed request that cost nothing releases its key, so that a retry is executed.
async fn store_outcome(
    app: &App,
    claim: ResponseClaim,
    outcome: Result<Response<Body>, Error>,
    context: &RequestContext,
) -> Result<Response<Body>, Error> {
    match outcome {
        Ok(response) if response.status().is_success() || context.attempt.was_charged => {
            Ok(TeeBody::wrap(response, claim))
        }
        Err(error) if context.attempt.was_charged => {
            let subject = context.error_subject(&app.admission, &error);
            let mut response = envelope::respond_with_subject(&error, &subject, context.family, context.arrival.id);
            // A retry would receive the same response.
            response.headers_mut().insert("x-should-retry", HeaderValue::from_static("false"));
            let (head, body) = response.into_parts();
            let body = body.collect().await.map_or_else(|_| Bytes::new(), |body| body.to_bytes());
            claim.save(SavedResponse::from_head(&head, context.arrival.id), &body).await;
            Err(error)
        }
        outcome => {
            claim.release().await;
            outcome
        }
    }
}
