//! Line, area and stacked bar charts.
//!
//! The content security policy forbids inline styles, so all positions are SVG attributes. Only the paths are scaled,
//! which keeps the text at its size on any screen.

use super::axis::{Axis, Paths, center, percent};
use super::badge::Tone;
use super::empty_state::EmptyState;
use super::unit::Unit;
use icondata_lu::LuChartColumn;
use maud::{Markup, Render, html};

/// The number of series colors in the style sheet. Combine further series into one named "Other".
const COLORS: usize = 8;
/// The maximum number of labels on the horizontal axis. A narrow chart shows every second label.
const LABELS_MAX: usize = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChartKind {
    Line,
    Area,
    StackedBars,
}

/// One position on the horizontal axis, usually an interval of time.
#[derive(Clone, Debug)]
pub(crate) struct Bucket {
    /// The short label on the axis. The axis skips buckets whose label is empty.
    pub(crate) label: String,
    /// The heading of the tooltip.
    pub(crate) title: String,
    /// The page that a click opens, usually the matching requests.
    pub(crate) url: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Series {
    name: String,
    values: Vec<Option<f64>>,
    tone: Option<Tone>,
}

impl Series {
    /// Takes one value for each bucket. Use `None` where nothing was measured, such as latency without requests.
    pub(crate) fn new<V: Into<Option<f64>>>(name: &str, values: impl IntoIterator<Item = V>) -> Self {
        let values = values.into_iter().map(|value| value.into().filter(|value| value.is_finite())).collect();
        Self { name: name.to_owned(), values, tone: None }
    }

    /// Uses a status color instead of the next color of the palette, e.g. red for errors.
    pub(crate) fn tone(self, tone: Tone) -> Self {
        Self { tone: Some(tone), ..self }
    }
}

#[derive(Debug)]
pub(crate) struct Chart {
    kind: ChartKind,
    title: String,
    unit: Unit,
    buckets: Vec<Bucket>,
    series: Vec<Series>,
    limit: Option<(String, f64)>,
}

impl Chart {
    pub(crate) fn new(kind: ChartKind, title: &str, unit: Unit, buckets: Vec<Bucket>) -> Self {
        Self { kind, title: title.to_owned(), unit, buckets, series: Vec::new(), limit: None }
    }

    pub(crate) fn series(mut self, mut series: Series) -> Self {
        debug_assert_eq!(series.values.len(), self.buckets.len(), "a series needs one value for each bucket");
        series.values.resize(self.buckets.len(), None);
        self.series.push(series);
        self
    }

    /// Draws a dashed line at `value`, which is always within the axis.
    pub(crate) fn limit(self, name: &str, value: f64) -> Self {
        Self { limit: Some((name.to_owned(), value)), ..self }
    }

    /// Returns each series with the CSS class of its color.
    fn colored_series(&self) -> impl Iterator<Item = (&Series, String)> {
        self.series.iter().enumerate().map(|(index, series)| match series.tone {
            Some(tone) => (series, format!("series-{}", tone.class())),
            None => (series, format!("series-{}", index % COLORS + 1)),
        })
    }

    fn values_at(&self, index: usize) -> impl Iterator<Item = f64> {
        self.series.iter().filter_map(move |series| series.values[index])
    }

    fn axis(&self) -> Axis {
        let height = |index| match self.kind {
            ChartKind::StackedBars => self.values_at(index).map(|value| value.max(0.0)).sum(),
            ChartKind::Line | ChartKind::Area => self.values_at(index).fold(0.0, f64::max),
        };
        let limit = self.limit.as_ref().map_or(0.0, |(_, value)| *value);
        Axis::new((0..self.buckets.len()).map(height).fold(limit, f64::max), self.unit.resolution())
    }

    fn lines(&self, axis: Axis) -> Markup {
        html! { svg viewBox="0 0 100 100" preserveAspectRatio="none" {
            @for (series, color) in self.colored_series() {
                @let paths = Paths::new(&series.values, axis);
                g class=(color) {
                    @if self.kind == ChartKind::Area { path.area d=(paths.area) {} }
                    path.line d=(paths.line) {}
                    @if !paths.dots.is_empty() { path.line.dots d=(paths.dots) {} }
                }
            }
        } }
    }

    fn bars(&self, axis: Axis) -> Markup {
        let buckets = self.buckets.len();
        let width = (70.0 / buckets as f64).min(8.0);
        let mut heights = vec![0.0; buckets];
        let mut bar = |index: usize, value: f64| {
            let bottom = axis.y(heights[index]);
            heights[index] += value;
            // A small value must remain visible next to a large one.
            let top = axis.y(heights[index]).min(bottom - 0.5);
            let left = center(index, buckets) - width / 2.0;
            html! { rect x=(percent(left)) y=(percent(top)) width=(percent(width)) height=(percent(bottom - top)) {} }
        };
        html! { @for (series, color) in self.colored_series() { g class=(color) {
            @for (index, value) in series.values.iter().enumerate() {
                @if let Some(value) = value.filter(|value| *value > 0.0) { (bar(index, value)) }
            }
        } } }
    }

    /// Renders the area that shows a bucket's values on hover and focus. The chart is one tab stop, and the arrow keys
    /// move between its buckets.
    fn bucket(&self, index: usize, bucket: &Bucket, axis: Axis) -> Markup {
        let format = |value: Option<f64>| value.map_or_else(|| "No data".to_owned(), |value| self.unit.format(value));
        let values = self.series.iter().map(|series| format!("{} {}", series.name, format(series.values[index])));
        let description = format!("{}: {}", bucket.title, values.collect::<Vec<_>>().join(", "));
        let has_total = self.kind == ChartKind::StackedBars && self.series.len() > 1;
        let content = html! {
            @if self.kind != ChartKind::StackedBars { svg aria-hidden="true" {
                @for (series, color) in self.colored_series() { @if let Some(value) = series.values[index] {
                    circle class=(color) cx="50%" cy=(percent(axis.y(value))) r="4" {}
                } }
            } }
            span.tooltip aria-hidden="true" {
                strong { (bucket.title) }
                @for (series, color) in self.colored_series() {
                    span {
                        i class={ "swatch " (color) } {} span { (series.name) } b { (format(series.values[index])) }
                    }
                }
                @if has_total { span.total { span { "Total" } b { (self.unit.format(self.values_at(index).sum())) } } }
            }
        };
        let is_late = index * 2 >= self.buckets.len();
        let tab_index = if index + 1 == self.buckets.len() { 0 } else { -1 };
        html! {
            @if let Some(url) = &bucket.url {
                a.bucket.late[is_late] href=(url) tabindex=(tab_index) {
                    span.visually-hidden { (description) } (content)
                }
            } @else {
                span.bucket.late[is_late] role="img" tabindex=(tab_index) aria-label=(description) { (content) }
            }
        }
    }

    fn plot(&self) -> Markup {
        let axis = self.axis();
        let buckets = self.buckets.len();
        let labels: Vec<_> = self.buckets.iter().enumerate().filter(|(_, bucket)| !bucket.label.is_empty()).collect();
        let stride = labels.len().div_ceil(LABELS_MAX).max(1);
        let rule = |class: &str, value: f64| {
            let y = percent(axis.y(value));
            html! { line class=(class) x1="0" x2="100%" y1=(y) y2=(y) {} }
        };
        html! { div.chart-body {
            div.y-axis aria-hidden="true" { @for tick in axis.ticks() { span { (self.unit.abbreviate(tick)) } } }
            div.plot {
                svg aria-hidden="true" {
                    @for tick in axis.ticks() { (rule("grid", tick)) }
                    @if self.kind == ChartKind::StackedBars { (self.bars(axis)) } @else { (self.lines(axis)) }
                    @if let Some((_, value)) = &self.limit { (rule("limit", *value)) }
                }
                div.buckets role="group" aria-label={ (self.title) ". Use the arrow keys to read the values." } {
                    @for (index, bucket) in self.buckets.iter().enumerate() { (self.bucket(index, bucket, axis)) }
                }
            }
            svg.x-axis aria-hidden="true" {
                @for (index, bucket) in labels.into_iter().skip(stride / 2).step_by(stride) {
                    text x=(percent(center(index, buckets))) y="18" { (bucket.label) }
                }
            }
        } }
    }
}

impl Render for Chart {
    fn render(&self) -> Markup {
        let has_data = self.series.iter().any(|series| series.values.iter().any(Option::is_some));
        html! { figure.chart.bars[self.kind == ChartKind::StackedBars] {
            figcaption {
                strong { (self.title) }
                @if has_data { ul.legend {
                    @for (series, color) in self.colored_series() {
                        li { i class={ "swatch " (color) } {} (series.name) }
                    }
                    @if let Some((name, value)) = &self.limit {
                        li { i.swatch.limit {} (name) ": " (self.unit.format(*value)) }
                    }
                } }
            }
            @if has_data { (self.plot()) } @else {
                (EmptyState::new(LuChartColumn, "No data in this period", "Select a longer time range."))
            }
        } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chart(kind: ChartKind) -> Chart {
        let bucket = |name: &str| Bucket { label: name.into(), title: name.into(), url: Some(format!("/{name}")) };
        Chart::new(kind, "Requests", Unit::Count, vec![bucket("Mon"), bucket("Tue")])
    }

    #[test]
    fn bars_are_stacked_and_each_bucket_is_a_link_with_its_values() {
        let chart = chart(ChartKind::StackedBars).series(Series::new("<ok>", [30.0, 0.0]));
        let html = chart.series(Series::new("Errors", [Some(10.0), None])).render().into_string();
        assert!(html.contains(r#"y="25.00%" width="8.00%" height="75.00%""#), "{html}");
        assert!(html.contains(r#"y="0.00%" width="8.00%" height="25.00%""#), "{html}");
        let link = r#"href="/Tue" tabindex="0"><span class="visually-hidden">Tue: &lt;ok&gt; 0, Errors No data<"#;
        assert!(html.contains(link), "{html}");
        assert!(!html.contains("<ok>") && !html.contains("style="), "{html}");
    }

    #[test]
    fn the_axis_includes_the_limit() {
        let chart = chart(ChartKind::Line).series(Series::new("Used", [1.0, 2.0])).limit("Limit", 100.0);
        assert_eq!(chart.axis().ticks().next(), Some(100.0));
    }

    #[test]
    fn a_chart_without_values_has_no_plot() {
        let html = chart(ChartKind::Area).series(Series::new("p95", [f64::NAN, f64::INFINITY])).render().into_string();
        assert!(html.contains("No data in this period") && !html.contains("plot"), "{html}");
    }
}
