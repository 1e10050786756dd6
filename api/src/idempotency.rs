//! Requests with an `Idempotency-Key`: each key is answered by one request, on whichever nodes its retries come in. The
//! ledger decides which request that is; the node that serves it keeps the answer on its disk, and the others fetch it there.
//!
//! Stands around the main path (`pipeline.rs`), and only for requests that name a key. Such a request goes on when its
//! client leaves, since the client may come back for the answer.

use crate::{credential, pipeline};
use axum::body::Body;
use bytes::Bytes;
use dialects::Route;
use engine::answer_store::{AnswerRight, Answers, ClaimResult, CopiedBody, KeyedRequest, StoredAnswer};
use engine::app::App;
use engine::body;
use engine::envelope;
use engine::error::Error;
use engine::off_reactor::off_reactor;
use engine::request_context::RequestContext;
use http::header::HeaderValue;
use http::{Request, Response};
use http_body_util::BodyExt;
use ledger::state::IdempotencyClaim;
use sha2::{Digest, Sha256};
use store::identity::RouteGroup;

/// The header that names a key.
pub(crate) const KEY: &str = "idempotency-key";

/// The longest key.
const KEY_BYTES_MAX: usize = 255;

/// How often a request asks anew who answers, while others that had its key come to nothing.
const TRIES_MAX: usize = 20;

/// Serves a request that names a key: itself, or with the answer to the one that came first.
///
/// # Errors
/// Those of [`pipeline::infer`], [`Error::KeyReused`], [`Error::OutcomeUnknown`] and [`Error::KeysUndecided`].
pub(crate) async fn infer(
    app: &App,
    route: Route,
    request: Box<Request<Body>>,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let (mut head, body) = request.into_parts();
    let (client, group) = (context.arrival.client, RouteGroup::of(&route));
    let caller = credential::caller(&app.identity, &head.headers, &head.uri, group, client).await?;
    context.caller = Some(caller.clone());
    let key = head.headers.get(KEY).map_or(&b""[..], HeaderValue::as_bytes);
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        return Err(Error::invalid("Idempotency-Key", format!("an Idempotency-Key has 1 to {KEY_BYTES_MAX} bytes")));
    }
    // People behind one key do not get each other's answers.
    let person = caller.people_by().and(caller.user);
    let key = short_hash(&[&caller.key_id, person.as_ref().map_or(&[], |id| &id[..]), key]);
    let (body, upload) = body::collect_any(&app.bodies, (&route, &head.headers), body, context).await?;
    // Gemini's streams have two forms under one path.
    let place = format!("{} {}\n", head.uri.path(), route.is_array);
    let files = upload.as_ref().map_or_else(Vec::new, |upload| upload.digest.to_vec());
    let asked = off_reactor(&body, move |body| short_hash(&[place.as_bytes(), body, &files])).await?;
    if let Some(upload) = upload {
        head.extensions.insert(upload);
    }
    let right = match begin(&app.answers, KeyedRequest { owner: caller.key_id, key, asked }, context).await? {
        Turn::Answered(kept) => return Ok(kept.into_response()),
        Turn::AnswerRight(right) => right,
    };
    context.body = Some(body);
    let outcome = pipeline::infer(app, route, Box::new(Request::from_parts(head, Body::empty())), context).await;
    let Some(right) = right else { return outcome };
    keep(right, outcome, context).await
}

fn short_hash(parts: &[&[u8]]) -> [u8; 16] {
    let hash = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)).finalize();
    std::array::from_fn(|at| hash[at])
}

/// Whose turn it is.
enum Turn {
    /// This request's; nothing to keep where there is no ledger.
    AnswerRight(Option<AnswerRight>),
    /// Another request's, which has answered.
    Answered(StoredAnswer),
}

/// Finds out who answers under a key, and waits for the answer where it is another request.
async fn begin(answers: &Answers, keyed: KeyedRequest, context: &RequestContext) -> Result<Turn, Error> {
    let Some(store) = answers.store() else { return Ok(Turn::AnswerRight(None)) };
    // The request that was asked for its answer and had none.
    let mut empty = None;
    for _ in 0..TRIES_MAX {
        let known = store.standing(keyed.key).filter(|claim| empty != Some(claim.request));
        let claim = match known {
            Some(claim) => claim,
            None => match store.claim(keyed, context.arrival.id).await? {
                ClaimResult::AnswerRight(right) => return Ok(Turn::AnswerRight(Some(right))),
                ClaimResult::By(claim) => claim,
                ClaimResult::Over => continue,
            },
        };
        let IdempotencyClaim { node, request, asked, .. } = claim;
        if asked != keyed.asked {
            return Err(Error::KeyReused);
        }
        // The ledger still says that it answers: it broke off, or its answer is not kept.
        if empty == Some(request) {
            return Err(Error::OutcomeUnknown);
        }
        match store.answer_of(node, request).await {
            Ok(Some(kept)) => return Ok(Turn::Answered(kept)),
            Ok(None) => empty = Some(request),
            Err(cause) => {
                tracing::warn!(request_id = %context.arrival.id, cause, "the answer under an idempotency key cannot be fetched");
                return Err(Error::OutcomeUnknown);
            }
        }
    }
    Err(Error::KeysUndecided)
}

/// Keeps what came of a request. One that cost nothing frees its key, so that a retry runs.
async fn keep(
    right: AnswerRight,
    outcome: Result<Response<Body>, Error>,
    context: &RequestContext,
) -> Result<Response<Body>, Error> {
    match outcome {
        Ok(response) if response.status().is_success() || context.was_charged => Ok(CopiedBody::wrap(response, right)),
        Err(error) if context.was_charged => {
            let mut response = envelope::respond(&error, context.family, context.arrival.id);
            // The same answer would come again.
            response.headers_mut().insert("x-should-retry", HeaderValue::from_static("false"));
            let (head, body) = response.into_parts();
            let body = body.collect().await.map_or_else(|_| Bytes::new(), |body| body.to_bytes());
            right.keep(StoredAnswer::of(&head, context.arrival.id), &body).await;
            Err(error)
        }
        outcome => {
            right.release().await;
            outcome
        }
    }
}
