//! The geometry of charts. Coordinates are percentages of the plot area, so that a chart fits any width.

/// A vertical axis from zero to a round number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Axis {
    step: f64,
    intervals: u32,
}

impl Axis {
    /// Returns an axis that includes `highest`, with two to five intervals of at least `resolution`.
    pub(super) fn new(highest: f64, resolution: f64) -> Self {
        let least = (highest / 5.0).max(resolution);
        let magnitude = 10_f64.powi(least.log10().floor() as i32);
        let step = [1.0, 2.0, 5.0].map(|factor| factor * magnitude).into_iter().find(|step| *step >= least);
        let step = step.unwrap_or(10.0 * magnitude);
        Self { step, intervals: ((highest / step).ceil() as u32).clamp(2, 5) }
    }

    /// Returns the values of the grid lines, from top to bottom.
    pub(super) fn ticks(self) -> impl Iterator<Item = f64> {
        (0..=self.intervals).rev().map(move |index| f64::from(index) * self.step)
    }

    /// Returns the distance of `value` from the top. A negative value is drawn at zero.
    pub(super) fn y(self, value: f64) -> f64 {
        100.0 - (value * 100.0 / (self.step * f64::from(self.intervals))).clamp(0.0, 100.0)
    }
}

/// Returns the horizontal center of the bucket at `index`.
pub(super) fn center(index: usize, buckets: usize) -> f64 {
    (index as f64 + 0.5) * 100.0 / buckets as f64
}

pub(super) fn percent(value: f64) -> String {
    format!("{value:.2}%")
}

/// The SVG paths of a line and of the area below it, for a view box of 100 by 100.
#[derive(Debug, Default)]
pub(super) struct Paths {
    pub(super) line: String,
    pub(super) area: String,
    /// The points without a neighbor, which need a larger mark than the line gives them.
    pub(super) dots: String,
}

impl Paths {
    /// Draws one point for each bucket. A missing value leaves a gap.
    pub(super) fn new(values: &[Option<f64>], axis: Axis) -> Self {
        let point = |(index, value): (usize, &Option<f64>)| Some((center(index, values.len()), axis.y((*value)?)));
        let points: Vec<Option<(f64, f64)>> = values.iter().enumerate().map(point).collect();
        let mut paths = Self::default();
        for run in points.split(Option::is_none) {
            let (Some(Some(first)), Some(Some(last))) = (run.first(), run.last()) else { continue };
            let pairs: Vec<String> = run.iter().flatten().map(|(x, y)| format!("{x:.2} {y:.2}")).collect();
            let pairs = pairs.join("L");
            if run.len() == 1 {
                paths.dots.push_str(&format!("M{pairs}h0"));
            }
            // The empty segment makes a single point visible as a dot.
            paths.line.push_str(&format!("M{pairs}h0"));
            paths.area.push_str(&format!("M{:.2} 100L{pairs}L{:.2} 100Z", first.0, last.0));
        }
        paths
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_has_round_ticks_that_include_the_highest_value() {
        let ticks = |highest| Axis::new(highest, 1.0).ticks().collect::<Vec<_>>();
        assert_eq!(ticks(0.0), [2.0, 1.0, 0.0]);
        assert_eq!(ticks(7.0), [8.0, 6.0, 4.0, 2.0, 0.0]);
        assert_eq!(ticks(1_001.0), [1_500.0, 1_000.0, 500.0, 0.0]);
        assert!((1..5_000).map(f64::from).all(|highest| ticks(highest)[0] >= highest));
    }

    #[test]
    fn a_missing_value_interrupts_the_line() {
        let paths = Paths::new(&[Some(0.0), Some(2.0), None, Some(1.0)], Axis::new(2.0, 1.0));
        assert_eq!(paths.line, "M12.50 100.00L37.50 0.00h0M87.50 50.00h0");
        assert_eq!(paths.dots, "M87.50 50.00h0");
    }
}
