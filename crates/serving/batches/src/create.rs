//! Creates a batch from a parsed input file, in either API format. This includes the batch's session and the data that
//! is kept from the creating request.

use crate::api_request::BatchApiRequest;
use crate::context::{database_error, now, run_blocking};
use crate::input::{Input, InputReader};
use crate::provider_batch;
use bytes::Bytes;
use dialects::Route;
use engine::admission::session_names::RequestedSession;
use engine::error::{Error, envelope};
use std::time::Duration;
use store::batches::{Batch, BatchParams, Dialect, EndReason, Id, Problem};
use store::identity::{RouteGroup, TEAM_HEADER, read_tag};

/// The maximum number of unfinished batches per API key.
const OPEN_MAX: u64 = 200;

const TAG_HEADER: &str = "x-tokligence-tag";

/// The headers that each request in a batch inherits from the HTTP request that created the batch. The header that
/// identifies the end user is inherited too.
const INHERITED_HEADERS: [&str; 4] = [TEAM_HEADER, TAG_HEADER, "anthropic-version", "anthropic-beta"];

/// Validates a request to create a batch, and returns the new `Batch` without storing it. This runs before the input
/// file is read.
pub(crate) async fn prepare_batch(
    request: &BatchApiRequest,
    dialect: Dialect,
    route: &Route,
    terms: BatchParams,
    window_us: u64,
) -> Result<Batch, Error> {
    let caller = &request.caller;
    let headers = &request.head.headers;
    let group = RouteGroup::for_route(route);
    if !caller.scopes.allows(group) {
        return Err(Error::RouteNotAllowed { group: group.as_str() });
    }
    let text = |name: &str| Some(base::header::text(headers.get(name)?.as_bytes()).into_owned());
    if text(TAG_HEADER).is_some_and(|tag| read_tag(&tag).is_err()) {
        return Err(Error::invalid(
            "X-Tokligence-Tag",
            format!(
                "The X-Tokligence-Tag header must be printable UTF-8 text of at most {} characters.",
                store::identity::TAG_CHARS_MAX
            ),
        ));
    }
    let BatchParams { parent_session, budget_nano_usd, tokens, .. } = RequestedSession::read_batch_terms(headers)?;
    request.check_storage_limit().await?;
    if request.shared.store.count_open(caller.key_id()).await.map_err(database_error)? >= OPEN_MAX {
        let problem = format!(
            "This API key already has {OPEN_MAX} batches in progress, and cannot start more. Wait for a batch to \
             finish, or cancel one."
        );
        return Err(Error::Rule { code: "batch_limit_reached", problem });
    }
    let inherited = INHERITED_HEADERS.into_iter().chain(caller.end_user_source());
    let inherited_value = |name: &str| match caller.team() {
        // The team can be renamed while the batch runs, and another team can then get its name.
        Some(team) if name == TEAM_HEADER => text(name).map(|_| hex::encode(team)),
        _ => text(name),
    };
    let id = request.shared.app.request_ids.next().0;
    let created_at = now();
    let terms = BatchParams {
        expires_at: created_at + window_us,
        headers: inherited.filter_map(|name| Some((name.to_owned(), inherited_value(name)?))).collect(),
        budget_nano_usd,
        tokens,
        // Keep the parent session, or an agent could use a batch to bypass its session budget.
        parent_session: parent_session.filter(|_| caller.session.is_some()),
        ..terms
    };
    Ok(Batch {
        id,
        owner: request.owner,
        key_id: caller.key_id(),
        dialect,
        created_at,
        params: terms,
        ..Batch::default()
    })
}

/// Passes the next chunk of a batch input file to the parser `reader` on a blocking thread, and returns the parser.
pub(crate) async fn parse_chunk(mut reader: InputReader, chunk: Bytes) -> Result<InputReader, Error> {
    run_blocking(move || {
        reader.feed(&chunk);
        reader
    })
    .await
}

/// Finishes parsing the input, and adds validation errors for models that the caller cannot use.
pub(crate) async fn validate_input(request: &BatchApiRequest, reader: InputReader) -> Result<Input, Error> {
    let app = &request.shared.app;
    let mut input = run_blocking(move || reader.finish()).await?;
    if input.models.keys().any(|model| app.pools.find(model).is_none()) {
        app.refresh_models().await;
    }
    let rejected = input.models.iter().filter_map(|(model, &line)| {
        let failure = envelope::to_failure(&api::batches::find_model(app, &request.caller, model).err()?);
        let code = failure.code.unwrap_or_default();
        let param = Some("model".to_owned());
        Some(Problem { code, message: failure.message, line: Some(line), param })
    });
    input.problems.extend(rejected.take(10));
    input.problems.sort_by_key(|problem| problem.line);
    Ok(input)
}

/// Stores the batch and notifies all nodes to start it. A batch whose input has validation errors is stored as failed.
pub(crate) async fn store_batch(
    request: &BatchApiRequest,
    mut batch: Batch,
    file: Id,
    mut input: Input,
) -> Result<Batch, Error> {
    let shared = &request.shared;
    (batch.input_file, batch.model) = (file, std::mem::take(&mut input.model));
    if !input.problems.is_empty() {
        batch.progress.stop_new_lines(EndReason::Failed, batch.created_at);
        (batch.progress.problems, batch.progress.ended_at) = (input.problems, Some(batch.created_at));
        let kept_until = batch.created_at + shared.retention_us();
        shared.store.create(&batch, &[], Some(kept_until)).await.map_err(database_error)?;
        return Ok(batch);
    }
    (batch.params.lines, batch.params.bytes) =
        (input.lines.len() as u64, input.lines.iter().map(|line| line.bytes).sum());
    let admission = &shared.app.admission;
    let session = admission.batch_session(&request.caller, &batch).await?;
    if session.is_none() && batch.params.budget_nano_usd.or(batch.params.tokens).is_some() {
        let reason = "Batches cannot have a budget or token limit because `scheduling.enabled` is false on this \
            gateway. Remove the X-Tokligence-Session-Budget-Usd and X-Tokligence-Session-Tokens headers.";
        return Err(Error::invalid("X-Tokligence-Session-Budget-Usd", reason));
    }
    let mut tenants = crate::worker_state::caller_limits(&shared.app, &request.caller, &batch.model).to_vec();
    tenants.extend(session.iter().flat_map(|session| &session.tenants));
    batch.session = session.and_then(|session| Some(session.tenants.first()?.scope.id));
    batch.progress.is_judged =
        batch.params.budget_nano_usd.is_none() && admission.budget_within(&tenants, Duration::ZERO).is_none();
    if input.models.len() == 1 {
        batch.progress.service = provider_batch::eligible_target(shared, &request.caller, &batch, &tenants);
    }
    shared.store.create(&batch, &input.lines, None).await.map_err(database_error)?;
    tracing::info!(
        batch = batch.name(),
        key = &*request.caller.key_prefix,
        lines = batch.params.lines,
        "batch started"
    );
    let chunk_store = shared.chunks.clone();
    tokio::spawn(async move { chunk_store.notify_batch_change().await });
    Ok(batch)
}
