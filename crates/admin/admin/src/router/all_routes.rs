//! The complete route table. The operator router and the manual's table of roles are both generated from it.

use super::audit::audit_middleware;
use super::body_limit::limit_body;
use super::ledger_checks::{require_ledger, require_serving_level};
use super::route::{ADMIN_PREFIX, Route, method_filter, serve, user_route};
use super::{openapi, route_table};
use crate::auth::access_rule::AccessRule;
use crate::auth::authentication::guard;
use crate::error::AdminError;
use crate::oauth::{self, device_login};
use crate::routes::access::owners::invitations;
use crate::routes::access::{litellm, me, own_budget, own_keys, sign_in};
use crate::routes::diagnostics::explain_request;
use crate::routes::limits::budget_requests;
use crate::routes::mcp::{clients, connect};
use crate::state::Admin;
use admin_api::access as api;
use admin_api::mcp::connections;
use admin_shared::route_rules::{
    BodyLimit, CONSOLE_ROUTES, PUBLIC_BODY_BYTES_MAX, PUBLIC_CONSOLE_ROUTES, Requirement, RouteRule,
};
use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{any, get, on, post};
use dialects::endpoints::{KINDS, RequestEncoding};
use store::role::Role;

/// Returns the routes that do not require an admin role: the self-service routes, such as `/me`, and the sign-in
/// routes.
fn user_routes() -> Vec<Route> {
    use AccessRule::AnyKey;
    let mut routes = vec![
        user_route(AnyKey, "get", "/me", "Show the caller's limits, usage and models", get(me::me)),
        serve(api::me::GET, me::me),
        serve(admin_api::diagnostics::explanations::EXPLAIN_OWN, explain_request::explain_own),
        serve(admin_api::diagnostics::stats::GET_OWN, crate::routes::diagnostics::stats::show_own),
        serve(admin_api::diagnostics::request_logs::LIST_OWN, crate::routes::diagnostics::request_logs::list_own),
        serve(admin_api::diagnostics::request_logs::TAIL_OWN, crate::routes::diagnostics::request_logs::tail_own),
        serve(admin_api::diagnostics::request_logs::GET_OWN, crate::routes::diagnostics::request_logs::show_own),
        user_route(AnyKey, "get", "/key/info", "Show a key's budget in LiteLLM's format", get(litellm::key_info)),
        user_route(AnyKey, "get", "/spend/logs", "Show daily spend in LiteLLM's format", get(litellm::spend_logs)),
        serve(api::me::LIST_KEYS, own_keys::list),
        serve(api::me::CREATE_KEY, own_keys::create),
        serve(api::me::ROTATE_KEY, own_keys::rotate),
        serve(api::me::REVOKE_KEY, own_keys::revoke),
        serve(api::me::CHOOSE_TEAM, own_keys::choose_team),
        serve(admin_api::mcp::tokens::LIST, crate::routes::mcp::tokens::list),
        serve(admin_api::mcp::tokens::SET, crate::routes::mcp::tokens::set),
        serve(admin_api::mcp::tokens::DELETE, crate::routes::mcp::tokens::remove),
        serve(connections::START, connect::start),
        serve(connections::FINISH, connect::finish),
        serve(connections::LIST_CLIENTS, clients::list_own),
        serve(connections::AUTHORIZE_CLIENT, oauth::consent::decide),
        serve(connections::DISCONNECT_CLIENT, clients::disconnect),
        serve(api::sign_in::APPROVE_DEVICE, device_login::approve),
        serve(admin_api::cluster::instance::GET, crate::routes::cluster::instance::show),
        serve(api::sign_in::LIST_PROVIDERS, sign_in::list_providers),
        serve(api::sign_in::SIGN_IN, sign_in::complete_sign_in),
        serve(api::sign_in::SIGN_OUT, sign_in::sign_out),
        serve(api::invitations::GET, invitations::show),
        serve(api::invitations::ACCEPT, invitations::accept),
        serve(admin_api::limits::budget_requests::CREATE, budget_requests::create),
        serve(admin_api::limits::budget_requests::LIST_OWN, budget_requests::list_own),
        user_route(
            AccessRule::Roles(admin_route_roles()),
            "get",
            "/api/v1/openapi.json",
            "Get the OpenAPI description of the admin API",
            get(|| openapi::serve(operator_routes)),
        ),
    ];
    routes.extend(protocol_routes());
    routes.extend(scim_routes());
    routes
}

/// Returns the routes whose format OAuth or an agent defines.
fn protocol_routes() -> Vec<Route> {
    use AccessRule::{AnyKey, Public};
    let telemetry = |path| {
        user_route(AnyKey, "post", path, "Discard Claude Code's telemetry", post(own_budget::discard_telemetry))
            .ignore_body()
    };
    vec![
        user_route(
            Public,
            "get",
            "/.well-known/oauth-authorization-server",
            "Get OAuth metadata",
            get(oauth::tokens::metadata),
        ),
        user_route(Public, "post", "/oauth/device_authorization", "Start a device login", post(device_login::start)),
        user_route(Public, "post", "/oauth/register", "Register an MCP client", post(oauth::clients::register)),
        user_route(Public, "get", "/oauth/authorize", "Sign in an MCP client", get(oauth::consent::open_console)),
        user_route(Public, "get", "/oauth/clients/{server}", "Get client metadata", get(connect::client_metadata)),
        user_route(Public, "post", "/oauth/token", "Get or refresh an access token", post(oauth::tokens::issue)),
        user_route(Public, "post", "/oauth/revoke", "Revoke a program's tokens", post(oauth::tokens::revoke)),
        user_route(AnyKey, "get", "/me/status", "Show the caller's budget in one line", get(own_budget::status_line)),
        user_route(
            AnyKey,
            "get",
            "/api/oauth/usage",
            "Show the caller's budget to Claude Code",
            get(own_budget::usage),
        ),
        telemetry("/v1/metrics"),
        telemetry("/v1/logs"),
        telemetry("/v1/traces"),
    ]
}

fn scim_routes() -> [Route; 5] {
    ["get", "post", "put", "patch", "delete"].map(|method| {
        let handler = on(method_filter(method), crate::scim::serve);
        let route = user_route(
            AccessRule::ScimToken,
            method,
            "/scim/v2/{*path}",
            "Provision users and groups with SCIM",
            handler,
        );
        // The limit is enough for a group of 25,000 members.
        if method == "get" { route } else { route.limit_body(4 << 20) }
    })
}

/// Returns all management routes: the admin API routes, and the self-service and sign-in routes for users.
pub(crate) fn operator_routes() -> Vec<Route> {
    route_table::routes().into_iter().chain(user_routes()).collect()
}

/// Returns the roles that have access to at least one admin route.
fn admin_route_roles() -> Vec<Role> {
    Role::ALL.into_iter().filter(|role| *role != Role::GatewayUser).collect()
}

/// Builds the router for the admin API and the self-service and sign-in routes. Every handler is wrapped in middleware
/// that enforces the route's access rule, and then its body limit.
pub fn router(admin: Admin) -> Router {
    let rule = |access: AccessRule| from_fn_with_state((admin.clone(), access), guard);
    let add = |router: Router<Admin>, route: Route| {
        let path = route.full_path();
        let access = route.access.clone();
        let handler = match route.audit_action(&admin) {
            Some(act) => route.handler.route_layer(from_fn_with_state(act, audit_middleware)),
            None => route.handler,
        };
        let limit = from_fn_with_state((access.clone(), route.body_limit), limit_body);
        router.route(&path, handler.route_layer(limit).route_layer(rule(access)))
    };
    let not_found = || {
        any(async || {
            AdminError::NotFoundWithMessage(
                "This admin API endpoint does not exist. See `GET /api/v1/openapi.json` for all endpoints.".to_owned(),
            )
        })
    };
    let admin_api = route_table::routes()
        .into_iter()
        .fold(Router::new(), add)
        .route(ADMIN_PREFIX, not_found())
        .route(&format!("{ADMIN_PREFIX}/{{*rest}}"), not_found())
        .method_not_allowed_fallback(async || AdminError::MethodNotAllowed)
        .layer(from_fn_with_state(admin.clone(), require_ledger))
        .layer(rule(AccessRule::Roles(admin_route_roles())));
    let routes = user_routes().into_iter().fold(admin_api, add);
    routes.route_layer(from_fn_with_state(admin.clone(), require_serving_level)).with_state(admin.clone())
}

/// The URL prefixes under which the inference routes, such as `/chat/completions`, are served.
const MODEL_BASES: [&str; 14] = [
    "",
    "/v1",
    "/v1/v1",
    "/v2",
    "/v1/v2",
    "/v1beta",
    "/v1beta/v1beta",
    "/v1beta/openai",
    "/anthropic",
    "/anthropic/v1",
    "/anthropic/v1/v1",
    "/upload/v1",
    "/upload/v1beta",
    "/v1beta/upload/v1beta",
];

/// The method and path of the inference API's routes, without a base path such as `/v1`. For these routes,
/// `api/src/credential.rs` checks the API key, its scopes and its IP allow-lists.
const MODEL_ROUTES: [(&str, &str); 25] = [
    ("post", "/chat/completions"),
    ("post", "/embeddings"),
    ("post", "/responses"),
    ("post", "/responses/compact"),
    ("post", "/responses/input_tokens"),
    ("get", "/responses/{id}"),
    ("get", "/responses/{id}/input_items"),
    ("post", "/conversations"),
    ("get", "/conversations/{id}"),
    ("get", "/conversations/{id}/items"),
    ("get", "/conversations/{id}/items/{item_id}"),
    ("post", "/messages"),
    ("post", "/messages/count_tokens"),
    ("get", "/models"),
    ("get", "/models/{*id}"),
    ("get", "/files"),
    ("get", "/files/{id}"),
    ("get", "/files/{id}/content"),
    ("get", "/batches"),
    ("get", "/batches/{id}"),
    ("post", "/batches/{id}/cancel"),
    ("get", "/messages/batches"),
    ("get", "/messages/batches/{id}"),
    ("get", "/messages/batches/{id}/results"),
    ("post", "/messages/batches/{id}/cancel"),
];

/// The method, path and body limit of the routes that require no credential and are served by the serving crates.
const PUBLIC_ROUTES: &[(&str, &str, BodyLimit)] = &[
    ("get", "/.well-known/oauth-protected-resource", BodyLimit::Unread),
    ("get", "/.well-known/oauth-protected-resource/mcp", BodyLimit::Unread),
    ("get", "/.well-known/oauth-protected-resource/mcp/{server}", BodyLimit::Unread),
    ("get", "/health", BodyLimit::Unread),
    ("get", "/health/live", BodyLimit::Unread),
    ("get", "/health/ready", BodyLimit::Unread),
    ("get", "/metrics", BodyLimit::Unread),
    ("post", "/externalscaler.ExternalScaler/{call}", BodyLimit::Bytes(PUBLIC_BODY_BYTES_MAX)),
];

/// Returns every route that a node serves, with its credential and its body limit. Model routes are served under several
/// base paths, but are listed only once, under `/v1`.
fn route_rules() -> Vec<RouteRule> {
    let operator = operator_routes().into_iter().map(|route| {
        let requirement = match route.access.clone() {
            AccessRule::Public => Requirement::None,
            AccessRule::AnyKey => Requirement::Credential("Any key or token"),
            AccessRule::OwnScope => Requirement::Credential("An SSO session, or a key with the scope `own`"),
            AccessRule::SignIn => Requirement::Credential("An SSO session"),
            AccessRule::ScimToken => Requirement::Credential("A SCIM token"),
            AccessRule::Roles(roles) => Requirement::Roles(roles),
        };
        RouteRule { method: route.method, path: route.full_path(), requirement, body_limit: route.body_limit }
    });
    let rule = |method, path: String, requirement| {
        let body_limit = if method == "get" { BodyLimit::Unread } else { BodyLimit::Configured };
        RouteRule { method, path, requirement, body_limit }
    };
    let listed = |rows: &'static [(&str, &str, BodyLimit)], requirement: Requirement| {
        rows.iter().map(move |&(method, path, body_limit)| RouteRule {
            method,
            path: path.to_owned(),
            requirement: requirement.clone(),
            body_limit,
        })
    };
    let kinds = KINDS
        .into_iter()
        .map(|kind| (if kind.encoding == RequestEncoding::Socket { "get" } else { "post" }, kind.path));
    let model_routes = MODEL_ROUTES.into_iter().chain(kinds);
    let with_scope = Requirement::Credential("A key or token with the endpoint's scope");
    let with_grant = Requirement::Credential("A key or token with a grant for the MCP server");
    operator
        .chain(["/mcp", "/mcp/{server}"].map(|path| rule("post", path.to_owned(), with_grant.clone())))
        .chain(model_routes.map(|(method, path)| rule(method, format!("/v1{path}"), with_scope.clone())))
        .chain(listed(CONSOLE_ROUTES, Requirement::Credential("A console session")))
        .chain(listed(PUBLIC_ROUTES, Requirement::None))
        .chain(listed(PUBLIC_CONSOLE_ROUTES, Requirement::None))
        .collect()
}

/// Returns the paths that `router` serves but that have no access rule in the route table. Debug builds check this at
/// startup, so a missing rule fails every test that starts a node.
pub fn paths_without_rule(router: &Router) -> Vec<String> {
    let rules = route_rules();
    let has_rule = |path: &str| {
        let canonical = MODEL_BASES.iter().filter_map(|base| Some(format!("/v1{}", path.strip_prefix(base)?)));
        let is_fallback = path == ADMIN_PREFIX
            || path == format!("{ADMIN_PREFIX}/{{*rest}}")
            || path == "/"
            || path.contains("__private__");
        let own = if path.contains("/mcp/") { path.trim_end_matches('/') } else { path };
        is_fallback || canonical.chain([own.to_owned()]).any(|path| rules.iter().any(|rule| rule.path == path))
    };
    // axum lists a router's paths only in its `Debug` output.
    let listed = format!("{router:?}");
    let paths = listed.split('"').filter(|text| text.starts_with('/'));
    paths.filter(|path| !has_rule(path)).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_route_reference_matches_the_route_table() {
        let mut text = "# Generated from the route table. Run `make docs-reference` to rewrite this file.\n".to_owned();
        text.extend(route_rules().iter().map(|rule| format!("{rule}\n")));
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/it/route_rules.txt");
        if std::env::var_os("UPDATE_DOCS").is_some() {
            return std::fs::write(path, text).unwrap();
        }
        let is_current = std::fs::read_to_string(path).unwrap() == text;
        assert!(is_current, "route_rules.txt is out of date: run `make docs-reference` twice");
    }

    #[test]
    fn a_route_missing_from_the_table_is_detected() {
        let router =
            Router::new().route("/anthropic/v1/messages", get(async || "")).route("/api/v1/me/new", get(async || ""));
        assert_eq!(paths_without_rule(&router), ["/api/v1/me/new"]);
    }
}
