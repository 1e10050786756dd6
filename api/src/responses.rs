//! Stores conversations for OpenAI's Responses API, in the same way for every upstream.
//!
//! Earlier turns are prepended to a request, and its response is stored and can be listed and deleted. Upstreams never
//! need to store a conversation.

mod compaction;
mod compaction_relay;
mod conversation;
mod owner;
mod passthrough;
mod store_flag;

use crate::credential;
use crate::response_headers::json_response;
use axum::body::Body;
use bytes::Bytes;
use compaction::Compaction;
pub(crate) use compaction_relay::finish_compaction;
use conversation::NextEntry;
pub(crate) use conversation::OwnConversations;
use dialects::Wire;
use dialects::json_limits::Input;
use dialects::responses::compaction::{COMPACT_PATH, is_trigger, join_turns};
use dialects::responses::{self, items};
use engine::app::App;
use engine::error::Error;
use engine::request::body::{ParsingMemory, reserve_for_parsing};
use engine::request::context::RequestContext;
use engine::resources::blocking_work::{off_reactor, run_sized};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, Response, StatusCode, Uri};
pub(crate) use owner::OwnResponses;
use serde_json::json;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::conversations::{DEPTH_MAX, Selection, StoredResponse};
use store::identity::{Caller, RouteGroup};

/// The default number of items per page when listing a stored response's input items. `PAGE_MAX` is the maximum.
/// Source: OpenAI's API reference, "List input items".
const DEFAULT_PAGE_SIZE: usize = 20;
const PAGE_MAX: usize = 100;

/// The server-side conversation state of a Responses API request: the response that it continues, and how to store the
/// new response.
#[derive(Debug)]
pub(crate) struct StoredConversation {
    /// The ID of the response that the request continues.
    previous: Option<String>,
    /// The writer, if the response is to be stored or added to a conversation.
    writer: Option<ConversationWriter>,
    /// The compaction that the request starts, unless its response passes through like any other.
    compaction: Option<Box<Compaction>>,
}

#[derive(Debug)]
struct ConversationWriter {
    /// The store for the response, or `None` if the turn is only added to a conversation.
    store: Option<OwnResponses>,
    /// The position of the turn in the request's `conversation`, if it has one.
    next_entry: Option<NextEntry>,
    /// The request as the client sent it. `None` for `/responses/compact`, whose result replaces all earlier items and
    /// is stored as the start of a new conversation.
    body: Option<Bytes>,
    seed: String,
    /// The IDs of the earlier responses or conversation entries, oldest first.
    earlier_ids: Vec<String>,
    bytes_max: usize,
    /// The maximum total size of all stored responses, in bytes.
    total_max: u64,
}

/// Prepends the earlier turns to a Responses request. Requests in other API formats already contain the whole
/// conversation.
///
/// # Errors
/// Returns [`Error::UnknownPreviousResponse`] if the previous response is not stored, [`Error::ResponsesUnavailable`]
/// if the store cannot be read, and [`Error::Invalid`] if the conversation is too long.
pub(crate) async fn load_conversation(
    app: &App,
    wire: Wire,
    caller: &Caller,
    context: &RequestContext,
    body: Bytes,
    parsing: &mut ParsingMemory,
) -> Result<(Bytes, Option<Arc<StoredConversation>>), Error> {
    match wire {
        Wire::Responses => Box::pin(resolve_conversation(app, caller, context, body, parsing)).await,
        _ => Ok((body, None)),
    }
}

async fn resolve_conversation(
    app: &App,
    caller: &Caller,
    context: &RequestContext,
    body: Bytes,
    parsing: &mut ParsingMemory,
) -> Result<(Bytes, Option<Arc<StoredConversation>>), Error> {
    let read =
        |body: &[u8]| responses::parse_state_options(body).map(|options| (options, items::conversation_id(body)));
    let (options, conversation_id) = off_reactor(&body, read).await??;
    let config = &app.settings.responses;
    // Do not promise to store a response if storing is known to fail.
    let has_room = config.max_total_mb > 0 && body.len() <= config.max_bytes;
    let should_store = options.store && config.store && has_room && !app.identity.database_is_down();
    let store = OwnResponses::new(app, caller);
    let is_standalone = context.client.is_compaction;
    let previous = options.previous_response_id;
    let (whole, earlier_ids, next_entry) = match (&previous, conversation_id) {
        (None, None) => (body.clone(), Vec::new(), None),
        (Some(id), None) => {
            let (whole, ids) = prepend_history(app, &store, id, &body, should_store && !is_standalone).await?;
            (whole, ids, None)
        }
        (None, Some(id)) if !is_standalone => {
            let (whole, next_entry) = prepend_conversation(app, (caller, &store), &id, &body).await?;
            (whole, next_entry.as_ref().map(|next| next.earlier_ids.clone()).unwrap_or_default(), next_entry)
        }
        (_, Some(_)) => {
            let message = "`conversation` cannot be used with `previous_response_id` or with `/responses/compact`. \
                           To compact a conversation, create a response whose input is a `compaction_trigger` item.";
            return Err(Error::invalid("conversation", message));
        }
    };
    let seed = context.arrival.id.to_string().trim_start_matches("req_").to_owned();
    let whole = resolve_item_references(app, &store, whole).await?;
    let (whole, compaction) = compaction::prepare(app, caller, (is_standalone, &seed), whole).await?;
    if whole.as_ptr() != body.as_ptr() {
        // The limits apply to the whole conversation. The first reservation is released before the second is made.
        *parsing = ParsingMemory::default();
        *parsing = reserve_for_parsing(&app.body_limits.memory, caller.key_id(), Input::Conversation, &whole).await?;
    }
    let writer = (should_store || next_entry.is_some()).then(|| ConversationWriter {
        store: should_store.then_some(store),
        next_entry,
        body: (!is_standalone).then_some(body),
        seed,
        earlier_ids,
        bytes_max: config.max_bytes,
        total_max: config.max_total_mb.saturating_mul(1 << 20),
    });
    Ok((whole, Some(Arc::new(StoredConversation { previous, writer, compaction: compaction.map(Box::new) }))))
}

/// Returns the request with the items of the conversation `id` prepended, and the position at which the turn is added.
/// A request for a provider's own conversation is returned unchanged.
async fn prepend_conversation(
    app: &App,
    (caller, store): (&Caller, &OwnResponses),
    id: &str,
    body: &Bytes,
) -> Result<(Bytes, Option<NextEntry>), Error> {
    if !conversation::is_gateway_id(id) {
        let found = passthrough::find_model(app, caller, body).await?;
        return match found.is_none_or(|found| passthrough::passthrough_profiles(&found).flatten().next().is_some()) {
            true => Ok((body.clone(), None)),
            false => Err(conversation::not_found(id)),
        };
    }
    let conversation = OwnConversations(store.clone()).load(id).await?;
    let next_entry = conversation.next_entry(app, body.len())?;
    let bytes = body.len() + conversation.bytes();
    let request = body.clone();
    let written = run_sized(bytes, move || items::prepend_conversation(&request, &conversation.history())).await??;
    Ok((app.body_limits.memory.track_body(store.key_id, written.into())?, Some(next_entry)))
}

/// Returns the request with all earlier turns prepended, and the IDs of the earlier responses.
async fn prepend_history(
    app: &App,
    store: &OwnResponses,
    id: &str,
    body: &Bytes,
    should_store: bool,
) -> Result<(Bytes, Vec<String>), Error> {
    let memory = store.reserve(Selection::WithPredecessors(id)).await?;
    let earlier = store.conversation(id).await.map_err(|cause| store_unavailable_error(&cause))?;
    if earlier.is_empty() || conversation::is_gateway_id(id) {
        return Err(Error::UnknownPreviousResponse { id: id.to_owned() });
    }
    let too_long = |message: String| Error::invalid("previous_response_id", message);
    if should_store && earlier.len() >= DEPTH_MAX {
        return Err(too_long(format!(
            "This conversation has reached the limit of {DEPTH_MAX} stored responses. Continue from the result of \
             `/responses/compact`, or set `store: false` to get one more response."
        )));
    }
    let ids = earlier.iter().map(|stored| stored.id.clone()).collect();
    let bytes = body.len() + earlier.iter().map(|stored| stored.input.len() + stored.response.len()).sum::<usize>();
    let request = body.clone();
    let written = run_sized(bytes, move || {
        items::prepend_history(&request, &join_turns(earlier.iter().map(StoredResponse::input_and_output)))
    });
    let written = written.await??;
    // From here on, only the merged request counts toward the memory budget.
    drop(memory);
    // The body size limit applies to the whole conversation, even if it was sent in parts.
    if written.len() > app.body_limits.bytes_max {
        return Err(too_long(format!(
            "Including earlier turns, this request is {} bytes, which exceeds the limit of {} bytes. Start a new \
             conversation with a summary as its `input`.",
            base::format::count(written.len() as u64),
            base::format::count(app.body_limits.bytes_max as u64)
        )));
    }
    Ok((app.body_limits.memory.track_body(store.key_id, written.into())?, ids))
}

/// Replaces item references, which Vercel's SDK sends, with the items from stored responses.
async fn resolve_item_references(app: &App, store: &OwnResponses, body: Bytes) -> Result<Bytes, Error> {
    if memchr::memmem::find(&body, b"item_reference").is_none() {
        return Ok(body);
    }
    let bytes_max = app.body_limits.bytes_max;
    let referenced: BTreeSet<String> = off_reactor(&body, items::referenced_ids).await?.into_iter().collect();
    let responses: BTreeSet<String> = referenced.iter().filter_map(|id| items::response_id_for_item(id)).collect();
    if responses.len() > DEPTH_MAX {
        let message = format!(
            "`input` references items from more than {DEPTH_MAX} stored responses. Remove some item references."
        );
        return Err(Error::invalid("input", message));
    }
    let mut known = BTreeMap::new();
    let mut known_bytes = 0;
    for response in responses {
        let memory = store.reserve(Selection::One(&response)).await?;
        let stored = store.get(&response).await.map_err(|cause| store_unavailable_error(&cause))?;
        let stored_items = memory.parse(move || stored.map(|stored| stored.items()).unwrap_or_default()).await?;
        for item in stored_items.into_iter().filter(|item| !item.contains("item_reference")) {
            let Some(id) = items::id(&item).filter(|id| referenced.contains(id)) else { continue };
            known_bytes += item.len();
            known.insert(id, item);
        }
        if known_bytes > bytes_max {
            return Err(items::references_too_large(bytes_max).into());
        }
    }
    if known.is_empty() {
        return Ok(body);
    }
    let resolved = off_reactor(&body, move |body| items::resolve_references(body, &known, bytes_max)).await??;
    app.body_limits.memory.track_body(store.key_id, resolved.into())
}

fn store_unavailable_error(cause: &sqlx::Error) -> Error {
    tracing::warn!(%cause, "failed to read stored responses");
    Error::ResponsesUnavailable
}

impl StoredConversation {
    /// Saves `response` to the conversation store, and returns `last`, the final bytes to send to the client. If the
    /// response was not saved, `"store": true` in `last` is changed to `"store": false` so that the client knows.
    pub(crate) async fn store_response(self: Arc<Self>, response: Bytes, last: Bytes) -> Bytes {
        // A compaction is saved after it has been converted.
        if self.is_compaction() {
            return last;
        }
        let (response, last) = self.add_links(response, last);
        self.save(response, last).await
    }

    /// Sets `conversation` and `previous_response_id` in `response` and in `last`, which contains it. A response that
    /// is passed through lacks them, because the provider never received these fields.
    fn add_links(&self, response: Bytes, last: Bytes) -> (Bytes, Bytes) {
        let previous = self.previous.as_ref().map(|id| ("previous_response_id", json!(id).to_string()));
        let linked = self.conversation_field().or(previous).and_then(|(name, value)| {
            let linked = items::with_field(&response, name, &value)?;
            let start = memchr::memmem::find(&last, &response)?;
            let last = [&last[..start], linked.as_bytes(), &last[start + response.len()..]].concat();
            Some((Bytes::from(linked), Bytes::from(last)))
        });
        linked.unwrap_or((response, last))
    }

    fn conversation_field(&self) -> Option<(&'static str, String)> {
        let next = self.writer.as_ref()?.next_entry.as_ref()?;
        Some(("conversation", json!({"id": next.conversation_id()}).to_string()))
    }

    async fn save(&self, response: Bytes, last: Bytes) -> Bytes {
        let should_store = match &self.writer {
            Some(writer) => writer.save(&response).await,
            None => false,
        };
        if should_store { last } else { store_flag::clear_store_flag(&response, last) }
    }

    /// Returns the fields of the request `body` that a Responses API response must repeat, as `(name, value)` pairs.
    pub(crate) fn echoed_fields(&self, body: &[u8]) -> Vec<(&'static str, String)> {
        let is_stored = self.writer.as_ref().is_some_and(|writer| writer.store.is_some());
        let mut fields = responses::reply::echoed_fields(body, self.previous.as_deref(), is_stored);
        if let Some(field) = self.conversation_field() {
            fields.retain(|(name, _)| *name != field.0);
            fields.push(field);
        }
        fields
    }

    /// Returns whether the relay must pass the response to [`Self::store_response`].
    pub(crate) fn should_store(&self) -> bool {
        self.writer.is_some() && !self.is_compaction()
    }

    /// Returns whether the request reads or changes conversation state, so that it cannot use the response cache.
    pub(crate) fn is_stateful(&self) -> bool {
        self.writer.is_some() || self.previous.is_some() || self.is_compaction()
    }

    /// Returns whether the response must pass through [`finish_compaction`].
    pub(crate) fn is_compaction(&self) -> bool {
        self.compaction.is_some()
    }

    /// Returns the upstream path if the request is for the provider's own compaction endpoint.
    ///
    /// # Errors
    /// Returns an error if that endpoint is needed and the target, such as a fallback, uses another API format.
    pub(crate) fn compaction_path(&self, upstream: Wire) -> Result<Option<String>, Error> {
        match self.compaction.as_ref().is_some_and(|compaction| compaction.uses_provider_endpoint()) {
            false => Ok(None),
            true if upstream == Wire::Responses => Ok(Some(COMPACT_PATH.to_owned())),
            true => Err(Error::invalid(
                "model",
                "The fallback for this model cannot compact the conversation in OpenAI's format. Try again later, or \
                 request the fallback model by name.",
            )),
        }
    }
}

impl ConversationWriter {
    /// Converts a response to its stored form. Returns `None` if it is not a valid response.
    fn to_stored(&self, response: &[u8]) -> Option<StoredResponse> {
        let response = String::from_utf8_lossy(response).into_owned();
        // A provider must not be able to create an entry of a conversation.
        let id = items::id(&response).filter(|id| !conversation::is_gateway_id(id))?;
        let Some(body) = &self.body else {
            // Clients that retrieve a stored response expect a status.
            let response = response.replacen('{', r#"{"status":"completed","#, 1);
            return Some(StoredResponse { id, previous: None, input: "[]".to_owned(), response });
        };
        let mut input = items::from_request(body, &self.seed).ok()?;
        input.retain(|item| !is_trigger(item));
        Some(StoredResponse { id, previous: self.earlier_ids.last().cloned(), input: items::join(&input), response })
    }

    /// Adds a response to its conversation and stores the response. Returns whether the response was stored. Storage
    /// failures are logged.
    async fn save(&self, response: &[u8]) -> bool {
        let Some(mut stored) = self.to_stored(response) else { return false };
        let mut protected_ids = Cow::from(&self.earlier_ids[..]);
        if let Some(next) = &self.next_entry {
            let (input, output) = stored.input_and_output();
            match next.append(&self.seed, &input, &output).await {
                // Storing the response must not evict the same turn from its conversation.
                Ok(entry_id) => protected_ids.to_mut().push(entry_id),
                Err(cause) => {
                    tracing::warn!(id = %stored.id, %cause, "failed to add a response to its conversation");
                    return false;
                }
            }
        }
        let Some(store) = &self.store else { return false };
        if stored.input.len() + stored.response.len() > self.bytes_max {
            tracing::warn!(id = %stored.id, "did not store a response because it is larger than responses.max_bytes");
            return false;
        }
        match store.save(&mut stored, &protected_ids, self.total_max).await {
            Ok(true) => true,
            Ok(false) => {
                let id = &stored.id;
                tracing::warn!(%id, "did not store a response because responses.max_total_mb has been reached");
                false
            }
            Err(cause) => {
                tracing::warn!(id = %stored.id, %cause, "failed to store a response");
                false
            }
        }
    }
}

/// An operation on a stored response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseQuery {
    Get,
    ListItems,
    Delete,
}

/// Handles `GET` and `DELETE` on `/v1/responses/{id}`, and `GET` on its `input_items`.
///
/// # Errors
/// Returns [`Error::UnknownResponse`] if the caller has no such response.
pub(crate) async fn handle_stored(
    app: &App,
    query: ResponseQuery,
    id: &str,
    headers: &HeaderMap,
    uri: &Uri,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let caller =
        credential::authenticate(&app.identity, headers, uri, RouteGroup::Chat, context.arrival.client).await?;
    context.caller = Some(caller.clone());
    let unknown = || Error::UnknownResponse { id: id.to_owned() };
    let store = OwnResponses::without_body(app, &caller);
    match query {
        _ if conversation::is_gateway_id(id) => Err(unknown()),
        ResponseQuery::Delete => {
            let _memory = store.reserve_for_deletion(id).await?;
            let is_deleted = store.remove(id).await.map_err(|cause| store_unavailable_error(&cause))?;
            if !is_deleted {
                return Err(unknown());
            }
            Ok(json_response(StatusCode::OK, &json!({"id": id, "object": "response", "deleted": true})))
        }
        ResponseQuery::Get if query_param(uri, "stream") == Some("true") => {
            Err(Error::invalid("stream", "Stored responses cannot be streamed. Remove the `stream` parameter."))
        }
        ResponseQuery::Get => {
            let memory = store.reserve(Selection::One(id)).await?;
            let stored = store.get(id).await.map_err(|cause| store_unavailable_error(&cause))?;
            Ok(json_text_response(memory.into_body(stored.ok_or_else(unknown)?.response)))
        }
        ResponseQuery::ListItems => {
            let memory = store.reserve(Selection::WithPredecessors(id)).await?;
            let mut earlier = store.conversation(id).await.map_err(|cause| store_unavailable_error(&cause))?;
            let last = earlier.pop().ok_or_else(unknown)?;
            let uri = uri.clone();
            let page = memory.parse(move || {
                let mut all: Vec<String> = earlier.into_iter().flat_map(|stored| stored.items()).collect();
                all.extend(items::split(&last.input).unwrap_or_default());
                items_page(&uri, all)
            });
            let page = page.await??;
            Ok(json_text_response(memory.into_body(page)))
        }
    }
}

/// Returns the page of the items `all`, which are oldest first, that the query parameters in `uri` select.
pub(crate) fn items_page(uri: &Uri, mut all: Vec<String>) -> Result<String, Error> {
    if query_param(uri, "order") != Some("asc") {
        all.reverse();
    }
    let limit =
        query_param(uri, "limit").map_or(Ok(DEFAULT_PAGE_SIZE), str::parse).ok().filter(|n| (1..=PAGE_MAX).contains(n));
    let limit = limit.ok_or_else(|| Error::invalid("limit", format!("`limit` must be between 1 and {PAGE_MAX}.")))?;
    if let Some(after) = query_param(uri, "after") {
        let at = all.iter().position(|item| items::id(item).as_deref() == Some(after));
        let at = at.ok_or_else(|| {
            Error::invalid(
                "after",
                format!("Item \"{after}\" was not found. Set `after` to the ID of an item in this list."),
            )
        })?;
        all.drain(..=at);
    }
    let has_more = all.len() > limit;
    all.truncate(limit);
    Ok(list_object(&all, has_more))
}

pub(crate) fn list_object(all: &[String], has_more: bool) -> String {
    let id = |item: Option<&String>| json!(item.and_then(|item| items::id(item)));
    let first = id(all.first());
    let last = id(all.last());
    let listed: Vec<String> = all.iter().map(|item| responses::reply::listed_item(item)).collect();
    let data = items::join(&listed);
    format!(r#"{{"object":"list","data":{data},"first_id":{first},"last_id":{last},"has_more":{has_more}}}"#)
}

fn query_param<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    base::query::get_raw(uri.query()?, name)
}

pub(crate) fn json_text_response(text: impl Into<Body>) -> Response<Body> {
    let mut response: Response<Body> = Response::new(text.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
