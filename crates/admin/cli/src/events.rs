//! `gateway events`: streams the cluster's event log, and shows the cluster state at an earlier time.

use super::Context;
use super::failure::Failure;
use super::model_limits;
use super::output::{cell, pairs, table, time_text};
use admin_api::cluster::events::{
    self, EventLogEntry, EventPage, ListEventsQuery, PastClusterState, PastClusterStateQuery,
};
use clap::Subcommand;
use serde_json::Value;
use std::time::Duration;

/// The maximum time that one long-poll request of `gateway events tail` waits for new events.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The maximum number of consecutive retries, `RETRY_DELAY` apart, when no endpoint responds. Retrying lets `gateway
/// events tail` survive a node restart or switch to another endpoint.
const RETRIES_MAX: u32 = 30;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The maximum number of characters of an operation's fields that one line of `gateway events tail` shows.
const DETAIL_CHARS: usize = 140;

#[derive(Debug, Subcommand)]
pub(super) enum EventsCommand {
    /// Show recent cluster events and stream new events as they occur. With `--output json`, the command prints one
    /// JSON object per line.
    #[command(after_help = "Examples:\n  gateway events tail\n  \
                            gateway events tail --only change_pool --limit 100 --once")]
    Tail {
        /// Index (sequence number) of the first event log entry to show. To continue an earlier session, add 1 to the
        /// last index that you saw.
        #[arg(long, value_name = "INDEX")]
        from: Option<u64>,
        /// Number of past event log entries to show before streaming new events.
        #[arg(long = "limit", value_name = "N", default_value_t = 10, conflicts_with = "from")]
        last: u64,
        /// Comma-separated list of event types to show, e.g. `change_pool,revoke` for changes to model limits and
        /// revoked API keys. To see the available types, run the command without this option.
        #[arg(long, value_name = "OPERATIONS", value_delimiter = ',')]
        only: Vec<String>,
        /// Exit at the end of the log instead of waiting for new events.
        #[arg(long)]
        once: bool,
    },
    /// Show the cluster state (limits, quotas, nodes and circuit breakers) as it was at an earlier point in time.
    #[command(after_help = "Examples:\n  gateway events at 2026-12-23T09:00:00Z")]
    At {
        /// Point in time to show, as a timestamp (e.g. 2026-12-23T09:00:00Z) or as the index of an event log entry
        /// (e.g. 1500). If a timestamp has no time zone, the `quotas.time_zone` setting is used.
        #[arg(value_name = "TIME_OR_INDEX")]
        index: String,
    },
}

impl EventsCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            EventsCommand::Tail { from, last, only, once } => {
                let mut tail = Tail { context, from, last, only };
                tokio::select! {
                    ended = tail.run(once) => ended,
                    _ = tokio::signal::ctrl_c() => Ok(()),
                }
            }
            EventsCommand::At { index } => {
                let query = PastClusterStateQuery { all_quotas: true, names: false };
                let state = context.client.call(events::STATE_AT.with_query(&query).at(index)).await?;
                context.output.show(&state, |state| render_state(state))
            }
        }
    }
}

struct Tail<'a> {
    context: &'a Context,
    /// The index of the next event log entry to fetch, or `None` to start with the most recent entries.
    from: Option<u64>,
    last: u64,
    only: Vec<String>,
}

impl Tail<'_> {
    async fn run(&mut self, once: bool) -> Result<(), Failure> {
        let mut failed = 0;
        loop {
            match self.fetch_page(once).await {
                Ok(page) => {
                    failed = 0;
                    self.from = Some(page.next);
                    for event in &page.events {
                        self.show(event)?;
                    }
                    if once && page.events.is_empty() {
                        return Ok(());
                    }
                }
                // Resume from the same position on whichever node responds.
                Err(Failure::Unreachable(_)) if self.from.is_some() && !once && failed < RETRIES_MAX => {
                    failed += 1;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    async fn fetch_page(&self, once: bool) -> Result<EventPage, Failure> {
        let wait = if once { Duration::ZERO } else { WAIT_MAX.min(self.context.client.timeout() / 2) };
        let query = ListEventsQuery {
            from: self.from,
            last: self.from.is_none().then_some(self.last),
            wait_ms: wait.as_millis().try_into().ok(),
        };
        Ok(self.context.client.call(events::LIST.with_query(&query)).await?.into_inner())
    }

    fn show(&self, event: &EventLogEntry) -> Result<(), Failure> {
        let is_selected = |op: &&Value| self.only.is_empty() || self.only.iter().any(|only| op["op"] == only.as_str());
        let ops: Vec<Value> = event.ops.iter().filter(is_selected).cloned().collect();
        if ops.is_empty() {
            return Ok(());
        }
        if !self.context.output.is_table() {
            let event = EventLogEntry { ops, ..event.clone() };
            return self.context.output.line(&serde_json::to_string(&event).expect("results are plain structs"));
        }
        ops.iter().try_for_each(|op| self.context.output.line(&format_operation(event, op)))
    }
}

/// Formats one operation of an event log entry as a line of `gateway events tail` output, with the log index, time,
/// operation name and fields.
fn format_operation(event: &EventLogEntry, op: &Value) -> String {
    let time = event.time.as_deref().unwrap_or("-");
    let name = cell(&op["op"]) + if event.void { " (no effect)" } else { "" };
    let fields = op.as_object().into_iter().flatten().filter(|(name, value)| *name != "op" && !is_empty_value(value));
    let fields: Vec<String> = fields.map(|(name, value)| format!("{name}={}", format_compact(value))).collect();
    let mut detail: String = fields.join(" ");
    if detail.chars().count() > DETAIL_CHARS {
        detail = detail.chars().take(DETAIL_CHARS).chain("...".chars()).collect();
    }
    format!("{:<9} {time:<28} {name:<14} {detail}", event.index)
}

fn is_empty_value(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.values().all(is_empty_value),
        other => *other == 0 || *other == "",
    }
}

/// Formats a JSON value compactly for one line of output, without quotes and without fields that are empty or zero.
fn format_compact(value: &Value) -> String {
    match value {
        Value::Object(map) => {
            let fields = map.iter().filter(|(_, value)| !is_empty_value(value));
            let fields: Vec<String> = fields.map(|(name, value)| format!("{name}:{}", format_compact(value))).collect();
            format!("{{{}}}", fields.join(" "))
        }
        Value::Array(items) => format!("[{}]", items.iter().map(format_compact).collect::<Vec<_>>().join(" ")),
        other => cell(other),
    }
}

fn render_state(state: &PastClusterState) -> String {
    let head = pairs([
        ("index", state.index.to_string()),
        ("digest", state.digest.clone()),
        ("time", time_text(&state.time)),
        ("replayed from", state.snapshot_index.map_or("the first entry".to_owned(), |at| format!("snapshot {at}"))),
        ("revocations", state.revoked.to_string()),
    ]);
    let mut parts = vec![head, model_limits::render_limits_list(&state.pools)];
    let nodes = state
        .nodes
        .iter()
        .map(|node| [node.id.to_string(), node.incarnation.to_string(), node.epoch.to_string(), node.part.clone()]);
    parts.push(table(&["NODE", "START INDEX", "EPOCH", "STATE"], nodes));
    if !state.quotas.is_empty() {
        let quotas = state.quotas.iter().map(|quota| {
            let limit = quota.limit.to_string();
            let used = quota.used.to_string();
            let reserved = quota.pending.to_string();
            [quota.scope.clone(), quota.quota.clone(), limit, used, reserved]
        });
        parts.push(table(&["SCOPE", "QUOTA", "LIMIT", "USED", "RESERVED"], quotas));
    }
    if state.more_quotas {
        parts.push("Some quotas are not shown. To see all quotas, upgrade the node.".to_owned());
    }
    if !state.circuits.is_empty() {
        let circuits = state
            .circuits
            .iter()
            .map(|circuit| [circuit.target.clone(), circuit.state.clone(), circuit.failures.to_string()]);
        parts.push(table(&["TARGET", "CIRCUIT BREAKER", "FAILURES"], circuits));
    }
    parts.join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_operation_is_formatted_as_one_line_with_its_details() {
        let op = json!({ "op": "grant", "who": { "node": 3, "epoch": 0 }, "amounts": { "tokens": 40, "permits": 0 } });
        let event = EventLogEntry { index: 7, time: Some("now".into()), ..EventLogEntry::default() };
        let cells: Vec<_> = format_operation(&event, &op).split_whitespace().map(str::to_owned).collect();
        assert_eq!(cells, ["7", "now", "grant", "amounts={tokens:40}", "who={node:3}"]);
    }
}
