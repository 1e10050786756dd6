//! The sample data of `gatewayd dev --demo`: a fictional company, its past traffic and its live traffic.
//!
//! The company is created through the admin API. Past requests are written to the usage journal, so the request log,
//! statistics and reports derive from them as usual. New requests are real, and the built-in model serves them.

mod backdate;
mod budgets;
mod captures;
mod client;
mod company;
mod conversations;
mod error;
mod history;
mod incidents;
mod live;
mod prompt_caches;
mod provider;
mod random;
mod records;
mod services;
mod setup;
mod state;
mod traffic;

pub use company::{ADMIN_USER, EXAMPLE_MODEL};
pub use error::DemoError;
pub use provider::simulate;
pub use state::{DirectoryKind, inspect_directory, mark_directory};
pub use traffic::Volume;

use base::clock::{DAY_US, MINUTE_US, wall_us};
use client::Client;
use engine::App;
use gateway_config::calendar::Calendar;
use history::History;
use jobs::{Job, Outcome, Schedule};
use raft::Leader;
use state::State;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use store::identity::Caller;
use tokio_util::sync::CancellationToken;
use traffic::Traffic;

/// The longest pause after which missed requests are still sent. After a longer pause, such as a restart or a suspended
/// laptop, they are written as past requests.
const PAUSE_US_MAX: u64 = 2 * MINUTE_US;

/// The parts of a running node that the demo uses.
pub struct DemoNode {
    /// The services that requests share.
    pub app: Arc<App>,
    /// The handle through which past usage is counted toward budgets.
    pub leader: Leader,
    /// The calendar in which budgets reset.
    pub calendar: Calendar,
    /// The address of the node's HTTP listener.
    pub address: SocketAddr,
    /// The node's admin key.
    pub admin_key: String,
    /// The node's data directory.
    pub data_dir: PathBuf,
}

/// A node's sample company and its traffic.
pub struct Demo {
    node: DemoNode,
    client: Client,
    state: State,
    traffic: Traffic,
    has_started: bool,
}

impl Demo {
    /// Creates the sample company if this is the first start, and writes its traffic up to the present. `progress`
    /// receives the percentage of the traffic that has been written.
    pub async fn prepare(node: DemoNode, volume: Volume, progress: fn(u64)) -> Result<Self, DemoError> {
        let client = Client::new(node.address)?;
        let mut extra_callers = Vec::new();
        let state = match State::load(&node.data_dir).await? {
            Some(state) => state,
            None => {
                state::mark_incomplete(&node.data_dir).await?;
                let keys = setup::create_company(&node.app, &client, &node.admin_key, volume).await?;
                extra_callers = setup::create_extra_keys(&node.app, &client, &node.admin_key, volume).await?;
                State::new(keys, wall_us())
            }
        };
        let traffic = Traffic { volume, created_us: state.created_us };
        let mut demo = Self { node, client, state, traffic, has_started: false };
        let is_new = demo.state.filled_until_us == 0;
        let url = services::start(demo.node.app.jobs()).await?;
        services::reconnect(&demo.client, &demo.node.admin_key, &url).await?;
        demo.write_history(extra_callers, progress).await?;
        if is_new {
            services::add(&demo.client, &demo.node.admin_key, &url, &demo.state.keys).await?;
        }
        Ok(demo)
    }

    /// Returns the API key of [`ADMIN_USER`], unless it has been revoked or has lost its role. Unlike the admin key,
    /// this key can read captured conversations.
    pub async fn console_key(&self) -> Option<&str> {
        let secret = self.state.keys.get(company::ADMIN_KEY_NAME)?;
        let caller = self.node.app.identity.lookup(secret).await.ok()?;
        (caller.role == Some(store::role::Role::RootAdmin)).then_some(secret)
    }

    /// Starts the job that sends sample requests until `stop` is canceled.
    pub fn start(self, stop: CancellationToken) {
        let jobs = self.node.app.jobs().clone();
        let schedule = Schedule::every(Duration::from_secs(1));
        jobs.schedule(Job::new("sample-traffic").needs_database(), schedule, (self, stop), |(demo, stop)| {
            Box::pin(async move { demo.advance(stop).await })
        });
    }

    async fn advance(&mut self, stop: &CancellationToken) -> Outcome {
        let now_us = wall_us();
        if stop.is_cancelled() {
            return Ok(());
        }
        if now_us > self.state.filled_until_us + PAUSE_US_MAX {
            return Ok(self.write_history(Vec::new(), |_| {}).await?);
        }
        let mut due: Vec<_> = self.traffic.requests(self.state.filled_until_us..now_us).collect();
        if !std::mem::replace(&mut self.has_started, true) {
            due.extend(self.traffic.opening_requests(now_us));
        }
        self.state.filled_until_us = self.state.filled_until_us.max(now_us);
        if due.is_empty() {
            return Ok(());
        }
        self.state.save(&self.node.data_dir).await?;
        let sending = live::send_all(&self.node.app, &self.client, &self.state.keys, due);
        Ok(stop.run_until_cancelled(sending).await.unwrap_or(Ok(()))?)
    }

    /// Writes the requests since the last sample request.
    async fn write_history(
        &mut self,
        extra_callers: Vec<Vec<Arc<Caller>>>,
        progress: fn(u64),
    ) -> Result<(), DemoError> {
        let now_us = wall_us();
        let is_first = self.state.filled_until_us == 0;
        let from_us = self.state.filled_until_us.max(now_us - self.traffic.volume.days * DAY_US);
        self.state.filled_until_us = from_us.max(now_us);
        if !is_first {
            // An interruption must not write the same requests again at the next start.
            self.state.save(&self.node.data_dir).await?;
        }
        let DemoNode { app, calendar, leader, admin_key, data_dir, .. } = &self.node;
        budgets::wait_for_ledger(leader, calendar).await?;
        let history = History::new(app, calendar, &self.state.keys, extra_callers, self.traffic).await;
        history.write(from_us..now_us, progress).await?.apply(leader).await?;
        self.state.tight_budget = budgets::tighten(&self.client, admin_key, self.state.tight_budget).await?;
        self.state.save(data_dir).await
    }
}
