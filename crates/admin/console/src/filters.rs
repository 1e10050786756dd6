//! A row of filters, each of which is one query parameter. A filter that is set appears as a removable chip.

use crate::formatting::took;
use crate::ui::icon;
use crate::view::View;
use icondata_lu::{LuCheck, LuCirclePlus, LuSlidersHorizontal, LuX};
use maud::{Markup, Render, html};

/// The parameters that select a page of results. A different filter starts at the first page.
const POSITION: [&str; 2] = ["after", "page"];

/// The way in which the user enters a filter's value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Input {
    /// One of a list of values, each with its label.
    Choice(&'static [(&'static str, &'static str)]),
    /// A name, with the suggestions that [`crate::suggestions`] returns for this type of object.
    Name(&'static str),
    /// Any text. The value is the placeholder.
    Text(&'static str),
    Time,
    /// `true`, or no value.
    Flag,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Filter {
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    input: Input,
    is_pinned: bool,
}

impl Filter {
    /// A filter that is always visible.
    pub(crate) const fn pinned(name: &'static str, label: &'static str, input: Input) -> Self {
        Self { name, label, input, is_pinned: true }
    }

    /// A filter under "More filters".
    pub(crate) const fn extra(name: &'static str, label: &'static str, input: Input) -> Self {
        Self { name, label, input, is_pinned: false }
    }

    fn label_of_value(&self, value: &str) -> String {
        let choices = if let Input::Choice(choices) = self.input { choices } else { &[] };
        match (choices.iter().find(|choice| choice.0 == value), value.parse()) {
            (Some((_, label)), _) => (*label).to_owned(),
            (None, Ok(us)) if self.name.ends_with("_us") => took(us),
            (None, _) => value.to_owned(),
        }
    }
}

/// Returns the URL of the current page without `filters`.
pub(crate) fn cleared_url(view: &View, filters: &[Filter]) -> String {
    let names = filters.iter().map(|filter| filter.name).chain(POSITION);
    view.url_with(&names.map(|name| (name, "")).collect::<Vec<_>>())
}

/// Returns the filters that the URL sets.
pub(crate) fn active<'a>(view: &View, filters: &'a [Filter]) -> Vec<&'a Filter> {
    filters.iter().filter(|filter| view.param(filter.name).is_some()).collect()
}

#[derive(Debug)]
pub(crate) struct FilterBar<'a> {
    view: &'a View,
    filters: &'a [Filter],
    names: Vec<(&'a str, &'a str)>,
}

impl<'a> FilterBar<'a> {
    pub(crate) fn new(view: &'a View, filters: &'a [Filter]) -> Self {
        Self { view, filters, names: Vec::new() }
    }

    /// Adds `(ID, name)` pairs, so that a chip shows a name instead of the ID in the URL.
    pub(crate) fn names(self, names: Vec<(&'a str, &'a str)>) -> Self {
        Self { names, ..self }
    }

    fn url(&self, filter: &Filter, value: &str) -> String {
        self.view.url_with(&[(filter.name, value), (POSITION[0], ""), (POSITION[1], "")])
    }

    fn chip(&self, filter: &Filter) -> Markup {
        let value = self.view.param(filter.name);
        let name = value.and_then(|value| self.names.iter().find(|(id, _)| *id == value));
        let shown = name.map(|(_, name)| (*name).to_owned()).or(value.map(|value| filter.label_of_value(value)));
        html! { div.filter.active[value.is_some()] {
            @match (filter.input, &shown) {
                (Input::Flag, None) => a href=(self.url(filter, "true")) { (icon(LuCirclePlus)) (filter.label) },
                (Input::Flag, Some(_)) if value == Some("true") => span { b { (filter.label) } },
                (Input::Flag, Some(shown)) => span { (filter.label) b { (shown) } },
                _ => details.menu {
                    summary {
                        @if shown.is_none() { (icon(LuCirclePlus)) }
                        (filter.label) @if let Some(shown) = &shown { b { (shown) } }
                    }
                    (self.picker(filter))
                },
            }
            @if value.is_some() {
                a.remove href=(self.url(filter, "")) aria-label={ "Remove filter: " (filter.label) } { (icon(LuX)) }
            }
        } }
    }

    fn picker(&self, filter: &Filter) -> Markup {
        let Input::Choice(choices) = filter.input else { return self.form(&[filter], "Apply filter") };
        html! { ul.popover.picks { @for (value, label) in choices {
            @let is_selected = self.view.param(filter.name) == Some(value);
            li { a href=(self.url(filter, value)) aria-current=[is_selected.then_some("true")] {
                (label) @if is_selected { (icon(LuCheck)) }
            } }
        } } }
    }

    fn form(&self, filters: &[&Filter], submit_label: &str) -> Markup {
        let replaced: Vec<&str> = filters.iter().map(|filter| filter.name).chain(POSITION).collect();
        html! { form.popover.columns[filters.len() > 1] method="get" action=(self.view.path()) data-plain {
            (self.view.hidden_params(&replaced))
            @for filter in filters { (self.control(filter)) }
            button.primary { (submit_label) }
        } }
    }

    fn control(&self, filter: &Filter) -> Markup {
        let value = self.view.param(filter.name);
        let name = filter.name;
        html! {
            label { (filter.label) @match filter.input {
                Input::Choice(choices) => select name=(name) {
                    option value="" { "Any" }
                    @if let Some(value) = value.filter(|value| choices.iter().all(|choice| choice.0 != *value)) {
                        option value=(value) selected { (filter.label_of_value(value)) }
                    }
                    @for (choice, label) in choices {
                        option value=(choice) selected[value == Some(choice)] { (label) }
                    }
                },
                Input::Name(kind) => {
                    input name=(name) value=[value] placeholder="Search by name" autocomplete="off" data-suggest=(kind);
                }
                Input::Text(hint) => { input name=(name) value=[value] placeholder=(hint) autocomplete="off"; }
                Input::Time => { input type="datetime-local" name=(name) value=[value]; }
                Input::Flag => { input type="checkbox" name=(name) value="true" checked[value.is_some()]; }
            } }
            @if matches!(filter.input, Input::Name(_)) { ul.picks {} }
        }
    }
}

impl Render for FilterBar<'_> {
    fn render(&self) -> Markup {
        let extras: Vec<&Filter> = self.filters.iter().filter(|filter| !filter.is_pinned).collect();
        let is_shown = |filter: &&Filter| filter.is_pinned || self.view.param(filter.name).is_some();
        html! { div.filters role="group" aria-label="Filters" {
            @for filter in self.filters.iter().filter(is_shown) { (self.chip(filter)) }
            @if !extras.is_empty() {
                div.filter.more { details.menu {
                    summary { (icon(LuSlidersHorizontal)) "More filters" }
                    (self.form(&extras, "Apply filters"))
                } }
            }
            @if !active(self.view, self.filters).is_empty() {
                a.clear href=(cleared_url(self.view, self.filters)) { "Clear filters" }
            }
        } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILTERS: [Filter; 2] = [
        Filter::pinned("key", "API key", Input::Name("key")),
        Filter::extra("min_latency_us", "Minimum latency", Input::Choice(&[("1000000", "1 s")])),
    ];

    #[test]
    fn removing_a_filter_keeps_the_others_and_returns_to_the_first_page() {
        let view = View::for_test("/console/logs?key=ab&min_latency_us=2500000&after=x&range=7d");
        let html = FilterBar::new(&view, &FILTERS).names(vec![("ab", "<prod>")]).render().into_string();
        let link = r#"href="/console/logs?key=ab&amp;range=7d" aria-label="Remove filter: Minimum latency""#;
        assert!(html.contains(link) && html.contains(r#"class="clear" href="/console/logs?range=7d""#), "{html}");
        assert!(html.contains("<b>&lt;prod&gt;</b>") && !html.contains("after"), "{html}");
        assert!(html.contains(r#"<option value="2500000" selected>2.5 s<"#), "{html}");
    }
}
