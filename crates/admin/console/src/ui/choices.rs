//! Radio buttons and checkboxes with a description for each option, and fields that depend on a choice.

use maud::{Markup, Render, html};

#[derive(Debug)]
struct Choice {
    value: String,
    title: String,
    description: String,
    /// The fields that appear below the option while it is selected.
    fields: Option<Markup>,
}

/// A group of options. The selection is always sent, even if the user does not change it.
#[derive(Debug)]
pub(crate) struct Choices {
    label: String,
    name: String,
    input_type: &'static str,
    options: Vec<Choice>,
    selected: Vec<String>,
}

impl Choices {
    pub(crate) fn one(label: &str, name: &str) -> Self {
        let [label, name] = [label, name].map(str::to_owned);
        Self { label, name, input_type: "radio", options: Vec::new(), selected: Vec::new() }
    }

    /// A choice of any number of options, which is sent as an array.
    pub(crate) fn many(label: &str, name: &str) -> Self {
        Self { input_type: "checkbox", ..Self::one(label, &format!("{name}:items")) }
    }

    pub(crate) fn option(mut self, value: &str, title: &str, description: &str) -> Self {
        let [value, title, description] = [value, title, description].map(str::to_owned);
        self.options.push(Choice { value, title, description, fields: None });
        self
    }

    /// Adds fields to the last option. They are shown and sent only while that option is selected.
    pub(crate) fn fields(mut self, fields: Markup) -> Self {
        if let Some(option) = self.options.last_mut() {
            option.fields = Some(fields).filter(|fields| !fields.0.is_empty());
        }
        self
    }

    pub(crate) fn selected<V: ToString>(self, values: impl IntoIterator<Item = V>) -> Self {
        Self { selected: values.into_iter().map(|value| value.to_string()).collect(), ..self }
    }
}

impl Render for Choices {
    fn render(&self) -> Markup {
        html! { fieldset.field data-field=[self.name.split(':').next()] {
            legend { (self.label) }
            p.field-error role="alert" {}
            div.options { @for option in &self.options { div {
                label {
                    input type=(self.input_type) name=(self.name) value=(option.value)
                        checked[self.selected.contains(&option.value)];
                    span { strong { (option.title) } " " span.hint { (option.description) } }
                }
                @if let Some(fields) = &option.fields { (shown_when(&self.name, &[&option.value], fields)) }
            } } }
        } }
    }
}

/// Shows and sends `fields` only while the control `name` has one of the `values`, which cannot contain spaces.
pub(crate) fn shown_when(name: &str, values: &[&str], fields: &Markup) -> Markup {
    html! { fieldset.dependent data-control=(name) data-values=(values.join(" ")) { (fields) } }
}

/// Wraps the name field of a form whose route also replaces objects, so that the browser rejects the `taken` names.
pub(crate) fn unique_name<'a>(field: impl Render, taken: impl IntoIterator<Item = &'a str>) -> Markup {
    html! { div data-taken=(taken.into_iter().collect::<Vec<_>>().join("\n")) { (field) } }
}
