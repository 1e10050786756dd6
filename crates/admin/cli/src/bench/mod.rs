//! `gateway bench`: generates load for any OpenAI-compatible endpoint, and replays traces of real traffic.
//!
//! Main path: [`BenchArgs`] -> [`plan`] (requests and schedule) -> [`driver`] (closed or open loop) -> [`call`] (one
//! request) -> [`report`] (results). Timing uses tokio's clock.

mod args;
mod call;
mod driver;
mod plan;
mod report;
mod table;
#[cfg(test)]
mod tests;
mod trace;

pub(crate) use args::BenchArgs;

use super::failure::Failure;
use anyhow::{Context, bail};
use call::{Caller, Outcome, Sample};
use driver::LoadTest;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};
use plan::Plan;
use report::Summary;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Runs the load test that `args` describe, and writes the summary to standard output as a table or as JSON. `endpoint`
/// is one URL or a comma-separated list of URLs.
///
/// # Errors
/// Fails with exit code 3 if any request failed or was rejected, unless `--allow-failures` is set. Fails with exit code
/// 1 if the arguments are invalid, a file cannot be read or written, or no request reached the endpoint.
pub(crate) async fn run(args: BenchArgs, endpoint: String, api_key: String, json: bool) -> Result<(), Failure> {
    let allows_failures = args.allow_failures;
    let summary = run_load_test(args, endpoint, api_key, json).await;
    let Summary { requests, ok, .. } = summary.map_err(|error| Failure::rejected(format!("{error:#}.")))?;
    if ok == requests || allows_failures {
        return Ok(());
    }
    let failed = base::format::count(requests - ok);
    let requests = base::format::plural(requests, "request");
    Err(Failure::Unhealthy(format!(
        "{failed} of {requests} failed or were rejected. The summary lists the causes. Use `--allow-failures` if \
         this is expected."
    )))
}

async fn run_load_test(args: BenchArgs, endpoint: String, api_key: String, json: bool) -> anyhow::Result<Summary> {
    let plan = Arc::new(Plan::new(&args)?);
    let caller = Caller::new(&endpoint, &api_key, &args)?;
    if args.warmup > 0 {
        warm_up(&args, &plan, &caller).await?;
    }
    let bar = progress_bar(&args, &plan);
    let load_test = LoadTest::new(Arc::clone(&plan), caller);
    let run = load_test.run(&bar).await;
    bar.finish_and_clear();
    if let Some(path) = &args.csv {
        write_csv(path, &run.samples)?;
    }
    let summary = Summary::new(&plan, &run);
    let mut out = std::io::stdout().lock();
    if json {
        serde_json::to_writer_pretty(&mut out, &summary)?;
        writeln!(out)?;
    } else {
        writeln!(out, "{}", table::render(&summary))?;
    }
    ensure_endpoint_reached(&endpoint, &run.samples)?;
    Ok(summary)
}

async fn warm_up(args: &BenchArgs, plan: &Plan, caller: &Caller) -> anyhow::Result<()> {
    let warmup = Arc::new(plan.to_closed_loop(args.concurrency, args.warmup));
    let run = LoadTest::new(warmup, caller.clone()).run(&ProgressBar::hidden()).await;
    if run.stopped_early {
        bail!("The load test was stopped during warm-up");
    }
    Ok(())
}

fn progress_bar(args: &BenchArgs, plan: &Plan) -> ProgressBar {
    if args.quiet {
        return ProgressBar::hidden();
    }
    let bar = match plan.request_count() {
        Some(total) => ProgressBar::new(total),
        None => ProgressBar::no_length(),
    };
    bar.set_draw_target(ProgressDrawTarget::stderr());
    let template = if plan.request_count().is_some() {
        "{bar:30} {pos}/{len}  {rate}  {elapsed} (eta {eta})  {msg}"
    } else {
        "{spinner} {pos}  {rate}  {elapsed}  {msg}"
    };
    // An invalid template only affects the appearance.
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    let style = style.with_key("rate", |state: &ProgressState, out: &mut dyn std::fmt::Write| {
        // A drawing error cannot be reported.
        let _ = write!(out, "{:.0}/s", state.per_sec());
    });
    bar.with_style(style)
}

/// Writes the measurements of each request in `samples` as one row of a CSV file at `path`.
fn write_csv(path: &Path, samples: &[Sample]) -> anyhow::Result<()> {
    let file = || format!("Cannot write {}", path.display());
    let mut csv = csv::Writer::from_path(path).with_context(file)?;
    for sample in samples {
        csv.serialize(sample.to_csv_row()).with_context(file)?;
    }
    csv.flush().with_context(file)
}

fn ensure_endpoint_reached(endpoint: &str, samples: &[Sample]) -> anyhow::Result<()> {
    let mut reasons = samples.iter().map(|sample| match &sample.outcome {
        Outcome::Incomplete(reason) if sample.status == 0 => Some(reason),
        _ => None,
    });
    match reasons.next() {
        Some(Some(reason)) if reasons.all(|reason| reason.is_some()) => {
            bail!("No requests reached {endpoint}: {reason}")
        }
        _ => Ok(()),
    }
}

/// Converts a duration to fractional milliseconds.
fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1_000_000.0).round() / 1_000.0
}
