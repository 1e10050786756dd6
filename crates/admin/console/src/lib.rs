//! The web console.
//!
//! The console gets all its data by calling the admin routes in-process as the signed-in user. A script can therefore
//! do everything that a page does, with the same roles and the same audit log.

mod access;
mod admin;
mod advice;
mod alerts;
mod assets;
mod audit_log;
mod batches;
mod body_limit;
mod chart;
mod cluster;
mod confirmation;
mod cookie_auth;
mod device;
mod error_page;
mod explanation;
mod fallback_cache;
mod filters;
mod form;
mod form_action;
mod form_body;
mod form_result;
mod form_submit;
mod formatting;
mod gallery;
mod guardrails;
mod guides;
mod layout;
mod live_updates;
mod logs;
mod markdown;
mod mcp;
mod models;
mod navigation;
mod overview;
mod playground;
mod preview;
mod sample_data;
mod search;
mod shell;
mod sign_in;
mod sign_in_limit;
mod spend;
mod suggestions;
mod tenant;
mod traffic;
mod ui;
mod view;

use crate::admin::{Admin, BrowserOrigin, ConsoleError};
use crate::fallback_cache::FallbackCache;
use crate::layout::Page;
use crate::view::{Account, View};
use admin_api::cluster::members;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use gateway_config::calendar::Calendar;
use http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ORIGIN, REFERRER_POLICY,
    SET_COOKIE, X_CONTENT_TYPE_OPTIONS,
};
use http::{Extensions, HeaderName, HeaderValue, Method};
use ledger::model::TenantKind;
use std::sync::Arc;

pub use cookie_auth::{CookieAuth, link, link_for_root_admin};

/// The content security policy, which forbids external resources, inline scripts and framing.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The state that all pages share.
#[derive(Clone, Debug)]
pub(crate) struct Console {
    routes: Router,
    /// The routes that clients call, to which the playground relays its requests.
    inference: Router,
    auth: Arc<CookieAuth>,
    cache: Arc<FallbackCache>,
    sign_in_limit: Arc<sign_in_limit::SignInLimit>,
    calendar: Calendar,
}

/// HTTP request extensions that identify the browser client and its console session. The console attaches them to its
/// in-process admin API calls, so that those calls are attributed to the real client.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller(Extensions);

impl Caller {
    /// Creates a caller with only the request extension of type `C`.
    fn from_extension<C: Clone + Send + Sync + 'static>(extensions: &Extensions) -> Self {
        let mut caller = Self::default();
        if let Some(sender) = extensions.get::<C>() {
            caller.0.insert(sender.clone());
        }
        caller
    }
}

type FindCaller = fn(&Extensions) -> Caller;

/// Builds the router for the pages under `/console`, backed by the admin `routes`. The playground sends its requests
/// to `inference`, which must reject console sessions that have ended.
///
/// `C` is the type of the request extension that identifies the HTTP client to the admin routes. Budget periods follow
/// `calendar`.
pub fn router<C: Clone + Send + Sync + 'static>(
    routes: Router,
    inference: Router,
    auth: CookieAuth,
    calendar: Calendar,
) -> Router {
    build_router(routes, inference, auth, calendar, Caller::from_extension::<C>)
}

/// Builds the router for [`router`]. This function is not generic, because the calling crate would otherwise compile
/// every page, and optimize it for speed instead of size.
fn build_router(
    routes: Router,
    inference: Router,
    auth: CookieAuth,
    calendar: Calendar,
    find_caller: FindCaller,
) -> Router {
    let auth = Arc::new(auth);
    let console = Console { routes, inference, auth, cache: Arc::default(), sign_in_limit: Arc::default(), calendar };
    Router::new()
        .route("/console", get(serve_page))
        .route("/console/", get(serve_page))
        .route("/console/{*page}", get(serve_page))
        .route("/console/style.css", get(async || asset("text/css", assets::STYLE)))
        .route("/console/console.js", get(async || asset("text/javascript", assets::SCRIPT)))
        .route("/console/enter/{ticket}", get(cookie_auth::sign_in_with_link))
        .route("/console/join/{token}", get(access::invitations::show).post(access::invitations::accept))
        .route("/console/sign-in", post(cookie_auth::sign_in))
        .route("/console/sign-in/{issuer}", get(sign_in::start))
        .route("/console/signed-in", get(sign_in::callback))
        .route("/console/sign-out", post(cookie_auth::sign_out))
        .route("/console/authorize", get(mcp::oauth::authorize).post(mcp::oauth::authorize))
        .route("/console/connect/{server}", get(mcp::oauth::connect).post(mcp::oauth::connect))
        .route("/console/call", post(form_submit::submit))
        .route("/console/preview", post(preview::serve))
        .route("/console/playground/chat", post(playground::relay::chat))
        .route("/console/playground/chat/{request}", get(playground::relay::log_entry))
        .route("/console/playground/markdown", post(playground::relay::render_markdown))
        .route("/console/suggestions", get(suggestions::serve))
        .merge(logs::routes())
        .route("/console/files/{file}", get(download_file))
        .layer(from_fn_with_state(console.clone(), body_limit::limit_body))
        .layer(from_fn(move |request: Request, next: Next| security_middleware(find_caller, request, next)))
        .with_state(console)
}

fn asset(kind: &'static str, text: &'static str) -> Response {
    ([(CONTENT_TYPE, kind), (CACHE_CONTROL, "max-age=3600")], text).into_response()
}

async fn security_middleware(find_caller: FindCaller, mut request: Request, next: Next) -> Response {
    if *request.method() != Method::GET && !cookie_auth::is_same_origin(request.headers(), request.uri()) {
        return ConsoleError::forbidden("The request was blocked because it came from another site.").into_response();
    }
    let mut caller = find_caller(request.extensions());
    if let Some(origin) = request.headers().get(ORIGIN).filter(|_| *request.method() != Method::GET) {
        caller.0.insert(BrowserOrigin(origin.clone()));
    }
    request.extensions_mut().insert(caller);
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    let fixed: [(HeaderName, &str); 3] =
        [(CONTENT_SECURITY_POLICY, CSP), (X_CONTENT_TYPE_OPTIONS, "nosniff"), (REFERRER_POLICY, "same-origin")];
    for (name, value) in fixed {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// Serves a page, or a live update of a page that is open in a browser.
async fn serve_page(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, account)) = console.admin(&request) else {
        return cookie_auth::page(&console, &request, None).await;
    };
    let mut view =
        View::new(admin, account, request.uri(), console.calendar.clone()).with_browser_zone(request.headers());
    let authority = request.uri().authority().map(http::uri::Authority::as_str);
    view.base_url = gateway_config::request_base_url(request.headers(), authority);
    if view.segments.is_empty() && !view.offers_page("") {
        let home = ["keys", "usage"].into_iter().find(|path| view.offers_page(path)).unwrap_or("me");
        return Redirect::to(&format!("/console/{home}")).into_response();
    }
    let headers = request.headers();
    if let Some(url) = search::request_url(&view) {
        return Redirect::to(&url).into_response();
    }
    let is_live = headers.get(ACCEPT).is_some_and(|accept| accept == "text/event-stream");
    if !is_live {
        sample_data::detect(&view).await;
    }
    match page(&view).await.and_then(|page| error_page::check_access(&view, page)) {
        _ if view.admin.is_signed_out() => {
            cookie_auth::page(&console, &request, Some("Your session has expired. Sign in again.")).await
        }
        Ok(page) if is_live => {
            let last_seen = headers.get("last-event-id").map_or(&[][..], |id| id.as_bytes());
            live_updates::event(&view, &page, last_seen).into_response()
        }
        Ok(page) => {
            let cookie = console.auth.renewed_cookie(headers, view.base_url.starts_with("https:"));
            (cookie.map(|cookie| [(SET_COOKIE, cookie)]), layout::full_page(&view, page)).into_response()
        }
        Err(error) => error_page::render(&view, &error),
    }
}

/// Routes the URL path in `view` to the matching console page and builds that page. Returns a 404 error for an unknown
/// path.
pub(crate) async fn page(view: &View) -> Result<Page, ConsoleError> {
    let parts: Vec<&str> = view.segments.iter().map(String::as_str).collect();
    match parts[..] {
        [] => Ok(overview::page(view).await),
        ["keys"] => Ok(access::list::page(view, TenantKind::Key).await),
        ["keys", name] => access::detail::page(view, TenantKind::Key, name).await,
        ["teams"] => Ok(access::list::page(view, TenantKind::Team).await),
        ["teams", name] => access::detail::page(view, TenantKind::Team, name).await,
        ["users"] => Ok(access::list::page(view, TenantKind::User).await),
        ["users", name] => access::detail::page(view, TenantKind::User, name).await,
        ["budget-requests"] => Ok(access::budget_requests::page(view).await),
        ["models"] => Ok(models::page(view).await),
        ["models", ..] => models::detail_page(view, &parts[1..].join("/")).await,
        ["mcp"] => Ok(mcp::page(view).await),
        ["mcp", name] => mcp::detail_page(view, name).await,
        ["usage"] => Ok(spend::page(view).await),
        ["logs"] => Ok(logs::page(view).await),
        ["logs", id] => Ok(logs::detail_page(view, id).await),
        ["batches"] => Ok(batches::page(view).await),
        ["batches", id] => batches::detail_page(view, id).await,
        ["guardrails"] => Ok(guardrails::page(view).await),
        ["guardrails", name] => guardrails::detail_page(view, name).await,
        ["alerts"] => Ok(alerts::page(view).await),
        ["audit"] => Ok(audit_log::page(view).await),
        ["cluster"] => Ok(cluster::page(view).await),
        ["playground"] => Ok(playground::page(view).await),
        ["guides", folder, name] => {
            guides::render(folder, name).map(|(title, content)| layout::Page::new(title, content).refresh_every(0))
        }
        ["search"] => Ok(search::page(view).await),
        ["components"] => Ok(gallery::page(view)),
        ["device"] => Ok(device::page(view)),
        ["me"] => Ok(access::my_usage::page(view, logs::rows::table_with_links).await),
        _ => Err(ConsoleError::not_found("Check the address, or choose a page from the menu.")),
    }
}

/// Handles `/console/files/{file}`, which downloads a usage export or a cluster backup from the admin API as the
/// signed-in user.
async fn download_file(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, account)) = console.admin(&request) else {
        return cookie_auth::page(&console, &request, None).await;
    };
    let view = View::new(admin, account, request.uri(), console.calendar.clone());
    let name = request.uri().path().trim_start_matches("/console/files/").to_owned();
    let uri = match name.as_str() {
        "usage.csv" | "usage.xlsx" | "focus.csv" => match spend::export_request(&view, &name) {
            Ok(uri) => uri,
            Err(error) => return error.into_response(),
        },
        "gateway.backup" => members::BACKUP.operation.full_path(),
        _ => return ConsoleError::not_found("There is no such file.").into_response(),
    };
    let mut response = view.admin.send(Method::GET, &uri, Body::empty()).await;
    if !response.status().is_success() {
        return admin::read_error(response).await.into_response();
    }
    let disposition = HeaderValue::try_from(format!("attachment; filename=\"{name}\""));
    response.headers_mut().insert(CONTENT_DISPOSITION, disposition.expect("names of files are plain"));
    response
}

impl Console {
    /// Returns an admin API client that acts as the signed-in user, together with the user's account. Returns `None`
    /// if the request has no valid session.
    fn admin(&self, request: &Request) -> Option<(Admin, Account)> {
        let ticket = self.auth.session(request.headers())?;
        let mut caller = request.extensions().get::<Caller>().cloned().unwrap_or_default();
        caller.0.insert(ticket.session);
        Some((Admin::new(self.routes.clone(), self.cache.clone(), ticket.bearer, caller), ticket.account))
    }
}
