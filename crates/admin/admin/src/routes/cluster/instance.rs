//! `/api/v1/instance`: shows whether the gateway is a demo.

use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::cluster::instance::Instance;
use axum::extract::State;
use engine::App;
use raft::Leader;
use std::sync::Arc;

pub(crate) async fn show(State(admin): State<Admin>, _: Input) -> Outcome<Instance> {
    Ok(Reply::ok(&Instance { sample_data: admin.app.client.simulator.get().is_some() }))
}

impl Admin {
    /// Returns the node's services and its handle to the cluster's leader, through which a demo writes sample data.
    pub fn services(&self) -> (Arc<App>, Leader) {
        (self.app.clone(), self.capacity.leader().clone())
    }
}
