//! Buttons that copy text to the clipboard.

use super::icon::icon;
use icondata_lu::{LuCheck, LuCopy};
use maud::{Markup, html};

/// Renders a button that copies `text`. `subject` completes the button's accessible name, e.g. `API key`.
pub(crate) fn copy_button(text: &str, subject: &str) -> Markup {
    let label = format!("Copy {subject}");
    html! {
        button.icon-button.copy type="button" data-copy=(text) aria-label=(label) title=(label) {
            (icon(LuCopy)) (icon(LuCheck))
        }
    }
}

/// Renders a secret or a code sample with a copy button.
pub(crate) fn code_block(text: &str, subject: &str) -> Markup {
    html! { div.code-block { pre { code { (text) } } (copy_button(text, subject)) } }
}
