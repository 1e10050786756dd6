//! The data model of a batch, and the status and cost estimate derived from it. Times are in microseconds since the
//! Unix epoch, and costs are in nano-USD.

use super::Id;
use crate::format::rfc3339;
use ledger::model::KeyId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The number of finished lines (requests) that are needed before the cost of the whole batch is estimated from them.
pub const SAMPLE_LINES: u64 = 100;

/// A batch of requests that run asynchronously.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Batch {
    /// The ID of the batch.
    pub id: Id,
    /// The ID of the owner, which is the API key that created the batch, combined with its end user if there is one.
    /// Only the owner can access the batch.
    pub owner: Id,
    /// The ID of the API key that the batch's requests use.
    pub key_id: KeyId,
    /// The API format through which the batch was created.
    pub dialect: Dialect,
    /// The ID of the ledger session that tracks the batch's usage and budget, or `None` if scheduling is disabled.
    pub session: Option<Id>,
    /// The model that the first request in the batch's input file specifies.
    pub model: String,
    /// The ID of the input file, which contains one request per line.
    pub input_file: Id,
    /// The time at which the batch was created, in microseconds since the Unix epoch.
    pub created_at: u64,
    /// The parameters that the client requested.
    pub params: BatchParams,
    /// The current state of the batch.
    pub progress: Progress,
}

/// The API format of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// OpenAI's format, served at `/v1/batches`.
    #[default]
    Openai,
    /// Anthropic's format, served at `/v1/messages/batches`.
    Anthropic,
}

impl Dialect {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Openai => "openai",
            Self::Anthropic => "anthropic",
        }
    }

    /// Returns the prefix of batch IDs in this API format.
    pub fn id_prefix(self) -> &'static str {
        match self {
            Self::Openai => "batch_",
            Self::Anthropic => "msgbatch_",
        }
    }
}

/// The parameters with which a batch was created.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BatchParams {
    /// The API endpoint to which the batch's requests are sent.
    pub endpoint: String,
    /// The completion window, which is the time within which the batch must finish, as the client wrote it (e.g.
    /// `24h`).
    pub window: String,
    /// The time by which the batch must finish, in microseconds since the Unix epoch.
    pub expires_at: u64,
    /// The number of lines in the input file. Each line is one request.
    pub lines: u64,
    /// The total size of the lines in the input file, in bytes.
    pub bytes: u64,
    /// The metadata that the client supplied.
    pub metadata: Option<BTreeMap<String, String>>,
    /// The headers that every request in the batch inherits from the HTTP request that created the batch.
    pub headers: Vec<(String, String)>,
    /// The spend limit that the client set for the batch, in nano-USD, or `None` if it set none.
    pub budget_nano_usd: Option<u64>,
    /// The token limit that the client set for the batch, or `None` if it set none.
    pub tokens: Option<u64>,
    /// The client's agent session in which the batch was created, if any. The session that tracks the batch's own usage
    /// becomes a child of this session.
    pub parent_session: Option<String>,
    /// The time for which the batch's result files are kept, in microseconds.
    pub results_kept_us: u64,
    /// Whether the owner's personal data was erased while the batch was running. The batch and its results are then
    /// deleted as soon as it ends. This is the only parameter that changes after the batch is created.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_erased: bool,
}

/// The reason why a batch stopped before running all of its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndReason {
    /// The batch was canceled.
    Cancelled,
    /// The batch did not finish within its completion window.
    Expired,
    /// The input file is invalid, or the batch would cost more than the available budget.
    Failed,
}

/// An error that made a batch fail, in OpenAI's format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The machine-readable error code.
    pub code: String,
    /// The human-readable error message.
    pub message: String,
    /// The one-based number of the invalid line in the input file, or `None` if the error does not concern one line.
    pub line: Option<u64>,
    /// The name of the invalid field.
    pub param: Option<String>,
}

/// A worker that processes a batch on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worker {
    /// The ID of the node.
    pub node: u64,
    /// An ID that identifies one run of the node's process.
    pub process: u64,
    /// A heartbeat counter, which is incremented each time the worker reports to the database.
    pub beat: u64,
}

/// The predicted completion time of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forecast {
    /// The best-case completion time, in microseconds since the Unix epoch.
    pub earliest: u64,
    /// The most likely completion time, in microseconds since the Unix epoch.
    pub likely: u64,
    /// The worst-case completion time, in microseconds since the Unix epoch.
    pub latest: u64,
    /// The number of weeks of usage history on which the forecast is based.
    pub weeks: u64,
}

/// The cost of a batch's successful requests in nano-USD, split into input and output. `Totals` keeps one value at
/// regular prices and one at the provider's batch prices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Costs {
    /// The cost of the input tokens, in nano-USD.
    pub prompts: u64,
    /// The cost of the output and of any other charges that are not for input, in nano-USD.
    pub answers: u64,
}

/// The counts, sizes, tokens and costs of a batch's finished lines. Each line is one request in the input file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// The number of successful lines.
    pub answered: u64,
    /// The number of failed lines.
    pub failed: u64,
    /// The total size of the finished lines in the input file, whether they succeeded or failed, in bytes.
    pub bytes: u64,
    /// The total size of the successful lines in the input file, in bytes.
    pub answered_bytes: u64,
    /// The number of lines that were completed through a provider's batch API, as opposed to being sent as regular
    /// requests.
    pub served: u64,
    /// The actual cost of the finished lines, in nano-USD.
    pub cost: u64,
    /// The number of input tokens.
    pub input_tokens: u64,
    /// The number of input tokens that were read from a cache.
    pub cached_tokens: u64,
    /// The number of output tokens.
    pub output_tokens: u64,
    /// The number of output tokens that were reasoning tokens.
    pub reasoning_tokens: u64,
    /// The total duration in microseconds of the successful lines that the gateway sent as regular requests.
    pub took_us: u64,
    /// The cost of the successful lines at regular prices, i.e. if the gateway sent them all as regular requests.
    pub here: Costs,
    /// The cost of the successful lines at batch prices, i.e. if they were all sent through the provider's batch
    /// API.
    pub at_service: Costs,
}

impl Totals {
    /// Returns the number of lines that have a result.
    pub fn finished_lines(&self) -> u64 {
        self.answered + self.failed
    }

    /// Adds each count and cost in `more` to the corresponding total.
    pub fn add(&mut self, more: &Self) {
        for (sum, more) in [
            (&mut self.answered, more.answered),
            (&mut self.failed, more.failed),
            (&mut self.bytes, more.bytes),
            (&mut self.answered_bytes, more.answered_bytes),
            (&mut self.served, more.served),
            (&mut self.cost, more.cost),
            (&mut self.input_tokens, more.input_tokens),
            (&mut self.cached_tokens, more.cached_tokens),
            (&mut self.output_tokens, more.output_tokens),
            (&mut self.reasoning_tokens, more.reasoning_tokens),
            (&mut self.took_us, more.took_us),
            (&mut self.here.prompts, more.here.prompts),
            (&mut self.here.answers, more.here.answers),
            (&mut self.at_service.prompts, more.at_service.prompts),
            (&mut self.at_service.answers, more.at_service.answers),
        ] {
            *sum = sum.saturating_add(more);
        }
    }
}

/// The mutable state of a batch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The totals of the lines that have finished so far.
    pub totals: Totals,
    /// The workers that are processing the batch, by worker ID.
    pub workers: BTreeMap<u64, Worker>,
    /// Whether the batch's estimated total cost has been checked and fits within its budgets. Also `true` if no budget
    /// applies. While this is `false`, only a sample of the requests is run, from which the cost is estimated.
    pub is_judged: bool,
    /// The reason why the batch is paused, or `None` if it is not. A paused batch starts no new requests.
    pub paused: Option<String>,
    /// The predicted completion time.
    pub forecast: Option<Forecast>,
    /// The name of the upstream target to whose batch API the gateway forwards this batch's requests, or `None` if the
    /// gateway runs them itself.
    pub service: Option<String>,
    /// If the gateway has stopped sending this batch's lines to the provider's batch API, the reason why.
    pub service_ended: Option<String>,
    /// Whether the gateway is taking back the unfinished lines from the provider's batch API, because the batch's
    /// completion window is about to end.
    pub is_recalled: bool,
    /// Set once the batch has been canceled, has expired or has failed, and therefore starts no more requests. Contains
    /// the reason and the time, in microseconds since the Unix epoch.
    pub ending: Option<(EndReason, u64)>,
    /// The errors that made the batch fail.
    pub problems: Vec<Problem>,
    /// The time at which the batch stopped expecting results and entered the `finalizing` status, in microseconds since
    /// the Unix epoch.
    pub finalizing_at: Option<u64>,
    /// The time at which the batch ended and its results became available, in microseconds since the Unix epoch. `None`
    /// until then.
    pub ended_at: Option<u64>,
    /// The ID of the file that contains the successful responses.
    pub output_file: Option<Id>,
    /// The ID of the file that contains the errors.
    pub error_file: Option<Id>,
}

impl Progress {
    /// Records that the batch is ending for `reason`, so that no more of its requests start. Returns `false` and
    /// changes nothing if the batch was already ending or finalizing.
    pub fn stop_new_lines(&mut self, reason: EndReason, now: u64) -> bool {
        let is_open = self.ending.is_none() && self.finalizing_at.is_none();
        if is_open {
            (self.ending, self.paused, self.forecast) = (Some((reason, now)), None, None);
        }
        is_open
    }

    /// Returns the name of the upstream target to whose batch API this batch's requests are currently forwarded.
    /// Returns `None` if they were never forwarded or forwarding has stopped.
    pub fn service_in_use(&self) -> Option<&str> {
        self.service.as_deref().filter(|_| self.service_ended.is_none())
    }
}

impl Batch {
    /// Returns the client-visible ID of the batch. It is also the name of the session that tracks the batch's usage and
    /// budget.
    pub fn name(&self) -> String {
        format!("{}{}", self.dialect.id_prefix(), hex::encode(self.id))
    }

    /// Parses a client-visible batch ID in OpenAI's or Anthropic's format. Returns `None` if it is invalid.
    pub fn parse_id(name: &str) -> Option<Id> {
        let digits = [Dialect::Openai, Dialect::Anthropic]
            .into_iter()
            .find_map(|dialect| name.strip_prefix(dialect.id_prefix()));
        crate::format::parse_id(digits?)
    }

    /// Returns the status of the batch, using OpenAI's status names.
    pub fn status(&self) -> &'static str {
        let progress = &self.progress;
        match (progress.ending.map(|(reason, _)| reason), progress.ended_at.is_some()) {
            (None, true) => "completed",
            (Some(EndReason::Cancelled), true) => "cancelled",
            (Some(EndReason::Expired), true) => "expired",
            (Some(EndReason::Failed), true) => "failed",
            (Some(EndReason::Cancelled), false) => "cancelling",
            (None, false) if progress.finalizing_at.is_none() => "in_progress",
            (_, false) => "finalizing",
        }
    }

    /// Returns whether enough lines have a result to estimate the total cost.
    pub fn has_cost_sample(&self) -> bool {
        self.progress.totals.finished_lines() >= SAMPLE_LINES.min(self.params.lines)
    }

    /// Estimates the cost of the unfinished lines in nano-USD, or returns `None` if no line has succeeded yet. The
    /// input cost is extrapolated from the size of the successful lines, and the output cost from their number.
    pub fn remaining_cost(&self) -> Option<u64> {
        let totals = &self.progress.totals;
        let terms = &self.params;
        let costs = if self.progress.service_in_use().is_some() { totals.at_service } else { totals.here };
        let scaled =
            |cost: u64, rest: u64, sample: u64| (u128::from(cost) * u128::from(rest)).checked_div(sample.into());
        let input_cost = scaled(costs.prompts, terms.bytes.saturating_sub(totals.bytes), totals.answered_bytes)?;
        let output_cost = scaled(costs.answers, terms.lines.saturating_sub(totals.finished_lines()), totals.answered)?;
        Some(u64::try_from(input_cost + output_cost).unwrap_or(u64::MAX))
    }

    /// Returns the estimated total cost of the batch in nano-USD, or `None` until enough lines have finished to
    /// extrapolate from.
    pub fn estimated_cost(&self) -> Option<u64> {
        let rest = self.remaining_cost().filter(|_| self.has_cost_sample())?;
        Some(self.progress.totals.cost.saturating_add(rest))
    }

    /// Returns the gateway's extensions to the standard batch object as JSON, such as the cost, the cost estimate and
    /// the completion forecast.
    pub fn extensions_json(&self) -> Value {
        let progress = &self.progress;
        let forecast = progress.forecast.map(|forecast| {
            json!({
                "earliest": rfc3339(forecast.earliest), "likely": rfc3339(forecast.likely), "latest": rfc3339(forecast.latest),
                "is_in_time": forecast.likely <= self.params.expires_at, "past_weeks": forecast.weeks,
            })
        });
        let service = progress.service.as_ref().map(
            |target| json!({ "target": target, "answered": progress.totals.served, "ended": progress.service_ended }),
        );
        json!({
            "cost_nano_usd": progress.totals.cost, "estimate_nano_usd": self.estimated_cost(),
            "budget_nano_usd": self.params.budget_nano_usd, "paused": progress.paused, "forecast": forecast,
            "provider_service": service, "session_id": self.session.map(hex::encode),
        })
    }
}
