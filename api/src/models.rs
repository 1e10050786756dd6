//! Lists the models that an API key may use, with their providers and capacity. There may be thousands of models, so
//! the list is serialized without building a JSON tree.

use crate::credential;
use crate::response_headers::json_response;
use axum::body::Body;
use dialects::Family;
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::routing::Pool;
use http::{HeaderMap, Response, StatusCode, Uri};
use ledger::model::{BucketLimit, PoolLimits};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use store::identity::{Caller, RouteGroup};

/// A placeholder for a model's creation time, which is unknown.
const CREATED_AT: &str = "1970-01-01T00:00:00Z";

/// The model methods that Gemini clients may call.
const METHODS: [&str; 3] = ["generateContent", "streamGenerateContent", "countTokens"];

/// The description of one model, with a variant for each API format.
#[derive(Serialize)]
#[serde(untagged)]
enum ModelView<'a> {
    Openai {
        id: &'a str,
        object: &'static str,
        created: u64,
        owned_by: &'a str,
        tokligence: GatewayModelDetails<'a>,
    },
    Anthropic {
        r#type: &'static str,
        id: &'a str,
        display_name: &'a str,
        created_at: &'static str,
        lifecycle: &'static str,
        max_input_tokens: Option<u64>,
        max_tokens: Option<u64>,
        // Anthropic's schema requires these fields. The gateway has no values for them, so they are null.
        capabilities: (),
        line: (),
        deprecated_at: (),
        retires_at: (),
    },
    #[serde(rename_all = "camelCase")]
    Gemini {
        name: String,
        display_name: &'a str,
        version: &'static str,
        input_token_limit: Option<u64>,
        output_token_limit: Option<u64>,
        supported_generation_methods: [&'static str; 3],
    },
}

/// The gateway-specific fields of a model's description.
#[derive(Serialize)]
struct GatewayModelDetails<'a> {
    provider: &'a str,
    context_length: Option<u64>,
    max_output_tokens: Option<u64>,
    capacity: Capacity,
}

#[derive(Serialize)]
struct Capacity {
    max_tokens_per_sec: Option<Value>,
    burst_tokens: Option<u64>,
    max_rps: Option<Value>,
    burst_requests: Option<u64>,
    max_concurrent: Option<u64>,
    max_context_length: Option<u64>,
}

/// The body of a model list response, with a variant for each API format.
#[derive(Serialize)]
#[serde(untagged)]
enum ModelList<'a> {
    Openai { object: &'static str, data: Vec<ModelView<'a>> },
    // Codex requires `models`. It stays empty, because an entry would replace Codex's own instructions for that model.
    Codex { object: &'static str, data: Vec<ModelView<'a>>, models: [(); 0] },
    Anthropic { data: Vec<ModelView<'a>>, has_more: bool, first_id: Option<&'a str>, last_id: Option<&'a str> },
    Gemini { models: Vec<ModelView<'a>> },
}

/// Handles `GET /v1/models`.
pub(crate) async fn list(
    app: &App,
    headers: &HeaderMap,
    uri: &Uri,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let caller =
        credential::authenticate(&app.identity, headers, uri, RouteGroup::Models, context.arrival.client).await?;
    context.caller = Some(caller.clone());
    let now: HashMap<String, PoolLimits> =
        app.limit_status.pools().into_iter().map(|pool| (pool.pool, pool.limits)).collect();
    let shown = visible_models(app, &caller);
    let limits = |pool: &Pool| now.get(&*pool.label).copied().unwrap_or(pool.limits);
    let models = shown.iter().map(|(id, pool)| model_view(context.family, id, pool, limits(pool))).collect();
    let is_codex = uri.query().is_some_and(|query| query.contains("client_version="));
    let list = match context.family {
        Family::Openai if is_codex => ModelList::Codex { object: "list", data: models, models: [] },
        Family::Openai => ModelList::Openai { object: "list", data: models },
        Family::Anthropic => {
            let first = shown.keys().next();
            let last = shown.keys().next_back();
            let first_id = first.map(AsRef::as_ref);
            let last_id = last.map(AsRef::as_ref);
            ModelList::Anthropic { data: models, has_more: false, first_id, last_id }
        }
        Family::Gemini => ModelList::Gemini { models },
    };
    Ok(json_response(StatusCode::OK, &list))
}

/// Handles `GET /v1/models/{id}`.
pub(crate) async fn retrieve(
    app: &App,
    headers: &HeaderMap,
    uri: &Uri,
    id: &str,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let caller =
        credential::authenticate(&app.identity, headers, uri, RouteGroup::Models, context.arrival.client).await?;
    context.caller = Some(caller.clone());
    // A name that a wildcard pool serves is also a model, although it cannot be listed.
    let pool = usable_pool(app, &caller, id).ok_or_else(|| Error::UnknownModel { model: id.to_owned() })?;
    let limits = app.limit_status.limits(&pool.label).unwrap_or(pool.limits);
    Ok(json_response(StatusCode::OK, &model_view(context.family, id, &pool, limits)))
}

/// Returns the model names to list for an API key, each with its pool. They are the usable models and aliases, plus
/// names in the key's model lists that are served only through a wildcard pattern.
///
/// Patterns are omitted, because a menu built from this list would offer them as models.
fn visible_models(app: &App, caller: &Caller) -> BTreeMap<Arc<str>, Arc<Pool>> {
    let aliases = app.pools.aliases();
    let labels = app.pools.all().into_iter().map(|pool| pool.label.clone());
    let listed = caller.model_lists().flat_map(|list| list.iter()).map(Arc::from);
    let names = labels.chain(listed).filter(|name| !name.contains('*')).chain(aliases.keys().cloned());
    names.filter_map(|name| usable_pool(app, caller, &name).map(|pool| (name, pool))).collect()
}

/// Returns the pool of targets that serves the model or alias `name`, if the caller can use it.
fn usable_pool(app: &App, caller: &Caller, name: &str) -> Option<Arc<Pool>> {
    app.pools.find(name).filter(|found| app.can_use_model(caller, found)).map(|found| found.pool)
}

fn model_view<'a>(family: Family, id: &'a str, pool: &'a Pool, limits: PoolLimits) -> ModelView<'a> {
    let (context, output) = pool.model_limits(id);
    match family {
        Family::Openai => ModelView::Openai {
            id,
            object: "model",
            created: 0,
            owned_by: &pool.first_target().name,
            tokligence: GatewayModelDetails {
                provider: &pool.first_target().name,
                context_length: context,
                max_output_tokens: output,
                capacity: Capacity {
                    max_tokens_per_sec: limits.tokens.map(rate_per_second),
                    burst_tokens: limits.tokens.map(|limit| limit.burst),
                    max_rps: limits.requests.map(rate_per_second),
                    burst_requests: limits.requests.map(|limit| limit.burst),
                    max_concurrent: limits.concurrent,
                    max_context_length: pool.context_max,
                },
            },
        },
        Family::Anthropic => ModelView::Anthropic {
            r#type: "model",
            id,
            display_name: id,
            created_at: CREATED_AT,
            lifecycle: "active",
            max_input_tokens: context,
            max_tokens: output,
            capabilities: (),
            line: (),
            deprecated_at: (),
            retires_at: (),
        },
        Family::Gemini => ModelView::Gemini {
            name: format!("models/{id}"),
            display_name: id,
            version: "1",
            input_token_limit: context,
            output_token_limit: output,
            supported_generation_methods: METHODS,
        },
    }
}

fn rate_per_second(limit: BucketLimit) -> Value {
    let micros = u128::from(limit.rate.units) * 1_000_000;
    let per = u128::from(limit.rate.per_us.max(1));
    match micros % per {
        0 => json!(u64::try_from(micros / per).unwrap_or(u64::MAX)),
        _ => json!(micros as f64 / per as f64),
    }
}
