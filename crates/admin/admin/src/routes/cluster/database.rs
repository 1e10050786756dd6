//! `/api/v1/admin/database`: the database that each node uses. During a database move, this shows when no node uses the
//! old database anymore.

use crate::cluster::database_check::{self, NodeDatabase};
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::cluster::database::{DatabaseNode, DatabaseStatus};
use axum::extract::State;

pub(crate) async fn status(State(admin): State<Admin>, _: Input) -> Outcome<DatabaseStatus> {
    let databases = database_check::databases_by_node(&admin.app, admin.capacity.leader()).await;
    let nodes = databases.into_iter().map(|(node, database)| match database {
        Some(NodeDatabase { id, name }) => DatabaseNode { node, id, name: Some(name) },
        None => DatabaseNode { node, id: None, name: None },
    });
    Ok(Reply::ok(&DatabaseStatus { nodes: nodes.collect() }))
}
