//! `/api/v1/admin/database`: which database each node uses. Somebody who moves it sees here when no node uses the old one any more.

use super::Admin;
use crate::databases;
use crate::error::{AdminError, json};
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde_json::{Value, json as value};

pub(super) async fn show(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let nodes = databases::of_all(&admin.app, admin.capacity.leader()).await;
    let shown = |(node, used): (u64, Option<databases::Used>)| match used {
        Some(databases::Used { id, name }) => value!({ "node": node, "id": id, "name": name }),
        None => value!({ "node": node, "id": null, "name": null }),
    };
    let nodes: Vec<Value> = nodes.into_iter().map(shown).collect();
    Ok(json(StatusCode::OK, &value!({ "nodes": nodes })))
}
