//! The main path of an inference request: identify, read, route, admit, connect, call and relay. The call is settled
//! when the response ends.
//!
//! A call that fails before the first response byte returns to the route step. That step chooses another target or
//! another model's pool, as long as `attempts.rs` finds one. Each call is admitted and settled separately.
//!
//! Each step consumes the previous step's output, so no step can run too early. Failures are [`Error`] values, which
//! `envelope.rs` converts to HTTP responses. Dropping the future at any point leaves the queue, closes the
//! upstream connection and settles the call. When the client disconnects, the future is dropped unless the open call is
//! worth reading on (`settlement/interruption.rs`).

mod admit;
mod cache;
mod call;
mod call_setup;
mod connect;
mod decision_record;
mod end_user;
mod identify;
mod interruption_terms;
mod market;
mod output_estimate;
mod parse;
mod policy;
mod read;
mod recheck;
mod replicas;
mod request_guard;
mod reserve;
mod route;
mod search;
mod verdict;

pub(crate) use crate::model_policy::resolve_allowed_model;
pub(crate) use end_user::take_end_user;

use crate::boxed_future::box_in_place;
use crate::cost::estimate::CostEstimate;
use crate::origin::Origin;
use crate::prompt_turn::ClientPrompt;
use crate::relay::{self, CacheStep, RelayOptions};
use crate::request_encoding::{EncodingInput, PreparedRequest};
use crate::responses::{StoredConversation, finish_compaction};
use crate::settlement::Call;
use admit::admit;
use axum::body::Body;
use bytes::Bytes;
use call::call;
use connect::{Renewal, RequestToRenew, renew_admission};
use dialects::conversation::CreatedState;
use dialects::endpoints::{Attachments, RequestEncoding};
use dialects::request_outline::RequestOutline;
use dialects::{Route, Wire};
use engine::admission::session_names::RequestedSession;
use engine::admission::{AdmissionPermit, Session};
use engine::app::App;
use engine::error::{Error, envelope};
use engine::request::body::{ParsingCost, Upload};
use engine::request::context::RequestContext;
use engine::resources::blocking_work::is_large;
use engine::routing::Target;
use engine::screening::ResponseRules;
use engine::upstream::attempts::{Attempts, ChosenTarget, FinalFailure, ResendReason};
use engine::upstream::{Checkout, UpstreamResponse};
use http::{HeaderMap, Request, Response, StatusCode, Uri};
use identify::identify;
use ledger::model::{KeyId, Priority};
use policy::{AppliedPolicy, OriginalRequest};
use read::read;
use recheck::PresentedCredentials;
use request_guard::RequestGuard;
use route::route;
use std::sync::Arc;
use std::time::Duration;
use store::identity::Caller;
use store::usage::request_log::STATUS_CLIENT_CLOSED;
use tokio::time::Instant;

/// A request whose caller has been authenticated.
struct IdentifiedRequest {
    route: Route,
    origin: Origin,
    caller: Arc<Caller>,
    headers: HeaderMap,
    uri: Uri,
    body: Body,
    /// The uploaded files, if they were read before the pipeline started.
    upload: Option<Arc<Upload>>,
}

/// A parsed request with its caller, priority, pool and estimated size.
struct ParsedRequest {
    origin: Origin,
    caller: Arc<Caller>,
    credentials: PresentedCredentials,
    original: OriginalRequest,
    /// The guardrail rules and model restrictions that were applied to the client's original request to produce the
    /// `body`, `outline` and `screening` fields.
    policy: AppliedPolicy,
    /// The agent session whose limits the request counts toward, or `None` if the request belongs to no session.
    session: Option<Box<Session>>,
    /// The headers that are forwarded upstream.
    headers: HeaderMap,
    body: Bytes,
    outline: Arc<RequestOutline>,
    /// The stored conversation that the request belongs to.
    conversation: Option<Arc<StoredConversation>>,
    /// Whether a streaming response is sent as one JSON array instead of server-sent events, as Gemini clients can
    /// request.
    is_array: bool,
    priority: Priority,
    /// The maximum time that the request may wait for capacity. When the wait starts, the corresponding deadline is
    /// stored in the `wait_until` field.
    max_wait: Duration,
    wait_until: Option<Instant>,
    estimate: CostEstimate,
    attempts: Attempts,
    prepared: PreparedRequest,
    /// The prompt to hash for the analysis of cache misses, if any.
    prompt: Option<Box<ClientPrompt>>,
    parsing: ParsingCost,
    /// The state of the request while it replaces an expired admission permit with a new permit. `None` if no permit is
    /// being renewed.
    renewal: Option<Box<Renewal>>,
    /// The upstream connection that the request had already obtained when its admission permit expired. It is reused
    /// after the permit is renewed.
    checkout: Option<Checkout>,
    /// The guardrail rules for the response.
    screening: Option<Arc<ResponseRules>>,
    /// The files of a multipart request.
    upload: Option<Arc<Upload>>,
    /// The result of the response cache lookup: a hit to serve, or a miss whose response will be stored. `None` if the
    /// request does not use the cache.
    cache: Option<Box<CacheStep>>,
    /// The reader for the provider-side state that the response creates, if it can create any.
    created_state: Option<Box<CreatedState>>,
}

/// Returns the size of a request's non-text input: its uploaded files, or the conversation history that the provider
/// stores for a realtime session.
fn attachments(upload: Option<&Upload>, origin: &Origin) -> Attachments {
    match (upload, origin) {
        (Some(upload), _) => upload.attachments,
        (None, Origin::Realtime(line)) => line.attachments,
        (None, _) => Attachments::default(),
    }
}

impl ParsedRequest {
    /// Returns whether the response is served from the cache.
    fn is_cached(&self) -> bool {
        matches!(self.cache.as_deref(), Some(CacheStep::Hit { .. }))
    }

    /// Returns the API key and the session under which the MCP tool calls in the response must be remembered, if any.
    /// Only Claude Code needs this, because its tool calls do not name their session.
    fn tool_use_session(&self, app: &App) -> Option<(KeyId, Box<RequestedSession>)> {
        let session = self.session.as_ref().filter(|session| session.requested.is_named())?;
        let is_needed =
            self.outline.wire == Wire::Anthropic && !self.origin.is_batch() && app.mcp_servers.has_servers();
        is_needed.then(|| (self.caller.key_id(), Box::new(session.requested.clone())))
    }

    /// Returns whether the request opens a WebSocket to its target.
    fn is_on_socket(&self) -> bool {
        self.outline.kind.is_some_and(|kind| kind.encoding == RequestEncoding::Socket)
    }

    /// Returns whether a provider's batch service serves the request.
    fn uses_batch_service(&self) -> bool {
        self.origin.batch_service_target().is_some()
    }

    fn encoding_input(&self) -> EncodingInput<'_> {
        let Self { outline, body, conversation, estimate, attempts, headers, parsing, .. } = self;
        EncodingInput {
            outline,
            body,
            conversation: conversation.as_ref(),
            estimate,
            attempts,
            headers,
            parsing,
            files: self.original.files.as_deref(),
            prompt: self.prompt.as_deref(),
        }
    }

    /// Returns whether the upstream request body is encoded before admission, so that encoding does not use up the
    /// short-lived admission permit. This applies to large bodies and to requests whose earlier permit expired.
    fn is_encoded_early(&self) -> bool {
        is_large(&self.body) || self.renewal.is_some() || self.attempts.resends.has_resent(ResendReason::NewAdmission)
    }

    /// Encodes the upstream request body for `target` before admission, so that the short-lived admission permit does
    /// not expire during encoding. Does nothing for a response cache hit.
    async fn encode_early(&mut self, target: &Target) -> Result<(), Error> {
        if self.is_cached() {
            return Ok(());
        }
        let mut prepared = std::mem::take(&mut self.prepared);
        let written = prepared.encode(self.encoding_input(), target).await;
        self.prepared = prepared;
        written
    }
}

/// The result of the read step.
enum ReadOutcome {
    Parsed(Box<ParsedRequest>),
    /// The request was a web search, which an MCP tool has served.
    SearchResults(Box<Response<Body>>),
}

/// A request whose target has been chosen.
struct RoutedRequest {
    request: Box<ParsedRequest>,
    chosen: ChosenTarget,
}

/// A request that has been admitted.
struct ReadyRequest {
    routed: RoutedRequest,
    permit: Box<AdmissionPermit>,
}

/// The next step for a request that admission control rejected: route it again, or fail it.
enum AdmissionDenial {
    /// The request is routed again, because it has reached a routing rule's budget threshold, or the free allowance for
    /// marketplace purchases is exhausted.
    Reroute(Box<ParsedRequest>),
    Final(Box<FinalFailure>),
}

/// The outcome of one attempt to send a request upstream, which determines the pipeline's next step.
enum CallOutcome {
    /// The upstream is responding.
    Responding(Box<RunningCall>),
    /// The request must be routed again. Nothing has been sent to the client.
    Reroute(Box<ParsedRequest>),
    /// The target did not process the request. The request gets a new admission permit and is then sent to the same
    /// target again.
    Renew(Box<RequestToRenew>),
    /// The request failed, and a retry would not help.
    Failed(Box<FinalFailure>),
}

/// A call whose upstream has started to respond.
struct RunningCall {
    call: Call,
    response: UpstreamResponse,
    relay_options: Box<RelayOptions>,
}

/// Serves one inference request of any endpoint type and API format.
///
/// Thousands of requests may wait for capacity, so the steps before and after the wait are boxed to keep a waiting
/// future small. Large values that pass between steps are also boxed, because each `async fn` stores its arguments
/// twice.
pub(crate) async fn infer(
    app: &App,
    route: Route,
    origin: Origin,
    request: Box<Request<Body>>,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let guard = RequestGuard::new(app, context);
    let result = match box_in_place(|| identify(app, route, origin, request, guard.context)).await {
        Ok(identified) => serve(app, identified, guard.context).await,
        Err(error) => Err(error),
    };
    if guard.context.link.has_left() {
        // The guard reports the disconnect first, because dropping a stream can end its attempt.
        drop(guard);
        drop(result);
        return Ok(disconnected());
    }
    guard.finish(&result);
    match context.recording.take() {
        Some(recording) => recording.finish(result),
        None => result,
    }
}

async fn serve(
    app: &App,
    identified: Box<IdentifiedRequest>,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let mut request = match box_in_place(|| read(app, identified, context)).await? {
        ReadOutcome::Parsed(request) => request,
        ReadOutcome::SearchResults(response) => return Ok(*response),
    };
    let tool_use_session = request.tool_use_session(app);
    loop {
        let routed = match box_in_place(|| route(app, request, context)).await {
            Ok(routed) => routed,
            Err(failed) => return respond_with_failure(app, *failed, context),
        };
        let mut admission = admit(app, routed, context).await;
        request = loop {
            let ready = match admission {
                Ok(ready) => ready,
                Err(AdmissionDenial::Reroute(again)) => break again,
                Err(AdmissionDenial::Final(failed)) => return respond_with_failure(app, *failed, context),
            };
            match box_in_place(|| call(app, ready, context)).await? {
                CallOutcome::Responding(called) => {
                    let RunningCall { mut call, response, relay_options } = *called;
                    let compaction =
                        relay_options.conversation.clone().filter(|conversation| conversation.is_compaction());
                    if compaction.is_some() {
                        call.keep_request_open();
                    }
                    // The response body settles the call before its last byte.
                    let relayed = box_in_place(|| relay::relay(&app.client, call, response, relay_options));
                    let outcome = match compaction {
                        Some(conversation) => Box::pin(finish_compaction(conversation, relayed)).await,
                        None => relayed.await,
                    };
                    context.attempt.was_charged |= outcome.is_err();
                    if let Some((key, session)) = tool_use_session {
                        return outcome.map(|response| app.activity.tool_uses.watch(response, key, *session));
                    }
                    return outcome;
                }
                _ if context.link.has_left() => return Ok(disconnected()),
                CallOutcome::Renew(renewal) => admission = Box::pin(renew_admission(app, renewal, context)).await,
                CallOutcome::Reroute(again) => break again,
                CallOutcome::Failed(failed) => return respond_with_failure(app, *failed, context),
            }
        };
    }
}

/// Returns the response to a request whose client has left, which only traces see.
fn disconnected() -> Response<Body> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::from_u16(STATUS_CLIENT_CLOSED).unwrap_or_default();
    response
}

/// Converts the last failure of a request that has no attempts left into the result for the client, and records its
/// outcome in the metrics.
fn respond_with_failure(
    app: &App,
    mut failed: FinalFailure,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    context.attempt.was_sent = failed.outcome.is_some();
    if let Some(outcome) = failed.outcome {
        app.metrics.record_outcome(outcome);
    }
    if let (Ok(response), Some(skipped)) = (&mut failed.response, &context.attempt.skipped_fallbacks) {
        envelope::add_note(response, skipped);
    }
    failed.response.map(|response| response.map(Body::from))
}
