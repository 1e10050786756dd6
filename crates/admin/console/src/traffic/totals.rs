//! The totals of each model, target, team, user, key or tag, for the columns of a table.

use super::{Filter, Measure, api_range};
use crate::ui::{Cell, TimeRange, Unit};
use crate::view::View;
use admin_api::diagnostics::stats::{Stats, StatsFigures, StatsGrouping, StatsOptions};
use std::collections::HashMap;

#[derive(Debug)]
pub(crate) struct GroupTotals {
    /// `None` if the statistics are unavailable. The groups are in descending order of requests.
    pub(crate) stats: Option<Stats>,
    /// The index of each group, by ID for teams, users and keys, and otherwise by name.
    indexes: HashMap<String, usize>,
    /// The figures of a group without requests.
    zero: StatsFigures,
}

impl GroupTotals {
    /// Fetches the `top` groups with the most requests in one call. Each group adds about 1 kB to the response.
    pub(crate) async fn fetch(
        view: &View,
        range: &TimeRange<'_>,
        filter: &Filter,
        by: StatsGrouping,
        top: u64,
    ) -> Self {
        let options = StatsOptions { by: Some(by), top: Some(top), time: api_range(view, range), ..Default::default() };
        let stats = view.admin.fetch_optional(filter.request(options)).await;
        let groups = stats.iter().flat_map(|stats| &stats.groups).enumerate();
        let indexes =
            groups.filter_map(|(index, group)| Some((group.id.as_ref().or(group.name.as_ref())?.clone(), index)));
        Self { indexes: indexes.collect(), stats, zero: StatsFigures::default() }
    }

    /// Returns the figures of a team, user or key by ID, or of a model, target or tag by name. Returns `None` if they
    /// are unknown, because the statistics are unavailable or the group may be beyond `top`.
    pub(crate) fn get(&self, id: &str) -> Option<&StatsFigures> {
        let stats = self.stats.as_ref()?;
        let found = self.indexes.get(id).map(|index| &stats.groups[*index].total);
        found.or((stats.omitted_groups == 0).then_some(&self.zero))
    }

    /// Returns a sortable table cell, e.g. `cell(name, Unit::Percent, ERROR_RATE)`. An unknown value is a dash.
    pub(crate) fn cell(&self, id: &str, unit: Unit, measure: Measure) -> Cell {
        let Some(value) = self.get(id).and_then(measure) else { return Cell::optional(None) };
        // The factor keeps the order of fractions.
        Cell::number((value * 1e6) as i128, &unit.format(value))
    }
}
