//! The Batches page and the page of one batch: progress, cost and expected completion.

use crate::admin::{ConsoleError, url_segment};
use crate::form_action::FormAction;
use crate::formatting::{count, money, time, with_code_spans};
use crate::layout::Page;
use crate::navigation::scope_url;
use crate::ui::{Cell, Column, DangerZone, Dialog, EmptyState, Table, Tone, badge, copy_button};
use crate::view::View;
use admin_api::limits::batches::{self, BatchRequestCounts, BatchSummary, ListBatchesQuery};
use icondata_lu::LuLayers;
use maud::{Markup, html};

const COLUMNS: [Column; 8] = [
    Column::text("Batch"),
    Column::text("Status").sortable("status"),
    Column::text("Progress").sortable("progress"),
    Column::text("Model").sortable("model"),
    Column::text("API key").sortable("key"),
    Column::number("Cost").sortable("cost"),
    Column::text("Created").sortable("created"),
    Column::text("Completion"),
];

pub(crate) async fn page(view: &View) -> Page {
    let query = ListBatchesQuery { after: view.owned_param("after") };
    let list = view.admin.fetch_optional(batches::LIST.with_query(&query)).await;
    let description = "Batches that clients create with the OpenAI or Anthropic batch API appear here.";
    let table = Table::new(view, "Batches", &COLUMNS, list.as_ref().map(|list| list.batches.iter().map(row).collect()))
        .cursor(list.as_ref().and_then(|list| list.next.as_deref()))
        .empty(EmptyState::new(LuLayers, "No batches yet", description));
    Page::new("Batches", html! { (table) }).with_description("Large jobs that run on spare capacity.")
}

fn row(batch: &BatchSummary) -> Vec<Cell> {
    let (tone, label) = status(batch);
    let BatchRequestCounts { total, completed, failed } = batch.request_counts;
    let prefix = batch.id.split('_').next().unwrap_or_default();
    let suffix = batch.id.get(batch.id.len().saturating_sub(8)..).unwrap_or(&batch.id);
    let cost = batch.tokligence.cost_nano_usd;
    let url = format!("/console/batches/{}", url_segment(&batch.id));
    vec![
        Cell::markup(html! { a href=(url) { code { (prefix) "_…" (suffix) } } }),
        Cell::text(label).display(badge(tone, label)),
        Cell::number((completed + failed) * 1_000 / total.max(1), "").display(progress(&batch.request_counts)),
        Cell::text(&batch.model),
        Cell::optional(batch.key.as_deref()),
        Cell::number(cost, &money(cost)),
        Cell::text(&batch.created_at).display(time(&batch.created_at)),
        Cell::markup(completion(batch)),
    ]
}

fn status(batch: &BatchSummary) -> (Tone, &str) {
    let details = &batch.tokligence;
    match batch.status.as_str() {
        "in_progress" if details.paused.is_some() => (Tone::Warning, "Paused"),
        "in_progress" if details.forecast.as_ref().is_some_and(|it| !it.is_in_time) => (Tone::Warning, "Running late"),
        "in_progress" => (Tone::Info, "In progress"),
        "finalizing" => (Tone::Info, "Finalizing"),
        "completed" => (Tone::Success, "Completed"),
        "cancelling" => (Tone::Neutral, "Canceling"),
        "cancelled" => (Tone::Neutral, "Canceled"),
        "expired" => (Tone::Danger, "Expired"),
        "failed" => (Tone::Danger, "Failed"),
        other => (Tone::Neutral, other),
    }
}

fn progress(&BatchRequestCounts { total, completed, failed }: &BatchRequestCounts) -> Markup {
    html! { div.progress-cell {
        span {
            (count(completed)) " of " (count(total)) @if failed > 0 { ", " span.bad { (count(failed)) " failed" } }
        }
        progress value=(completed + failed) max=(total.max(1)) aria-hidden="true" {}
    } }
}

fn completion(batch: &BatchSummary) -> Markup {
    html! {
        @if let Some(at) = &batch.ended_at { (time(at)) }
        @else if let Some(forecast) = &batch.tokligence.forecast { "About " (time(&forecast.likely)) }
        @else { "By " (time(&batch.expires_at)) }
    }
}

pub(crate) async fn detail_page(view: &View, id: &str) -> Result<Page, ConsoleError> {
    const TITLE: &str = "Batch details";
    let batch = match view.admin.fetch(batches::GET.request().at(id)).await {
        Ok(batch) => batch,
        Err(error) if error.status.is_client_error() => return Err(error),
        Err(error) => {
            let live = html! { p.trouble { (error.message) } div.data-table { (EmptyState::unavailable()) } };
            return Ok(Page::new(TITLE, live));
        }
    };
    let call = FormAction::at(&batches::CANCEL, &batch.id);
    let can_cancel = batch.status == "in_progress" && view.can_call(&call);
    let effect = "The gateway stops sending the batch's requests and keeps the responses that are complete.";
    let cancel = html! { @if can_cancel {
        a.button.danger href=(view.url_with(&[("dialog", "cancel")])) data-opens="cancel" { "Cancel batch" }
    } };
    let live = html! { (summary(&batch)) (DangerZone::default().action("Cancel batch", effect, cancel)) };
    let dialog = (can_cancel && view.is_dialog_open("cancel")).then(|| {
        let body = html! { p { (effect) " You cannot resume a canceled batch." } (progress(&batch.request_counts)) };
        Dialog::new(view, &format!("Cancel batch {}?", batch.id), &call, body).submit_label("Cancel batch")
    });
    Ok(Page::new(TITLE, live).with_dialog(dialog))
}

fn summary(batch: &BatchSummary) -> Markup {
    let details = &batch.tokligence;
    let (tone, label) = status(batch);
    let counts = &batch.request_counts;
    let figures = [("Requests", counts.total), ("Succeeded", counts.completed), ("Failed", counts.failed)];
    let is_running = batch.ended_at.is_none();
    let forecast = details.forecast.as_ref().filter(|_| is_running);
    html! {
        p.request-id { code { (batch.id) } (copy_button(&batch.id, "batch ID")) }
        @if let Some(reason) = &details.paused { p.notice { "Paused: " (with_code_spans(reason)) } }
        @if forecast.is_some_and(|forecast| !forecast.is_in_time) {
            p.notice { "At the current rate, some requests will expire at " (time(&batch.expires_at)) "." }
        }
        dl.log-figures {
            div { dt { "Status" } dd { (badge(tone, label)) } }
            @for (label, value) in figures { div { dt { (label) } dd { (count(value)) } } }
            div { dt { "Cost" } dd { (money(details.cost_nano_usd)) } }
            @if let Some(estimate) = details.estimate_nano_usd.filter(|_| is_running) {
                div { dt { "Estimated total" } dd { (money(estimate)) } }
            }
        }
        section.log-panel { h2 { "Details" } dl {
            dt { "Progress" } dd { (progress(counts)) }
            dt { "Model" } dd { (batch.model) }
            @if let Some(key) = &batch.key {
                dt { "API key" } dd { a href=(scope_url(&format!("key:{key}"))) { (key) } }
            }
            @if let Some(budget) = details.budget_nano_usd { dt { "Budget" } dd { (money(budget)) } }
            dt { "Created" } dd { (time(&batch.created_at)) }
            dt { "Completion" } dd {
                (completion(batch))
                @if let Some(it) = forecast { span.quiet { " (" (time(&it.earliest)) " to " (time(&it.latest)) ")" } }
            }
            @if is_running { dt { "Expires" } dd { (time(&batch.expires_at)) } }
            @if let Some(service) = &details.provider_service {
                dt { "Provider batch API" } dd {
                    (count(service.answered)) " completed by " (service.target)
                    @if let Some(reason) = &service.ended { ". " (with_code_spans(reason)) }
                }
            }
            @if let Some(session) = &details.session_id {
                dt { "Requests" } dd { a href={ "/console/logs?range=30d&session=" (session) } { "View logs" } }
            }
        } }
    }
}
