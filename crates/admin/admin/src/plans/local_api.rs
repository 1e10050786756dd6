//! Calls the admin routes in-process, so that a plan's changes are validated, authorized and audited like any other.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::state::Admin;
use admin_api::{ADMIN_PREFIX, Endpoint, ErrorDetail, ErrorResponse, JsonObject, Operation};
use axum::Router;
use axum::body::{Body, to_bytes};
use futures_util::future::BoxFuture;
use http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use store::audit::ExternalChange;
use tower::ServiceExt;

/// The admin API, as one authenticated caller sees it.
#[derive(Clone)]
pub(super) struct LocalApi {
    pub(super) admin: Admin,
    pub(super) principal: AdminPrincipal,
    routes: Router,
}

impl LocalApi {
    pub(super) fn new(admin: Admin, principal: AdminPrincipal) -> Self {
        Self { routes: (admin.build_router)(admin.clone()), admin, principal }
    }

    /// Calls `endpoint` with the path parameter `name`, if it has one.
    pub(super) async fn call<Q, B, R: DeserializeOwned>(
        &self,
        endpoint: &Endpoint<Q, B, R>,
        name: &str,
        body: JsonObject,
    ) -> Result<R, AdminError> {
        serde_json::from_value(self.send(endpoint.operation, name, body).await?).map_err(|error| {
            tracing::error!(%error, path = endpoint.operation.path, "a response does not match its type");
            AdminError::Internal
        })
    }

    /// Calls an endpoint that deletes the object `name`. Succeeds if the object no longer exists.
    pub(super) async fn delete(&self, operation: Operation, name: &str) -> Result<(), AdminError> {
        ignore_missing(self.send(operation, name, JsonObject::new()).await)
    }

    /// Calls an endpoint and returns its response as JSON.
    pub(super) fn send(
        &self,
        operation: Operation,
        name: &str,
        body: JsonObject,
    ) -> BoxFuture<'_, Result<Value, AdminError>> {
        let name = utf8_percent_encode(name, NON_ALPHANUMERIC).to_string();
        let path: Vec<&str> =
            operation.path.split('/').map(|part| if part.starts_with('{') { &name } else { part }).collect();
        let request = http::Request::builder()
            .method(operation.method.to_uppercase().as_str())
            .uri(format!("{ADMIN_PREFIX}{}", path.join("/")))
            .extension(self.principal.clone())
            .body(Body::from(Value::Object(body).to_string()));
        Box::pin(async move {
            let request = request.map_err(|_| AdminError::invalid("name", "is too long"))?;
            let Ok(response) = self.routes.clone().oneshot(request).await;
            let status = response.status();
            let body = to_bytes(response.into_body(), usize::MAX).await.map_err(|_| AdminError::Internal)?;
            if status.is_success() {
                return serde_json::from_slice(&body).map_err(|_| AdminError::Internal);
            }
            Err(to_error(status, serde_json::from_slice::<ErrorResponse>(&body).unwrap_or_default().error))
        })
    }

    /// Writes an audit entry for a change that no route makes.
    pub(super) async fn audit(&self, action: &str, target_kind: &'static str, target_name: &str, detail: Value) {
        let actor = self.principal.actor.clone();
        let change = ExternalChange {
            actor,
            action: action.to_owned(),
            target_kind,
            target_name: target_name.to_owned(),
            detail,
        };
        self.admin.identity.record_audit(change).await;
    }
}

/// Treats a missing object as success, for requests that remove something.
pub(super) fn ignore_missing(result: Result<Value, AdminError>) -> Result<(), AdminError> {
    match result {
        Ok(_) | Err(AdminError::NotFoundWithMessage(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

fn to_error(status: StatusCode, ErrorDetail { field, message, part, .. }: ErrorDetail) -> AdminError {
    let field = field.unwrap_or_default();
    match status {
        StatusCode::FORBIDDEN => AdminError::Forbidden(message),
        StatusCode::NOT_FOUND => AdminError::NotFoundWithMessage(message),
        StatusCode::CONFLICT => AdminError::Conflict { field, problem: message },
        StatusCode::PRECONDITION_FAILED => AdminError::Stale(message),
        StatusCode::SERVICE_UNAVAILABLE => {
            part.map_or(AdminError::Busy { problem: message, retry_after_s: 1 }, AdminError::Unavailable)
        }
        StatusCode::GATEWAY_TIMEOUT => AdminError::Indeterminate(
            "A change was not confirmed. Check the current state before you try again.".to_owned(),
        ),
        _ if status.is_client_error() => AdminError::Invalid { field, problem: message },
        _ => AdminError::Internal,
    }
}
