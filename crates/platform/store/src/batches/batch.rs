//! What is known of a batch, and what follows from that: its status, and what all of it will cost. Times are microseconds since 1970, and
//! money is nano-USD.

use super::Id;
use crate::written::moment;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// So many lines give the estimate of the whole.
pub const SAMPLE_LINES: u64 = 100;

/// A batch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Batch {
    /// Its id.
    pub id: Id,
    /// Who alone sees it.
    pub owner: Id,
    /// The key that its lines go under.
    pub key_id: Id,
    /// By which routes it was made.
    pub dialect: Dialect,
    /// Its session in the ledger; none while scheduling is off.
    pub session: Option<Id>,
    /// The model of its first line.
    pub model: String,
    /// The file that has its lines.
    pub input_file: Id,
    /// When it was made.
    pub created_at: u64,
    /// What was asked for.
    pub terms: Terms,
    /// How it stands.
    pub progress: Progress,
}

/// Whose interface a batch has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// `/v1/batches`.
    #[default]
    Openai,
    /// `/v1/messages/batches`.
    Anthropic,
}

impl Dialect {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Openai => "openai",
            Self::Anthropic => "anthropic",
        }
    }

    /// How the ids of its batches begin.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Openai => "batch_",
            Self::Anthropic => "msgbatch_",
        }
    }
}

/// What was asked for; it never changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Terms {
    /// The route of its lines.
    pub endpoint: String,
    /// Its window, as the client wrote it.
    pub window: String,
    /// The end of that.
    pub expires_at: u64,
    /// How many lines it has.
    pub lines: u64,
    /// How long they are together.
    pub bytes: u64,
    /// The client's own notes.
    pub metadata: Option<BTreeMap<String, String>>,
    /// Headers of the request that made it, which each line has.
    pub headers: Vec<(String, String)>,
    /// The most money that its client allows.
    pub budget_nano_usd: Option<u64>,
    /// The most tokens that its client allows.
    pub tokens: Option<u64>,
    /// The session that it is a part of.
    pub parent_session: Option<String>,
    /// How long its results are kept.
    pub results_kept_us: u64,
}

/// Why a batch takes no further lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// Somebody said so.
    Cancelled,
    /// Its window is over.
    Expired,
    /// Its file is wrong, or it would cost more than there is.
    Failed,
}

/// Why a batch failed, as OpenAI says that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// By which programs know it.
    pub code: String,
    /// For people.
    pub message: String,
    /// The line of the file, from 1.
    pub line: Option<u64>,
    /// The member that is wrong.
    pub param: Option<String>,
}

/// A node's work on a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worker {
    /// The node.
    pub node: u64,
    /// One life of its process.
    pub process: u64,
    /// Grows with each of its turns.
    pub beat: u64,
}

/// When a batch will end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forecast {
    /// In the best case.
    pub earliest: u64,
    /// Most likely.
    pub likely: u64,
    /// In the worst case.
    pub latest: u64,
    /// On how many past weeks that rests.
    pub weeks: u64,
}

/// What answered lines cost at one price.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Costs {
    /// Their prompts.
    pub prompts: u64,
    /// All else.
    pub answers: u64,
}

/// Sums over lines that have their results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// Lines with an answer.
    pub answered: u64,
    /// Lines with an error.
    pub failed: u64,
    /// The length of all of these.
    pub bytes: u64,
    /// The length of those with an answer.
    pub answered_bytes: u64,
    /// Lines that a provider's batch service has answered.
    pub served: u64,
    /// What was booked.
    pub cost: u64,
    /// Tokens that were read.
    pub input_tokens: u64,
    /// Of those, out of a cache.
    pub cached_tokens: u64,
    /// Tokens that were written.
    pub output_tokens: u64,
    /// Of those, thoughts.
    pub reasoning_tokens: u64,
    /// How long the calls took that were answered here.
    pub took_us: u64,
    /// What the answers cost when they run here.
    pub here: Costs,
    /// What they cost at a provider's batch service.
    pub at_service: Costs,
}

impl Totals {
    /// Lines that have their results.
    pub fn done(&self) -> u64 {
        self.answered + self.failed
    }

    /// Counts others in.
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

/// How a batch stands.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// What its lines came to so far.
    pub totals: Totals,
    /// Who works on it, by numbers of their own.
    pub workers: BTreeMap<u64, Worker>,
    /// Its estimate was held against its budgets, or it has none. Until then its first lines run alone.
    pub is_judged: bool,
    /// Why no line starts for now.
    pub paused: Option<String>,
    /// When it will end.
    pub forecast: Option<Forecast>,
    /// The target whose batch service gets its lines.
    pub service: Option<String>,
    /// Why that gets no more.
    pub service_ended: Option<String>,
    /// What it still has is to come back, since the time is short.
    pub is_recalled: bool,
    /// Why it takes no further lines, and since when.
    pub ending: Option<(Ending, u64)>,
    /// Why it failed.
    pub problems: Vec<Problem>,
    /// Since when no line runs any more.
    pub finalizing_at: Option<u64>,
    /// Since when its results are there.
    pub ended_at: Option<u64>,
    /// The file of its answers.
    pub output_file: Option<Id>,
    /// The file of its errors.
    pub error_file: Option<Id>,
}

impl Progress {
    /// Has it take no further lines, unless that is so already; says whether it was not.
    pub fn close(&mut self, why: Ending, now: u64) -> bool {
        let is_open = self.ending.is_none() && self.finalizing_at.is_none();
        if is_open {
            (self.ending, self.paused, self.forecast) = (Some((why, now)), None, None);
        }
        is_open
    }

    /// The target whose batch service gets further lines.
    pub fn service_in_use(&self) -> Option<&str> {
        self.service.as_deref().filter(|_| self.service_ended.is_none())
    }
}

impl Batch {
    /// Its id as clients know it, which is the name of its session, too.
    pub fn name(&self) -> String {
        format!("{}{}", self.dialect.prefix(), hex::encode(self.id))
    }

    /// The id in such a name.
    pub fn id_of(name: &str) -> Option<Id> {
        let digits = [Dialect::Openai, Dialect::Anthropic].into_iter().find_map(|of| name.strip_prefix(of.prefix()));
        crate::identity::parse_id(digits?)
    }

    /// Its status in OpenAI's words.
    pub fn status(&self) -> &'static str {
        let progress = &self.progress;
        match (progress.ending.map(|(why, _)| why), progress.ended_at.is_some()) {
            (None, true) => "completed",
            (Some(Ending::Cancelled), true) => "cancelled",
            (Some(Ending::Expired), true) => "expired",
            (Some(Ending::Failed), true) => "failed",
            (Some(Ending::Cancelled), false) => "cancelling",
            (None, false) if progress.finalizing_at.is_none() => "in_progress",
            (_, false) => "finalizing",
        }
    }

    /// Whether its first lines have their results.
    pub fn has_sample(&self) -> bool {
        self.progress.totals.done() >= SAMPLE_LINES.min(self.terms.lines)
    }

    /// What the lines without a result will cost, by those with an answer: prompts by their lengths, answers by their number.
    pub fn cost_of_rest(&self) -> Option<u64> {
        let (totals, terms) = (&self.progress.totals, &self.terms);
        let costs = if self.progress.service_in_use().is_some() { totals.at_service } else { totals.here };
        let scaled = |cost: u64, rest: u64, of: u64| (u128::from(cost) * u128::from(rest)).checked_div(of.into());
        let prompts = scaled(costs.prompts, terms.bytes.saturating_sub(totals.bytes), totals.answered_bytes)?;
        let answers = scaled(costs.answers, terms.lines.saturating_sub(totals.done()), totals.answered)?;
        Some(u64::try_from(prompts + answers).unwrap_or(u64::MAX))
    }

    /// What all of it will cost, once its first lines say so.
    pub fn estimate(&self) -> Option<u64> {
        let rest = self.cost_of_rest().filter(|_| self.has_sample())?;
        Some(self.progress.totals.cost.saturating_add(rest))
    }

    /// What the gateway says of it beside the members that vendors have.
    pub fn details(&self) -> Value {
        let progress = &self.progress;
        let forecast = progress.forecast.map(|forecast| {
            json!({
                "earliest": moment(forecast.earliest), "likely": moment(forecast.likely), "latest": moment(forecast.latest),
                "is_in_time": forecast.likely <= self.terms.expires_at, "past_weeks": forecast.weeks,
            })
        });
        let service = progress.service.as_ref().map(
            |target| json!({ "target": target, "answered": progress.totals.served, "ended": progress.service_ended }),
        );
        json!({
            "cost_nano_usd": progress.totals.cost, "estimate_nano_usd": self.estimate(),
            "budget_nano_usd": self.terms.budget_nano_usd, "paused": progress.paused, "forecast": forecast,
            "provider_service": service, "session_id": self.session.map(hex::encode),
        })
    }
}
