//! Notes who did what through routes that change the ledger or the group. Those that change the database note it in the
//! transaction of the change.

use super::Admin;
use super::fields;
use super::who::Who;
use crate::error::AdminError;
use axum::body::Body;
use axum::extract::{RawPathParams, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use serde_json::Value;
use store::identity::OutsideChange;

/// What a route's changes are called.
#[derive(Clone, Debug)]
pub(super) struct Act {
    pub(super) admin: Admin,
    /// As `pool.set`.
    pub(super) action: String,
    /// As `pool`.
    pub(super) kind: &'static str,
    /// Whether the body says what is changed.
    pub(super) has_body: bool,
}

/// Runs the route, and notes it when it succeeded.
pub(super) async fn audited(
    State(act): State<Act>,
    who: Who,
    path: RawPathParams,
    request: Request,
    next: Next,
) -> Response {
    let target = path.iter().map(|(_, value)| value).collect::<Vec<_>>().join("/");
    let (request, mut detail) = match act.has_body {
        true => match read(request).await {
            Ok(read) => read,
            Err(error) => return error.into_response(),
        },
        false => (request, Value::Object(serde_json::Map::new())),
    };
    let before = match act.kind {
        "pool" => limits_before(&act.admin, &target, &detail).await,
        "time-rule" => Some(rule_before(&act.admin, &target)),
        _ => None,
    };
    let response = next.run(request).await;
    if response.status().is_success() {
        if let (Some(before), Value::Object(detail)) = (before, &mut detail) {
            detail.insert("before".to_owned(), before);
        }
        let Act { admin, action, kind, .. } = act;
        admin
            .identity
            .note(OutsideChange { actor: who.actor, action, target_kind: kind, target_name: target, detail })
            .await;
    }
    response
}

/// A rule by time as it was; null where there was none.
fn rule_before(admin: &Admin, name: &str) -> Value {
    let found = admin.time_rules.list().into_iter().find(|view| view.name == name);
    found.and_then(|view| serde_json::to_value(view.rule).ok()).unwrap_or_default()
}

/// What sets the limits of a pool back that a change names, or all of them.
async fn limits_before(admin: &Admin, model: &str, asked: &Value) -> Option<Value> {
    let pool = admin.capacity.list_known_pools().await.into_iter().find(|pool| pool.model == model)?;
    let Value::Object(mut before) = serde_json::to_value(pool.limits).ok()? else { return None };
    before.retain(|_, limit| !limit.is_null());
    let changes = asked
        .as_object()
        .into_iter()
        .flat_map(serde_json::Map::keys)
        .filter(|name| !["version", "keep", "degraded_mode"].contains(&name.as_str()));
    for name in changes {
        // A rate by the second takes the place of one by the minute, and the other way round.
        let twin = match name.as_str() {
            "rps" => "rpm",
            "rpm" => "rps",
            "tokens_per_sec" => "tokens_per_min",
            "tokens_per_min" => "tokens_per_sec",
            _ => "",
        };
        if !before.contains_key(twin) {
            before.entry(name.clone()).or_insert_with(|| 0.into());
        }
    }
    Some(before.into())
}

async fn read(request: Request) -> Result<(Request, Value), AdminError> {
    let (head, body) = request.into_parts();
    let bytes = fields::read(body).await?;
    let detail = serde_json::from_slice(&bytes).unwrap_or_default();
    Ok((Request::from_parts(head, Body::from(bytes)), detail))
}
