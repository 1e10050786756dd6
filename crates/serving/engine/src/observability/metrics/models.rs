//! Counts requests, tokens and cost by model and by team, in a bounded number of time series.
//!
//! A request finds its counters under a read lock, without allocating or hashing. Teams are counted by ID and get their
//! names at scrape time, so that a renamed team keeps its counters. Usage beyond a limit is counted under [`OTHER`].

use super::access::{self, ScrapeAccess};
use super::histogram::LatencyHistogram;
use super::teams::{TeamBudget, TeamNames, TeamSnapshot};
use super::text::Family;
use base::clock::boot_us;
use gateway_config::SecretError;
use http::HeaderMap;
use ledger::model::TeamId;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use store::identity::Dollars;
use store::usage::request_log::{LogHead, LogRecord, LogUsage, Outcome};

/// The label of the models and teams that exceed a limit on time series.
const OTHER: &str = "_other";
/// The label of a request that has no known model, or no team.
const NONE: &str = "_none";

const STATUSES: [&str; 6] = ["2xx", "4xx", "429", "5xx", "interrupted", "canceled"];
/// The token types. They do not overlap, so their sum is the total number of tokens.
const TOKEN_TYPES: [&str; 3] = ["uncached_input", "cached_input", "output"];

type TeamLabel = Option<TeamId>;

/// The metrics by model and by team.
#[derive(Debug, Default)]
pub struct ModelMetrics {
    config: gateway_config::Metrics,
    table: RwLock<Table>,
    teams: RwLock<Arc<TeamSnapshot>>,
}

#[derive(Debug, Default)]
struct Table {
    models: BTreeMap<Arc<str>, ModelEntry>,
    /// The number of entries in `models`, excluding [`OTHER`] and [`NONE`].
    model_count: usize,
    /// The total number of entries in the `teams` of all models.
    team_count: usize,
}

#[derive(Debug, Default)]
struct ModelEntry {
    counters: Arc<ModelCounters>,
    teams: BTreeMap<TeamLabel, TeamEntry>,
    /// The usage of the teams that exceed `max_team_models`.
    other_teams: UsageCounters,
}

#[derive(Debug, Default)]
struct ModelCounters {
    /// The number of requests for each of [`STATUSES`].
    requests: [AtomicU64; STATUSES.len()],
    duration: LatencyHistogram,
    ttft: LatencyHistogram,
    usage: UsageCounters,
}

#[derive(Debug)]
struct TeamEntry {
    usage: UsageCounters,
    created_us: u64,
}

/// The tokens of each of [`TOKEN_TYPES`], followed by the cost in nano-USD.
type Amounts = [u64; 4];

#[derive(Debug, Default)]
struct UsageCounters([AtomicU64; 4]);

impl UsageCounters {
    fn add(&self, amounts: Amounts) {
        for (counter, amount) in self.0.iter().zip(amounts).filter(|&(_, amount)| amount > 0) {
            counter.fetch_add(amount, Ordering::Relaxed);
        }
    }

    fn read(&self) -> Amounts {
        self.0.each_ref().map(|counter| counter.load(Ordering::Relaxed))
    }
}

fn is_placeholder(model: &str) -> bool {
    model == OTHER || model == NONE
}

impl Table {
    /// Returns the entry that counts `model`, or `None` if that entry must be created first.
    fn find(&self, model: &str, max_models: usize) -> Option<&ModelEntry> {
        let overflow = || self.models.get(OTHER).filter(|_| self.model_count >= max_models && !is_placeholder(model));
        self.models.get(model).or_else(overflow)
    }

    /// Returns the entry that counts `model`, and creates that entry if necessary.
    fn insert(&mut self, model: &str, max_models: usize) -> &mut ModelEntry {
        let is_new = !is_placeholder(model) && !self.models.contains_key(model);
        if is_new && self.model_count >= max_models {
            return self.models.entry(OTHER.into()).or_default();
        }
        self.model_count += usize::from(is_new);
        self.models.entry(model.into()).or_default()
    }

    fn recount(&mut self) {
        self.model_count = self.models.keys().filter(|model| !is_placeholder(model)).count();
        self.team_count = self.models.values().map(|entry| entry.teams.len()).sum();
    }
}

impl ModelMetrics {
    pub(super) fn new(config: &gateway_config::Metrics) -> Self {
        Self { config: config.clone(), ..Self::default() }
    }

    /// Returns whether the team metrics are enabled, which requires a metrics token.
    pub fn has_teams(&self) -> bool {
        !self.config.token.is_empty()
    }

    /// Returns the metrics that a scrape with these request headers can read.
    pub async fn authorize(&self, headers: &HeaderMap) -> Result<ScrapeAccess, SecretError> {
        access::authorize(&self.config.token, headers).await
    }

    /// Counts a finished request under the model that its client requested.
    pub fn record_request(&self, record: &LogRecord) {
        let LogRecord { head, details, .. } = record;
        if head.endpoint.is_empty() {
            return;
        }
        let count = |entry: &ModelEntry| {
            entry.counters.requests[status_index(head)].fetch_add(1, Ordering::Relaxed);
            // Fast failures would hide a slow model, and no client waits for a line of a batch.
            if head.outcome == Outcome::Success && !head.is_batch {
                entry.counters.duration.observe(details.latency_us);
            }
            if let Some(ttft_us) = details.ttft_us {
                entry.counters.ttft.observe(ttft_us);
            }
        };
        // Only the configured name is used, because a client can send any number of different model names.
        let model = head.pool.as_deref().unwrap_or(NONE);
        let is_counted = self.table.read().find(model, self.config.max_models).map(count).is_some();
        if !is_counted {
            count(self.table.write().insert(model, self.config.max_models));
        }
    }

    /// Counts the tokens and the cost of an upstream attempt. `model` is the configured name of the model that served
    /// the attempt.
    pub fn record_usage(&self, model: &str, team: TeamLabel, usage: LogUsage) {
        let cached = usage.cached_tokens.min(usage.input_tokens);
        let amounts = [usage.input_tokens - cached, cached, usage.output_tokens, usage.cost_nano_usd];
        if amounts == [0; 4] {
            return;
        }
        let is_counted = self.try_add_usage(&self.table.read(), model, team, amounts).is_some();
        if is_counted {
            return;
        }
        let mut table = self.table.write();
        let has_capacity = self.has_teams() && table.team_count < self.config.max_team_models;
        let teams = &mut table.insert(model, self.config.max_models).teams;
        if has_capacity && !teams.contains_key(&team) {
            teams.insert(team, TeamEntry { usage: UsageCounters::default(), created_us: boot_us() });
            table.team_count += 1;
        }
        self.try_add_usage(&table, model, team, amounts).expect("the counters were just created");
    }

    /// Adds `amounts` to the model's and the team's counters. Returns `None`, and adds nothing, if one of the counters
    /// must be created first.
    fn try_add_usage(&self, table: &Table, model: &str, team: TeamLabel, amounts: Amounts) -> Option<()> {
        let entry = table.find(model, self.config.max_models)?;
        if self.has_teams() {
            let overflow = (table.team_count >= self.config.max_team_models).then_some(&entry.other_teams);
            entry.teams.get(&team).map(|team| &team.usage).or(overflow)?.add(amounts);
        }
        entry.counters.usage.add(amounts);
        Some(())
    }

    /// Replaces the team names and budgets, and removes the time series of deleted teams.
    pub fn set_teams(&self, names: Arc<TeamNames>, budgets: Vec<TeamBudget>) {
        let is_deleted = |id: &TeamLabel, team: &TeamEntry| {
            id.is_some_and(|id| team.created_us < names.read_at_us && !names.by_id.contains_key(&id))
        };
        let has_deleted_team = |entry: &ModelEntry| entry.teams.iter().any(|(id, team)| is_deleted(id, team));
        let has_deleted = self.table.read().models.values().any(has_deleted_team);
        if has_deleted {
            let mut table = self.table.write();
            table.models.values_mut().for_each(|entry| entry.teams.retain(|id, team| !is_deleted(id, team)));
            table.recount();
        }
        *self.teams.write() = Arc::new(TeamSnapshot::new(names, budgets, self.config.max_budgets));
    }

    /// Removes the time series of the models that no longer exist.
    pub fn remove_deleted_models(&self, exists: impl Fn(&str) -> bool) {
        let is_kept = |model: &str| is_placeholder(model) || exists(model);
        let has_deleted = self.table.read().models.keys().any(|model| !is_kept(model));
        if has_deleted {
            let mut table = self.table.write();
            table.models.retain(|model, _| is_kept(model));
            table.recount();
        }
    }

    /// Writes the metrics that `access` allows in the Prometheus text format.
    pub fn write(&self, out: &mut Vec<u8>, access: ScrapeAccess) {
        let teams = self.teams.read().clone();
        let table = self.table.read();
        let models: Vec<_> = table.models.iter().map(|(name, entry)| (name.clone(), entry.counters.clone())).collect();
        let limits = [
            ("max_models", table.model_count >= self.config.max_models),
            ("max_team_models", self.has_teams() && table.team_count >= self.config.max_team_models),
            ("max_budgets", teams.omits_budgets),
        ];
        let team_usage = (access == ScrapeAccess::Teams).then(|| read_team_usage(&table, &teams.names));
        // The text is formatted without the lock, so that a scrape never delays a request.
        drop(table);
        write_models(out, &models);
        let help = "Whether a limit on time series in the `[metrics]` section has been reached (1) or not (0).";
        let mut family = Family::gauge(out, "tokligence_series_limit_reached", help);
        for (limit, is_reached) in limits {
            family.write_series(&[("limit", limit)], u8::from(is_reached));
        }
        if let Some(usage) = team_usage {
            write_team_usage(out, usage);
            teams.write_budgets(out);
        }
    }
}

/// Returns the position of a request's status class in [`STATUSES`].
fn status_index(head: &LogHead) -> usize {
    match (head.outcome, head.status) {
        (Outcome::Canceled, _) => 5,
        (_, 500..) => 3,
        (_, 429) => 2,
        (_, 400..) => 1,
        (Outcome::Success, _) => 0,
        // The response started with a success status, but was not completed.
        _ => 4,
    }
}

/// The usage of one model by one team, as `(model, team name, amounts)`.
type TeamUsage<'a> = (Arc<str>, &'a str, Amounts);

/// Copies the team counters. A new team is omitted until its name has been read.
fn read_team_usage<'a>(table: &Table, names: &'a TeamNames) -> Vec<TeamUsage<'a>> {
    let mut usage = Vec::with_capacity(table.team_count);
    for (model, entry) in &table.models {
        for (id, team) in &entry.teams {
            let name = id.map_or(Some(NONE), |id| names.by_id.get(&id).map(AsRef::as_ref));
            usage.extend(name.map(|name| (model.clone(), name, team.usage.read())));
        }
        let other = entry.other_teams.read();
        if other != [0; 4] {
            usage.push((model.clone(), OTHER, other));
        }
    }
    usage
}

fn write_models(out: &mut Vec<u8>, models: &[(Arc<str>, Arc<ModelCounters>)]) {
    let help = "Client requests, by model and status: `2xx`, `4xx`, `429`, `5xx`, `interrupted` or `canceled`.";
    let mut requests = Family::counter(out, "tokligence_model_requests_total", help);
    for (model, counters) in models {
        for (status, count) in STATUSES.iter().zip(&counters.requests) {
            requests.write_series(&[("model", model), ("status", status)], count.load(Ordering::Relaxed));
        }
    }
    let help = "Time from a successful request's arrival to the end of its response, including queue time and retries.";
    let mut durations = Family::histogram(out, "tokligence_model_request_duration_seconds", help);
    for (model, counters) in models {
        counters.duration.write(&mut durations, &[("model", model)]);
    }
    let help = "Time from a streaming request's arrival to its first token (TTFT), including queue time and retries.";
    let mut ttfts = Family::histogram(out, "tokligence_model_ttft_seconds", help);
    for (model, counters) in models {
        counters.ttft.write(&mut ttfts, &[("model", model)]);
    }
    let help = "Tokens, by model and type: `uncached_input`, `cached_input` or `output`.";
    let mut tokens = Family::counter(out, "tokligence_model_tokens_total", help);
    for (model, counters) in models {
        for (token_type, count) in TOKEN_TYPES.iter().zip(counters.usage.read()) {
            tokens.write_series(&[("model", model), ("type", token_type)], count);
        }
    }
}

fn write_team_usage(out: &mut Vec<u8>, usage: Vec<TeamUsage<'_>>) {
    // A team can have the name of a placeholder, and Prometheus rejects a series that appears twice.
    let mut totals: BTreeMap<(Arc<str>, &str), Amounts> = BTreeMap::new();
    for (model, team, amounts) in usage {
        let total = totals.entry((model, team)).or_default();
        total.iter_mut().zip(amounts).for_each(|(total, amount)| *total = total.saturating_add(amount));
    }
    let help = "Tokens, by model, team and type. Requires the metrics token.";
    let mut tokens = Family::counter(out, "tokligence_team_tokens_total", help);
    for ((model, team), amounts) in &totals {
        for (token_type, count) in TOKEN_TYPES.iter().zip(amounts) {
            tokens.write_series(&[("model", model), ("team", team), ("type", token_type)], count);
        }
    }
    let help = "Cost in USD, by model and team. Requires the metrics token.";
    let mut costs = Family::counter(out, "tokligence_team_cost_usd_total", help);
    for ((model, team), [.., cost_nano_usd]) in &totals {
        costs.write_series(&[("model", model), ("team", team)], Dollars(*cost_nano_usd));
    }
}

#[cfg(test)]
mod tests;
