//! One row of the route table: the route's inputs, its access rule, and how its changes are audited.

use super::audit::AuditAction;
use crate::auth::access_rule::Access;
use crate::input::handler::{BoxedHandler, Signature, boxed};
use crate::input::validation::{RequestType, request_schema};
use crate::state::Admin;
pub(crate) use admin_api::ADMIN_PREFIX;
use admin_api::{Endpoint, NoBody, Operation};
use axum::extract::{FromRequestParts, Request};
use axum::routing::{MethodFilter, MethodRouter, on};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;
use std::any::TypeId;
use std::borrow::Cow;
use std::sync::Arc;
use store::role::Role;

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
    pub(crate) path: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) role: Role,
    /// The access rule of a self-service or sign-in route, or `None` for an admin route, which is protected by roles.
    /// If it is set, `path` is absolute instead of relative to the admin prefix.
    user_access: Option<Access>,
    /// The non-admin roles, such as team lead or finance, that can also use the route.
    extra_roles: &'static [Role],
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

fn route(method: &'static str, path: &'static str, summary: &'static str, handler: MethodRouter<Admin>) -> Route {
    let role = Role::GatewayAdmin;
    Route {
        method,
        path,
        summary,
        role,
        user_access: None,
        extra_roles: &[],
        contract: None,
        audit: AuditRule::AfterChange(None),
        is_secret: false,
        handler,
    }
}

/// Returns the route that serves `endpoint` with `handler`. By default, it requires the role `gateway_admin`.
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
    Route { contract: Some(contract), ..route(operation.method, operation.path, operation.summary, handler) }
}

fn method_router<Extractors>(method: &str, handler: BoxedHandler<Extractors>) -> MethodRouter<Admin>
where
    Extractors: FromRequestParts<Admin> + Send + 'static,
{
    on(method_filter(method), move |extractors: Extractors, request: Request| handler(extractors, request))
}

fn method_filter(method: &str) -> MethodFilter {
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
    access: Access,
    method: &'static str,
    path: &'static str,
    summary: &'static str,
    handler: MethodRouter<Admin>,
) -> Route {
    Route { user_access: Some(access), ..route(method, path, summary, handler).self_audited() }
}

impl Route {
    /// Returns the route's access rule.
    pub(crate) fn access(&self) -> Access {
        self.user_access.clone().unwrap_or_else(|| Access::Roles(self.allowed_roles()))
    }

    /// Returns the route's absolute path.
    pub(crate) fn full_path(&self) -> String {
        if self.user_access.is_some() { self.path.to_owned() } else { format!("{ADMIN_PREFIX}{}", self.path) }
    }

    /// Turns this route into a self-service route for ordinary users. Its path is then outside the admin prefix, and it
    /// is protected by `access` instead of a role check. The handler must write its own audit entries.
    pub(crate) fn for_users(self, access: Access) -> Self {
        Self { user_access: Some(access), ..self.self_audited() }
    }

    /// Returns the names and schemas of the body's fields.
    pub(crate) fn body_fields(&self) -> admin_api::JsonObject {
        let schema = self.contract.map(|contract| (contract.body)());
        schema.and_then(|schema| schema["properties"].as_object().cloned()).unwrap_or_default()
    }

    pub(crate) fn root_only(self) -> Self {
        Self { role: Role::RootAdmin, ..self }
    }

    /// Allows team leads to use the route within their own team.
    pub(crate) fn for_lead(self) -> Self {
        Self { extra_roles: &[Role::TeamLead], ..self }
    }

    /// Allows the finance role to use the route. Intended for routes about spend, not for routes that manage users or
    /// keys.
    pub(crate) fn for_finance(self) -> Self {
        Self { extra_roles: &[Role::Finance], ..self }
    }

    /// Allows both the finance role and, within their own team, team leads to use the route.
    pub(crate) fn for_lead_and_finance(self) -> Self {
        Self { extra_roles: &[Role::TeamLead, Role::Finance], ..self }
    }

    /// Returns all roles that can use the route.
    pub(crate) fn allowed_roles(&self) -> Vec<Role> {
        let is_readable = self.method == "get" && self.role == Role::GatewayAdmin;
        let is_allowed = |role: &Role| match role {
            Role::RootAdmin => true,
            Role::GatewayAdmin => self.role == Role::GatewayAdmin,
            Role::Auditor => is_readable,
            other => self.extra_roles.contains(other),
        };
        Role::ALL.into_iter().filter(is_allowed).collect()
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
