//! Pipeline step 2: parses the request, resolves its pool and estimates its cost.

use super::policy::{AppliedPolicy, OriginalRequest, ScreenedRequest};
use super::recheck::Presented;
use super::{IdentifiedRequest, ReadRequest, attached, cache, end_user};
use crate::model_policy::{self, ModelNames, find};
use crate::request_encoding::PreparedRequest;
use crate::{request_rules, responses};
use dialects::Wire;
use dialects::conversation::Conversation;
use dialects::endpoints::REALTIME_TRANSCRIPTION;
use dialects::litellm_fields::{PlainRequest, without_litellms};
use dialects::shape::Input;
use engine::app::App;
use engine::attempts::Attempts;
use engine::error::Error;
use engine::off_reactor::pass_off_reactor;
use engine::request_context::RequestContext;
use engine::session_names::NamedSession;
use engine::{body, priority, upstream};
use http::{HeaderMap, HeaderName};
use ledger::model::Priority;
use std::sync::Arc;
use store::identity::read_tag;

/// Reads the body, resolves the pool and estimates the request's worst-case cost.
pub(super) async fn read(
    app: &App,
    identified: Box<IdentifiedRequest>,
    context: &mut RequestContext,
) -> Result<Box<ReadRequest>, Error> {
    let IdentifiedRequest { route, mut caller, mut headers, uri, body, upload, line } = *identified;
    let (mut body, files) = body::collect_any(&app.bodies, (&route, &headers), body, context).await?;
    let upload = upload.or(files);
    let input = Input::from_route(&route);
    let mut parsing = body::reserve_for_parsing(&app.bodies.memory, caller.key_id, input, &body).await?;
    let end_user = match caller.people_by() {
        Some(_) => Box::pin(end_user::take_out(app, &mut caller, &mut headers, &mut body, context)).await?,
        None => None,
    };
    let (body, conversation) =
        responses::load_conversation(app, route.wire, &caller, context, body, &mut parsing).await?;
    let is_array = route.is_array;
    let (asked, plain) = pass_off_reactor(&body, {
        let route = route.clone();
        move |body| {
            let asked = Wire::head(&route, body)?;
            let Some(plain) = without_litellms(&asked, body) else { return Ok((asked, None)) };
            Wire::head(&route, &plain.body).map(|asked| (asked, Some(plain)))
        }
    })
    .await??;
    let body = match plain {
        None => body,
        Some(PlainRequest { body, tag, left_out }) => {
            if matches!(context.tag, Ok(None)) {
                context.tag = Ok(tag.and_then(|tag| read_tag(&tag).ok()?));
            }
            context.without_counterpart.extend(left_out.into_iter().map(str::to_owned));
            body.into()
        }
    };
    context.without_counterpart.extend(of_litellm(&headers));
    let asked = Arc::new(asked);
    request_rules::check(app, &asked, &body, context).await?;
    let head = &asked.head;
    let by_time = app.timed_priorities.of(&caller).filter(|_| caller.pass.is_none());
    let batch = context.batch.clone();
    let priority = match batch {
        None => priority::choose(&caller, by_time, &headers, head.service, app.priorities)?,
        Some(_) => Priority::GAPS,
    };
    let mut max_wait = priority::max_wait(&headers, app.queue_wait, app.queue_wait_max)?;
    let model: Arc<str> = head.model.as_str().into();
    let found = match &line {
        Some(line) => model_policy::check_line(app, &caller, line),
        None => find(app, &caller, &model),
    };
    let requested = match found {
        // The model may have just been added to the cluster.
        Err(Error::UnknownModel { .. }) if line.is_none() => {
            app.catch_up_models().await;
            find(app, &caller, &model)?
        }
        found => found?,
    };
    // A realtime session stays at the model that accepted it.
    let found = line.as_ref().map_or(&requested, |line| &line.found).clone();
    context.pool = Some(found.pool.label.clone());
    context.model = Some(model.clone());
    let said = (caller.pass.is_none() && app.caches.may_have(&caller)).then(|| body.clone());
    if said.is_some() {
        context.firewall_version = app.firewall.version();
    }
    let transcribers = match asked.kind == Some(&REALTIME_TRANSCRIPTION) {
        true => model_policy::check_secondary(app, &caller, &model)?,
        false => Vec::new(),
    };
    let name = line.as_ref().map_or(&model, |line| &line.asked).clone();
    let original = OriginalRequest { route, asked, body, name, requested, transcribers };
    let receiver = ModelNames::new(line.as_ref().map_or(&model, |line| &line.model).clone(), &found);
    let policy = AppliedPolicy::current(app, &caller, &original, receiver).await?;
    let screened = policy.apply(app, (&caller, found.pool.tokenizer), &original, context).await?;
    let ScreenedRequest { asked, body, screening, .. } = &screened;
    context
        .trace
        .iter()
        .filter(|_| asked.kind.is_none())
        .for_each(|trace| trace.asked(asked.wire, body, screening.is_some()));
    // A buyer gets only the model that it bought, because a fallback may be a vendor's model.
    let mut attempts = if caller.pass.is_none() { Attempts::new(&found.pool) } else { Attempts::default() };
    if let Some(line) = &line {
        attempts = Attempts::only(line.target.clone());
    }
    let service = batch.as_ref().and_then(|line| line.service());
    if let Some(target) = service {
        attempts = Attempts::only(target.clone());
    }
    attempts.streamed = asked.head.stream;
    if asked.kind.is_none() && (found.pool.targets.len() > 1 || found.pool.accounts.is_some()) {
        let asked = asked.clone();
        attempts.conversation = pass_off_reactor(body, move |body| Conversation::of(&asked, body)).await?;
    }
    let session = match (&batch, caller.session) {
        (Some(line), _) => line.session().map(Box::new),
        (None, Some(terms)) => {
            let named = NamedSession::read(&headers, || asked.user_id(body))?;
            Box::pin(app.admission.session(caller.key_id, terms, &named)).await?.map(Box::new)
        }
        (None, None) => None,
    };
    context.session_id = session.as_ref().and_then(|session| Some(session.tenants.first()?.scope.id));
    let payer = (&caller, session.as_deref());
    let request = (&original, attached(upload.as_deref(), line.as_deref()));
    let (ScreenedRequest { asked, body, screening, policy }, fit) =
        screened.estimate(app, payer, request, (model, found), context).await?;
    context.pool = Some(fit.found.pool.label.clone());
    if fit.found.pool.replicas.is_some() && !app.replicas.has_ready(&fit.found.pool.label, &[]) {
        // A replica must start first, so a request that sets no wait time gets the maximum.
        max_wait = priority::max_wait(&headers, app.queue_wait_max, app.queue_wait_max)?;
    }
    let kept = upstream::kept(&headers, asked.wire.family(), &app.pools.client_headers(), &app.held_back);
    let mut read = Box::new(ReadRequest {
        caller,
        presented: Presented { headers: HeaderMap::new(), uri, end_user },
        original,
        policy,
        session,
        headers: kept,
        body,
        asked,
        conversation,
        is_array,
        priority,
        max_wait,
        wait_until: None,
        fit,
        attempts,
        ahead: PreparedRequest::default(),
        parsing: parsing.into_cost(),
        renewal: None,
        checkout: None,
        screening,
        upload,
        line,
        cache: None,
        batch,
    });
    if let Some(said) = said.filter(|_| !read.is_for_service()) {
        Box::pin(cache::look(app, &mut read, (&headers, &said), context)).await;
    }
    read.presented.headers = headers;
    Ok(read)
}

/// Returns the names of the request's LiteLLM headers that have no equivalent in this gateway.
fn of_litellm(headers: &HeaderMap) -> impl Iterator<Item = String> + '_ {
    const KNOWN: [&str; 4] = ["x-litellm-api-key", "x-litellm-tags", "x-litellm-session-id", "x-litellm-trace-id"];
    let names = headers.keys().map(HeaderName::as_str).filter(|name| name.starts_with("x-litellm-"));
    names.filter(|name| !KNOWN.contains(name)).map(str::to_owned)
}
