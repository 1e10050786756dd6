//! Displays cost corrections for backdated prices: their preview, their progress and their recorded results.

use super::Context;
use super::client::Call;
use super::describe::{label, scope};
use super::failure::Failure;
use super::output::{cell, table};
use base::format::signed_money;
use serde_json::Value;
use std::time::Duration;

const HEADINGS: [&str; 6] = ["MONTH", "REQUESTS", "BEFORE", "AFTER", "DIFFERENCE", "RECORDED IN"];
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The number of polls between progress messages. Waiting stops after `STALLED_POLLS_MAX` polls without progress.
const POLLS_PER_MESSAGE: u32 = 20;
const STALLED_POLLS_MAX: u32 = 240;

fn entries<'a>(of: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> {
    of[name].as_array().into_iter().flatten()
}

fn cells(month: &Value) -> [String; 6] {
    let [before, after] = ["before_nano_usd", "after_nano_usd"].map(|name| month[name].as_i64().unwrap_or(0));
    let [before, after, difference] = [before, after, after - before].map(signed_money);
    let estimated =
        if month["estimated"] == 0 { String::new() } else { format!(" ({} estimated)", month["estimated"]) };
    [cell(&month["month"]), cell(&month["calls"]) + &estimated, before, after, difference, cell(&month["booked_in"])]
}

/// Formats the effect of a correction on each month.
pub(super) fn months(correction: &Value) -> String {
    match entries(correction, "months").next() {
        None => "No past requests are affected.".to_owned(),
        Some(_) => table(&HEADINGS, entries(correction, "months").map(cells)),
    }
}

pub(super) fn preview(preview: &Value) -> String {
    let ended = entries(preview, "ended_budgets").map(|budget| {
        let amounts = ["limit", "used", "used_after"].map(|name| signed_money(budget[name].as_i64().unwrap_or(0)));
        [scope(budget), label(&cell(&budget["quota"]))].into_iter().chain(amounts)
    });
    let ended = match entries(preview, "ended_budgets").next() {
        None => "No budget would be exhausted.".to_owned(),
        Some(_) => format!(
            "These budgets would be exhausted:\n{}",
            table(&["SCOPE", "BUDGET", "LIMIT", "USED NOW", "USED AFTER"], ended)
        ),
    };
    format!("{}\n\n{ended}\n\nNothing was changed. Run the command without `--dry-run` to apply it.", months(preview))
}

/// Waits until a correction has processed all requests. Returns `None` if completion cannot be confirmed, in which case
/// the correction continues in the background.
pub(super) async fn wait_for_completion(context: &Context, id: &Value) -> Result<Option<Value>, Failure> {
    let mut last = Value::Null;
    let mut still = 0;
    for look in 1.. {
        let Ok(all) = context.client.json::<Value>(Call::get(&["usage", "corrections"])).await else { break };
        let Some(one) = entries(&all, "corrections").find(|one| one["id"] == *id).filter(|_| still < STALLED_POLLS_MAX)
        else {
            break;
        };
        if one["done"] == true {
            return Ok(Some(one.clone()));
        }
        still = if std::mem::replace(&mut last, one["has_come_to"].clone()) == last { still + 1 } else { 0 };
        if look % POLLS_PER_MESSAGE == 0 {
            context.output.progress(&format!("Recalculating past costs (now at {})...", cell(&last)))?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    context.output.progress(
        "The price is set. Past costs are being recalculated in the background. Run `gateway usage \
              corrections` to see the progress.",
    )?;
    Ok(None)
}

pub(super) async fn list(context: &Context) -> Result<(), Failure> {
    let all: Value = context.client.json(Call::get(&["usage", "corrections"])).await?;
    context.output.show(&all, |all| {
        let rows = entries(all, "corrections").flat_map(|one| {
            entries(one, "months")
                .map(|month| ["at", "by", "model"].map(|name| cell(&one[name])).into_iter().chain(cells(month)))
        });
        let running = entries(all, "corrections").filter(|one| one["done"] != true);
        let running: String = running
            .map(|one| {
                format!(
                    "\nRecalculating costs for model \"{}\" (now at {}).",
                    cell(&one["model"]),
                    cell(&one["has_come_to"])
                )
            })
            .collect();
        let closed = all["closed_through"].as_str().map_or_else(
            || "No months are closed.".to_owned(),
            |month| format!("All months through {month} are closed."),
        );
        format!("{}\n\n{closed}{running}", table(&[&["TIME", "CHANGED BY", "MODEL"], &HEADINGS[..]].concat(), rows))
    })
}
