//! The console: pages for people. It asks the admin routes as whoever is signed in, in this process, and knows nothing else: what a page shows or
//! changes, a script can, by the same roles and with the same audit.

mod admin;
mod audit_words;
mod batches;
mod cache;
mod call;
mod changes;
mod chart;
mod damage;
mod device;
mod door;
mod find;
mod firewall;
mod form;
mod frame;
mod ledger;
mod live;
mod me;
mod model_now;
mod model_price;
mod models;
mod money;
mod now;
mod outcomes;
mod people;
mod playground;
mod preview;
mod question;
mod replicas;
mod requests;
mod scope_page;
mod sign_in;
mod sign_in_limit;
mod story;
mod view;
mod written;

use crate::admin::{Admin, Known, Refused};
use crate::frame::Page;
use crate::view::View;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{Extensions, HeaderName, HeaderValue, Method};
use std::sync::Arc;
use store::calendar::Calendar;

pub use audit_words::change_in_words;
pub use door::{Door, link};

/// Nothing from elsewhere, no script in a page, and no page inside of another.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// What pages are made of.
#[derive(Clone, Debug)]
pub(crate) struct Console {
    routes: Router,
    door: Arc<Door>,
    known: Arc<Known>,
    sign_ins: Arc<sign_in_limit::SignInLimit>,
    calendar: Calendar,
}

/// Who sent a request, as the admin routes are told it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller(Extensions);

/// The pages under `/console`, over these admin routes, which know by `C` where a request is from. Times are shown in the calendar's zone.
pub fn router<C: Clone + Send + Sync + 'static>(routes: Router, door: Door, calendar: Calendar) -> Router {
    let console = Console { routes, door: Arc::new(door), known: Arc::default(), sign_ins: Arc::default(), calendar };
    Router::new()
        .route("/console", get(shown))
        .route("/console/", get(shown))
        .route("/console/{*page}", get(shown))
        .route("/console/style.css", get(async || asset("text/css", include_str!("style.css"))))
        .route("/console/console.js", get(async || asset("text/javascript", include_str!("console.js"))))
        .route("/console/enter/{ticket}", get(door::enter))
        .route("/console/sign-in", post(door::sign_in))
        .route("/console/sign-in/{issuer}", get(sign_in::begin))
        .route("/console/signed-in", get(sign_in::end))
        .route("/console/sign-out", post(door::sign_out))
        .route("/console/call", post(call::call))
        .route("/console/files/{file}", get(file))
        .layer(from_fn(guarded::<C>))
        .with_state(console)
}

fn asset(kind: &'static str, text: &'static str) -> Response {
    ([(CONTENT_TYPE, kind), (CACHE_CONTROL, "max-age=3600")], text).into_response()
}

async fn guarded<C: Clone + Send + Sync + 'static>(mut request: Request, next: Next) -> Response {
    if *request.method() != Method::GET && !door::is_own(request.headers(), request.uri()) {
        return Refused::forbidden("this came from another site, and was not done").into_response();
    }
    let mut caller = Caller::default();
    if let Some(sender) = request.extensions().get::<C>() {
        caller.0.insert(sender.clone());
    }
    request.extensions_mut().insert(caller);
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    let fixed: [(HeaderName, &str); 3] =
        [(CONTENT_SECURITY_POLICY, POLICY), (X_CONTENT_TYPE_OPTIONS, "nosniff"), (REFERRER_POLICY, "same-origin")];
    for (name, value) in fixed {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// A page, or what becomes of it as long as it is looked at.
async fn shown(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, role)) = console.admin(&request) else { return door::page(&console, &request, None).await };
    let view = View::of(admin, role, request.uri(), console.calendar.clone());
    if view.parts.is_empty() && !view.offers("") {
        return Redirect::to(&format!("/console/{}", view.menu().next().map_or("me", |(path, _)| path)))
            .into_response();
    }
    let headers = request.headers();
    let is_live = headers.get(ACCEPT).is_some_and(|accept| accept == "text/event-stream");
    match page(&view).await {
        _ if view.admin.is_out() => door::page(&console, &request, Some("Your sign-in has ended.")).await,
        Ok(page) if is_live => {
            let last_seen = headers.get("last-event-id").map_or(&[][..], |id| id.as_bytes());
            live::event(&view, &page, last_seen).into_response()
        }
        Ok(page) => frame::whole(&view, page).into_response(),
        Err(refused) => refused.into_response(),
    }
}

/// Every page by its address.
pub(crate) async fn page(view: &View) -> Result<Page, Refused> {
    let parts: Vec<&str> = view.parts.iter().map(String::as_str).collect();
    match parts[..] {
        [] => Ok(now::page(view).await),
        ["people"] => Ok(people::page(view).await),
        ["people", scope] => scope_page::page(view, scope).await,
        ["models"] => Ok(models::page(view).await),
        ["models", ..] => models::one(view, &parts[1..].join("/")).await,
        ["money"] => Ok(money::page(view).await),
        ["requests"] => Ok(requests::page(view).await),
        ["requests", "advice"] => Ok(preview::advice(view).await),
        ["requests", "batches"] => Ok(batches::page(view).await),
        ["requests", "damage"] => Ok(damage::page(view).await),
        ["requests", id] => Ok(requests::one(view, id).await),
        ["firewall"] => Ok(firewall::page(view).await),
        ["changes"] => Ok(changes::page(view).await),
        ["changes", "ledger"] => Ok(ledger::page(view).await),
        ["playground"] => Ok(playground::page(view).await),
        ["find"] => Ok(find::page(view).await),
        ["device"] => Ok(device::page(view)),
        ["me"] => Ok(me::page(view).await),
        _ => Err(Refused::not_found("There is no such page.")),
    }
}

/// Files as the admin routes give them.
async fn file(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, _)) = console.admin(&request) else { return door::page(&console, &request, None).await };
    let query = request.uri().query().unwrap_or_default();
    let (path, name) = match request.uri().path().trim_start_matches("/console/files/") {
        "usage.csv" if query.contains("by=") => (format!("/usage/summary?format=csv&{query}"), "usage.csv"),
        "usage.csv" => (format!("/usage?format=csv&{query}"), "usage.csv"),
        "usage.xlsx" => (format!("/usage/summary?format=xlsx&{query}"), "usage.xlsx"),
        "focus.csv" => (format!("/usage/summary?format=focus&{query}"), "focus.csv"),
        "ledger.backup" => ("/cluster/backup".to_owned(), "ledger.backup"),
        _ => return Refused::not_found("There is no such file.").into_response(),
    };
    let mut response = admin.send(Method::GET, &path, Body::empty()).await;
    if !response.status().is_success() {
        return admin::refused(response).await.into_response();
    }
    let disposition = HeaderValue::try_from(format!("attachment; filename=\"{name}\""));
    response.headers_mut().insert(CONTENT_DISPOSITION, disposition.expect("names of files are plain"));
    response
}

impl Console {
    /// The admin routes as whoever is signed in, and that one's role.
    fn admin(&self, request: &Request) -> Option<(Admin, Option<String>)> {
        let opened = self.door.opened(request.headers())?;
        let mut caller = request.extensions().get::<Caller>().cloned().unwrap_or_default();
        caller.0.insert(opened.session);
        Some((Admin::new(self.routes.clone(), self.known.clone(), opened.bearer, caller), opened.role))
    }
}
