//! `gateway top`: a cluster overview that refreshes every second. It shows the leader, nodes, utilization, queues and
//! circuit breakers.

use super::Context;
use super::client::{Client, EndpointMetrics};
use super::cluster::{format_warnings, node_state, status};
use super::failure::Failure;
use super::output::{number, table, text_cell};
use admin_api::Response;
use admin_api::cluster::members::ClusterStatus;
use admin_api::diagnostics::activity::{self, Activity};
use clap::Args;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;
use store::priority_names;

/// The escape sequence that clears the terminal and moves the cursor to the first line.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  gateway top\n  gateway top --once --output json")]
pub(super) struct TopArgs {
    /// Print one snapshot and exit.
    #[arg(long)]
    once: bool,
    /// Refresh interval, e.g. 1s or 500ms.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = crate::duration::parse)]
    every: Duration,
}

/// The cluster state that `gateway top` displays in one refresh.
#[derive(Debug, Serialize)]
struct Overview {
    cluster: Response<ClusterStatus>,
    /// The state of each node given in `--endpoint`, as read from that node's metrics.
    endpoints: Vec<EndpointLoad>,
    /// The fraction of each model limit that is in use, from 0 to 1. Keyed by model name and then by limit type, e.g.
    /// `tokens`, `requests` or `concurrent`.
    utilization: BTreeMap<String, BTreeMap<String, f64>>,
    /// The number of queued requests by priority, summed over all endpoints.
    waiting: BTreeMap<u64, u64>,
    /// The circuit breaker state by target: 0 is closed, 1 is open and 2 is half-open.
    circuits: BTreeMap<String, f64>,
    /// The activity report from each node. A report lists the API keys that have running or queued requests, and the
    /// keys that were rejected most often in the last few minutes.
    activity: Vec<Response<Activity>>,
}

/// The load and health of one gateway node, as read from its metrics.
#[derive(Debug, Serialize)]
struct EndpointLoad {
    url: String,
    answers: bool,
    in_flight: u64,
    waiting: u64,
    lease_age_seconds: f64,
    degraded: Vec<String>,
}

impl TopArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut ticks = tokio::time::interval(self.every.max(Duration::from_millis(100)));
        let clears = std::io::stdout().is_terminal() && context.output.is_table();
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                _ = tokio::signal::ctrl_c() => return Ok(()),
            }
            let overview = Overview::fetch(context).await?;
            let draw = |overview: &Overview| {
                if clears { format!("{CLEAR_SCREEN}{}", overview.text()) } else { overview.text() }
            };
            context.output.show(&overview, draw)?;
            if self.once {
                return Ok(());
            }
        }
    }
}

impl Overview {
    async fn fetch(context: &Context) -> Result<Self, Failure> {
        let cluster = status(context).await?;
        let scraped = context.client.scrape_metrics().await;
        let clients: Vec<Client> = context.client.per_endpoint().collect();
        let requests = clients.iter().map(|client| client.call(activity::GET.request()));
        // Ignore failures, because a node may be down.
        let activity = futures_util::future::join_all(requests).await.into_iter().flatten().collect();
        Ok(Self { activity, ..Self::new(cluster, &scraped) })
    }

    fn new(cluster: Response<ClusterStatus>, scraped: &[EndpointMetrics]) -> Self {
        let mut overview = Self {
            cluster,
            endpoints: Vec::new(),
            utilization: BTreeMap::new(),
            waiting: BTreeMap::new(),
            circuits: BTreeMap::new(),
            activity: Vec::new(),
        };
        for one in scraped {
            overview.add(one);
        }
        overview
    }

    fn add(&mut self, scraped: &EndpointMetrics) {
        let mut endpoint = EndpointLoad {
            url: scraped.url.clone(),
            answers: scraped.text.is_some(),
            in_flight: 0,
            waiting: 0,
            lease_age_seconds: 0.0,
            degraded: Vec::new(),
        };
        for line in scraped.text.iter().flat_map(|text| text.lines()) {
            let Some(sample) = Sample::parse(line) else { continue };
            match sample.name {
                "tokligence_requests_in_flight" => endpoint.in_flight = sample.value as u64,
                "tokligence_lease_age_seconds" => endpoint.lease_age_seconds = sample.value,
                "tokligence_scheduling_queue_depth" => {
                    endpoint.waiting += sample.value as u64;
                    let priority = sample.label("priority").and_then(|text| text.parse().ok()).unwrap_or(0);
                    *self.waiting.entry(priority).or_default() += sample.value as u64;
                }
                "tokligence_degradation_mode_active" if sample.value > 0.0 => {
                    endpoint.degraded.extend(sample.label("mode").map(str::to_owned));
                }
                "tokligence_capacity_utilization" => {
                    let model = sample.label("model");
                    let dimension = sample.label("dimension");
                    let model_utilization = self.utilization.entry(model.unwrap_or_default().to_owned()).or_default();
                    // Each node knows the total from the ledger, and its own share more precisely.
                    let used = model_utilization.entry(dimension.unwrap_or_default().to_owned()).or_default();
                    *used = used.max(sample.value);
                }
                "tokligence_circuit_breaker_state" => {
                    let target = sample.label("provider").unwrap_or_default().to_owned();
                    self.circuits.insert(target, sample.value);
                }
                _ => {}
            }
        }
        self.endpoints.push(endpoint);
    }

    fn text(&self) -> String {
        let up = self.cluster.nodes.iter().filter(|node| node.alive).count();
        let mut parts = vec![format!(
            "leader {}, term {}, applied {}; {up} of {} nodes {}",
            number(self.cluster.leader_id),
            self.cluster.term,
            self.cluster.applied_index,
            self.cluster.nodes.len(),
            if self.cluster.reaches_majority() { "up" } else { "reachable" }
        )];
        let nodes = self.cluster.nodes.iter().map(|node| {
            let role = if self.cluster.leader_id == Some(node.id) { "leader" } else { node.role.as_str() };
            let state = node_state(&self.cluster, node);
            [node.id.to_string(), role.to_owned(), state.to_owned(), number(node.applied_index)]
        });
        parts.push(table(&["NODE", "ROLE", "STATE", "APPLIED"], nodes));
        parts.extend(Some(format_warnings(&self.cluster.nodes)).filter(|notes| !notes.is_empty()));
        let endpoints = self.endpoints.iter().map(|endpoint| {
            let state = match (endpoint.answers, endpoint.degraded.join(",")) {
                (false, _) => "down".to_owned(),
                (true, modes) if modes.is_empty() => "ok".to_owned(),
                (true, modes) => modes,
            };
            let lease = base::format::duration((endpoint.lease_age_seconds * 1e6) as u64);
            let url = endpoint.url.clone();
            [url, state, endpoint.in_flight.to_string(), endpoint.waiting.to_string(), lease]
        });
        parts.push(table(&["ENDPOINT", "STATE", "IN FLIGHT", "QUEUED", "LEASE AGE"], endpoints));
        let models = self.utilization.iter().map(|(model, used)| {
            let part =
                |name: &str| used.get(name).map_or_else(|| "-".to_owned(), |part| format!("{:.0}%", part * 100.0));
            [model.clone(), part("tokens"), part("requests"), part("concurrent")]
        });
        parts.push(table(&["MODEL", "TOKENS", "REQUESTS", "CONCURRENCY"], models));
        let waiting =
            self.waiting.iter().map(|(priority, count)| [priority_names::display(*priority), count.to_string()]);
        parts.push(table(&["PRIORITY", "QUEUED"], waiting));
        if !self.circuits.is_empty() {
            let circuits =
                self.circuits.iter().map(|(target, state)| [target.clone(), circuit_state_label(*state).to_owned()]);
            parts.push(table(&["TARGET", "CIRCUIT BREAKER"], circuits));
        }
        parts.extend(self.activity_tables());
        parts.join("\n\n")
    }

    /// Returns up to three formatted tables, which count the running, queued and rejected requests of each API key.
    /// Empty tables are omitted.
    fn activity_tables(&self) -> Vec<String> {
        let cells = |first: Option<&str>, second: Option<&str>, count: u64| {
            [text_cell(first), text_cell(second), count.to_string()]
        };
        let running = self.activity.iter().flat_map(|activity| &activity.running);
        let running = running.map(|row| cells(Some(&row.model), row.key.as_deref(), row.running));
        let waiting = self.activity.iter().flat_map(|activity| &activity.waiting);
        let waiting = waiting.map(|row| cells(Some(&row.model), row.key.as_deref(), row.waiting));
        let rejected = self.activity.iter().flat_map(|activity| &activity.refused);
        let rejected = rejected.map(|row| cells(row.key.as_deref(), Some(&row.reason), row.refused));
        let tables: [(_, Vec<_>); 3] = [
            (["MODEL", "KEY", "IN FLIGHT"], running.collect()),
            (["MODEL", "KEY", "QUEUED"], waiting.collect()),
            (["KEY", "REASON", "REJECTED (LAST 5 MIN)"], rejected.collect()),
        ];
        tables.into_iter().filter(|(_, rows)| !rows.is_empty()).map(|(headings, rows)| table(&headings, rows)).collect()
    }
}

fn circuit_state_label(state: f64) -> &'static str {
    match state as u64 {
        0 => "closed",
        1 => "open",
        _ => "half-open",
    }
}

/// One sample in the Prometheus text format.
struct Sample<'a> {
    name: &'a str,
    labels: &'a str,
    value: f64,
}

impl<'a> Sample<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        if line.starts_with('#') {
            return None;
        }
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        Some(Self { name, labels: labels.trim_end_matches('}'), value: value.parse().ok()? })
    }

    /// Returns the value of the label `name`, or `None` if the sample has no such label. The value is not unescaped,
    /// because the labels that are read (model and mode names) contain no quotes or backslashes.
    fn label(&self, name: &str) -> Option<&'a str> {
        let (_, rest) = self.labels.split_once(&format!("{name}=\""))?;
        Some(rest.split_once('"')?.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_metrics_are_summed() {
        let text = "# HELP x y\ntokligence_requests_in_flight 3\n\
                    tokligence_scheduling_queue_depth{priority=\"0\"} 1\n\
                    tokligence_scheduling_queue_depth{priority=\"9\"} 4\n\
                    tokligence_capacity_utilization{dimension=\"concurrent\",model=\"gpt-4\"} 0.5\n\
                    tokligence_degradation_mode_active{mode=\"scheduling_fail_closed\"} 1\n";
        let scraped =
            |url: &str, text: Option<&str>| EndpointMetrics { url: url.into(), text: text.map(str::to_owned) };
        let all = [scraped("a", Some(text)), scraped("b", Some(text)), scraped("c", None)];
        let overview = Overview::new(Response::default(), &all);
        assert_eq!(overview.waiting, BTreeMap::from([(0, 2), (9, 8)]));
        let shown = overview.text();
        for line in [
            "gpt-4  -       -         50%",
            "a         scheduling_fail_closed  3          5       0 ms",
            "9 background  8",
        ] {
            assert!(shown.contains(line), "{line} is not in\n{shown}");
        }
        assert!(shown.lines().any(|line| line.starts_with("c         down")), "{shown}");
    }
}
