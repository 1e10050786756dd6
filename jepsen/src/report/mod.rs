//! The report of a run: a folder with the verdict, the history, the plots, the logs, and the command that replays the
//! run.

mod plots;
mod utilization;

use crate::checker::{Finding, Verdict, shares_served, verdict};
use crate::history::RunHistory;
use anyhow::Context;
use serde_json::json;
use std::fmt::Write as _;
use std::path::Path;

/// The file name of the history in a report folder.
pub(crate) const HISTORY: &str = "history.jsonl";

/// Writes the verdict files and the plots to the report directory `dir`, which already contains the history and the
/// logs. Returns the overall verdict.
pub(crate) fn write(dir: &Path, history: &RunHistory, findings: &[Finding], command: &str) -> anyhow::Result<Verdict> {
    let verdict = verdict(findings);
    let header = &history.header;
    let served = utilization::to_json(&shares_served(history));
    let whole = json!({"verdict": verdict, "command": command, "run": header, "findings": findings, "served": served});
    write_file(dir, "verdict.json", &serde_json::to_string_pretty(&whole)?)?;
    write_file(dir, "verdict.txt", &format_verdict(verdict, history, findings, command))?;
    write_file(dir, "timeline.svg", &plots::timeline(history))?;
    write_file(dir, "latency.svg", &plots::latency(history))?;
    Ok(verdict)
}

/// Formats the run's verdict and the checkers' findings as text. The worst findings come last, so that they are visible
/// when only the end of a log is kept.
pub(crate) fn format_verdict(verdict: Verdict, history: &RunHistory, findings: &[Finding], command: &str) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = writeln!(text, "{}\n", verdict_label(verdict).to_uppercase());
    text.push_str(&utilization::table(&shares_served(history)));
    let mut worst_last: Vec<&Finding> = findings.iter().collect();
    worst_last.sort_by_key(|finding| finding.verdict);
    for finding in worst_last {
        let _ = writeln!(text, "{:<8} {:<24} {}", verdict_label(finding.verdict), finding.checker, finding.said);
    }
    let _ = writeln!(
        text,
        "\n{} operations, {} arrivals, {} faults; longest machine stall {:.1} ms\nreplay: {command}",
        history.ops.len(),
        history.arrivals.len(),
        history.faults.len(),
        history.stall_us as f64 / 1e3,
    );
    text
}

fn verdict_label(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Skipped => "skipped",
        Verdict::Valid => "valid",
        Verdict::TimingMiss => "TIMING",
        Verdict::Unknown => "unknown",
        Verdict::Invalid => "INVALID",
    }
}

fn write_file(dir: &Path, name: &str, text: &str) -> anyhow::Result<()> {
    let path = dir.join(name);
    std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
}
