//! The Test tab of the Guardrails page, which scans a sample text. The text is posted, so it never appears in a URL.

use super::{dialogs, labels};
use crate::form_action::FormAction;
use crate::formatting::plural;
use crate::layout::{Page, form};
use crate::ui::{EmptyState, Field, Tone, badge};
use crate::view::View;
use admin_api::guardrails::dry_run;
use admin_api::guardrails::dry_run::{GuardrailMatch, GuardrailTest};
use icondata_lu::LuScanText;
use maud::{Markup, html};
use std::collections::BTreeMap;

const SAMPLE: &str = "Please email ann@example.com and charge the card 4242 4242 4242 4242.";

pub(super) async fn tab(view: &View) -> Page {
    let fields = html! { div.sample-test {
        div {
            (Field::text_area("Sample text", "text").initial(SAMPLE).required()
                .hint("The text is not stored, and is not sent to a model."))
            (dialogs::scope_field(view, "Test as", "as").await.placeholder("Any request"))
            button.primary { "Test guardrails" }
        }
        div data-result aria-live="polite" {
            (EmptyState::new(LuScanText, "No result yet", "The test also shows what disabled guardrails would match."))
        }
    } };
    Page::new("Guardrails", html! {})
        .with_static(form(view, &FormAction::new(&dry_run::TEST), &fields))
        .refresh_every(0)
}

/// Renders the `result` of testing `text` against the guardrails.
pub(crate) fn test_result(text: &str, result: &GuardrailTest) -> Markup {
    let mut counts = BTreeMap::<(&str, &str), u64>::new();
    for found in &result.found {
        *counts.entry((&found.rule, &found.mode)).or_default() += 1;
    }
    let is_redacted = result.refused_by.is_none() && result.text != text;
    html! { div.door {
        h1 { "Test result" }
        p { @if let Some(rule) = &result.refused_by { (badge(Tone::Danger, &format!("Blocked by {rule}"))) }
            @else if is_redacted { (badge(Tone::Warning, "Redacted")) }
            @else { (badge(Tone::Success, "Allowed unchanged")) } }
        pre { (highlight(text, &result.found)) }
        @if counts.is_empty() { p { "No guardrail matched this text." } } @else {
            dl { @for ((rule, mode), found) in counts {
                dt { a href=(labels::url(rule)) { (rule) } }
                dd { (labels::mode_badge(mode)) " " (plural(found, "occurrence")) }
            } }
        }
        @if is_redacted { h2 { "Text that the model receives" } pre { (result.text) } }
        @if !result.not_asked.is_empty() {
            p.quiet { "These external guardrails were not tested: " (result.not_asked.join(", ")) "." }
        }
    } }
}

/// Marks the matches in `text`. They are ordered by position, count characters, and can overlap.
fn highlight(text: &str, matches: &[GuardrailMatch]) -> Markup {
    let mut characters = text.chars();
    let mut position = 0;
    let mut take_until = |end: u64| {
        let length = end.saturating_sub(position);
        position += length;
        characters.by_ref().take(usize::try_from(length).unwrap_or(usize::MAX)).collect::<String>()
    };
    html! {
        @for found in matches {
            (take_until(found.begin))
            @let marked = take_until(found.end);
            @if !marked.is_empty() { mark title=(found.rule) { (marked) } }
        }
        (take_until(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_matches_are_marked_once_and_positions_count_characters() {
        let found = |begin, end| GuardrailMatch { rule: "r".to_owned(), begin, end, ..GuardrailMatch::default() };
        let html = highlight("żż<abcd>!", &[found(2, 5), found(3, 4), found(4, 8)]).into_string();
        assert_eq!(html, r#"żż<mark title="r">&lt;ab</mark><mark title="r">cd&gt;</mark>!"#);
    }
}
