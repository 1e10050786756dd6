//! The dialog that starts the full check of a model, and the page with its results.

use crate::form_action::FormAction;
use crate::formatting::{took, with_code_spans};
use crate::layout::bare_page;
use crate::ui::{Dialog, Field, Tone, badge, code_block, icon};
use crate::view::View;
use admin_api::models::checks;
use admin_api::models::checks::{CheckResult, DEFAULT_MAX_COST_NANO_USD, ModelCheck};
use admin_api::models::definitions::ModelSummary;
use axum::response::Html;
use base::format::money;
use icondata_lu::LuListChecks;
use maud::{Markup, html};

const DIALOG: &str = "full-check";

fn call(model: &str) -> FormAction {
    FormAction::at(&checks::RUN, model)
}

/// Renders the link that opens the dialog, if the user may run the check.
pub(super) fn link(view: &View, model: &str) -> Markup {
    html! { @if view.can_call(&call(model)) {
        a.button href=(view.url_with(&[("dialog", DIALOG)])) data-opens=(DIALOG) {
            (icon(LuListChecks)) "Run full check"
        }
    } }
}

pub(super) fn dialog<'a>(view: &'a View, model: &ModelSummary) -> Option<Dialog<'a>> {
    view.is_dialog_open(DIALOG).then(|| {
        let names = model.targets.iter().map(|target| (target.name.as_str(), target.name.as_str()));
        let targets: Vec<_> = [("", "All targets")].into_iter().chain(names).collect();
        let fields = html! {
            (Field::input("Spending cap ($)", "max_cost_nano_usd:dollars")
                .initial(money(DEFAULT_MAX_COST_NANO_USD).trim_start_matches('$'))
                .required()
                .hint("The provider charges for the test requests. Checks that could exceed the cap are skipped."))
            @if model.targets.len() > 1 { (Field::select("Target", "target", &targets)) }
        };
        Dialog::new(view, "Run full check", &call(&model.name), fields).submit_label("Run check").description(
            "Checks each API format, streaming, tools, images, prompt caching, usage, price and rate limit headers. \
             This usually takes less than a minute per target.",
        )
    })
}

/// Renders the results with a link to the page `next`.
pub(crate) fn results_page(result: &ModelCheck, next: &str) -> Html<String> {
    let title = match result.count("failed") {
        0 if result.cap_reached => "The spending cap was reached",
        0 => "The full check passed",
        _ => "Some checks failed",
    };
    let body = html! { div.door {
        h1 { (title) }
        p {
            (result.summary()) ". Cost: " (money(result.cost_nano_usd))
            " (cap: " (money(result.max_cost_nano_usd)) ")."
        }
        details {
            summary { "Report without secrets" }
            (code_block(&result.report, "report"))
        }
        @for target in &result.targets { div.model-test {
            h2 { "Target " (target.target) }
            ul { @for check in &target.checks { (row(check)) } }
        } }
        div.actions { a.button.primary href=(next) data-done { "Done" } }
    } };
    bare_page("Full check results", &body)
}

fn row(check: &CheckResult) -> Markup {
    let status = match check.status.as_str() {
        "passed" => badge(Tone::Success, "Passed"),
        "warning" => badge(Tone::Warning, "Warning"),
        "failed" => badge(Tone::Danger, "Failed"),
        _ => badge(Tone::Neutral, "Skipped"),
    };
    html! { li {
        strong { (check.title) }
        @if check.took_ms > 0 { span.small { (took(check.took_ms.saturating_mul(1_000))) } }
        (status)
        @if !check.detail.is_empty() { p { (with_code_spans(&check.detail)) } }
    } }
}
