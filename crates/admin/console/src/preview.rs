//! Previews the effect of a limit change by replaying recent requests.
//!
//! To show the preview in a dialog, wrap the dialog's fields in [`with_panel`]. The panel then updates as the user
//! types, and the form is saved without a confirmation.

use crate::admin::{Admin, ConsoleError};
use crate::form_action::FormCall;
use crate::form_body::to_request_body;
use crate::formatting::{count, money, plural, time, took, with_code_spans};
use crate::tenant;
use crate::ui::{Tone, Unit, badge, icon};
use crate::{Console, form};
use admin_api::access::profiles;
use admin_api::diagnostics::preview::{self, KeyPreview, Preview, PreviewChange, PreviewComparison, PreviewRequest};
use admin_api::limits::{pools, quotas, schedules};
use admin_api::{Limits, TimeRange};
use axum::extract::{Request, State};
use axum::response::Html;
use http::StatusCode;
use icondata_lu::{LuCircleCheck, LuHistory, LuTriangleAlert};
use ledger::model::TenantKind;
use maud::{Markup, html};
use serde_json::{Map, Value};

/// The maximum number of recent requests that the console replays. The CLI replays all requests of the last seven days.
const REQUESTS_MAX: u64 = 300_000;
/// The maximum number of affected API keys that a preview lists.
const KEYS_MAX: usize = 5;

/// Places a dialog's `fields` next to the preview of their effect.
pub(crate) fn with_panel(fields: &Markup) -> Markup {
    html! { div.with-preview {
        div.preview-fields { (fields) }
        div.preview role="group" aria-labelledby="preview-title" {
            input type="hidden" name="_sure" value="yes";
            h3 #preview-title { "If these limits had applied to recent traffic" }
            progress aria-label="Replaying recent requests" hidden {}
            div.preview-result role="status" { (idle()) }
        }
    } }
}

fn idle() -> Markup {
    placeholder("Change a limit to see which of the last 7 days' requests it would have rejected.")
}

fn placeholder(text: &str) -> Markup {
    html! { div.preview-placeholder { (icon(LuHistory)) p { (with_code_spans(text)) } } }
}

/// Handles `POST /console/preview`, which returns the content of the panel for a form's current values.
pub(crate) async fn serve(State(console): State<Console>, request: Request) -> Result<Html<String>, ConsoleError> {
    let expired = || ConsoleError::new(StatusCode::UNAUTHORIZED, "Your session has expired. Sign in again.".to_owned());
    let (admin, _) = console.admin(&request).ok_or_else(expired)?;
    let fields = form::read(request).await?;
    let call = FormCall::from_fields(&fields);
    let content = match to_request_body(&fields) {
        Err(error) => placeholder(&error.message),
        Ok(body) if body.contains_key("profile") => placeholder("A change of profile cannot be previewed."),
        Ok(body) if body.is_empty() || !changes_limit(&call, &body) => idle(),
        Ok(body) => match run(&admin, &call, &body).await {
            Ok(preview) => render(&preview),
            Err(error) if error.status.is_client_error() => placeholder(&error.message),
            Err(error) => unavailable(&error),
        },
    };
    Ok(Html(content.into_string()))
}

/// Renders the preview of an admin API request for a confirmation. Returns `None` if the request is invalid, changes no
/// limit, or would not have affected any recorded traffic.
pub(crate) async fn for_change(admin: &Admin, call: &FormCall, body: &Map<String, Value>) -> Option<Markup> {
    if !changes_limit(call, body) {
        return None;
    }
    match run(admin, call, body).await {
        Ok(preview) => (preview.requests_touched != 0).then(|| html! { div.preview { (render(&preview)) } }),
        // If the change is invalid, the real call reports the error.
        Err(error) if error.status.is_client_error() => None,
        Err(error) => Some(unavailable(&error)),
    }
}

fn changes_limit(call: &FormCall, body: &Map<String, Value>) -> bool {
    let is_limit = |name: &String| {
        Limits::NAMES.iter().chain(&["tier", "priority", "priority_ceiling", "soft_quotas"]).any(|limit| limit == name)
    };
    let is_tenant = TenantKind::ALL.into_iter().any(|kind| tenant::update_target(kind, call).is_some());
    let may_have_limits = is_tenant || call.is(&quotas::SET) || call.is(&profiles::SET);
    call.is(&pools::UPDATE)
        || call.is(&pools::DELETE)
        || call.is(&schedules::SET)
        || call.is(&schedules::DELETE)
        || may_have_limits && body.keys().any(is_limit)
}

async fn run(admin: &Admin, call: &FormCall, body: &Map<String, Value>) -> Result<Preview, ConsoleError> {
    let change = PreviewChange { method: call.method.clone(), path: call.path.clone(), body: Some(body.clone()) };
    let request =
        PreviewRequest { changes: vec![change], requests_max: Some(REQUESTS_MAX), time: TimeRange::default() };
    admin.call(preview::RUN.with_body(&request)).await
}

fn unavailable(error: &ConsoleError) -> Markup {
    html! { p.trouble { "The preview is unavailable right now, but you can still save. " (error.message) } }
}

fn is_affected(key: &&KeyPreview) -> bool {
    let PreviewComparison { today, changed, .. } = &key.comparison;
    today.refused != changed.refused || today.wait_p95_ms != changed.wait_p95_ms
}

fn render(preview: &Preview) -> Markup {
    if preview.requests_touched == 0 {
        return placeholder("These limits applied to no requests in the last 7 days, so there is nothing to replay.");
    }
    let affected: Vec<&KeyPreview> = preview.keys.iter().filter(is_affected).collect();
    let is_estimate = affected.iter().any(|key| !key.comparison.is_close || !key.comparison.is_confirmed);
    let (warnings, notes): (Vec<_>, Vec<_>) =
        preview.notes.iter().partition(|note| note.starts_with("The preview ignores"));
    html! {
        (headline(preview, &affected))
        @if !affected.is_empty() { ul.preview-keys aria-label="Affected keys" {
            @for key in affected.iter().take(KEYS_MAX) { (key_item(key)) }
        } }
        @if affected.len() > KEYS_MAX {
            p.hint {
                @if preview.more_keys > 0 && affected.len() == preview.keys.len() { "At least " }
                (plural((affected.len() - KEYS_MAX) as u64, "more key")) " affected"
            }
        }
        @for warning in warnings { p.hint { (with_code_spans(warning)) } }
        @if !notes.is_empty() { details.preview-notes {
            summary { "Assumptions " @if is_estimate { (badge(Tone::Neutral, "Estimate")) } }
            @for note in notes { p.hint { (with_code_spans(note)) } }
        } }
    }
}

/// Renders the most important effect. Rejections are summed by key, so that one key's gain cannot hide another's loss.
fn headline(preview: &Preview, affected: &[&KeyPreview]) -> Markup {
    let sum = |figure: fn(&PreviewComparison) -> u64| affected.iter().map(|key| figure(&key.comparison)).sum::<u64>();
    let rejected = sum(|key| key.more_refused).max(preview.all.more_refused);
    let served = sum(|key| key.served_after_all).max(preview.all.served_after_all);
    let (tone, symbol, text) = match (rejected, served) {
        (0, 0) if affected.is_empty() => ("good", LuCircleCheck, "No requests affected".to_owned()),
        (0, 0) => ("warn", LuTriangleAlert, "Queue times change".to_owned()),
        (0, _) => ("good", LuCircleCheck, format!("{} served", plural(served, "more request"))),
        _ => ("bad", LuTriangleAlert, format!("{} rejected", plural(rejected, "more request"))),
    };
    let changed = if rejected > 0 { rejected } else { served };
    let total = preview.requests_touched.max(changed);
    html! { div.preview-headline {
        strong class=(tone) { (icon(symbol)) (text) }
        p {
            @if changed > 0 { (Unit::Percent.format(rounded_percent(changed, total))) " of " } @else { "Out of " }
            (plural(total, "request")) " since " (time(&preview.from))
            @if rejected > 0 && served > 0 { ". " (plural(served, "more request")) " served for other keys." }
        }
    } }
}

/// Returns a percentage with one decimal place, or with all of them if it would round to 0.
fn rounded_percent(part: u64, total: u64) -> f64 {
    let percent = part as f64 * 100.0 / total as f64;
    if percent < 0.1 { percent } else { (percent * 10.0).round() / 10.0 }
}

fn key_item(key: &KeyPreview) -> Markup {
    let PreviewComparison { today, changed, range, is_close, .. } = &key.comparison;
    let compare = |label: &str, values: [u64; 2], range: Option<[u64; 2]>, format: fn(u64) -> String| {
        let [before, after] = values.map(format);
        let range = range.map(|range| range.map(format)).filter(|[min, max]| !is_close && min != max);
        html! { @if before != after {
            dt { (label) }
            dd { (before) " → " strong { (after) } @if let Some([min, max]) = range { " (" (min) " to " (max) ")" } }
        } }
    };
    let milliseconds = |ms: u64| took(ms.saturating_mul(1_000));
    let median = [today.wait_median_ms, changed.wait_median_ms];
    html! { li {
        strong { (key.key) }
        dl {
            (compare("Rejected", [today.refused, changed.refused], Some(range.refused), count))
            (compare("p50 queue time", median, Some(range.wait_median_ms), milliseconds))
            (compare("p95 queue time", [today.wait_p95_ms, changed.wait_p95_ms], None, milliseconds))
            (compare("Spend", [today.cost_nano_usd, changed.cost_nano_usd], None, money))
        }
    } }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str, before: u64, after: u64) -> KeyPreview {
        let mut comparison = PreviewComparison {
            more_refused: after.saturating_sub(before),
            served_after_all: before.saturating_sub(after),
            ..PreviewComparison::default()
        };
        comparison.today.refused = before;
        comparison.changed.refused = after;
        KeyPreview { key: name.to_owned(), comparison, ..KeyPreview::default() }
    }

    #[test]
    fn one_keys_gain_does_not_hide_the_rejections_of_another() {
        let keys = vec![key("loser", 0, 5), key("winner", 5, 0), key("bystander", 2, 2)];
        let html = render(&Preview { requests_touched: 20, keys, ..Preview::default() }).into_string();
        for expected in ["5 more requests rejected", "25% of 20 requests", "5 more requests served", "loser"] {
            assert!(html.contains(expected), "{expected}: {html}");
        }
        assert!(!html.contains("bystander"), "{html}");
    }
}
