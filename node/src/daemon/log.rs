//! Logs to standard error, as JSON or human-readable lines. `RUST_LOG` overrides the configuration.

mod long_statements;
mod rate_limit;

use anyhow::Context;
use config_loader::{Log, LogFormat};
use long_statements::LongStatementFilter;
use rate_limit::LogRateLimiter;
use std::borrow::Cow;
use std::io::{IsTerminal, Write};
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, fmt};

/// Starts logging for the lifetime of the process.
pub(super) fn start(log: &Log) -> anyhow::Result<()> {
    let (directives, source) = match std::env::var("RUST_LOG") {
        Ok(directives) if !directives.is_empty() => (directives, "RUST_LOG"),
        _ => (log.level.clone(), "log.level"),
    };
    let filter = EnvFilter::builder()
        .parse(&directives)
        .with_context(|| format!("{source}: `{directives}` is not a valid log filter"))?;
    // This module logs unknown `database_url` parameters with their values, so a typo could expose a password.
    let filter = filter.add_directive("sqlx_postgres::options=off".parse()?);
    let subscriber =
        tracing_subscriber::registry().with(filter).with(LongStatementFilter).with(LogRateLimiter::default());
    let is_json = log.format == LogFormat::Json;
    let output_layer = fmt::layer().with_writer(move || TracedLine { is_json });
    let started = match log.format {
        LogFormat::Json => subscriber
            .with(output_layer.json().flatten_event(true).with_current_span(true).with_span_list(false))
            .try_init(),
        LogFormat::Human => {
            subscriber.with(output_layer.with_target(false).with_ansi(std::io::stderr().is_terminal())).try_init()
        }
    };
    started.map_err(|error| anyhow::anyhow!("failed to initialize logging: {error}"))
}

/// A writer that sends each log line to standard error, and adds the trace ID of the current request if there is one.
struct TracedLine {
    is_json: bool,
}

impl Write for TracedLine {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        let trace = engine::observability::traces::current();
        std::io::stderr().write_all(&with_trace(line, trace.as_deref(), self.is_json))?;
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        std::io::stderr().flush()
    }
}

fn with_trace<'a>(line: &'a [u8], trace: Option<&str>, is_json: bool) -> Cow<'a, [u8]> {
    let Some(trace) = trace else { return Cow::Borrowed(line) };
    if is_json {
        let rest = line.strip_prefix(b"{").unwrap_or(line);
        return [format!("{{\"trace_id\":\"{trace}\",").as_bytes(), rest].concat().into();
    }
    let text = line.strip_suffix(b"\n").unwrap_or(line);
    [text, format!(" trace_id={trace}\n").as_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_traced_requests_log_line_includes_its_trace_id() {
        let named = |line: &str, trace, is_json| {
            String::from_utf8(with_trace(line.as_bytes(), trace, is_json).into_owned()).unwrap()
        };
        assert_eq!(named("{\"a\":1}\n", Some("ab"), true), "{\"trace_id\":\"ab\",\"a\":1}\n");
        assert_eq!(named("INFO x\n", Some("ab"), false), "INFO x trace_id=ab\n");
        assert_eq!(named("INFO x\n", None, false), "INFO x\n");
    }
}
