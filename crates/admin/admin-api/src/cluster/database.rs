//! The endpoint that shows which database each node uses.

use super::members::TAG;
use crate::{Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /database`
pub const STATUS: Endpoint<NoQuery, NoBody, DatabaseStatus> =
    Endpoint::new("get", "/database", TAG, "get_database_status", "Show which database each node uses").description(
        "During a database migration, use this endpoint to find the nodes that still use the old database.",
    );

/// The databases that the nodes use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DatabaseStatus {
    /// The members of the cluster, each with its database.
    pub nodes: Vec<DatabaseNode>,
}

/// A node and the database that it uses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DatabaseNode {
    /// The node's ID.
    pub node: u64,
    /// The database's unique ID, or `null` if the node or its database does not respond.
    pub id: Option<String>,
    /// The database's file path (SQLite) or its host and database name (PostgreSQL), or `null` if the node does not
    /// respond.
    pub name: Option<String>,
}
