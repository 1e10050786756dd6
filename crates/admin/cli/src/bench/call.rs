//! Sends one request, reads its response to the end, and classifies the outcome.

use super::args::{BenchArgs, Dialect};
use super::plan::PlannedRequest;
use anyhow::{Context, bail};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Response, Url};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PRIORITY: HeaderName = HeaderName::from_static("x-tokligence-priority");
const OUTPUT_TOKENS_HEADER: HeaderName = HeaderName::from_static("x-bench-output-tokens");
/// The number of bytes that the load test keeps from the end of a streamed response. It is enough for the usage chunk,
/// an error event and the `[DONE]` marker.
const TAIL_BYTES: usize = 4 * 1024;
/// The number of concurrent requests per HTTP/2 connection.
const STREAMS_PER_CONNECTION: usize = 100;

/// Sends the HTTP requests of a load test and measures their responses. It is cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// The HTTP clients, used in round-robin order. Each HTTP/2 client has one connection.
    clients: Arc<[reqwest::Client]>,
    urls: Arc<[Url]>,
    /// The authorization header for each API key, used in round-robin order.
    bearers: Arc<[HeaderValue]>,
    records_request_ids: bool,
    dialect: Dialect,
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// A complete response.
    Ok,
    /// The server responded with an error status.
    Rejected {
        /// The value of `error.code`, or else `error.type`, or else an empty string.
        code: String,
        /// Whether the request alone exceeds a size or token limit, so that retrying it later cannot succeed.
        too_large: bool,
    },
    /// The request got no response, or the response was interrupted. The string describes the cause.
    Incomplete(String),
}

/// The measurements of one request.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    pub(crate) index: u64,
    pub(crate) priority: Option<u8>,
    /// The time at which the request was scheduled to start, relative to the start of the run. A test with fixed
    /// concurrency has no schedule, so this is then the actual start time.
    pub(crate) due: Duration,
    pub(crate) started: Duration,
    /// The time at which the first byte of the response body arrived, relative to the start of the run.
    pub(crate) first_byte: Option<Duration>,
    pub(crate) ended: Duration,
    /// The HTTP status, or 0 if no response headers arrived.
    pub(crate) status: u16,
    pub(crate) outcome: Outcome,
    pub(crate) queue_wait_ms: Option<f64>,
    pub(crate) prompt_tokens: u64,
    pub(crate) completion_tokens: u64,
    pub(crate) request_id: String,
}

/// A row of the CSV output.
#[derive(Debug, Serialize)]
pub(crate) struct CsvRow<'a> {
    index: u64,
    priority: Option<u8>,
    due_ms: f64,
    started_ms: f64,
    ended_ms: f64,
    latency_ms: f64,
    first_byte_ms: Option<f64>,
    queue_wait_ms: Option<f64>,
    status: u16,
    outcome: &'a str,
    detail: &'a str,
    prompt_tokens: u64,
    completion_tokens: u64,
    request_id: &'a str,
}

impl Sample {
    /// Returns the time from the request's start to its end.
    pub(crate) fn latency(&self) -> Duration {
        self.ended.saturating_sub(self.started)
    }

    /// Converts the sample to a CSV row.
    pub(crate) fn to_csv_row(&self) -> CsvRow<'_> {
        let (outcome, detail) = match &self.outcome {
            Outcome::Ok => ("ok", ""),
            Outcome::Rejected { code, too_large: true } => ("too_large", code.as_str()),
            Outcome::Rejected { code, .. } => ("refused", code.as_str()),
            Outcome::Incomplete(reason) => ("broken", reason.as_str()),
        };
        CsvRow {
            index: self.index,
            priority: self.priority,
            due_ms: super::millis(self.due),
            started_ms: super::millis(self.started),
            ended_ms: super::millis(self.ended),
            latency_ms: super::millis(self.latency()),
            first_byte_ms: self.first_byte.map(|at| super::millis(at.saturating_sub(self.started))),
            queue_wait_ms: self.queue_wait_ms,
            status: self.status,
            outcome,
            detail,
            prompt_tokens: self.prompt_tokens,
            completion_tokens: self.completion_tokens,
            request_id: &self.request_id,
        }
    }
}

impl Caller {
    /// Creates a `Caller` for `endpoint`, which is one URL or a comma-separated list of URLs that are used in
    /// round-robin order.
    pub(crate) fn new(endpoint: &str, api_key: &str, args: &BenchArgs) -> anyhow::Result<Self> {
        // `main` may have installed the provider already, which is fine.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let connections = if args.http2 { args.concurrency.div_ceil(STREAMS_PER_CONNECTION) } else { 1 };
        let clients = (0..connections.max(1)).map(|_| build_client(args)).collect::<Result<_, _>>()?;
        let path = match args.dialect {
            Dialect::Openai => "chat/completions",
            Dialect::Anthropic => "messages",
        };
        let urls = endpoint.split(',').map(|one| {
            let url = format!("{}/v1/{path}", one.trim().trim_end_matches('/').trim_end_matches("/v1"));
            Url::parse(&url).with_context(|| format!("Endpoint \"{one}\" is not a valid URL"))
        });
        let urls: Arc<[Url]> = urls.collect::<anyhow::Result<_>>()?;
        if urls.is_empty() {
            bail!("No endpoint is set. Specify one with `--endpoint`");
        }
        let bearers: Arc<[HeaderValue]> = match &args.api_keys {
            None => Arc::new([bearer_header(api_key)?]),
            Some(path) => {
                let keys = base::text_file::read(path).with_context(|| format!("Cannot read {}", path.display()))?;
                keys.lines().map(bearer_header).collect::<anyhow::Result<_>>()?
            }
        };
        if bearers.is_empty() {
            bail!("The `--api-keys` file is empty. Add one API key per line");
        }
        Ok(Self { clients, urls, bearers, records_request_ids: args.csv.is_some(), dialect: args.dialect })
    }

    /// Sends one request, reads its response to the end, and returns the measurements. Times are measured from
    /// `origin`, the start of the run.
    pub(crate) async fn call(&self, job: PlannedRequest, origin: Instant) -> Sample {
        let turn = usize::try_from(job.index).unwrap_or(0);
        let url = self.urls[turn % self.urls.len()].clone();
        let http = &self.clients[turn % self.clients.len()];
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, self.bearers[turn % self.bearers.len()].clone());
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if self.dialect == Dialect::Anthropic {
            headers.insert("anthropic-version", HeaderValue::from_static("2023-06-01"));
        }
        if let Some(priority) = job.priority {
            headers.insert(PRIORITY, HeaderValue::from(u16::from(priority)));
        }
        if let Some(tokens) = job.trace_output_tokens {
            headers.insert(OUTPUT_TOKENS_HEADER, HeaderValue::from(tokens));
        }
        let started = origin.elapsed();
        let mut sample = Sample {
            index: job.index,
            priority: job.priority,
            due: if job.due.is_zero() { started } else { job.due },
            started,
            first_byte: None,
            ended: started,
            status: 0,
            outcome: Outcome::Ok,
            queue_wait_ms: None,
            prompt_tokens: 0,
            completion_tokens: 0,
            request_id: String::new(),
        };
        match http.post(url).headers(headers).body(job.body).send().await {
            Ok(response) => self.read_response(response, job.stream, origin, &mut sample).await,
            Err(error) => sample.outcome = Outcome::Incomplete(root_cause(&error)),
        }
        sample.ended = origin.elapsed();
        sample
    }

    async fn read_response(&self, mut response: Response, stream: bool, origin: Instant, sample: &mut Sample) {
        sample.status = response.status().as_u16();
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        sample.queue_wait_ms = header("x-tokligence-queue-wait-ms").and_then(|text| text.parse().ok());
        if self.records_request_ids {
            sample.request_id = header("x-tokligence-request-id").unwrap_or_default().to_owned();
        }
        let is_ok = response.status().is_success();
        let [input_field, output_field]: [&[u8]; 2] = match self.dialect {
            Dialect::Openai => [b"\"prompt_tokens\":", b"\"completion_tokens\":"],
            Dialect::Anthropic => [b"\"input_tokens\":", b"\"output_tokens\":"],
        };
        // Anthropic reports the input tokens at the start of the stream.
        let mut tail = Vec::new();
        let mut early_input_tokens = None;
        loop {
            match response.chunk().await {
                Ok(Some(bytes)) => {
                    sample.first_byte.get_or_insert_with(|| origin.elapsed());
                    tail.extend_from_slice(&bytes);
                    if stream && is_ok && tail.len() > 2 * TAIL_BYTES {
                        early_input_tokens.get_or_insert_with(|| number_after(&tail[..TAIL_BYTES], input_field));
                        tail.drain(..tail.len() - TAIL_BYTES);
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    sample.outcome = Outcome::Incomplete(root_cause(&error));
                    return;
                }
            }
        }
        sample.outcome = if !is_ok {
            parse_rejection(&tail)
        } else if stream && self.dialect == Dialect::Openai && !ends_with_done(&tail) {
            Outcome::Incomplete("the stream ended without [DONE]".to_owned())
        } else if stream && self.dialect == Dialect::Anthropic && !ends_with_message_stop(&tail) {
            Outcome::Incomplete("the stream ended without message_stop".to_owned())
        } else {
            Outcome::Ok
        };
        sample.prompt_tokens = number_after(&tail, input_field).or(early_input_tokens.flatten()).unwrap_or(0);
        sample.completion_tokens = number_after(&tail, output_field).unwrap_or(0);
    }
}

fn bearer_header(key: &str) -> anyhow::Result<HeaderValue> {
    let mut bearer = HeaderValue::from_str(&format!("Bearer {key}"))
        .context("The API key contains characters that are not allowed in an HTTP header")?;
    bearer.set_sensitive(true);
    Ok(bearer)
}

fn build_client(args: &BenchArgs) -> anyhow::Result<reqwest::Client> {
    let mut tls = net::tls::config().map_err(anyhow::Error::msg)?;
    tls.alpn_protocols = vec![if args.http2 { b"h2".to_vec() } else { b"http/1.1".to_vec() }];
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .tcp_nodelay(true)
        .redirect(reqwest::redirect::Policy::none())
        .pool_max_idle_per_host(usize::MAX)
        .timeout(args.request_timeout);
    Ok(if args.http2 { builder.http2_prior_knowledge() } else { builder.http1_only() }.build()?)
}

fn ends_with_done(tail: &[u8]) -> bool {
    tail.trim_ascii_end().ends_with(b"data: [DONE]")
}

fn ends_with_message_stop(tail: &[u8]) -> bool {
    let last = tail.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().and_then(|line| line.strip_prefix(b"data:"));
    let event = last.and_then(|data| serde_json::from_slice::<serde_json::Value>(data).ok());
    event.is_some_and(|event| event["type"] == "message_stop")
}

/// Parses the body of an OpenAI or Anthropic error response into `Outcome::Rejected`.
fn parse_rejection(body: &[u8]) -> Outcome {
    let body: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let error = &body["error"];
    let text = |name: &str| error[name].as_str().unwrap_or_default();
    let code = if text("code").is_empty() { text("type") } else { text("code") };
    let too_large = matches!(code, "request_exceeds_limit" | "request_too_large" | "context_length_exceeded")
        || text("message").contains("too large")
        || text("message").contains("more tokens than");
    Outcome::Rejected { code: code.to_owned(), too_large }
}

/// Returns the integer that follows the last occurrence of `name` in `text`, ignoring whitespace. Returns `None` if
/// `name` does not occur or is not followed by an integer.
fn number_after(text: &[u8], name: &[u8]) -> Option<u64> {
    let at = text.windows(name.len()).rposition(|window| window == name)?;
    let rest = text[at + name.len()..].trim_ascii_start();
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    std::str::from_utf8(&rest[..digits]).ok()?.parse().ok()
}

/// Returns the message of an HTTP error's innermost cause. The outer errors are skipped because they only add generic
/// text and the URL.
fn root_cause(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "timeout".to_owned();
    }
    let mut cause: &dyn std::error::Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_and_completion_are_parsed_from_the_tail() {
        let tail = b"data: {\"usage\":{\"prompt_tokens\": 12,\"completion_tokens\":34}}\n\ndata: [DONE]\n\n";
        assert!(ends_with_done(tail));
        assert_eq!(number_after(tail, b"\"prompt_tokens\":"), Some(12));
        assert_eq!(number_after(tail, b"\"completion_tokens\":"), Some(34));
        assert_eq!(number_after(tail, b"\"total_tokens\":"), None);
        assert!(!ends_with_done(b"data: {\"error\":{}}\n\n"));
    }

    #[test]
    fn a_rejection_is_labeled_by_code_and_size() {
        let queue = br#"{"error":{"message":"at capacity","type":"requests","code":"rate_limit_exceeded"}}"#;
        let expected = Outcome::Rejected { code: "rate_limit_exceeded".into(), too_large: false };
        assert_eq!(parse_rejection(queue), expected);
        let large = br#"{"error":{"message":"the request is too large: ..","type":"tokens","code":null}}"#;
        assert_eq!(parse_rejection(large), Outcome::Rejected { code: "tokens".into(), too_large: true });
        assert_eq!(parse_rejection(b"<html>"), Outcome::Rejected { code: String::new(), too_large: false });
    }
}
