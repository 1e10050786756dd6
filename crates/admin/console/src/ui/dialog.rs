//! A modal form that calls one admin route. The query parameter `dialog` opens it, so each dialog has a URL.

use super::icon::{Icon, icon};
use crate::form_action::FormAction;
use crate::view::View;
use icondata_lu::LuX;
use maud::{Markup, Render, html};

/// Renders a secondary button that opens the dialog `name`.
pub(crate) fn dialog_button(view: &View, name: &str, label: &str) -> Markup {
    html! { a.button href=(view.url_with(&[("dialog", name)])) data-opens=(name) { (label) } }
}

/// Renders the button that opens the dialog `name`. The page builds that dialog if `view.is_dialog_open(name)`.
pub(crate) fn dialog_link(view: &View, name: &str, symbol: Icon, label: &str) -> Markup {
    html! { a.button.primary href=(view.url_with(&[("dialog", name)])) data-opens=(name) { (icon(symbol)) (label) } }
}

#[derive(Debug)]
pub(crate) struct Dialog<'a> {
    view: &'a View,
    title: String,
    action: FormAction,
    submit_label: String,
    description: Option<String>,
    skip_url: Option<String>,
    fields: Markup,
}

impl<'a> Dialog<'a> {
    pub(crate) fn new(view: &'a View, title: &str, action: &FormAction, fields: Markup) -> Self {
        let submit_label = "Save".to_owned();
        Self {
            view,
            title: title.to_owned(),
            action: action.clone(),
            submit_label,
            description: None,
            skip_url: None,
            fields,
        }
    }

    /// Replaces "Save", e.g. with "Create key".
    pub(crate) fn submit_label(self, label: &str) -> Self {
        Self { submit_label: label.to_owned(), ..self }
    }

    /// Replaces "Cancel" with a link that skips this step of a task.
    pub(crate) fn skip_to(self, url: &str) -> Self {
        Self { skip_url: Some(url.to_owned()), ..self }
    }

    pub(crate) fn description(self, text: &str) -> Self {
        Self { description: Some(text.to_owned()), ..self }
    }
}

impl Render for Dialog<'_> {
    fn render(&self) -> Markup {
        let back = self.view.url();
        // An admin or a lead who opens a dialog beyond their role gets the API's explanation when they submit it.
        html! { @if !self.view.is_read_only() || self.view.can_call(&self.action) {
            dialog open aria-labelledby="dialog-title" data-back=(back) data-deletes[self.action.is_deletion()] {
                form method="post" action="/console/call" {
                    input type="hidden" name="_call" value=(self.action);
                    input type="hidden" name="_back" value=(back);
                    div.dialog-header {
                        h2 #dialog-title { (self.title) }
                        @if let Some(description) = &self.description { p { (description) } }
                        a.icon-button href=(back) data-close aria-label="Close" { (icon(LuX)) }
                    }
                    div.dialog-body { (self.fields) }
                    div.dialog-footer {
                        output role="alert" {}
                        @if let Some(url) = &self.skip_url { a.button href=(url) { "Skip" } }
                        @else { a.button href=(back) data-close { "Cancel" } }
                        button.primary { (self.submit_label) }
                    }
                }
            }
        } }
    }
}
