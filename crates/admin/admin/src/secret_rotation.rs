//! Updates the alert destinations and MCP servers whose named secrets have new values.

use crate::alerts::{self, destinations};
use crate::auth::principal::AdminPrincipal;
use crate::routes::mcp::servers;
use crate::state::Admin;
use jobs::{Job, Outcome, Schedule};
use std::time::Duration;
use store::audit::Actor;

const INTERVAL: Duration = Duration::from_secs(5);

/// Starts the job. Only the leader runs it, because the nodes' files can differ during a rotation.
pub(crate) fn start(admin: &Admin) {
    if !admin.app.pools.served_config().file.secrets.is_empty() {
        let job = Job::new("secret-rotation").leader_only().needs_database();
        admin.app.jobs().schedule(job, Schedule::every(INTERVAL), admin.clone(), |admin| Box::pin(run(admin)));
    }
}

/// Visits every destination and server, even if one of them fails.
async fn run(admin: &Admin) -> Outcome {
    let principal = AdminPrincipal::root(Actor::node());
    let mut result = Ok(());
    for (name, stored) in alerts::stored_settings(admin).await?.destinations {
        result = result.and(destinations::rotate_secrets(admin, &principal, &name, &stored).await);
    }
    for entry in admin.settings.mcp.entries().values() {
        result = result.and(servers::rotate_secrets(admin, &principal, entry).await);
    }
    Ok(result?)
}
