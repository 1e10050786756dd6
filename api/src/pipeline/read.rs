//! Pipeline step 2: parses the request, resolves its pool and estimates its cost.

use super::parse::parse;
use super::policy::{AppliedPolicy, OriginalRequest, RequestParts, ScreenedRequest};
use super::recheck::PresentedCredentials;
use super::search::{self, Redirect};
use super::{IdentifiedRequest, ParsedRequest, ReadOutcome, attachments, cache, end_user};
use crate::cost::estimate::{ChargedModel, Payer};
use crate::model_policy::{self, ModelNames, resolve_allowed_model};
use crate::origin::Origin;
use crate::prompt_files::{FileOwner, inline_files};
use crate::prompt_turn::ClientPrompt;
use crate::request_encoding::PreparedRequest;
use crate::{request_rules, responses, state_access};
use bytes::Bytes;
use dialects::Wire;
use dialects::conversation::Conversation;
use dialects::endpoints::REALTIME_TRANSCRIPTION;
use dialects::json_limits::Input;
use dialects::request_outline::RequestOutline;
use engine::admission::session_names::RequestedSession;
use engine::admission::{Session, priority};
use engine::app::App;
use engine::error::Error;
use engine::request::body;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::scan_off_reactor;
use engine::routing::{Pool, ResolvedModel};
use engine::upstream;
use engine::upstream::attempts::Attempts;
use http::HeaderMap;
use ledger::model::Priority;
use std::sync::Arc;
use std::time::Duration;
use store::identity::Caller;

/// Reads and parses the request body, resolves the requested model, applies guardrails, and estimates the request's
/// worst-case cost.
pub(super) async fn read(
    app: &App,
    identified: Box<IdentifiedRequest>,
    context: &mut RequestContext,
) -> Result<ReadOutcome, Error> {
    let IdentifiedRequest { route, origin, mut caller, mut headers, uri, body, upload } = *identified;
    let (mut body, form) = body::collect_body_or_form(&app.body_limits, (&route, &headers), body, context).await?;
    let upload = upload.or(form);
    // Parsed JSON can be many times larger than its text, so its memory is reserved before anything parses the body.
    let input = Input::from_route(&route);
    let mut parsing = body::reserve_for_parsing(&app.body_limits.memory, caller.key_id(), input, &body).await?;
    // The owner of files is taken before an end user replaces the caller.
    let file_owner = FileOwner::new(&caller);
    let (end_user, user_id) = end_user::take_identifiers(app, &mut caller, &mut headers, &mut body, context).await?;
    let (body, conversation) =
        responses::load_conversation(app, route.wire, &caller, context, body, &mut parsing).await?;
    let (body, files) = inline_files(app, &route, file_owner, body, &mut parsing).await?;
    // Stored turns and files are part of the body by now, so that guardrails and the estimate cover them.
    let (outline, body, custom_tools) = parse(app, (&caller, &route, &headers), body, context).await?;
    request_rules::check(app, &outline, &body, context).await?;
    let priority = choose_priority(app, &origin, &caller, &headers, &outline)?;
    let max_wait = priority::max_wait(&headers, app.settings.queue_wait, app.settings.queue_wait_max)?;

    let ModelResolution { model, name, requested, receiver, other_models, uses_search_tool } =
        resolve_model(app, (&origin, &caller), &outline, &body, context).await?;
    let created_state = state_access::check(app, &caller, outline.wire, &body).await?;
    let unscreened_body = copy_body_for_cache_key(app, &origin, &caller, &body, context);
    let original = OriginalRequest { route, outline, body, files, name, requested, other_models, custom_tools };
    let policy = AppliedPolicy::current(app, &caller, &original, receiver).await?;
    let screened = policy.apply(app, &caller, model.resolved.pool.tokenizer, &original, context).await?;
    trace_content(context, &screened);
    if uses_search_tool {
        let response = search::call_tool(app, (caller, headers, user_id), (&original.route, screened), context);
        return Ok(ReadOutcome::SearchResults(Box::new(Box::pin(response).await?)));
    }

    // Starting a session changes the ledger, so it comes after the checks that guardrails and model access can fail.
    let session = find_session(app, &origin, &caller, &headers, &screened, user_id).await?;
    context.content.session_id = session.as_ref().and_then(|session| Some(session.tenants.first()?.scope.id));
    let parts =
        RequestParts { original: &original, attached: attachments(upload.as_deref(), &origin), origin: &origin };
    let payer = Payer { caller: &caller, session: session.as_deref() };
    let (screened, estimate) = screened.estimate(app, payer, parts, model, context).await?;
    let affinity = identify_conversation(&screened, [&original.requested.pool, &estimate.resolved.pool]).await?;
    let ScreenedRequest { outline, body, screening, policy } = screened;
    record_pool(context, &original.requested.pool, &estimate.resolved.pool);
    let max_wait = cold_start_wait(app, &estimate.resolved.pool, &headers)?.unwrap_or(max_wait);

    let mut request = Box::new(ParsedRequest {
        prompt: client_prompt(app, &origin, &caller, &original),
        origin,
        caller,
        credentials: PresentedCredentials { headers: HeaderMap::new(), uri, end_user },
        is_array: original.route.is_array,
        original,
        policy,
        session,
        headers: forwarded_headers(app, &headers, outline.wire),
        body,
        outline,
        conversation,
        priority,
        max_wait,
        wait_until: None,
        estimate,
        attempts: Attempts::default(),
        prepared: PreparedRequest::default(),
        parsing: parsing.into_cost(),
        renewal: None,
        checkout: None,
        screening,
        upload,
        cache: None,
        created_state,
    });
    if let Some(body) = unscreened_body {
        Box::pin(cache::lookup(app, &mut request, &headers, &body, context)).await;
    }
    // A cache hit replaces the targets, so the attempts are planned after the lookup.
    request.attempts = plan_attempts(app, &request, affinity);
    request.credentials.headers = headers;
    Ok(ReadOutcome::Parsed(request))
}

/// Returns the prompt to hash, if the request can be a turn of a conversation.
fn client_prompt(app: &App, origin: &Origin, caller: &Caller, original: &OriginalRequest) -> Option<Box<ClientPrompt>> {
    let OriginalRequest { outline, name, body, .. } = original;
    let is_turn = outline.kind.is_none() && !outline.wire.is_embedding() && origin.batch_line().is_none();
    is_turn.then(|| ClientPrompt::new(app, caller, name, body))?
}

/// Returns the client's headers that are forwarded upstream.
fn forwarded_headers(app: &App, headers: &HeaderMap, wire: Wire) -> HeaderMap {
    upstream::forwardable_headers(headers, wire.family(), &app.pools.client_headers(), &app.activity.withheld_headers)
}

/// Records `receiver`, the model that will receive the request. It is not the `requested` model if the prompt needs a
/// larger context or a routing rule applies.
fn record_pool(context: &mut RequestContext, requested: &Arc<Pool>, receiver: &Arc<Pool>) {
    context.log.requested_pool = (!Arc::ptr_eq(requested, receiver)).then(|| requested.label.clone());
    context.pool = Some(receiver.label.clone());
}

/// Returns how long the request may wait if one of the model's replicas must start first. A request that sets no wait
/// time then gets the maximum.
fn cold_start_wait(app: &App, pool: &Pool, headers: &HeaderMap) -> Result<Option<Duration>, Error> {
    let is_cold = pool.replicas.is_some() && !app.replicas.has_ready(&pool.label, &[]);
    is_cold.then(|| priority::max_wait(headers, app.settings.queue_wait_max, app.settings.queue_wait_max)).transpose()
}

/// Creates the request's retry state, which determines the targets and fallback models that may serve the request.
fn plan_attempts(app: &App, request: &ParsedRequest, conversation: Option<Conversation>) -> Attempts {
    if request.is_cached() {
        return Attempts::for_target(app.cache_settings.target.clone());
    }
    // The requested model's fallbacks apply even if a long prompt has moved the request to a larger model.
    let with_fallbacks = || Attempts::new(request.first_choice());
    let mut attempts = match &request.origin {
        Origin::Client => with_fallbacks(),
        Origin::Batch(line) => line.service_target().cloned().map_or_else(with_fallbacks, Attempts::for_target),
        Origin::Realtime(line) => Attempts::for_target(line.target.clone()),
        // A buyer gets only the model that it bought, because a fallback may be a vendor's model.
        Origin::Buyer => Attempts::default(),
    };
    attempts.streamed = request.outline.params.stream;
    attempts.conversation = conversation;
    attempts
}

/// Returns the request's priority in the queue.
fn choose_priority(
    app: &App,
    origin: &Origin,
    caller: &Caller,
    headers: &HeaderMap,
    outline: &RequestOutline,
) -> Result<Priority, Error> {
    let scheduled = match origin {
        Origin::Client | Origin::Realtime(_) => app.scheduled_priorities.for_caller(caller),
        Origin::Batch(_) => return Ok(Priority::BATCH),
        // A schedule must not raise a buyer above the gateway's own clients.
        Origin::Buyer => None,
    };
    priority::choose(caller, scheduled, headers, outline.params.service_tier, app.settings.priorities)
}

/// The model that the client requested and the model that receives the request. They differ only in a realtime session
/// that was opened on another model, such as a fallback.
struct ModelResolution {
    /// The model name that the client requested, before aliases are resolved.
    name: Arc<str>,
    /// The model that `name` resolves to.
    requested: ResolvedModel,
    /// The model that receives the request.
    model: ChargedModel,
    /// The names by which access and guardrail rules can refer to the model that receives the request.
    receiver: ModelNames,
    other_models: Vec<ModelNames>,
    /// Whether the request is a web search that an MCP tool serves instead of the model.
    uses_search_tool: bool,
}

/// Resolves the request's model, and checks that the caller may use it.
async fn resolve_model(
    app: &App,
    (origin, caller): (&Origin, &Caller),
    outline: &Arc<RequestOutline>,
    body: &Bytes,
    context: &mut RequestContext,
) -> Result<ModelResolution, Error> {
    let may_redirect = matches!(origin, Origin::Client) && app.settings.routing.has_search();
    let redirect = if may_redirect { Box::pin(search::redirect(app, caller, outline, body)).await? } else { None };
    let uses_search_tool = matches!(redirect, Some(Redirect::Tool));
    let (model, replaced) = match redirect {
        Some(Redirect::Model(model, replaced)) => (model, Some(replaced)),
        _ => (outline.params.model.as_str().into(), None),
    };
    let (name, requested, receiver, resolved) = if let Origin::Realtime(line) = origin {
        // A realtime session stays at the model that accepted it.
        let requested = model_policy::check_realtime_route(app, caller, line)?;
        (line.requested_name.clone(), requested, line.model.clone(), line.resolved.clone())
    } else {
        let found = match resolve_allowed_model(app, caller, &model) {
            // The model may have just been added to the cluster.
            Err(Error::UnknownModel { .. }) => {
                app.refresh_models().await;
                resolve_allowed_model(app, caller, &model)?
            }
            found => found?,
        };
        (model.clone(), found.clone(), model.clone(), found)
    };
    context.pool = Some(resolved.pool.label.clone());
    context.content.model = Some(model.clone());
    let other_models = match replaced {
        Some(replaced) => vec![replaced],
        None => check_transcribers(app, caller, outline)?,
    };
    let receiver = ModelNames::new(receiver, &resolved);
    let model = ChargedModel { name: model, resolved };
    Ok(ModelResolution { name, requested, model, receiver, other_models, uses_search_tool })
}

/// Returns a copy of the request body for the response cache key, taken before guardrails can change it, and records
/// the current guardrail version in `context`. Returns `None` if the request may not use the cache.
fn copy_body_for_cache_key(
    app: &App,
    origin: &Origin,
    caller: &Caller,
    body: &Bytes,
    context: &mut RequestContext,
) -> Option<Bytes> {
    if !origin.may_use_cache() || !app.cache_settings.may_have_cache(caller) {
        return None;
    }
    // The version is read before screening, so that the cache can detect rules that changed in the meantime.
    context.content.firewall_version = app.firewall.version();
    Some(body.clone())
}

/// If the request transcribes speech in a realtime session, checks that the caller may use the transcription model and
/// returns its names. Returns an empty list for other requests.
fn check_transcribers(app: &App, caller: &Caller, outline: &RequestOutline) -> Result<Vec<ModelNames>, Error> {
    match outline.kind == Some(&REALTIME_TRANSCRIPTION) {
        true => model_policy::check_secondary_model(app, caller, &outline.params.model),
        false => Ok(Vec::new()),
    }
}

/// Adds the request body to the request's trace. It uses the body after guardrails were applied, so that text which
/// they redacted is never exported.
fn trace_content(context: &RequestContext, request: &ScreenedRequest) {
    if let Some(trace) = &context.trace
        && request.outline.kind.is_none()
    {
        trace.capture_request(request.outline.wire, &request.body, request.screening.is_some());
    }
}

/// Identifies the conversation that the request continues, so that routing can keep the conversation on one target or
/// provider account. To avoid scanning the body needlessly, returns `None` if routing has no choice to make or the
/// request is for a special endpoint type.
async fn identify_conversation(request: &ScreenedRequest, pools: [&Pool; 2]) -> Result<Option<Conversation>, Error> {
    let has_choice = pools.iter().any(|pool| pool.targets.len() > 1 || pool.accounts.is_some());
    if request.outline.kind.is_some() || !has_choice {
        return Ok(None);
    }
    let outline = request.outline.clone();
    scan_off_reactor(&request.body, move |body| Conversation::from_request(&outline, body)).await
}

/// Finds or starts the session that the request counts toward. All lines of a batch share the batch's session.
/// `removed_user_id` is the request's `metadata.user_id`, if it was removed from the body along with the end user.
async fn find_session(
    app: &App,
    origin: &Origin,
    caller: &Caller,
    headers: &HeaderMap,
    request: &ScreenedRequest,
    removed_user_id: Option<String>,
) -> Result<Option<Box<Session>>, Error> {
    if let Origin::Batch(line) = origin {
        return Ok(line.session().map(Box::new));
    }
    let Some(terms) = caller.session else { return Ok(None) };
    let named = RequestedSession::read(headers, || removed_user_id.or_else(|| request.outline.user_id(&request.body)))?;
    Ok(Box::pin(app.admission.resolve_session(caller.key_id(), terms, &named)).await?.map(Box::new))
}
