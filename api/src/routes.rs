//! The route table and the layers around it.
//!
//! The layers run in this order: recording the arrival (ID and time), converting panics to status 500, routing, and
//! adding response headers from the request context.

use crate::inference::{infer, new_context};
use crate::{
    azure, cors, count_tokens, health, models, response_headers, responses, scaler, sockets, unsupported_routes,
};
use axum::Router;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::routing::{MethodRouter, get, post, post_service};
use dialects::endpoints::{KINDS, REALTIME, RequestEncoding};
use dialects::{Family, Route, Wire};
use engine::app::App;
use engine::error::{Error, envelope};
use engine::request::context::Arrival;
use futures_util::FutureExt;
use http::header::{CONNECTION, HeaderName, HeaderValue};
use http::{Method, Response, StatusCode, Version};
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tower::Service;

type AppState = State<Arc<App>>;

/// Builds the route table. Admin routes are merged into it on listeners that serve them. Azure OpenAI paths are not in
/// the table, because [`azure::rewrite`] maps them to `/v1`.
pub fn router(app: Arc<App>) -> Router {
    let mut table = Router::new();
    // Some clients append the version to the base URL and others do not, regardless of what the URL contains.
    for base in ["/v1", "", "/v1/v1", "/v1beta/openai"] {
        table = openai_routes(table, &app, base);
    }
    for base in ["/v1", "", "/v1/v1", "/anthropic/v1", "/anthropic", "/anthropic/v1/v1"] {
        table = anthropic_routes(table, &app, base);
    }
    for base in ["/anthropic/v1", "/anthropic", "/anthropic/v1/v1", "/v1beta/openai"] {
        table = table
            .route(&join_path(base, "/models"), get(list_models))
            .route(&join_path(base, "/models/{*id}"), get(get_model));
    }
    for base in ["/v1", "", "/v1/v1", "/v1beta", "/v1beta/v1beta"] {
        table = table
            .route(&join_path(base, "/models"), get(list_models))
            .route(&join_path(base, "/models/{*id}"), get(get_model).post(handle_gemini));
    }
    // Cohere's SDK uses its own version in the path.
    for kind in KINDS.into_iter().filter(|kind| kind.name == "rerank") {
        for base in ["/v2", "/v1/v2"] {
            table = table.route(&join_path(base, kind.path), inference_handler(app.clone(), Route::from_kind(kind)));
        }
    }
    table
        .route("/health", get(|State(app): AppState| async move { health::health(&app) }))
        .route("/health/live", get(|| async { health::live() }))
        .route("/health/ready", get(|State(app): AppState| async move { health::ready(&app) }))
        .route("/metrics", get(scrape_metrics))
        .route(
            scaler::PATH,
            post(|State(app): AppState, Path(call): Path<String>, mut request: Request| async move {
                match scaler::read_frame(std::mem::take(request.body_mut())).await {
                    Ok(frame) => scaler::handle(app, &call, frame),
                    Err(error) => reject(&app, &request, error),
                }
            }),
        )
        .fallback(unknown_route)
        .method_not_allowed_fallback(wrong_method)
        .with_state(app)
}

/// Appends a path to a base path.
fn join_path(base: &str, path: &str) -> String {
    [base, path].concat()
}

fn openai_routes(table: Router<Arc<App>>, app: &Arc<App>, base: &str) -> Router<Arc<App>> {
    let table = table
        .route(&join_path(base, "/chat/completions"), inference_handler(app.clone(), Route::from_wire(Wire::Chat)))
        .route(&join_path(base, "/embeddings"), inference_handler(app.clone(), Route::from_wire(Wire::Embeddings)));
    if base == "/v1beta/openai" {
        // Google's OpenAI-compatible API has no Responses endpoint.
        return table;
    }
    let over_http = KINDS.into_iter().filter(|kind| kind.encoding != RequestEncoding::Socket);
    let table = crate::conversations::add_routes(table, base);
    over_http
        .fold(table, |table, kind| {
            table.route(&join_path(base, kind.path), inference_handler(app.clone(), Route::from_kind(kind)))
        })
        .route(&join_path(base, REALTIME.path), get(realtime_socket))
        .route(
            &join_path(base, "/responses"),
            inference_handler(app.clone(), Route::from_wire(Wire::Responses)).get(responses_socket),
        )
        .route(
            &join_path(base, "/responses/compact"),
            inference_handler(app.clone(), Route::from_wire(Wire::Responses)),
        )
        .route(&join_path(base, "/responses/input_tokens"), post(count_input))
        .route(&join_path(base, "/responses/{id}"), get(get_response).delete(remove_response))
        .route(&join_path(base, "/responses/{id}/input_items"), get(list_input_items))
}

fn anthropic_routes(table: Router<Arc<App>>, app: &Arc<App>, base: &str) -> Router<Arc<App>> {
    table
        .route(&join_path(base, "/messages"), inference_handler(app.clone(), Route::from_wire(Wire::Anthropic)))
        .route(&join_path(base, "/messages/count_tokens"), post(count_messages))
}

/// Returns whether a request is an inference request, meaning a `POST` outside the admin API. Other requests, such as
/// admin and list requests, may be slow to process.
pub(crate) fn is_model_call(method: &Method, path: &str) -> bool {
    *method == Method::POST && !path.starts_with("/api/")
}

/// Routes a request, converts a handler panic into status 500, and adds the common response headers.
///
/// The future is mapped instead of awaited, because an `async` block stores the awaited future twice and thousands of
/// requests may be waiting.
pub(crate) fn dispatch(
    app: Arc<App>,
    mut router: Router,
    arrival: Arrival,
    mut request: Request,
) -> impl Future<Output = Response<Body>> + Send + use<> {
    let family = detect_family(&request);
    let version = request.version();
    request.extensions_mut().insert(arrival);
    AssertUnwindSafe(router.call(request)).catch_unwind().map(move |outcome| {
        let mut response = match outcome {
            Ok(Ok(response)) => response,
            Ok(Err(never)) => match never {},
            Err(_) => {
                tracing::error!(request_id = %arrival.id, "a request handler panicked");
                envelope::respond(&Error::Internal, family, arrival.id)
            }
        };
        if !response.headers().contains_key(const { HeaderName::from_static("x-request-id") }) {
            response_headers::add_common(response.headers_mut(), &app, arrival.id);
        }
        close_if_draining(&app, version, &mut response);
        response
    })
}

/// Adds `Connection: close` to an HTTP/1 response while the node is draining. If the node closed the idle connection
/// itself, the close could race with the client's next request.
pub(crate) fn close_if_draining(app: &App, version: Version, response: &mut Response<Body>) {
    if version <= Version::HTTP_11 && app.is_draining() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        // Otherwise, hyper would add `keep-alive` to the header for an HTTP/1.0 client.
        *response.version_mut() = version;
    }
}

/// Builds the `POST` handler for an inference route. It is a tower service rather than an axum handler, whose future
/// would store several copies of the request.
fn inference_handler(app: Arc<App>, route: Route) -> MethodRouter<Arc<App>> {
    let serve = move |request| infer(app.clone(), route.clone(), Box::new(request)).map(Ok::<_, Infallible>);
    post_service(tower::service_fn(serve))
}

async fn scrape_metrics(State(app): AppState, headers: http::HeaderMap) -> Response<Body> {
    health::metrics(&app, &headers).await
}

async fn realtime_socket(State(app): AppState, request: Request) -> Response<Body> {
    match unsupported_routes::realtime_error(request.uri().query().unwrap_or_default()) {
        Some(error) => reject(&app, &request, error),
        None => sockets::open_realtime(app, request).await,
    }
}

async fn responses_socket(State(app): AppState, request: Request) -> Response<Body> {
    match sockets::is_upgrade(request.headers()) {
        true => sockets::open_responses(app, request).await,
        false => wrong_method(State(app), request.method().clone(), request).await,
    }
}

async fn count_messages(State(app): AppState, request: Request) -> Response<Body> {
    handle_count_tokens(&app, Route::from_wire(Wire::Anthropic), request).await
}

async fn count_input(State(app): AppState, request: Request) -> Response<Body> {
    handle_count_tokens(&app, Route::from_wire(Wire::Responses), request).await
}

async fn get_response(State(app): AppState, id: Path<String>, request: Request) -> Response<Body> {
    handle_stored_response(&app, responses::ResponseQuery::Get, id, request).await
}

async fn remove_response(State(app): AppState, id: Path<String>, request: Request) -> Response<Body> {
    handle_stored_response(&app, responses::ResponseQuery::Delete, id, request).await
}

async fn list_input_items(State(app): AppState, id: Path<String>, request: Request) -> Response<Body> {
    handle_stored_response(&app, responses::ResponseQuery::ListItems, id, request).await
}

async fn handle_stored_response(
    app: &App,
    query: responses::ResponseQuery,
    Path(id): Path<String>,
    request: Request,
) -> Response<Body> {
    let mut context = new_context(app, &request, Family::Openai);
    let outcome = responses::handle_stored(app, query, &id, request.headers(), request.uri(), &mut context).await;
    response_headers::finish(app, &context, outcome)
}

/// Handles Gemini's `models/MODEL:VERB` routes.
async fn handle_gemini(
    State(app): AppState,
    id: Result<Path<String>, PathRejection>,
    request: Request,
) -> Response<Body> {
    let named =
        id.ok().and_then(|Path(id)| Some((id.rsplit_once(':')?.0.to_owned(), id.rsplit_once(':')?.1.to_owned())));
    let Some((model, verb)) = named else { return unknown_route(State(app), request).await };
    let is_sse = base::query::raw_pairs(request.uri().query().unwrap_or_default()).any(|pair| pair == ("alt", "sse"));
    let route = |wire| Route { model: Some(model.clone()), ..Route::from_wire(wire) };
    match verb.as_str() {
        "generateContent" => infer(app, route(Wire::Gemini), Box::new(request)).await,
        "streamGenerateContent" => {
            let route = Route { stream: true, is_array: !is_sse, ..route(Wire::Gemini) };
            infer(app, route, Box::new(request)).await
        }
        "embedContent" => infer(app, route(Wire::GeminiEmbed), Box::new(request)).await,
        "batchEmbedContents" => infer(app, route(Wire::GeminiEmbedBatch), Box::new(request)).await,
        "countTokens" => handle_count_tokens(&app, route(Wire::Gemini), request).await,
        _ => unknown_route(State(app), request).await,
    }
}

async fn handle_count_tokens(app: &App, route: Route, request: Request) -> Response<Body> {
    let mut context = new_context(app, &request, route.wire.family());
    let outcome = count_tokens::count(app, route, request, &mut context).await;
    response_headers::finish(app, &context, outcome)
}

async fn list_models(State(app): AppState, request: Request) -> Response<Body> {
    let mut context = new_context(&app, &request, detect_family(&request));
    let outcome = models::list(&app, request.headers(), request.uri(), &mut context).await;
    response_headers::finish(&app, &context, outcome)
}

async fn get_model(State(app): AppState, id: Result<Path<String>, PathRejection>, request: Request) -> Response<Body> {
    // The wildcard for model names also matches the paths of Gemini's video operations.
    if let Some(error) = unsupported_error(&request) {
        return reject(&app, &request, error);
    }
    let mut context = new_context(&app, &request, detect_family(&request));
    // A name that is not UTF-8 matches no model. The raw path is used in the error message.
    let id = id.map_or_else(|_| request.uri().path().to_owned(), |Path(id)| id);
    let outcome = models::retrieve(&app, request.headers(), request.uri(), &id, &mut context).await;
    response_headers::finish(&app, &context, outcome)
}

async fn unknown_route(State(app): AppState, request: Request) -> Response<Body> {
    if let Some(response) = cors::preflight_response(&request) {
        return response;
    }
    if is_browser_at_root(&request) {
        return Response::builder()
            .status(http::StatusCode::FOUND)
            .header(http::header::LOCATION, "/console")
            .body(Body::empty())
            .expect("the status and the header are valid");
    }
    let error = unsupported_error(&request).unwrap_or_else(|| match sockets::is_upgrade(request.headers()) {
        true => Error::NoWebSocket,
        false => Error::UnknownRoute {
            method: request.method().to_string(),
            path: azure::client_path(request.extensions(), request.uri()).to_owned(),
        },
    });
    reject(&app, &request, error)
}

/// Returns whether a browser opened `/`. API clients do not request HTML, so they still receive a JSON error.
fn is_browser_at_root(request: &Request) -> bool {
    let accept = request.headers().get(http::header::ACCEPT).and_then(|accept| accept.to_str().ok());
    request.method() == Method::GET && request.uri().path() == "/" && accept.is_some_and(|it| it.contains("text/html"))
}

pub(crate) async fn wrong_method(State(app): AppState, method: Method, request: Request) -> Response<Body> {
    if let Some(response) = cors::preflight_response(&request) {
        return response;
    }
    let error = match sockets::is_upgrade(request.headers()) {
        true => Error::NoWebSocket,
        false => unsupported_error(&request).unwrap_or_else(|| Error::MethodNotAllowed { method: method.to_string() }),
    };
    reject(&app, &request, error)
}

fn unsupported_error(request: &Request) -> Option<Error> {
    unsupported_routes::endpoint_error(detect_family(request), request.method(), request.uri().path())
}

/// Responds with `error` to a request that no handler serves.
fn reject(app: &App, request: &Request, error: Error) -> Response<Body> {
    let mut context = new_context(app, request, detect_family(request));
    context.client.is_probe = request.method().is_safe();
    response_headers::finish(app, &context, Err(error))
}

/// Detects the client's API format from the request's path, query and headers. This is needed on routes that several
/// formats share and on unknown routes.
pub(crate) fn detect_family(request: &Request<Body>) -> Family {
    if azure::is_azure_request(request.extensions()) {
        return Family::Openai;
    }
    let uri = request.uri();
    let headers = request.headers();
    Family::detect(uri.path(), uri.query(), |name| headers.contains_key(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_that_may_take_long_call_no_model() {
        for (method, path, expected) in [
            (Method::POST, "/v1/chat/completions", true),
            (Method::POST, "/v1beta/models/m:generateContent", true),
            (Method::GET, "/metrics", false),
            (Method::GET, "/v1/models", false),
            (Method::POST, "/api/v1/admin/keys", false),
        ] {
            assert_eq!(is_model_call(&method, path), expected, "{method} {path}");
        }
    }
}
