//! Plans the requests and their start times before the run. The plan is deterministic, so runs are repeatable.

use super::args::{BenchArgs, Dialect, PriorityMix};
use super::trace::{self, Arrival};
use anyhow::{Context, bail};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use std::path::Path;
use std::time::Duration;

const DEFAULT_REQUESTS: u64 = 1_000;
const DEFAULT_MAX_TOKENS: u64 = 16;

/// The complete plan of a load test.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// When requests start: at a fixed concurrency, or on a schedule.
    pub(crate) pacing: Pacing,
    /// The time limit of the run (`--duration`). No new requests start after it has elapsed.
    pub(crate) duration: Option<Duration>,
    requests: Option<u64>,
    prompts: Prompts,
    model: String,
    max_tokens: Option<u64>,
    stream: bool,
    dialect: Dialect,
    priorities: Vec<u8>,
}

/// Determines when a load test starts its requests: at a fixed concurrency (closed loop), or on a schedule (open loop).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Pacing {
    /// A closed loop: a fixed number of requests is in flight, and a new request starts whenever another finishes.
    Closed {
        /// The number of concurrent requests.
        concurrency: usize,
    },
    /// An open loop: requests start on schedule, regardless of how many are in flight. `per_sec` is `None` when a trace
    /// supplies the start times.
    Open {
        /// The number of requests to start per second, or `None` if a trace supplies the start times.
        per_sec: Option<f64>,
    },
}

#[derive(Clone, Debug)]
enum Prompts {
    /// Every request has the same body.
    Same { body: Bytes },
    /// Each request body is generated to match the token counts of an entry in a recorded traffic trace.
    Trace { arrivals: Vec<Arrival>, time_scale: f64, token_text: String },
}

/// One request to send.
#[derive(Clone, Debug)]
pub(crate) struct PlannedRequest {
    /// The zero-based position of the request in the plan.
    pub(crate) index: u64,
    /// The time at which the request is scheduled to start, relative to the start of the run. It is zero in a
    /// fixed-concurrency (closed loop) test, which has no schedule.
    pub(crate) due: Duration,
    /// The priority to ask for in the request's header, or `None` to use the API key's priority.
    pub(crate) priority: Option<u8>,
    /// The JSON body.
    pub(crate) body: Bytes,
    /// Whether the body requests a streaming response.
    pub(crate) stream: bool,
    /// The number of output tokens that the replayed trace recorded for this request, or `None` if the request is not
    /// from a trace.
    pub(crate) trace_output_tokens: Option<u64>,
}

impl Plan {
    /// Builds a plan from the arguments.
    pub(crate) fn new(args: &BenchArgs) -> anyhow::Result<Self> {
        if args.concurrency == 0 {
            bail!("`--concurrency` must be at least 1");
        }
        if args.rate.is_some_and(|rate| !rate.is_finite() || rate <= 0.0) {
            bail!("`--rate` must be greater than 0");
        }
        if !args.time_scale.is_finite() || args.time_scale <= 0.0 {
            bail!("`--time-scale` must be greater than 0");
        }
        let mut plan = Self {
            pacing: match args.rate {
                Some(rate) => Pacing::Open { per_sec: Some(rate) },
                None => Pacing::Closed { concurrency: args.concurrency },
            },
            duration: args.duration,
            requests: args.requests.or(args.duration.is_none().then_some(DEFAULT_REQUESTS)),
            prompts: Prompts::Same { body: Bytes::new() },
            model: args.model.clone(),
            max_tokens: args.max_tokens,
            stream: args.stream,
            dialect: args.dialect,
            priorities: args.priority_mix.as_ref().map(interleave).unwrap_or_default(),
        };
        match (&args.trace, &args.body) {
            (_, Some(path)) => plan.load_body(path)?,
            (Some(path), None) => {
                let arrivals = trace::read(path, args.limit)?;
                let available = arrivals.len() as u64;
                plan.requests = Some(args.requests.unwrap_or(available).min(available));
                plan.pacing = Pacing::Open { per_sec: None };
                plan.prompts =
                    Prompts::Trace { arrivals, time_scale: args.time_scale, token_text: args.token_text.clone() };
            }
            (None, None) => {
                let prompt = "the quick brown fox jumps over the lazy dog ".chars().cycle();
                let prompt: String = prompt.take(args.prompt_bytes).collect();
                let cap = args.max_tokens.unwrap_or(DEFAULT_MAX_TOKENS);
                plan.prompts = Prompts::Same { body: plan.body(&prompt, cap, None) };
            }
        }
        Ok(plan)
    }

    /// Uses the contents of a file as the body of every request.
    fn load_body(&mut self, path: &Path) -> anyhow::Result<()> {
        #[derive(Deserialize)]
        struct BodyFields {
            model: String,
            stream: Option<bool>,
        }
        let text = base::text_file::read(path).with_context(|| format!("Cannot read {}", path.display()))?;
        let no_request = || format!("{} must contain a single JSON request body with a `model` field", path.display());
        let BodyFields { model, stream } = serde_json::from_str(&text).with_context(no_request)?;
        (self.model, self.stream) = (model, stream == Some(true));
        self.prompts = Prompts::Same { body: Bytes::from(text) };
        Ok(())
    }

    /// Returns a copy of the plan that sends `requests` requests with `concurrency` of them in flight at a time (a
    /// closed loop), and that has no time limit.
    pub(crate) fn to_closed_loop(&self, concurrency: usize, requests: u64) -> Self {
        Self { pacing: Pacing::Closed { concurrency }, requests: Some(requests), duration: None, ..self.clone() }
    }

    /// Returns the total number of requests to send, or `None` if only the test's duration limits it.
    pub(crate) fn request_count(&self) -> Option<u64> {
        self.requests
    }

    /// Returns the requested model.
    pub(crate) fn model(&self) -> &str {
        &self.model
    }

    /// Returns the request at `index`, or `None` past the end of the plan.
    pub(crate) fn request_at(&self, index: u64) -> Option<PlannedRequest> {
        if self.requests.is_some_and(|requests| index >= requests) {
            return None;
        }
        let position = usize::try_from(index).ok()?;
        let priority = self.priorities.get(position % self.priorities.len().max(1)).copied();
        let (due, body, trace_output_tokens) = match &self.prompts {
            Prompts::Same { body } => (self.start_offset(index), body.clone(), None),
            Prompts::Trace { arrivals, time_scale, token_text } => {
                let arrival = arrivals.get(position)?;
                let output = arrival.output_tokens.max(1);
                let prompt = token_text.repeat(usize::try_from(arrival.prompt_tokens).unwrap_or(0));
                let body = self.body(&prompt, self.max_tokens.unwrap_or(output), Some(output));
                (arrival.at.div_f64(*time_scale), body, Some(output))
            }
        };
        Some(PlannedRequest { index, due, priority, body, stream: self.stream, trace_output_tokens })
    }

    fn start_offset(&self, index: u64) -> Duration {
        match self.pacing {
            Pacing::Open { per_sec: Some(rate) } => Duration::from_secs_f64(index as f64 / rate),
            _ => Duration::ZERO,
        }
    }

    fn body(&self, prompt: &str, max_tokens: u64, trace_output_tokens: Option<u64>) -> Bytes {
        let mut body = json!({
            "model": self.model,
            "messages": [{"role": "user", "content": prompt}],
            "max_tokens": max_tokens,
        });
        if self.stream {
            body["stream"] = json!(true);
        }
        if self.stream && self.dialect == Dialect::Openai {
            body["stream_options"] = json!({"include_usage": true});
        }
        if let Some(tokens) = trace_output_tokens.filter(|&tokens| tokens != max_tokens) {
            // A gateway may drop unknown headers, but it has to forward a standard OpenAI field to the upstream.
            body["metadata"] = json!({"bench_output_tokens": tokens.to_string()});
        }
        Bytes::from(body.to_string())
    }
}

/// Returns a sequence of priorities for requests to cycle through. Each priority occurs in proportion to its weight and
/// is spread as evenly as possible (smooth weighted round robin).
fn interleave(mix: &PriorityMix) -> Vec<u8> {
    let divisor = mix.0.iter().fold(0, |divisor, &(_, weight)| gcd(divisor, weight)).max(1);
    let weights: Vec<i64> = mix.0.iter().map(|&(_, weight)| i64::from(weight / divisor)).collect();
    let total: i64 = weights.iter().sum();
    let mut credit = vec![0i64; weights.len()];
    let mut round = Vec::new();
    // Weights without a common divisor could produce billions of entries. A capped round is even enough.
    for _ in 0..total.min(100_000) {
        for (credit, weight) in credit.iter_mut().zip(&weights) {
            *credit += weight;
        }
        let Some(next) = (0..credit.len()).max_by_key(|&i| credit[i]) else { break };
        credit[next] -= total;
        round.push(mix.0[next].0);
    }
    round
}

fn gcd(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        bench: BenchArgs,
    }

    fn plan(args: &[&str]) -> Plan {
        Plan::new(&Cli::parse_from([&["bench"], args].concat()).bench).unwrap()
    }

    #[test]
    fn a_mix_is_kept_exactly_and_spread_evenly() {
        let round = interleave(&PriorityMix(vec![(0, 5), (5, 95)]));
        assert_eq!(round.len(), 20);
        assert_eq!(round.iter().filter(|&&priority| priority == 0).count(), 1);
        assert_eq!(interleave(&PriorityMix(vec![(1, 1), (2, 1)])).len(), 2);
    }

    #[test]
    fn a_closed_loop_stops_at_its_count_and_a_timed_loop_has_no_count() {
        let closed = plan(&["-n", "3", "--priority-mix", "2:1"]);
        assert!(closed.request_at(2).is_some() && closed.request_at(3).is_none());
        assert_eq!(closed.request_at(0).unwrap().priority, Some(2));
        assert_eq!(plan(&["-d", "1s"]).request_count(), None);
        assert_eq!(plan(&[]).request_count(), Some(1_000));
    }

    #[test]
    fn an_open_loop_is_evenly_spaced() {
        let open = plan(&["--rate", "4"]);
        assert_eq!(open.request_at(6).unwrap().due, Duration::from_millis(1_500));
    }

    #[test]
    fn a_trace_replays_its_recorded_requests() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            file.path(),
            "TIMESTAMP,ContextTokens,GeneratedTokens\n2023-11-16 00:00:00.0,3,44\n2023-11-16 00:00:10.0,2,7\n",
        )
        .unwrap();
        let path = file.path().to_str().unwrap();
        let replay = plan(&["--trace", path, "--time-scale", "10", "--token-text", "x", "--max-tokens", "1000"]);
        let job = replay.request_at(1).unwrap();
        assert_eq!((job.due, job.trace_output_tokens), (Duration::from_secs(1), Some(7)));
        let body: serde_json::Value = serde_json::from_slice(&job.body).unwrap();
        assert_eq!((body["max_tokens"].as_u64(), body["messages"][0]["content"].as_str()), (Some(1000), Some("xx")));
        assert_eq!(body["metadata"]["bench_output_tokens"], "7");
        assert!(replay.request_at(2).is_none());
        assert_eq!(plan(&["--trace", path, "--limit", "1"]).request_count(), Some(1));
    }
}
