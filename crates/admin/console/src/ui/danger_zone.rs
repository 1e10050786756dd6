//! The section at the end of a page that sets destructive actions apart.

use maud::{Markup, Render, html};

#[derive(Debug, Default)]
pub(crate) struct DangerZone {
    rows: Vec<Markup>,
}

impl DangerZone {
    /// Adds an action with a description of its effect. Skips the action if `button` is empty, which is the case when
    /// the user's role cannot call the route.
    pub(crate) fn action(mut self, title: &str, effect: &str, button: Markup) -> Self {
        if !button.0.is_empty() {
            self.rows.push(html! { li { div { strong { (title) } p { (effect) } } (button) } });
        }
        self
    }
}

impl Render for DangerZone {
    fn render(&self) -> Markup {
        html! { @if !self.rows.is_empty() {
            div.danger-zone { h2 { "Danger zone" } ul { @for row in &self.rows { (row) } } }
        } }
    }
}
