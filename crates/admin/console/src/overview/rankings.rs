//! The models and teams with the most requests.

use super::{ROWS_MAX, card, card_table};
use crate::admin::url_segment;
use crate::chart::bar;
use crate::formatting::or_dash;
use crate::traffic::{ERROR_RATE, Measure, P95_LATENCY, REQUESTS, SPEND, TOKENS, with_range};
use crate::ui::{EmptyState, TimeRange, Unit};
use crate::view::View;
use admin_api::diagnostics::stats::{Stats, StatsGroup};
use icondata_lu::{LuBox, LuUsers};
use maud::{Markup, Render, html};

struct Ranking {
    title: &'static str,
    /// The path of the list page after `/console/`.
    path: &'static str,
    noun: &'static str,
    columns: [(&'static str, Unit, Measure); 4],
    empty: EmptyState,
}

pub(super) fn models(view: &View, range: &TimeRange<'_>, stats: Option<&Stats>) -> Markup {
    let columns = [
        ("Requests", Unit::Count, REQUESTS),
        ("Error rate", Unit::Percent, ERROR_RATE),
        ("p95 latency", Unit::Microseconds, P95_LATENCY),
        ("Spend", Unit::NanoUsd, SPEND),
    ];
    let empty = EmptyState::new(LuBox, "No model received requests", "All requests in this period were rejected.");
    Ranking { title: "Top models", path: "models", noun: "Model", columns, empty }.render(view, range, stats)
}

pub(super) fn teams(view: &View, range: &TimeRange<'_>, stats: Option<&Stats>) -> Markup {
    let columns = [
        ("Requests", Unit::Count, REQUESTS),
        ("Error rate", Unit::Percent, ERROR_RATE),
        ("Tokens", Unit::Count, TOKENS),
        ("Spend", Unit::NanoUsd, SPEND),
    ];
    let empty = EmptyState::new(LuUsers, "No team sent requests", "Assign API keys to teams to compare their usage.");
    Ranking { title: "Top teams", path: "teams", noun: "Team", columns, empty }.render(view, range, stats)
}

impl Ranking {
    fn render(self, view: &View, range: &TimeRange<'_>, stats: Option<&Stats>) -> Markup {
        let groups = stats.iter().flat_map(|stats| &stats.groups);
        let groups: Vec<(&String, &StatsGroup)> =
            groups.filter_map(|group| Some((group.name.as_ref()?, group))).take(ROWS_MAX).collect();
        let most = groups.first().map_or(0, |(_, group)| group.total.requests);
        let row = |(name, group): &(&String, &StatsGroup)| {
            let url = format!("/console/{}/{}", self.path, url_segment(group.id.as_ref().unwrap_or(name)));
            let name = html! { a href=(with_range(view, range, &url)) { (name) } (bar(group.total.requests, most)) };
            let figures = self.columns.map(|(_, unit, measure)| {
                html! { (or_dash(measure(&group.total).map(|value| unit.format(value)))) }
            });
            [name].into_iter().chain(figures).collect()
        };
        let rows: Vec<Vec<Markup>> = groups.iter().map(row).collect();
        let head: Vec<&str> = [self.noun].into_iter().chain(self.columns.map(|(title, ..)| title)).collect();
        let content = match stats {
            None => EmptyState::unavailable().render(),
            Some(_) if rows.is_empty() => self.empty.render(),
            Some(_) => html! { div.ranking { (card_table(self.title, &head, 1, &rows)) } },
        };
        card(self.title, Some((&format!("All {}", self.path), &format!("/console/{}", self.path))), &content)
    }
}
