//! The full check of one target: each client API format, streaming, tools, images, caching, cancellation, usage, price
//! and rate limit headers. The checks run one at a time, so that each request's cost is known before the next is sent.

use super::Client;
use super::probe_sender::{ProbeError, ProbeSender, Reply};
use super::probes::Probe;
use super::spending_cap::SpendingCap;
use super::verdicts::{self, CheckStatus, Verdict};
use crate::routing::Target;
use dialects::Wire;
use gateway_config::prices::Price;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug)]
enum Check {
    Text { format: Wire, is_stream: bool },
    OutputLimit,
    ToolCall { is_stream: bool },
    ToolResult,
    Image,
    Caching,
    CanceledStream,
    Usage,
    Price,
    RateLimitHeaders,
}

const fn text(format: Wire, is_stream: bool) -> Check {
    Check::Text { format, is_stream }
}

/// The name, title and type of each check, in order. The output limit is checked early because the cap depends on it,
/// and the most expensive requests are sent last.
const CHECKS: [(&str, &str, Check); 18] = [
    ("chat", "Chat Completions", text(Wire::Chat, false)),
    ("output_limit", "Output token limit", Check::OutputLimit),
    ("chat_stream", "Chat Completions, streaming", text(Wire::Chat, true)),
    ("responses", "Responses", text(Wire::Responses, false)),
    ("responses_stream", "Responses, streaming", text(Wire::Responses, true)),
    ("anthropic", "Anthropic Messages", text(Wire::Anthropic, false)),
    ("anthropic_stream", "Anthropic Messages, streaming", text(Wire::Anthropic, true)),
    ("gemini", "Gemini", text(Wire::Gemini, false)),
    ("gemini_stream", "Gemini, streaming", text(Wire::Gemini, true)),
    ("tool_call", "Tool call", Check::ToolCall { is_stream: false }),
    ("tool_call_stream", "Tool call, streaming", Check::ToolCall { is_stream: true }),
    ("tool_result", "Tool result", Check::ToolResult),
    ("image", "Image input", Check::Image),
    ("caching", "Prompt caching", Check::Caching),
    ("canceled_stream", "Canceled stream", Check::CanceledStream),
    ("usage", "Token usage", Check::Usage),
    ("price", "Price", Check::Price),
    ("rate_limit_headers", "Rate limit headers", Check::RateLimitHeaders),
];

/// The result of one check.
#[derive(Clone, Debug)]
pub struct CheckOutcome {
    /// The check's name in the admin API.
    pub name: &'static str,
    /// The check's name for display.
    pub title: &'static str,
    pub status: CheckStatus,
    /// The explanation of the status, which contains no credentials or account details. It can be empty.
    pub detail: String,
    pub duration: Duration,
    /// The amount that the check counted against the spending cap, in nano-USD.
    pub cost_nano_usd: u64,
}

/// A full check of one target that is in progress.
pub struct FullCheck {
    sender: ProbeSender,
    /// The number of checks that have finished.
    finished: usize,
    /// The responses to the text checks, each with the check's title.
    text_replies: Vec<(&'static str, Reply)>,
    /// The message in which the model called the tool.
    tool_message: Option<Value>,
}

impl std::fmt::Debug for FullCheck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FullCheck").field("finished", &self.finished).finish_non_exhaustive()
    }
}

impl FullCheck {
    /// The number of checks for each target.
    pub const COUNT: usize = CHECKS.len();

    /// Prepares the check of `target`, which serves `model` at `price`.
    pub fn new(client: &Client, target: Arc<Target>, model: &Arc<str>, price: Price) -> Self {
        let sender = ProbeSender::new(client.clone(), target, model, price);
        Self { sender, finished: 0, text_replies: Vec::new(), tool_message: None }
    }

    /// Returns the model's name at the provider, unless it identifies an account.
    pub fn upstream_model(&self) -> String {
        self.sender.publishable(&self.sender.model)
    }

    /// Returns the target's cloud or the domain of its well-known provider. Any other host name is private.
    pub fn provider(&self) -> &'static str {
        let target = &self.sender.target;
        let domain = || market_protocol::vendors::find_vendor(target.base()?.host_str()?);
        target.cloud.as_ref().map(|cloud| cloud.api.name()).or_else(domain).unwrap_or("custom")
    }

    /// Runs the next check within `cap`. Returns `None` if all checks have finished.
    pub async fn run_next(&mut self, cap: &mut SpendingCap) -> Option<CheckOutcome> {
        let (name, title, check) = *CHECKS.get(self.finished)?;
        let started_at = Instant::now();
        let spent_before = cap.spent();
        let Verdict { status, detail } = if self.finished > 0 && self.text_replies.is_empty() {
            CheckStatus::Skipped.because("The first request did not succeed.")
        } else {
            Box::pin(self.run(check, title, cap)).await.unwrap_or_else(Verdict::from)
        };
        self.finished += 1;
        let detail = self.sender.publishable(&detail);
        let cost_nano_usd = cap.spent() - spent_before;
        Some(CheckOutcome { name, title, status, detail, duration: started_at.elapsed(), cost_nano_usd })
    }

    async fn run(&mut self, check: Check, title: &'static str, cap: &mut SpendingCap) -> Result<Verdict, ProbeError> {
        Ok(match check {
            Check::Text { format, is_stream } => {
                let reply = self.sender.send(&Probe::text(format, is_stream), cap).await?;
                let verdict = verdicts::text(&reply);
                self.text_replies.push((title, reply));
                verdict
            }
            Check::OutputLimit => {
                let verdict = verdicts::output_limit(&self.sender.send(&Probe::long_output(), cap).await?);
                if verdict.status == CheckStatus::Failed {
                    self.sender.unbounded = Some("the provider ignores the output token limit".to_owned());
                }
                verdict
            }
            Check::ToolCall { is_stream } => {
                let reply = self.sender.send(&Probe::tool_call(is_stream), cap).await?;
                let verdict = verdicts::tool_call(&reply);
                if !is_stream && verdict.status == CheckStatus::Passed {
                    self.tool_message = assistant_message(&reply);
                }
                verdict
            }
            Check::ToolResult => match self.tool_message.as_ref().map(Probe::tool_result) {
                Some(probe) => verdicts::tool_result(&self.sender.send(&probe, cap).await?),
                None => CheckStatus::Skipped.because("The tool call check did not pass."),
            },
            Check::Image => match self.sender.send(&Probe::image(), cap).await {
                Err(ProbeError::Rejected(reason)) => {
                    CheckStatus::Warning.because(format!("The model does not accept images. {reason}"))
                }
                reply => verdicts::image(&reply?),
            },
            Check::Caching => self.check_caching(cap).await?,
            Check::CanceledStream => self.check_canceled_stream(cap).await?,
            Check::Usage => verdicts::usage(&self.text_replies),
            Check::Price => verdicts::price(&self.sender, &self.text_replies[0].1),
            Check::RateLimitHeaders => verdicts::rate_limit_headers(&self.sender, &self.text_replies[0].1.headers),
        })
    }

    async fn check_canceled_stream(&mut self, cap: &mut SpendingCap) -> Result<Verdict, ProbeError> {
        let probe = Probe::canceled_stream();
        // The request that follows the stream has a shorter prompt, so it cannot cost more.
        self.sender.admit(&probe, 2, cap)?;
        let stream = self.sender.send(&probe, cap).await?;
        let canceled_at_us = base::clock::wall_us();
        if let Some(verdict) = verdicts::ended_before_cancellation(&stream) {
            return Ok(verdict);
        }
        tokio::time::sleep(self.sender.cancel_grace()).await;
        match self.sender.send(&Probe::text(Wire::Chat, false), cap).await {
            Err(ProbeError::Rejected(reason) | ProbeError::Failed(reason)) => {
                Ok(CheckStatus::Failed.because(format!("The request after a canceled stream failed. {reason}")))
            }
            next => next.map(|_| verdicts::canceled_stream(&self.sender, canceled_at_us)),
        }
    }

    async fn check_caching(&mut self, cap: &mut SpendingCap) -> Result<Verdict, ProbeError> {
        let probe = Probe::cacheable(base::clock::wall_us());
        // The first request is wasted unless the second also fits in the cap.
        self.sender.admit(&probe, 2, cap)?;
        let first = match self.sender.send(&probe, cap).await {
            Err(ProbeError::Rejected(reason)) => {
                return Ok(CheckStatus::Warning.because(format!("The long test prompt was rejected. {reason}")));
            }
            first => first?,
        };
        Ok(verdicts::caching(&first, &self.sender.send(&probe, cap).await?))
    }
}

/// Returns the message of a Chat Completions response, which a client sends back unchanged in its next request.
fn assistant_message(reply: &Reply) -> Option<Value> {
    let response: Value = dialects::json_limits::parse_tree(std::str::from_utf8(&reply.body).ok()?)?;
    let mut message = response.pointer("/choices/0/message")?.as_object()?.clone();
    // The SDKs omit these when they serialize a message.
    message.retain(|_, value| !value.is_null());
    Some(message.into())
}
