//! Registers the file and batch routes under the same base paths as the other routes of each API format.

use crate::api_request::BatchApiRequest;
use crate::context::BatchContext;
use crate::{anthropic, files, openai};
use axum::Router;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::routing::{MethodFilter, on};
use dialects::Family;
use engine::error::Error;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Response};
use std::sync::Arc;

type Handler = for<'a> fn(&'a BatchApiRequest, Body) -> BoxFuture<'a, Result<Response<Body>, Error>>;
type RouteEntry = (MethodFilter, &'static str, Handler);

/// The routes that the Files APIs of OpenAI and Anthropic share.
const FILES: [RouteEntry; 5] = [
    (MethodFilter::GET, "/files", |asked, _| Box::pin(files::list_files(asked))),
    (MethodFilter::GET, "/files/{id}", |asked, _| Box::pin(files::retrieve(asked))),
    (MethodFilter::DELETE, "/files/{id}", |asked, _| Box::pin(files::delete(asked))),
    (MethodFilter::POST, "/files", |asked, body| Box::pin(files::upload(asked, body))),
    (MethodFilter::GET, "/files/{id}/content", |asked, _| Box::pin(files::download(asked))),
];

/// The routes of `FILES` that Gemini's API also has.
const GEMINI_FILES: &[RouteEntry] = FILES.split_at(3).0;

const OPENAI: [RouteEntry; 4] = [
    (MethodFilter::POST, "/batches", |asked, body| Box::pin(openai::create(asked, body))),
    (MethodFilter::GET, "/batches", |asked, _| Box::pin(openai::list_batches(asked))),
    (MethodFilter::GET, "/batches/{id}", |asked, _| Box::pin(openai::retrieve(asked))),
    (MethodFilter::POST, "/batches/{id}/cancel", |asked, _| Box::pin(openai::cancel(asked))),
];

const ANTHROPIC: [RouteEntry; 6] = [
    (MethodFilter::POST, "/messages/batches", |asked, body| Box::pin(anthropic::create(asked, body))),
    (MethodFilter::GET, "/messages/batches", |asked, _| Box::pin(anthropic::list_batches(asked))),
    (MethodFilter::GET, "/messages/batches/{id}", |asked, _| Box::pin(anthropic::retrieve(asked))),
    (MethodFilter::DELETE, "/messages/batches/{id}", |asked, _| Box::pin(anthropic::delete(asked))),
    (MethodFilter::POST, "/messages/batches/{id}/cancel", |asked, _| Box::pin(anthropic::cancel(asked))),
    (MethodFilter::GET, "/messages/batches/{id}/results", |asked, _| Box::pin(anthropic::results(asked))),
];

pub(crate) fn router(shared: Arc<BatchContext>) -> Router {
    let all_bases = ["/v1", "", "/v1/v1", "/anthropic/v1", "/anthropic", "/anthropic/v1/v1"];
    // Without a family, the request determines the API format.
    let dialects: [(Option<Family>, &[&str], &[RouteEntry]); 4] = [
        (Some(Family::Openai), &["/v1", "", "/v1/v1"], &OPENAI),
        (Some(Family::Anthropic), &all_bases, &ANTHROPIC),
        (None, &all_bases, &FILES),
        (Some(Family::Gemini), &["/v1beta", "/v1beta/v1beta"], GEMINI_FILES),
    ];
    let mut table = Router::new();
    for (family, bases, rows) in dialects {
        for (base, &(method, path, handler)) in bases.iter().flat_map(|base| rows.iter().map(move |row| (base, row))) {
            let handler = move |State(shared), id: Result<Path<String>, PathRejection>, request| {
                serve(shared, (family, handler), id.map(|Path(id)| id).unwrap_or_default(), request)
            };
            table = table.route(&[base, path].concat(), on(method, handler));
        }
    }
    for path in ["/upload/v1beta/files", "/upload/v1/files", "/v1beta/upload/v1beta/files"] {
        table = table.route(path, on(MethodFilter::POST, |State(shared), request| serve_upload(shared, request)));
    }
    let wrong_method =
        |State(shared): State<Arc<BatchContext>>, request| api::batches::wrong_method(shared.app.clone(), request);
    table.method_not_allowed_fallback(wrong_method).with_state(shared)
}

async fn serve(
    shared: Arc<BatchContext>,
    (family, handler): (Option<Family>, Handler),
    id: String,
    request: Request,
) -> Response<Body> {
    let app = shared.app.clone();
    let family = family.unwrap_or_else(|| api::batches::detect_family(&request));
    let mut context = api::batches::new_context(&app, &request, family);
    // These requests call no model, so exclude them from the rejections that operators investigate.
    context.client.is_probe = true;
    let (head, body) = request.into_parts();
    let caller = api::batches::authenticate(&app, &head, context.arrival.client).await;
    context.caller = caller.as_ref().ok().cloned();
    let started_us = base::clock::boot_us();
    let outcome = match caller.and_then(|caller| BatchApiRequest::new(shared, caller, family, head, id)) {
        Ok(batch_request) => handler(&batch_request, body).await,
        Err(error) => Err(error),
    };
    context.external_us += base::clock::boot_us().saturating_sub(started_us);
    api::batches::finish_response(&app, &context, outcome)
}

/// Serves Gemini's upload route. The API key authorizes the start of an upload, and the upload URL authorizes the rest.
async fn serve_upload(shared: Arc<BatchContext>, request: Request) -> Response<Body> {
    let upload_id = request.uri().query().and_then(|query| base::query::get_raw(query, files::UPLOAD_ID));
    let Some(upload_id) = upload_id.map(str::to_owned) else {
        let start: Handler = |asked, body| Box::pin(files::start_upload(asked, body));
        return serve(shared, (Some(Family::Gemini), start), String::new(), request).await;
    };
    let mut context = api::batches::new_context(&shared.app, &request, Family::Gemini);
    context.client.is_probe = true;
    let (head, body) = request.into_parts();
    let started_us = base::clock::boot_us();
    let outcome = files::continue_upload(&shared, &upload_id, &head, body).await;
    context.external_us += base::clock::boot_us().saturating_sub(started_us);
    let mut response = api::batches::finish_response(&shared.app, &context, outcome);
    // Google's SDKs repeat a request whose response has no upload status.
    if response.status().is_client_error() {
        response.headers_mut().insert("x-goog-upload-status", HeaderValue::from_static("final"));
    }
    response
}
