//! `/api/v1/admin/database`: the database that each node uses. During a database move, this shows when no node uses the
//! old database anymore.

use super::Admin;
use crate::cluster::database_check;
use crate::error::{AdminError, json};
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde_json::{Value, json as value};

pub(super) async fn show(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let nodes = database_check::databases_by_node(&admin.app, admin.capacity.leader()).await;
    let shown = |(node, used): (u64, Option<database_check::NodeDatabase>)| match used {
        Some(database_check::NodeDatabase { id, name }) => value!({ "node": node, "id": id, "name": name }),
        None => value!({ "node": node, "id": null, "name": null }),
    };
    let nodes: Vec<Value> = nodes.into_iter().map(shown).collect();
    Ok(json(StatusCode::OK, &value!({ "nodes": nodes })))
}
