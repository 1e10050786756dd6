//! One row of the route table: the route's inputs, its access rule, its body limit, and how its changes are audited.

use super::audit::AuditAction;
use super::body_limit::DEFAULT_BYTES_MAX;
use crate::auth::access_rule::AccessRule;
use crate::input::handler::{BoxedHandler, Signature, boxed};
use crate::input::validation::{RequestType, request_schema};
use crate::state::Admin;
pub(crate) use admin_api::ADMIN_PREFIX;
use admin_api::{Endpoint, NoBody, Operation};
use admin_shared::route_rules::{BodyLimit, PUBLIC_BODY_BYTES_MAX};
use axum::extract::{FromRequestParts, Request};
use axum::routing::{MethodFilter, MethodRouter, on};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;
use std::any::TypeId;
use std::borrow::Cow;
use std::sync::Arc;

/// The documentation of an admin endpoint, with functions that generate the JSON schemas of its query, request body and
/// response.
#[derive(Clone, Copy)]
pub(crate) struct EndpointSchemas {
    pub(crate) operation: Operation,
    pub(crate) query: fn() -> Arc<Value>,
    pub(crate) body: fn() -> Arc<Value>,
    /// Whether the endpoint takes a request body. This is stored separately from the schema, because the router needs
    /// it at startup and generating all schemas would slow startup down.
    pub(crate) has_body: bool,
    pub(crate) body_name: fn() -> Cow<'static, str>,
    pub(crate) response: fn(&mut SchemaGenerator) -> Schema,
}

/// A route with its inputs, access rule, audit rule and handler.
pub(crate) struct Route {
    pub(crate) method: &'static str,
    /// The path, which is relative to the admin prefix if the route has `is_admin`.
    pub(crate) path: &'static str,
    is_admin: bool,
    pub(crate) summary: &'static str,
    pub(crate) access: AccessRule,
    pub(super) body_limit: BodyLimit,
    /// The endpoint's description and its request and response schemas. `None` for routes that implement an external
    /// protocol, such as OAuth.
    pub(crate) contract: Option<EndpointSchemas>,
    pub(crate) audit: AuditRule,
    /// Whether the body contains a secret and must be omitted from the audit log.
    is_secret: bool,
    pub(crate) handler: MethodRouter<Admin>,
}

/// Specifies whether and where the audit log entry for a route's changes is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuditRule {
    /// The handler writes the audit entry itself, usually in the same transaction as the change.
    InHandler,
    /// The route is not audited, because it changes nothing.
    Never,
    /// Middleware writes an audit entry after the handler succeeds. The value is the entry's action name, which
    /// defaults to the route's method and path.
    AfterChange(Option<&'static str>),
}

/// Returns the route that serves `endpoint` with `handler`. The handler of a route outside the admin API must write its
/// own audit entries.
pub(crate) fn serve<Q, B, R, H, Extractors>(endpoint: Endpoint<Q, B, R>, handler: H) -> Route
where
    Q: RequestType,
    B: RequestType,
    R: JsonSchema,
    H: Signature<Extractors, Q, B, R, Future: Send + 'static> + Send + Sync + 'static,
    Extractors: FromRequestParts<Admin> + Send + 'static,
{
    let operation = endpoint.operation;
    let contract = EndpointSchemas {
        operation,
        query: request_schema::<Q>,
        body: request_schema::<B>,
        has_body: TypeId::of::<B>() != TypeId::of::<NoBody>(),
        body_name: B::schema_name,
        response: SchemaGenerator::subschema_for::<R>,
    };
    let handler = method_router(operation.method, boxed(handler));
    let is_admin = operation.is_admin();
    Route {
        is_admin,
        contract: Some(contract),
        audit: if is_admin { AuditRule::AfterChange(None) } else { AuditRule::InHandler },
        ..user_route(AccessRule::from(&operation), operation.method, operation.path, operation.summary, handler)
    }
}

/// Returns the route that serves an endpoint with a function that plans also call, and that authorizes and audits the
/// change. The function takes the admin state, the caller, the path parameter and, with `body`, the request.
macro_rules! serve_change {
    ($endpoint:expr, $function:path $(, $body:ident)?) => {{
        use crate::auth::principal::AdminPrincipal;
        use crate::input::{fields::PathName, handler::BodyInput, handler::Reply};
        use axum::extract::State;
        #[allow(unused_mut, unused_variables, reason = "an endpoint without a body does not read its input")]
        let handler = |State(admin): State<crate::state::Admin>,
                       principal: AdminPrincipal,
                       PathName(name): PathName,
                       mut input: BodyInput<_>| async move {
            let response = $function(&admin, &principal, &name $(, input.$body().await?)?).await?;
            Ok::<_, crate::error::AdminError>(Reply::ok(&response))
        };
        crate::router::route::serve($endpoint, handler).self_audited()
    }};
}
pub(crate) use serve_change;

fn method_router<Extractors>(method: &str, handler: BoxedHandler<Extractors>) -> MethodRouter<Admin>
where
    Extractors: FromRequestParts<Admin> + Send + 'static,
{
    on(method_filter(method), move |extractors: Extractors, request: Request| handler(extractors, request))
}

pub(super) fn method_filter(method: &str) -> MethodFilter {
    match method {
        "get" => MethodFilter::GET,
        "post" => MethodFilter::POST,
        "put" => MethodFilter::PUT,
        "patch" => MethodFilter::PATCH,
        "delete" => MethodFilter::DELETE,
        other => unreachable!("no endpoint uses the method {other}"),
    }
}

/// Creates a route outside the admin API, such as a sign-in or self-service route, with the access rule `access`. The
/// handler must write its own audit entries.
pub(crate) fn user_route(
    access: AccessRule,
    method: &'static str,
    path: &'static str,
    summary: &'static str,
    handler: MethodRouter<Admin>,
) -> Route {
    let audit = AuditRule::InHandler;
    let body_limit = match access {
        _ if method == "get" => BodyLimit::Unread,
        AccessRule::Public => BodyLimit::Bytes(PUBLIC_BODY_BYTES_MAX),
        _ => BodyLimit::Bytes(DEFAULT_BYTES_MAX),
    };
    Route {
        method,
        path,
        is_admin: false,
        summary,
        access,
        body_limit,
        contract: None,
        audit,
        is_secret: false,
        handler,
    }
}

impl Route {
    /// Returns the route's absolute path.
    pub(crate) fn full_path(&self) -> String {
        format!("{}{}", if self.is_admin { ADMIN_PREFIX } else { "" }, self.path)
    }

    /// Returns the names and schemas of the body's fields.
    pub(crate) fn body_fields(&self) -> admin_api::JsonObject {
        let schema = self.contract.map(|contract| (contract.body)());
        schema.and_then(|schema| schema["properties"].as_object().cloned()).unwrap_or_default()
    }

    /// Replaces the default body limit of a route that requires a credential.
    pub(crate) fn limit_body(self, bytes_max: usize) -> Self {
        assert!(self.access != AccessRule::Public, "a route without a credential keeps its small body limit");
        Self { body_limit: BodyLimit::Bytes(bytes_max), ..self }
    }

    /// Accepts a body of any size without reading it.
    pub(crate) fn ignore_body(self) -> Self {
        Self { body_limit: BodyLimit::Unread, ..self }
    }

    /// Marks the route as writing its own audit entry.
    pub(crate) fn self_audited(self) -> Self {
        Self { audit: AuditRule::InHandler, ..self }
    }

    /// Marks the route as read-only, so that it is not audited.
    pub(crate) fn read_only(self) -> Self {
        Self { audit: AuditRule::Never, ..self }
    }

    /// Sets the action name under which the route's changes are audited.
    pub(crate) fn audit_as(self, action: &'static str) -> Self {
        Self { audit: AuditRule::AfterChange(Some(action)), ..self }
    }

    /// Omits the request body from the audit log.
    pub(crate) fn redact_body(self) -> Self {
        Self { is_secret: true, ..self }
    }

    /// Returns the settings for this route's audit middleware, or `None` if the route needs none because it is
    /// read-only or writes its own audit entries.
    pub(crate) fn audit_action(&self, admin: &Admin) -> Option<AuditAction> {
        let AuditRule::AfterChange(action) = self.audit else { return None };
        let action = action.map_or_else(|| format!("{} {}", self.method, self.path), str::to_owned);
        let kind = self.path.trim_start_matches('/').split('/').next()?.trim_end_matches('s');
        (self.method != "get").then(|| AuditAction {
            admin: admin.clone(),
            action,
            kind,
            has_body: self.contract.is_some_and(|contract| contract.has_body) && !self.is_secret,
        })
    }
}
