//! Serves the routes of OpenAI's Conversations API. These routes call no model, so they reserve no capacity.
//!
//! Source: `resources/conversations` and `types/conversations` in OpenAI's SDK.

use crate::inference::new_context;
use crate::responses::{OwnConversations, OwnResponses, items_page, json_text_response, list_object};
use crate::{credential, pipeline, response_headers};
use axum::Router;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::routing::{MethodFilter, on};
use dialects::Family;
use dialects::json_limits::Input;
use dialects::responses::items;
use engine::app::App;
use engine::error::{Error, truncate_input};
use engine::request::body;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::off_reactor;
use http::Response;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::identity::RouteGroup;

/// The maximum number of items that one request can add.
const ITEMS_MAX: usize = 20;
const METADATA_PAIRS_MAX: usize = 16;
const METADATA_KEY_CHARS_MAX: usize = 64;
const METADATA_VALUE_CHARS_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Create,
    Get,
    Update,
    Delete,
    AddItems,
    ListItems,
    GetItem,
    DeleteItem,
}

const ROUTES: [(MethodFilter, &str, Operation); 8] = [
    (MethodFilter::POST, "/conversations", Operation::Create),
    (MethodFilter::GET, "/conversations/{id}", Operation::Get),
    (MethodFilter::POST, "/conversations/{id}", Operation::Update),
    (MethodFilter::DELETE, "/conversations/{id}", Operation::Delete),
    (MethodFilter::POST, "/conversations/{id}/items", Operation::AddItems),
    (MethodFilter::GET, "/conversations/{id}/items", Operation::ListItems),
    (MethodFilter::GET, "/conversations/{id}/items/{item_id}", Operation::GetItem),
    (MethodFilter::DELETE, "/conversations/{id}/items/{item_id}", Operation::DeleteItem),
];

impl Operation {
    /// Returns the names of the fields that the request body accepts, or an empty list if the request has no body.
    fn body_fields(self) -> &'static [&'static str] {
        match self {
            Self::Create => &["items", "metadata"],
            Self::Update => &["metadata"],
            Self::AddItems => &["items"],
            Self::Get | Self::Delete | Self::ListItems | Self::GetItem | Self::DeleteItem => &[],
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PathIds {
    id: String,
    item_id: String,
}

/// Adds the conversation routes under the base path `base`.
pub(crate) fn add_routes(table: Router<Arc<App>>, base: &str) -> Router<Arc<App>> {
    ROUTES.into_iter().fold(table, |table, (method, path, operation)| {
        let handler = move |State(app): State<Arc<App>>,
                            ids: Result<Path<PathIds>, PathRejection>,
                            request: Request| async move {
            let mut context = new_context(&app, &request, Family::Openai);
            // An ID that is not UTF-8 matches no conversation.
            let ids = ids.map_or_else(|_| PathIds::default(), |Path(ids)| ids);
            let outcome = Box::pin(handle(&app, operation, ids, request, &mut context)).await;
            response_headers::finish(&app, &context, outcome)
        };
        table.route(&[base, path].concat(), on(method, handler))
    })
}

async fn handle(
    app: &App,
    operation: Operation,
    PathIds { id, item_id }: PathIds,
    request: Request,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let uri = request.uri().clone();
    let seed = context.arrival.id.to_string().trim_start_matches("req_").to_owned();
    let (conversations, params) = read_request(app, operation, request, &seed, context).await?;
    let unknown_item = || Error::UnknownObject { object_type: "conversation item", id: item_id.clone() };
    Ok(json_text_response(match operation {
        Operation::Create => {
            conversations.create(app, &seed, &params.items, params.metadata.unwrap_or_else(|| json!({}))).await?
        }
        Operation::Get => conversations.get(&id).await?,
        Operation::Update => {
            conversations.set_metadata(&id, &params.metadata.ok_or_else(|| missing("metadata"))?).await?
        }
        Operation::Delete => {
            conversations.remove(&id).await?;
            json!({"id": id, "object": "conversation.deleted", "deleted": true}).to_string()
        }
        Operation::AddItems if params.items.is_empty() => return Err(missing("items")),
        Operation::AddItems => {
            let next = conversations.load(&id).await?.next_entry(app, params.items.iter().map(String::len).sum())?;
            next.append(&seed, &params.items, &[]).await?;
            list_object(&params.items, false)
        }
        Operation::ListItems => {
            let page = move |all: Vec<String>| items_page(&uri, all);
            return conversations.load(&id).await?.render_items(page).await.map(json_text_response);
        }
        Operation::GetItem => {
            let unknown = unknown_item();
            let wanted = Some(item_id.clone());
            let find = move |all: Vec<String>| all.into_iter().find(|item| items::id(item) == wanted).ok_or(unknown);
            return conversations.load(&id).await?.render_items(find).await.map(json_text_response);
        }
        Operation::DeleteItem => match conversations.load(&id).await?.remove_item(&item_id).await? {
            true => conversations.get(&id).await?,
            false => return Err(unknown_item()),
        },
    }))
}

/// The validated fields of a request body.
#[derive(Debug, Default)]
struct Params {
    items: Vec<String>,
    metadata: Option<Value>,
}

/// Authenticates the caller and parses the request body, if the operation has one.
async fn read_request(
    app: &App,
    operation: Operation,
    request: Request,
    seed: &str,
    context: &mut RequestContext,
) -> Result<(OwnConversations, Params), Error> {
    let (mut head, body) = request.into_parts();
    let client = context.arrival.client;
    let mut caller =
        credential::authenticate(&app.identity, &head.headers, &head.uri, RouteGroup::Chat, client).await?;
    context.caller = Some(caller.clone());
    if operation.body_fields().is_empty() {
        return Ok((OwnConversations(OwnResponses::without_body(app, &caller)), Params::default()));
    }
    let mut body = body::collect(&app.body_limits, &head.headers, body, context).await?;
    let _parsing =
        body::reserve_for_parsing(&app.body_limits.memory, caller.key_id(), Input::Conversation, &body).await?;
    let end_user = pipeline::take_end_user(app, &mut caller, &mut head.headers, &mut body, context).await?;
    // In OpenAI's API, only the request that creates a conversation has a field for the end user.
    let store = match operation == Operation::Create || end_user.is_some() {
        true => OwnResponses::new(app, &caller),
        false => OwnResponses::without_body(app, &caller),
    };
    let seed = seed.to_owned();
    let params = off_reactor(&body, move |body| parse_params(body, operation.body_fields(), &seed)).await??;
    Ok((OwnConversations(store), params))
}

fn parse_params(body: &[u8], accepted: &[&str], seed: &str) -> Result<Params, Error> {
    let fields: BTreeMap<String, &RawValue> = match body.trim_ascii() {
        [] => BTreeMap::new(),
        body => serde_json::from_slice(body)
            .map_err(|_| Error::invalid("body", "The request body must be a JSON object."))?,
    };
    let mut params = Params::default();
    for (name, raw) in &fields {
        match (name.as_str(), raw.get()) {
            // These fields only identify the end user.
            ("user" | "safety_identifier", _) => {}
            (name, _) if !accepted.contains(&name) => {
                let message = format!("Unknown parameter: '{}'. Remove it from the request.", truncate_input(name));
                return Err(Error::invalid("body", message));
            }
            ("metadata", raw) => params.metadata = Some(parse_metadata(raw)?),
            (_, "null") => {}
            (_, raw) => params.items = items::from_conversation_request(raw, seed, ITEMS_MAX)?,
        }
    }
    Ok(params)
}

fn parse_metadata(raw: &str) -> Result<Value, Error> {
    let pairs = serde_json::from_str::<Option<BTreeMap<String, String>>>(raw).ok().map(Option::unwrap_or_default);
    let fits = |(key, value): (&String, &String)| {
        key.chars().count() <= METADATA_KEY_CHARS_MAX && value.chars().count() <= METADATA_VALUE_CHARS_MAX
    };
    let pairs = pairs.filter(|pairs| pairs.len() <= METADATA_PAIRS_MAX && pairs.iter().all(fits));
    pairs.map(|pairs| json!(pairs)).ok_or_else(|| {
        let message = format!(
            "`metadata` must be an object with at most {METADATA_PAIRS_MAX} string values. A key can have up to \
             {METADATA_KEY_CHARS_MAX} characters, and a value can have up to {METADATA_VALUE_CHARS_MAX}."
        );
        Error::invalid("metadata", message)
    })
}

fn missing(name: &'static str) -> Error {
    Error::invalid(name, format!("Missing required parameter: '{name}'."))
}
