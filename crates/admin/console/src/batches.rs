//! The Batches page: each batch's progress, cost and expected completion, with a button to cancel it.

use crate::admin::url_segment;
use crate::formatting::{count, money, text, time, with_commands};
use crate::layout::{Page, button, entries, table};
use crate::view::View;
use maud::{Markup, html};
use serde_json::Value;

pub(crate) async fn page(view: &View) -> Page {
    let after = view.param("after").map(|after| format!("?after={}", url_segment(after)));
    let found = view.admin.get(&format!("/batches{}", after.unwrap_or_default())).await;
    let rows: Vec<_> = entries(&found, "batches").map(|batch| row(view, batch)).collect();
    let live = html! {
        (table(&["Started", "Key", "Model", "Status", "Progress", "Cost", "Completion", ""], &found, &rows, &html! {
            "No batches yet. Create one with an SDK or with " code { "gateway batch run prompts.csv --model MODEL --out answers.csv" } "."
        }))
        @if let Some(next) = found["next"].as_str() { p { a href=(view.url_with(&[("after", next)])) { "Older" } } }
    };
    Page::new("Batches", live)
}

fn row(view: &View, batch: &Value) -> Vec<Markup> {
    let own = &batch["tokligence"];
    let is_running = batch["status"] == "in_progress";
    let [total, answered, failed] =
        ["total", "completed", "failed"].map(|of| batch["request_counts"][of].as_u64().unwrap_or(0));
    let forecast = &own["forecast"];
    let service = &own["provider_service"];
    vec![
        html! { (time(&batch["created_at"])) br; small.quiet { (text(&batch["id"])) } },
        html! { (text(&batch["key"])) },
        html! { (text(&batch["model"])) },
        html! {
            @if let Some(why) = own["paused"].as_str() { span.bad { "paused" } ": " (with_commands(why)) }
            @else { (text(&batch["status"]).replace('_', " ")) }
            @if service.is_object() {
                br; small.quiet {
                    (count(service["answered"].as_u64().unwrap_or(0))) " completed by the batch API of " (text(&service["target"]))
                    @if let Some(why) = service["ended"].as_str() { "; " (why) }
                }
            }
        },
        html! {
            progress value=(answered + failed) max=(total.max(1)) aria-label="Completed requests" {} br;
            (count(answered)) " of " (count(total)) @if failed > 0 { ", " span.bad { (count(failed)) " failed" } }
        },
        html! {
            (money(own["cost_nano_usd"].as_u64().unwrap_or(0)))
            @if let Some(all) = own["estimate_nano_usd"].as_u64().filter(|_| batch["status"] != "completed") { " of about " (money(all)) }
        },
        html! {
            @if forecast.is_object() {
                "about " (time(&forecast["likely"])) br;
                small.quiet { (time(&forecast["earliest"])) " to " (time(&forecast["latest"])) }
                @if forecast["is_in_time"] == false { br; span.bad { "remaining requests expire at " (time(&batch["expires_at"])) } }
            } @else if is_running { "by " (time(&batch["expires_at"])) } @else { (time(&batch["ended_at"])) }
        },
        html! { @if is_running { (button(view, &format!("delete /batches/{}", text(&batch["id"])), &[], "Cancel")) } },
    ]
}
