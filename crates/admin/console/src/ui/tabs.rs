//! Tabs that are links, so that each tab has a URL.

use crate::view::View;
use maud::{Markup, Render, html};

#[derive(Debug)]
pub(crate) struct Tabs<'a> {
    view: &'a View,
    tabs: &'a [(&'a str, &'a str)],
    shared_params: &'a [&'a str],
}

impl<'a> Tabs<'a> {
    /// `tabs` lists the value of the `tab` query parameter and the title of each tab. The first tab is the default.
    pub(crate) fn new(view: &'a View, tabs: &'a [(&'a str, &'a str)]) -> Self {
        Self { view, tabs, shared_params: &[] }
    }

    /// Keeps these query parameters, such as filters, when the user selects another tab.
    pub(crate) fn keeping(self, shared_params: &'a [&'a str]) -> Self {
        Self { shared_params, ..self }
    }

    /// Returns the value of the selected tab.
    pub(crate) fn selected(&self) -> &'a str {
        let requested = self.tabs.iter().find(|(value, _)| self.view.param("tab") == Some(value));
        requested.or(self.tabs.first()).map_or("", |(value, _)| value)
    }
}

impl Render for Tabs<'_> {
    fn render(&self) -> Markup {
        // The time range applies to every tab, but the state of a table does not.
        let kept = [&["range", "from", "to"], self.shared_params].concat();
        html! { div.tabs role="group" aria-label="Tabs" { @for (value, title) in self.tabs {
            a href=(self.view.url_keeping(&kept, &[("tab", value)]))
                aria-current=[(*value == self.selected()).then_some("true")] { (title) }
        } } }
    }
}
