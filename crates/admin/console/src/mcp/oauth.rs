//! The browser's part of MCP sign-in: the consent page for clients, and the way to and from a server's own sign-in.

use super::connections::permission_list;
use crate::admin::{BrowserOrigin, ConsoleError, url_segment};
use crate::formatting::with_code_spans;
use crate::{Caller, Console, cookie_auth, form, layout};
use admin_api::mcp::connections::{self, AuthorizeMcpClientRequest, FinishMcpConnectionRequest, McpAuthorization};
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use http::header::REFRESH;
use http::uri::Authority;
use http::{Method, StatusCode};
use maud::html;

/// Shows the consent page, or submits its form. Consent is never remembered, so that no client can use an earlier one.
pub(crate) async fn authorize(State(console): State<Console>, mut request: Request) -> Response {
    // The issuer must be the address that the client found in the gateway's metadata.
    let address = gateway_config::request_base_url(request.headers(), request.uri().authority().map(Authority::as_str));
    if let (Some(caller), Ok(address)) = (request.extensions_mut().get_mut::<Caller>(), address.parse()) {
        caller.0.insert(BrowserOrigin(address));
    }
    let Some((admin, account)) = console.admin(&request) else {
        return cookie_auth::page(&console, &request, None).await;
    };
    let query = request.uri().query().unwrap_or_default().to_owned();
    let own_url = format!("/console/authorize?{query}");
    let mut allow = None;
    if request.method() == Method::POST {
        let fields = form::read(request).await.unwrap_or_default();
        allow = Some(fields.iter().any(|(name, value)| name == "decision" && value == "allow"));
    }
    match admin.call(connections::AUTHORIZE_CLIENT.with_body(&AuthorizeMcpClientRequest { query, allow })).await {
        Ok(McpAuthorization { redirect_url: Some(url), .. }) => leave("Returning to the application", &url),
        Ok(authorization) => consent_page(&authorization, account.name.as_deref().unwrap_or_default()),
        Err(ConsoleError { status: status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN), message, .. }) => {
            let message = (status == StatusCode::FORBIDDEN).then_some(message.as_str());
            cookie_auth::render_sign_in(&console, &own_url, message, status).await
        }
        Err(error) => failure_page(&error, "/console"),
    }
}

fn consent_page(authorization: &McpAuthorization, user: &str) -> Response {
    let McpAuthorization { client, publisher, destination, is_local, server, permissions, .. } = authorization;
    let body = html! { form.door method="post" data-plain {
        h1 { "Connect " bdi { (client) } "?" }
        p { "This application will be able to use the following as " strong { (user) } ", with your budget:" }
        (permission_list(permissions, server.as_deref()))
        p { "Access goes to " strong { (destination) } @if *is_local { ", a program on this computer" } "." }
        p.notice {
            @if let Some(host) = publisher { "The application's name comes from " (host) ". " }
            @else { "The application's name is not verified. " }
            "Continue only if you just started this sign-in yourself."
        }
        button.primary name="decision" value="allow" { "Allow access" }
        button name="decision" value="deny" { "Deny access" }
        p.hint { "You can disconnect the application on the console's MCP servers page." }
    } };
    layout::bare_page("Connect an application", &body).into_response()
}

/// Starts a connection to `server` on `POST`, and finishes it when the browser returns with `GET`.
pub(crate) async fn connect(State(console): State<Console>, Path(server): Path<String>, request: Request) -> Response {
    let Some((admin, _)) = console.admin(&request) else {
        return cookie_auth::page(&console, &request, None).await;
    };
    let page = format!("/console/mcp/{}?tab=token", url_segment(&server));
    let response = if request.method() == Method::POST {
        let started = admin.call(connections::START.request().at(&server)).await;
        started.map(|started| leave(&format!("Opening the sign-in for {server}"), &started.authorization_url))
    } else {
        let body = FinishMcpConnectionRequest { query: request.uri().query().unwrap_or_default().to_owned() };
        admin.call(connections::FINISH.with_body(&body).at(&server)).await.map(|_| Redirect::to(&page).into_response())
    };
    response.unwrap_or_else(|error| failure_page(&error, &page))
}

/// Sends the browser to another site. The content security policy would block a redirect after a form.
fn leave(title: &str, url: &str) -> Response {
    let body = html! { div.door { h1 { (title) } a.button.primary href=(url) { "Continue" } } };
    ([(REFRESH, format!("0; url={url}"))], layout::bare_page(title, &body)).into_response()
}

fn failure_page(error: &ConsoleError, back: &str) -> Response {
    let body = html! { div.door {
        h1 { "Connection failed" }
        p.notice role="alert" { (with_code_spans(&error.message)) }
        a.button href=(back) { "Open the console" }
    } };
    (error.status, layout::bare_page("Connection failed", &body)).into_response()
}
