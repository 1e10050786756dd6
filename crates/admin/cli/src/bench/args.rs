//! The arguments of `gateway bench`.

use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;
use store::priority_names;

const LOAD_HEADING: &str = "Load options";
const REQUEST_HEADING: &str = "Request options";
const TRACE_HEADING: &str = "Trace replay options";
const RESULTS_HEADING: &str = "Result options";

/// Run a load test and report throughput and latency.
///
/// By default, the test keeps --concurrency requests in flight (closed loop). With --rate or --trace, requests start on
/// schedule regardless of how many are in flight (open loop).
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:\n  \
                        gateway bench --concurrency 32 --requests 5000\n  \
                        gateway bench --model gpt-6-luna --rate 20 --duration 60s --stream")]
pub(crate) struct BenchArgs {
    /// Model to send requests to. `loopback` is a built-in mock model that calls no provider.
    #[arg(long, short, default_value = "loopback", help_heading = REQUEST_HEADING)]
    pub(crate) model: String,
    /// Number of concurrent requests. A new request starts whenever another finishes.
    #[arg(long, short, default_value_t = 16, conflicts_with_all = ["rate", "trace"], help_heading = LOAD_HEADING)]
    pub(crate) concurrency: usize,
    /// Total number of requests to send [default: 1000, or unlimited with --duration].
    #[arg(long, short = 'n', help_heading = LOAD_HEADING)]
    pub(crate) requests: Option<u64>,
    /// Stop sending new requests after this time, e.g. 30s.
    #[arg(long, short, value_parser = crate::duration::parse, help_heading = LOAD_HEADING)]
    pub(crate) duration: Option<Duration>,
    /// Send this many requests per second, without waiting for earlier requests to finish.
    #[arg(long, conflicts_with = "trace", help_heading = LOAD_HEADING)]
    pub(crate) rate: Option<f64>,
    /// Replay recorded traffic from a trace file in the Azure LLM inference format
    /// (TIMESTAMP,ContextTokens,GeneratedTokens).
    #[arg(long, value_name = "FILE", help_heading = TRACE_HEADING)]
    pub(crate) trace: Option<PathBuf>,
    /// Speed at which to replay the --trace file, e.g. 10 for ten times faster.
    #[arg(long, default_value_t = 1.0, requires = "trace", help_heading = TRACE_HEADING)]
    pub(crate) time_scale: f64,
    /// Replay only the first N requests in the --trace file.
    #[arg(long, value_name = "N", requires = "trace", help_heading = TRACE_HEADING)]
    pub(crate) limit: Option<usize>,
    /// Text to build prompts from when you replay a --trace file. It is repeated once for each input token in the
    /// trace, so it must be exactly one token long. If the model is configured to count one token per byte, use a
    /// single ASCII character.
    #[arg(long, default_value = " the", requires = "trace", help_heading = TRACE_HEADING)]
    pub(crate) token_text: String,
    /// File with one API key per line. Requests cycle through these keys instead of using --api-key.
    #[arg(long, value_name = "FILE", help_heading = REQUEST_HEADING)]
    pub(crate) api_keys: Option<PathBuf>,
    /// Size of each prompt in bytes.
    #[arg(long, default_value_t = 256, conflicts_with = "trace", help_heading = REQUEST_HEADING)]
    pub(crate) prompt_bytes: usize,
    /// JSON file to send as the request body, without modification. The file determines which model is used and whether
    /// responses are streamed.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["model", "trace", "prompt_bytes", "max_tokens", "stream"], help_heading = REQUEST_HEADING)]
    pub(crate) body: Option<PathBuf>,
    /// API format of the requests.
    #[arg(long = "api-format", value_name = "FORMAT", value_enum, default_value_t = Dialect::Openai)]
    #[arg(conflicts_with = "trace", help_heading = REQUEST_HEADING)]
    pub(crate) dialect: Dialect,
    /// Maximum output tokens per request. Defaults to 16, or to each request's recorded output length if you use
    /// --trace. If you set this option together with --trace, the recorded length is still sent in the
    /// `x-bench-output-tokens` header and the `metadata.bench_output_tokens` field, for use by a mock server.
    #[arg(long, help_heading = REQUEST_HEADING)]
    pub(crate) max_tokens: Option<u64>,
    /// Request streaming responses.
    #[arg(long, short, help_heading = REQUEST_HEADING)]
    pub(crate) stream: bool,
    /// Mix of request priorities, as PRIORITY:WEIGHT pairs. For example, `high:5,normal:95` sends 5% of requests at
    /// high priority and 95% at normal priority [default: the API key's priority].
    #[arg(long, value_name = "P:WEIGHT,..", value_parser = parse_mix, help_heading = REQUEST_HEADING)]
    pub(crate) priority_mix: Option<PriorityMix>,
    /// Use HTTP/2 without TLS, with up to 100 concurrent requests per connection. Cannot be combined with --rate or
    /// --trace.
    #[arg(long, conflicts_with_all = ["rate", "trace"], help_heading = LOAD_HEADING)]
    pub(crate) http2: bool,
    /// Timeout for each request.
    #[arg(long, default_value = "10m", value_parser = crate::duration::parse, help_heading = REQUEST_HEADING)]
    pub(crate) request_timeout: Duration,
    /// Number of warm-up requests to send before measuring.
    #[arg(long, default_value_t = 0, conflicts_with_all = ["rate", "trace"], help_heading = LOAD_HEADING)]
    pub(crate) warmup: u64,
    /// Write the result of each request to this CSV file.
    #[arg(long, value_name = "FILE", help_heading = RESULTS_HEADING)]
    pub(crate) csv: Option<PathBuf>,
    /// Exit with code 0 even if requests fail or are rejected, e.g. when you test a rate limit. The command still exits
    /// with code 1 if no request receives a response.
    #[arg(long, help_heading = RESULTS_HEADING)]
    pub(crate) allow_failures: bool,
    /// Hide the progress bar.
    #[arg(long, short, help_heading = RESULTS_HEADING)]
    pub(crate) quiet: bool,
}

/// The API format of the requests that the load test sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Dialect {
    /// OpenAI Chat Completions API.
    Openai,
    /// Anthropic Messages API.
    Anthropic,
}

/// The mix of request priorities in a load test, as `(priority, weight)` pairs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PriorityMix(pub(crate) Vec<(u8, u32)>);

fn parse_mix(text: &str) -> Result<PriorityMix, String> {
    let mut mix = Vec::new();
    for part in text.split(',') {
        let (priority, weight) =
            part.split_once(':').ok_or_else(|| format!("expected PRIORITY:WEIGHT, but got \"{part}\""))?;
        let priority: u8 =
            priority_names::parse(priority, 31).map_err(|problem| format!("priority \"{priority}\" {problem}"))?.0;
        let weight: u32 = weight.trim().parse().map_err(|_| format!("weight \"{weight}\" must be a whole number"))?;
        mix.push((priority, weight));
    }
    if mix.iter().all(|&(_, weight)| weight == 0) {
        return Err("at least one weight must be greater than 0".to_owned());
    }
    Ok(PriorityMix(mix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mix_is_parsed_or_rejected_with_the_invalid_part() {
        assert_eq!(parse_mix("0:5, 5:95"), Ok(PriorityMix(vec![(0, 5), (5, 95)])));
        assert_eq!(parse_mix("critical:5,5:95"), parse_mix("0:5,5:95"));
        assert!(parse_mix("0").unwrap_err().contains("\"0\""));
        assert!(parse_mix("300:1").unwrap_err().contains("300"));
        assert!(parse_mix("1:0").is_err());
    }
}
