//! The results of the test requests that the gateway sent to a model's targets.

use crate::formatting::took;
use crate::layout::bare_page;
use crate::ui::{Tone, badge};
use admin_api::models::definitions::{TargetTest, TargetTestCall};
use axum::response::Html;
use maud::{Markup, html};

/// Renders the results with a link to the page `next`.
pub(crate) fn page(targets: &[TargetTest], next: &str) -> Html<String> {
    let calls = || targets.iter().flat_map(|target| &target.calls);
    let title = match (calls().any(|call| call.works), calls().all(|call| call.works)) {
        (false, _) => "The test failed",
        (true, false) => "Some test requests failed",
        (true, true) => "The test passed",
    };
    let body = html! { div.door {
        h1 { (title) }
        @for target in targets { div.model-test {
            h2 { "Target " (target.target) }
            ul { @for call in &target.calls { (result(call)) } }
        } }
        div.actions { a.button.primary href=(next) data-done { "Continue" } }
    } };
    bare_page("Model test results", &body)
}

fn result(call: &TargetTestCall) -> Markup {
    let name = match call.call.as_str() {
        "plain" => "Chat request",
        "stream" => "Streaming request",
        "tool" => "Tool call",
        "embeddings" => "Embeddings request",
        other => other,
    };
    html! { li {
        strong { (name) }
        span.small { (took(call.took_ms.saturating_mul(1_000))) }
        (if call.works { badge(Tone::Success, "Passed") } else { badge(Tone::Danger, "Failed") })
        @if let Some(why) = &call.why { p { (why) } }
    } }
}
