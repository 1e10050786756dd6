//! Findings about this node and its dependencies, based on what the node observes of its own work.

mod overload;

use crate::format::{capitalize, elapsed};
use crate::limits::capacity::{DRAINED_REASON, LEFT_REASON, REMOVED_REASON};
use crate::{cluster::config_drift, cluster::database_check, cluster::rewind_finding, limits::burn_rate};
use base::format::plural;
use engine::App;
use engine::admission::limit_status::{Health, PoolGauge, Queue};
use engine::observability::active_findings::Finding;
use engine::observability::duplicate_instances::DuplicateInstances;
use engine::request::rejected_requests::RejectedRequest;
use ledger::model::{KeyId, Scope};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;
use store::format::{self, shell_quote};

/// The look-back period for findings about rejected requests, in microseconds. Older rejections are ignored.
const RECENT_WINDOW_US: u64 = 60_000_000;
/// The number of rejections within `RECENT_WINDOW_US` at which a key's client is considered to be in a retry loop.
const RETRY_LOOP_THRESHOLD: u64 = 20;
/// The time for which `doctor` keeps reporting a past incident on a node, such as a stall.
const INCIDENT_RETENTION: Duration = Duration::from_secs(600);
/// The utilization at or above which `doctor` names a limit as the reason why a model's requests are queued, in
/// thousandths of the limit (500 means 50%).
const SATURATED_PERMILLE: u64 = 500;
/// The queue time after which a model's queue is reported as an issue even though none of the model's limits is close
/// to being reached. Shorter waits are normal, e.g. during a leader change.
const UNEXPLAINED_WAIT_MIN: Duration = Duration::from_secs(5);

/// The shortest wait that counts as queuing, not including network latency. Spilling over takes less time.
const QUEUE_WAIT_MIN: Duration = Duration::from_millis(100);

/// The longest supported network round trip between nodes, in milliseconds. Beyond it, even the longest allowed Raft
/// election timeouts are too short.
const ROUND_TRIP_MS_MAX: u128 = 350;

/// A `doctor` finding as a `(subject, finding)` pair. The subject names the affected object, such as a node, target or
/// key, and distinguishes findings of the same kind.
pub(crate) type KeyedFinding = (String, Finding);

pub(crate) fn new_finding(kind: &str, about: &str, is_critical: bool, texts: [String; 3]) -> KeyedFinding {
    let [summary, impact, next] = texts.map(|text| capitalize(&text));
    let severity = if is_critical { "critical" } else { "warning" }.to_owned();
    (
        about.to_owned(),
        Finding {
            kind: kind.to_owned(),
            severity,
            what: summary,
            hits: impact,
            next,
            about: about.to_owned(),
            ..Finding::default()
        },
    )
}

/// Formats a key, user or team as a CLI argument, e.g. `team:search`. The ID is used if `name` is `None`.
pub(crate) fn scope_argument(scope: Scope, name: Option<&String>) -> String {
    name.map_or_else(|| format::scope(scope), |name| format!("{}:{name}", format::kind(scope.kind)))
}

/// Formats a key, user or team for use in a message, e.g. `team "search"`. The ID is used if `name` is `None`.
pub(crate) fn describe_scope(scope: Scope, name: Option<&String>) -> String {
    let name = name.cloned().unwrap_or_else(|| hex::encode(scope.id));
    format!("{} \"{name}\"", format::kind(scope.kind))
}

/// Merges this node's `doctor` findings with the findings of other nodes, keeping one finding per kind and subject.
/// This node's finding is kept, unless it is secondhand (`is_hearsay`) and another node observed the cause directly.
pub(crate) fn merge(local: Vec<KeyedFinding>, others: Vec<KeyedFinding>) -> Vec<Finding> {
    let key = |(about, finding): &KeyedFinding| {
        let about = if about.is_empty() { &finding.what } else { about };
        (finding.kind.clone(), about.clone())
    };
    let mut all: BTreeMap<(String, String), Finding> = BTreeMap::new();
    for found in local.into_iter().chain(others) {
        match all.entry(key(&found)) {
            Entry::Vacant(free) => drop(free.insert(found.1)),
            Entry::Occupied(mut known) if known.get().is_hearsay && !found.1.is_hearsay => {
                let since = known.get().since.clone().min(found.1.since.clone());
                known.insert(Finding { since, ..found.1 });
            }
            Entry::Occupied(_) => {}
        }
    }
    all.into_values().collect()
}

/// Returns the `doctor` findings that this node can detect locally: problems with the node itself, its storage and its
/// clients' requests.
pub(crate) fn check_local(app: &App) -> Vec<KeyedFinding> {
    let mut all = check_node(app);
    all.extend(check_peer_latency(app));
    all.extend(check_quota_period(app));
    all.extend(check_upgrade(app));
    all.extend(check_duplicates(app));
    all.extend(check_notices(app));
    all.extend(check_incidents(app));
    all.extend(check_stores(app));
    all.extend(overload::check_overload(app));
    all.extend(check_requests(app));
    all
}

/// Returns `node ID` for this node, for use as the subject of a `doctor` finding. The subject keeps the findings of
/// several nodes with the same problem apart.
fn node_subject(app: &App) -> String {
    format!("node {}", app.node.to_str().unwrap_or_default())
}

fn check_node(app: &App) -> Vec<KeyedFinding> {
    let mut all = Vec::new();
    let node = node_subject(app);
    let text = |texts: [&str; 3]| texts.map(str::to_owned);
    if app.journal.has_failed() {
        let summary = format!("{node} cannot write its usage journal, because its disk is full or has failed");
        let texts = [
            &*summary,
            "This node rejects all requests",
            "Free up space on the disk that contains `data_dir` (check with `df -h`). The node will then resume \
             automatically, or be restarted by its supervisor",
        ];
        all.push(new_finding("disk_full", &node, true, text(texts)));
    } else if let Some((free, size)) = app.journal.disk_free_and_total()
        && free < size / 100 * app.settings.low_disk_percent
    {
        let summary = format!("{node} has only {} MiB of free space on the disk that contains `data_dir`", free >> 20);
        let texts = [
            &summary,
            "None yet. If the disk fills up, the node will reject all requests",
            "Free up disk space (check with `df -h`)",
        ];
        all.push(new_finding("disk_nearly_full", &node, false, text(texts)));
    }
    let next = "Run `gateway cluster status` to list the unreachable nodes. Start any that are stopped. If they are \
        running, restore the network connection";
    match app.limit_status.health() {
        // A drained node still serves the requests that reach it.
        Health::NotReady(DRAINED_REASON) => {
            let summary = format!("{node} is not ready, because it is being drained");
            let id = app.node.to_str().unwrap_or_default();
            let next = format!("Stop the node, or return it to service with `gateway cluster drain {id} --undo`");
            let impact = "None. Load balancers send requests to the other nodes";
            all.push(new_finding("not_ready", &node, false, text([&summary, impact, &next])));
        }
        Health::NotReady(reason) => {
            let blocker = app.admission.upgrade_blocker();
            let summary = format!("{node} is not ready: {}", blocker.as_deref().unwrap_or(reason));
            let next = match reason {
                REMOVED_REASON => {
                    "Stop the node. To bring it back, empty its data directory and add it with a new ID (`gateway \
                     init --join`)"
                }
                LEFT_REASON => "Check the node's log for the cause, fix it, and restart the node",
                _ if blocker.is_some() => "Run `gateway cluster status` to see each member's version",
                _ => next,
            };
            all.push(new_finding(
                "not_ready",
                &node,
                true,
                text([&summary, &format!("Requests sent to {node} are delayed or rejected"), next]),
            ));
        }
        Health::Degraded(mode) => {
            let summary =
                format!("{node} cannot reach a majority of the cluster, and is running in degraded mode ({mode})");
            let impact = format!("Requests sent to {node} are handled according to each model's `degraded_mode`");
            all.push(new_finding("no_majority", &node, true, text([&summary, &impact, next])));
        }
        Health::Ready => {}
    }
    all
}

/// Returns a `doctor` finding for each node whose network round trip from this node is too long for reliable leader
/// elections. The two nodes of such a pair report the same finding.
fn check_peer_latency(app: &App) -> Vec<KeyedFinding> {
    let own_id: u64 = app.node.to_str().ok().and_then(|id| id.parse().ok()).unwrap_or_default();
    let finding = |(other, round_trip): (u64, Duration)| {
        let pair = format!("nodes {} and {}", own_id.min(other), own_id.max(other));
        let round_trip_ms = round_trip.as_millis();
        let summary = format!(
            "the round trip between {pair} takes {round_trip_ms} ms, more than half of `cluster.election_ms_min`"
        );
        let impact = "If the leader fails, electing a new one may be slow or may not complete, which affects all \
            requests"
            .to_owned();
        let next = if round_trip_ms <= ROUND_TRIP_MS_MAX {
            "set `cluster.election_ms_min = 750` and `cluster.election_ms_max = 949` on every node, and restart the nodes one at a time".to_owned()
        } else {
            format!(
                "Move the nodes closer together. The gateway does not support round trips longer than \
                 {ROUND_TRIP_MS_MAX} ms"
            )
        };
        new_finding("nodes_far_apart", &pair, false, [summary, impact, next])
    };
    app.limit_status.nodes_too_far().into_iter().map(finding).collect()
}

/// Returns a `doctor` finding if a quota period should have ended, but the cluster still counts usage in it.
fn check_quota_period(app: &App) -> Option<KeyedFinding> {
    let period = app.limit_status.overdue_period()?;
    let texts = [
        &*format!("The {period} has ended, but the cluster has not started the next budget period"),
        "Budgets and quotas do not reset, and usage is recorded in the period that has ended",
        "A majority of the voters must be running and agree on the time. Check their clocks with `gateway cluster \
         status`, and check that every node has the same `quotas.time_zone`",
    ];
    Some(new_finding("period_overdue", "", true, texts.map(str::to_owned)))
}

/// Returns a `doctor` finding while the protections that need the current feature level are disabled.
fn check_upgrade(app: &App) -> Option<KeyedFinding> {
    let texts = [
        "The upgrade to this release is not finalized",
        "New features are disabled, including encryption without `seal.key` and protection from a database restore",
        "Once all nodes are upgraded and you no longer need a rollback, run `gateway cluster upgrade finalize`",
    ];
    let is_pending = app.admission.has_joined() && !app.admission.is_finalized();
    is_pending.then(|| new_finding("upgrade_pending", "", false, texts.map(str::to_owned)))
}

/// Returns `doctor` findings about a second cluster that uses the same database, or a second running copy of a node.
/// Such a duplicate enforces limits independently, so usage can reach twice each limit.
fn check_duplicates(app: &App) -> Vec<KeyedFinding> {
    let is_reported =
        |kind: &str| kind != DuplicateInstances::COPIED_DATA || app.started_at.elapsed() < INCIDENT_RETENTION;
    let duplicates = app.duplicates.all().into_iter().filter(|(kind, _)| is_reported(kind));
    let next = |kind: &str| match kind {
        DuplicateInstances::TWO_CLUSTERS => {
            "Stop one of the two clusters, or give it a separate database in `identity.database_url`"
        }
        DuplicateInstances::DUPLICATE_NODE => {
            "Stop the duplicate node. Clear its data directory before you add it to the cluster with a new ID"
        }
        _ => {
            "If the process that used this data directory before has stopped permanently, no action is needed. \
             Otherwise, stop this node, because a copied data directory cannot run as a separate node"
        }
    };
    let finding = |(kind, summary): (&'static str, String)| {
        let impact =
            "Usage can reach twice each limit, quota and budget, because the two instances count separately".to_owned();
        new_finding(kind, "", kind != DuplicateInstances::COPIED_DATA, [summary, impact, next(kind).to_owned()])
    };
    duplicates.map(finding).collect()
}

/// The `kind` of the `doctor` finding that reports a monthly usage report that could not be delivered.
pub(crate) const REPORT_UNSENT: &str = "report_unsent";

/// The `kind` of the `doctor` finding that reports an overdue scheduled backup.
pub(crate) const BACKUP_MISSED: &str = "backup_missed";

/// The `kind` of the `doctor` finding that reports a usage feed that is behind.
pub(crate) const USAGE_FEED_DELAYED: &str = "usage_feed_delayed";

/// The `kind` of the `doctor` finding that reports undelivered usage records that will soon expire.
pub(crate) const USAGE_FEED_RETENTION: &str = "usage_feed_retention";

/// The `kind` of the `doctor` finding that reports a model that is charged a fallback price.
pub(crate) const FALLBACK_PRICE: &str = "fallback_price";

/// The `kind` of the `doctor` finding that reports a model's retirement date.
pub(crate) const MODEL_RETIRING: &str = "model_retiring";

/// The `kind` of the `doctor` finding that reports a list price that waits for approval.
pub(crate) const CATALOG_PRICE_HELD: &str = "catalog_price_held";

/// Returns a `doctor` finding for each notice that this node's background jobs have posted. A notice is a condition
/// that needs an operator's attention although nothing has failed, such as differing configuration files.
fn check_notices(app: &App) -> Vec<KeyedFinding> {
    let finding = |(kind, summary): (&'static str, String)| {
        let pace_advice = burn_rate::recommended_commands(&summary);
        let (impact, next) = match kind {
            config_drift::FINDING => (
                "Requests for these models can get different results depending on the node that receives them",
                "Make the files match, and each node will reload its file automatically. To define a model on all \
                 nodes without editing files, use `gateway model create`",
            ),
            database_check::DATABASES_DIFFER => (
                "Some API keys and users exist on only some of the nodes",
                "Set `identity.database_url` to the same database on every node. To copy existing data into it, run \
                 `gateway database move --to URL`",
            ),
            database_check::TENANTS_MISSING => (
                "All requests with the missing keys are rejected with status 401",
                "On the machine that has the previous database, run `gateway database move --to URL` to copy the data \
                 into the new one. If the data is lost, run `gateway cluster restore FILE --only-database`",
            ),
            rewind_finding::DATABASE_REWOUND => (
                "Keys, users, teams, limits, prices and other settings from that time are lost. Suspensions and \
                 revocations still apply",
                "Repeat the lost changes, including key rotations, which leave a key without a valid secret. Have your \
                 SCIM directory send all users and groups again. The audit event `database.rewind` lists the affected IDs",
            ),
            REPORT_UNSENT => (
                "The report's recipients have not received it",
                "Check `monthly_report.folder` or `monthly_report.url`. Delivery is retried within 10 minutes",
            ),
            BACKUP_MISSED => (
                "If the cluster is lost, changes since the last successful backup cannot be restored",
                "Run `gateway cluster backup-status` to see the cause. The backup is retried automatically",
            ),
            USAGE_FEED_DELAYED => (
                "The data warehouse is missing usage records until the feed catches up",
                "Run `gateway doctor --jobs` to see the error of `usage-feed`. Check `[usage_feed]` on every node",
            ),
            USAGE_FEED_RETENTION => (
                "Until they are delivered, these and all later records will be kept beyond `usage.retention_days`",
                "Fix the feed's destination. To let the records expire instead, remove `[usage_feed]` from every node",
            ),
            FALLBACK_PRICE => (
                "Budgets run out early until the model has a price. The difference is then refunded",
                "Set the model's price, or run `gateway model price import` to import it from a catalog",
            ),
            MODEL_RETIRING => (
                "From that day, requests to this target can fail",
                "Set the target's `upstream_model` to a current model, or have these keys request another model",
            ),
            CATALOG_PRICE_HELD => (
                "The previous price still applies, so spend may differ from the provider's bill",
                "Review the change with `gateway catalog show`, and apply it with `gateway catalog approve`",
            ),
            burn_rate::FINDING => {
                ("None yet. Once the budget is exhausted, the team's requests will be rejected", pace_advice.as_str())
            }
            _ => (
                "None yet. The previous price still applies",
                "Run `gateway model price update --accept` to accept the catalog price, or set your own with `gateway \
                 model price set`",
            ),
        };
        // A retirement stays the same finding while its list of keys changes.
        let about = summary.split(". ").next().filter(|_| kind == MODEL_RETIRING).unwrap_or(&summary).to_owned();
        new_finding(
            kind,
            &about,
            kind == database_check::TENANTS_MISSING,
            [summary, impact.to_owned(), next.to_owned()],
        )
    };
    let all = app.notices().into_iter();
    all.flat_map(|(kind, messages)| messages.into_iter().map(move |summary| (kind, summary))).map(finding).collect()
}

/// Returns `doctor` findings for incidents that can explain errors or delays that clients saw: a recent stall of this
/// node, lost usage journal entries, or conflicting copies of the replicated cluster state.
fn check_incidents(app: &App) -> Vec<KeyedFinding> {
    let mut all = Vec::new();
    let node = node_subject(app);
    if let Some((length, _)) = app.limit_status.last_stall().filter(|(_, ago)| *ago < INCIDENT_RETENTION) {
        let summary = format!("{node} stalled for {} and has resumed", elapsed(length));
        let texts = [
            &*summary,
            "Requests that were running on this node during the stall were delayed or failed",
            "If the node was paused on purpose, no action is needed. Otherwise, check the machine's load and memory \
             (`uptime`, `dmesg`)",
        ];
        all.push(new_finding("stood_still", &node, false, texts.map(str::to_owned)));
    }
    let tokens = app.journal.written_off_tokens();
    if tokens > 0 && app.started_at.elapsed() < INCIDENT_RETENTION {
        let summary = format!(
            "{node} lost the latest entries of its usage journal on disk, so {} charged to quotas cannot be matched to \
             requests",
            plural(tokens, "token")
        );
        let texts = [
            &*summary,
            "Reports show these tokens with the status `lost` and without a key",
            "If the machine did not crash or restart, check the disk that contains `data_dir`",
        ];
        all.push(new_finding("journal_lost", &node, false, texts.map(str::to_owned)));
    }
    if app.limit_status.ledgers_differ() {
        let texts = [
            "The nodes have conflicting copies of the cluster state, and no copy has a majority",
            "Each node may count usage against limits differently",
            "Start any nodes that are down. If all nodes are running, run `gateway cluster verify` to see which ones \
             differ, and restore a backup",
        ];
        all.push(new_finding("ledgers_differ", "", true, texts.map(str::to_owned)));
    }
    all
}

fn check_stores(app: &App) -> Vec<KeyedFinding> {
    let mut all = Vec::new();
    if app.identity.database_is_down() {
        let texts = [
            "The database is not responding",
            "Admin changes, reports and API keys that no node has cached are unavailable. Usage records are buffered \
             on disk and will not be lost",
            "Start the database, or correct `identity.database_url`. The node's log contains the connection error",
        ];
        all.push(new_finding("database_down", "", true, texts.map(str::to_owned)));
    }
    if let Some(cause) = app.identity.redis_error() {
        let summary = format!("API keys cannot be cached in Redis: {cause}");
        let next = match cause.contains("full") {
            true => {
                "Check memory usage with `redis-cli info memory`. Raise `maxmemory`, or enable eviction with \
                 `maxmemory-policy allkeys-lru`"
            }
            false => "Start Redis, or correct `identity.redis_url`. Test the connection with `redis-cli ping`",
        };
        let texts = [&*summary, "API keys are looked up in the database instead, which is slightly slower", next];
        all.push(new_finding("redis_down", "", false, texts.map(str::to_owned)));
    }
    all
}

fn check_requests(app: &App) -> Vec<KeyedFinding> {
    let mut all = Vec::new();
    // Without a majority, requests wait for the cluster and not for a model's capacity. `check_node` reports that.
    if app.limit_status.is_confirmed() {
        all.extend(check_queues(app));
    }
    let rejected = app.activity.rejected_requests.groups_since(base::clock::wall_us().saturating_sub(RECENT_WINDOW_US));
    let mut by_limit: BTreeMap<Scope, u64> = BTreeMap::new();
    for (count, rejected) in &rejected {
        if let Some(scope) = rejected.limit_owner {
            *by_limit.entry(scope).or_default() += count;
        }
    }
    for (count, rejected) in rejected {
        let count = rejected.limit_owner.map_or(count, |scope| by_limit[&scope]);
        all.extend(check_rejections(count, &rejected));
    }
    all
}

/// Returns a finding for each model that is at capacity, longest queue first.
fn check_queues(app: &App) -> Vec<KeyedFinding> {
    // A request also waits while the leader decides on it, which can include recalling other nodes' capacity.
    let wait_min = QUEUE_WAIT_MIN + 2 * app.admission.leader_decision_time();
    let mut queues = app.limit_status.queues();
    queues.retain(|queue| queue.longest >= wait_min);
    if queues.is_empty() {
        return Vec::new();
    }
    let mut pools: BTreeMap<_, _> =
        app.limit_status.pools().into_iter().map(|pool| (pool.pool.clone(), pool)).collect();
    let mut heaviest = BTreeMap::new();
    for (model, key, requests) in app.activity.running_calls.counts_descending() {
        heaviest.entry(model).or_insert((key, requests));
    }
    let check = |queue: &Queue| {
        let pool = pools.remove(&*queue.pool).unwrap_or_default();
        check_queue(app, queue, &pool, heaviest.get(&queue.pool).copied())
    };
    queues.iter().filter_map(check).collect()
}

/// Builds the finding for a model whose requests are queued, naming the limit that was reached and the API key with the
/// most running requests (`holder`). Returns `None` if the wait is short and no limit is close to being reached.
fn check_queue(app: &App, queue: &Queue, pool: &PoolGauge, holder: Option<(KeyId, u64)>) -> Option<KeyedFinding> {
    let Queue { pool: model, requests: waiting, longest } = queue;
    let [tokens, requests, input_tokens, output_tokens] =
        pool.limits.rates().map(|limit| limit.map(|limit| limit.burst));
    let limits = [
        (pool.limits.concurrent, pool.in_flight, "concurrency limit", "--concurrency N"),
        (requests, pool.used[1], "request rate limit", "--rps N"),
        (tokens, pool.used[0], "token rate limit", "--tokens-per-sec N"),
        (input_tokens, pool.used[2], "input token rate limit", "--input-tpm N"),
        (output_tokens, pool.used[3], "output token rate limit", "--output-tpm N"),
    ];
    let part = |limit: u64, used: u64| used.saturating_mul(1_000) / limit.max(1);
    let fullest = limits.into_iter().filter_map(|(limit, used, name, flag)| Some((part(limit?, used), name, flag)));
    let fullest = fullest.max_by_key(|(part, ..)| *part);
    let has_replicas =
        app.replicas.with_state(|state| state.replica_set(model).is_some_and(|set| set.wanted > 0)) == Some(true);
    let server = model.strip_prefix(store::tool_limits::MCP_PREFIX);
    let (cause, next) = match fullest {
        Some((part, name, flag)) if server.is_some() && part >= SATURATED_PERMILLE => (
            format!("its {name} has been reached"),
            format!("Raise the limit with `gateway mcp update {} {flag}`", server?),
        ),
        // A tool call waits only a few seconds, and an MCP server has no targets to check.
        _ if server.is_some() => return None,
        _ if has_replicas && fullest.is_none_or(|(part, ..)| part < SATURATED_PERMILLE) => (
            "all of its replicas are at capacity".to_owned(),
            format!("Run `gateway model replica list {}` to see how many replicas are needed", shell_quote(model)),
        ),
        // Requests wait briefly during a leader change.
        Some((part, ..)) if part < SATURATED_PERMILLE && *longest < UNEXPLAINED_WAIT_MIN => return None,
        Some((part, ..)) if part < SATURATED_PERMILLE => (
            "none of its own limits has been reached".to_owned(),
            format!(
                "Run `gateway cluster status` to check that the cluster has a leader, and `gateway model explain {}` \
                 to check the model's targets",
                shell_quote(model)
            ),
        ),
        Some((_, name, flag)) => (
            format!("its {name} has been reached"),
            format!("Raise the limit with `gateway model limits update {} {flag}`", shell_quote(model)),
        ),
        None if *longest < UNEXPLAINED_WAIT_MIN => return None,
        None => (
            "it has no limits of its own, so a target or its provider might be at a limit".to_owned(),
            format!("Run `gateway model explain {}` to see which targets are available", shell_quote(model)),
        ),
    };
    let subject = server.map_or_else(|| format!("model \"{model}\""), |name| format!("MCP server \"{name}\""));
    let summary = format!("{subject} has {} in its queue: {cause}", plural(*waiting, "request"));
    let of = holder.map(|(id, _)| id.scope());
    let impact = match holder {
        Some((_, calls)) => {
            format!("Requests for {subject} are delayed. The heaviest user is {{}} (running requests: {calls})")
        }
        None => format!("Requests for {subject} are delayed, and are rejected if they time out in the queue"),
    };
    let next = format!("{next}. Run `gateway top` to see who is using the capacity");
    let (about, finding) = new_finding("capacity_full", model, false, [summary, impact, next]);
    Some((about, Finding { of, ..finding }))
}

/// Returns a phrase for messages that describes the kind of limit behind an error code, e.g. "a rate limit".
fn limit_kind(code: &str) -> &'static str {
    match code {
        "insufficient_quota" | "session_budget_spent" => "a quota or budget",
        "rate_limit_exceeded" => "a rate limit",
        _ => "one of its limits",
    }
}

/// Returns the advice for a `doctor` finding about rejections with the error code `code`. The advice names the CLI
/// commands that show the details.
fn limit_next_step(code: &str) -> &'static str {
    if code == "rate_limit_exceeded" {
        "Run `gateway logs --errors` to see the rejected requests and their keys, then `gateway why KEY` to see which \
         limit was reached"
    } else {
        "Run `gateway budget show {}` to see its quotas, and `gateway logs --errors` to see the rejected requests and \
         their keys"
    }
}

/// Builds a finding from `count` recent rejections like `rejected`: either a key, user or team has reached a limit, or
/// a client keeps retrying an invalid request. Returns `None` if neither applies.
fn check_rejections(count: u64, rejected: &RejectedRequest) -> Option<KeyedFinding> {
    let RejectedRequest { reason, status, key, limit_owner: limit_of, client, .. } = rejected;
    if let Some(scope) = limit_of {
        let summary = format!("{{}} has reached {} ({reason})", limit_kind(reason));
        let impact = format!("{} rejected in the last minute", plural(count, "request"));
        let next = limit_next_step(reason).to_owned();
        let (about, finding) = new_finding("limit_reached", &format::scope(*scope), false, [summary, impact, next]);
        return Some((about, Finding { of: Some(*scope), ..finding }));
    }
    // A client that is rejected because a model is at capacity is not at fault.
    if count < RETRY_LOOP_THRESHOLD || !(400..500).contains(status) || *status == 429 {
        return None;
    }
    let next = "Run `gateway logs --errors` to see the requests and their error messages, then ask the client's owner to \
        fix them";
    let (about, caller) = match (key, client) {
        (Some((id, _)), _) => (format::scope(id.scope()), "{}".to_owned()),
        (None, Some(client)) => (client.to_string(), format!("a client at {client}")),
        (None, None) => return None,
    };
    let summary = format!("{caller} keeps sending requests that are rejected with status {status} ({reason})");
    let impact = format!("{} rejected in the last minute", plural(count, "request"));
    let (about, finding) = new_finding("client_loops", &about, false, [summary, impact, next.to_owned()]);
    let key_scope = key.as_ref().map(|(id, _)| id.scope());
    Some((about, Finding { of: key_scope, ..finding }))
}
