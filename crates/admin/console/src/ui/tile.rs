//! A key figure with its change from the previous period.

use super::axis::{Axis, Paths};
use super::badge::Tone;
use super::icon::icon;
use super::unit::{Unit, abbreviate, decimal};
use icondata_lu::{LuArrowDownRight, LuArrowUpRight};
use maud::{Markup, Render, html};

/// The direction in which a figure improves. It determines the color of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    Higher,
    Lower,
    Neither,
}

/// Put tiles in a `div.tiles`.
#[derive(Debug)]
pub(crate) struct Tile {
    label: String,
    unit: Unit,
    value: Option<f64>,
    previous: Option<(Option<f64>, Goal)>,
    trend: Vec<Option<f64>>,
    url: Option<String>,
    note: String,
}

impl Tile {
    /// `value` is `None` if nothing was measured.
    pub(crate) fn new(label: &str, unit: Unit, value: Option<f64>) -> Self {
        let value = value.filter(|value| value.is_finite());
        Self { label: label.to_owned(), unit, value, previous: None, trend: Vec::new(), url: None, note: String::new() }
    }

    /// Shows a short remark in place of the change from the previous period.
    pub(crate) fn note(self, text: &str) -> Self {
        Self { note: text.to_owned(), ..self }
    }

    /// Shows the change from the value of the previous period.
    pub(crate) fn previous(self, value: Option<f64>, goal: Goal) -> Self {
        Self { previous: Some((value.filter(|value| value.is_finite()), goal)), ..self }
    }

    /// Adds a sparkline.
    pub(crate) fn trend<V: Into<Option<f64>>>(self, values: impl IntoIterator<Item = V>) -> Self {
        let finite = |value: V| value.into().filter(|value| value.is_finite());
        Self { trend: values.into_iter().map(finite).collect(), ..self }
    }

    /// Makes the whole tile a link.
    pub(crate) fn link(self, url: &str) -> Self {
        Self { url: Some(url.to_owned()), ..self }
    }

    fn format(&self, value: f64) -> String {
        if self.unit == Unit::Count && value >= 1e6 { abbreviate(value) } else { self.unit.format(value) }
    }

    fn change(&self, value: f64, previous: f64, goal: Goal) -> Markup {
        let difference = (value - previous).abs();
        // A percentage changes by points. Other values have no relative change from zero.
        let (amount, suffix) = match self.unit {
            Unit::Percent => (decimal(difference, 2), " pp"),
            _ if previous == 0.0 && difference > 0.0 => (self.format(difference), ""),
            _ => (decimal(difference * 100.0 / previous.abs().max(f64::MIN_POSITIVE), 1), "%"),
        };
        if amount == "0" {
            return html! { "No change" };
        }
        let is_up = value > previous;
        let tone = match (goal, is_up) {
            (Goal::Neither, _) => Tone::Neutral,
            (Goal::Higher, true) | (Goal::Lower, false) => Tone::Success,
            (Goal::Higher, false) | (Goal::Lower, true) => Tone::Danger,
        };
        html! {
            span class={ "change " (tone.class()) } {
                (icon(if is_up { LuArrowUpRight } else { LuArrowDownRight }))
                span.visually-hidden { (if is_up { "Up " } else { "Down " }) }
                (amount) (suffix)
            }
            " " span title="Previous period" { "from " (self.format(previous)) }
        }
    }
}

impl Render for Tile {
    fn render(&self) -> Markup {
        let highest = self.trend.iter().flatten().copied().fold(0.0, f64::max);
        let paths = Paths::new(&self.trend, Axis::new(highest, self.unit.resolution()));
        html! { div.tile {
            div.tile-label { @if let Some(url) = &self.url { a href=(url) { (self.label) } } @else { (self.label) } }
            div.tile-value { @if let Some(value) = self.value { (self.format(value)) } @else { "–" } }
            div.tile-change { @match (self.value, self.previous) {
                (None, _) => "No data",
                (Some(value), Some((Some(previous), goal))) => (self.change(value, previous, goal)),
                (Some(_), Some((None, _))) => "No earlier data",
                (Some(_), None) => (self.note),
            } }
            @if !paths.line.is_empty() {
                svg.sparkline.series-1 viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true" {
                    path.area d=(paths.area) {} path.line d=(paths.line) {}
                    @if !paths.dots.is_empty() { path.line.dots d=(paths.dots) {} }
                }
            }
        } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_has_the_amount_and_color_that_its_unit_and_goal_require() {
        for (unit, previous, value, goal, color, text) in [
            (Unit::Count, 200.0, 225.0, Goal::Neither, "change neutral", "Up </span>12.5%"),
            (Unit::Count, 0.0, 40.0, Goal::Higher, "change good", "Up </span>40<"),
            (Unit::Percent, 1.0, 2.5, Goal::Lower, "change bad", "Up </span>1.5 pp"),
            (Unit::Microseconds, 2e6, 1e6, Goal::Lower, "change good", "Down </span>50%"),
            (Unit::Count, 0.0, 0.0, Goal::Lower, "tile-change", ">No change<"),
        ] {
            let html = Tile::new("Figure", unit, Some(value)).previous(Some(previous), goal).render().into_string();
            assert!(html.contains(color) && html.contains(text), "{text}: {html}");
        }
    }
}
