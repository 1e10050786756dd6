//! Reads traces in the Azure LLM inference format.
//!
//! Source: `github.com/Azure/AzurePublicDataset`, `AzureLLMInferenceTrace_*.csv`. The columns are `TIMESTAMP`,
//! `ContextTokens` and `GeneratedTokens`. Timestamps look like `2023-11-16 18:15:46.6805900`, followed by a UTC offset
//! in the 2024 traces.

use anyhow::{Context, bail};
use jiff::civil::DateTime;
use serde::Deserialize;
use std::path::Path;
use std::time::Duration;

/// One request in a recorded traffic trace, with its arrival time and token counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Arrival {
    /// The arrival time, relative to the first request.
    pub(crate) at: Duration,
    /// The number of input tokens.
    pub(crate) prompt_tokens: u64,
    /// The number of output tokens.
    pub(crate) output_tokens: u64,
}

#[derive(Deserialize)]
struct Row {
    #[serde(rename = "TIMESTAMP")]
    at: String,
    #[serde(rename = "ContextTokens")]
    prompt_tokens: u64,
    #[serde(rename = "GeneratedTokens")]
    output_tokens: u64,
}

/// Reads at most `limit` requests from a trace, in file order. A timestamp that goes backward is treated as equal to
/// the previous one.
pub(crate) fn read(path: &Path, limit: Option<usize>) -> anyhow::Result<Vec<Arrival>> {
    // A published trace can have gigabytes, so it is streamed instead of being read as a sheet.
    let reader = csv::Reader::from_path(path).with_context(|| format!("Cannot read {}", path.display()))?;
    let arrivals = parse(reader, limit).with_context(|| {
        let columns = "TIMESTAMP, ContextTokens and GeneratedTokens";
        format!("Trace file {} must be comma-separated UTF-8 text with the columns {columns}", path.display())
    })?;
    if arrivals.is_empty() {
        bail!("Trace file {} contains no requests", path.display());
    }
    Ok(arrivals)
}

fn parse<R: std::io::Read>(mut reader: csv::Reader<R>, limit: Option<usize>) -> anyhow::Result<Vec<Arrival>> {
    let mut arrivals: Vec<Arrival> = Vec::new();
    let mut first = None;
    for row in reader.deserialize().take(limit.unwrap_or(usize::MAX)) {
        let row: Row = row?;
        let at: DateTime =
            row.at.trim_end_matches('Z').parse().with_context(|| format!("\"{}\" is not a valid timestamp", row.at))?;
        let since_first = at.duration_since(*first.get_or_insert(at)).try_into().unwrap_or(Duration::ZERO);
        let before = arrivals.last().map_or(Duration::ZERO, |last| last.at);
        arrivals.push(Arrival {
            at: since_first.max(before),
            prompt_tokens: row.prompt_tokens,
            output_tokens: row.output_tokens,
        });
    }
    Ok(arrivals)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_of_both_trace_years_parse_and_never_decrease() {
        let text = "TIMESTAMP,ContextTokens,GeneratedTokens\n\
                    2023-11-16 23:59:59.6805900,374,44\n\
                    2023-11-17 00:00:01.1805900,396,109\n\
                    2023-11-17 00:00:00.0000000+00:00,8,1\n";
        let arrivals = parse(csv::Reader::from_reader(text.as_bytes()), None).unwrap();
        let at: Vec<u128> = arrivals.iter().map(|arrival| arrival.at.as_micros()).collect();
        assert_eq!(at, [0, 1_500_000, 1_500_000]);
        assert_eq!((arrivals[1].prompt_tokens, arrivals[1].output_tokens), (396, 109));
        assert_eq!(parse(csv::Reader::from_reader(text.as_bytes()), Some(1)).unwrap().len(), 1);
        let invalid = "TIMESTAMP,ContextTokens,GeneratedTokens\nyesterday,1,1\n";
        assert!(parse(csv::Reader::from_reader(invalid.as_bytes()), None).is_err());
    }
}
