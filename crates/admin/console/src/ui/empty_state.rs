//! The placeholder for a list or chart without data.

use super::icon::{Icon, icon};
use icondata_lu::LuCloudOff;
use maud::{Markup, Render, html};

#[derive(Debug)]
pub(crate) struct EmptyState {
    icon: Icon,
    title: String,
    description: String,
    action: Option<Markup>,
}

impl EmptyState {
    /// `title` states what is missing, and `description` what to do next.
    pub(crate) fn new(icon: Icon, title: &str, description: &str) -> Self {
        Self { icon, title: title.to_owned(), description: description.to_owned(), action: None }
    }

    /// The placeholder for data that could not be fetched. Such data must never look like an empty list.
    pub(crate) fn unavailable() -> Self {
        Self::new(LuCloudOff, "This data is unavailable right now", "Reload the page to try again.")
    }

    /// Adds a button or link.
    pub(crate) fn action(self, action: Markup) -> Self {
        Self { action: Some(action), ..self }
    }
}

impl Render for EmptyState {
    fn render(&self) -> Markup {
        html! { div.empty-state {
            span.empty-icon { (icon(self.icon)) }
            strong { (self.title) }
            p { (self.description) }
            @if let Some(action) = &self.action { (action) }
        } }
    }
}
