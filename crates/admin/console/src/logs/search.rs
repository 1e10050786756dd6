//! Converts the URL of the Logs page into a query for the request log.

use crate::filters::{Filter, Input};
use crate::traffic::api_range;
use crate::ui::{RangePreset, TimeRange};
use crate::view::View;
use admin_api::Request;
use admin_api::diagnostics::request_logs::{self, ListLogsQuery, RequestLogList};
use base::clock::wall_us;
use jiff::civil::DateTime;

const OUTCOMES: &[(&str, &str)] = &[
    ("success", "Succeeded"),
    ("rejected", "Rejected"),
    ("upstream_error", "Upstream error"),
    ("interrupted", "Interrupted"),
    ("canceled", "Canceled"),
    ("lost", "Lost"),
];
const STATUSES: &[(&str, &str)] = &[
    ("2xx", "2xx Success"),
    ("4xx", "4xx Client error"),
    ("5xx", "5xx Server error"),
    ("400", "400 Bad request"),
    ("401", "401 Unauthorized"),
    ("403", "403 Forbidden"),
    ("404", "404 Not found"),
    ("429", "429 Too many requests"),
    ("502", "502 Bad gateway"),
    ("503", "503 Service unavailable"),
    ("504", "504 Gateway timeout"),
];
const DURATIONS: &[(&str, &str)] = &[
    ("100000", "100 ms"),
    ("500000", "500 ms"),
    ("1000000", "1 s"),
    ("2000000", "2 s"),
    ("5000000", "5 s"),
    ("10000000", "10 s"),
    ("30000000", "30 s"),
    ("60000000", "60 s"),
];
const CACHE_STATUSES: &[(&str, &str)] = &[("hit", "Hit"), ("miss", "Miss"), ("bypass", "Bypass"), ("replay", "Replay")];

/// The filters of the request log, under the names that the admin API uses.
pub(super) const FILTERS: [Filter; 24] = [
    Filter::pinned("errors", "Errors only", Input::Flag),
    Filter::pinned("outcome", "Outcome", Input::Choice(OUTCOMES)),
    Filter::pinned("status", "Status", Input::Choice(STATUSES)),
    Filter::pinned("model", "Model", Input::Name("model")),
    Filter::pinned("key", "API key", Input::Name("key")),
    Filter::pinned("team", "Team", Input::Name("team")),
    Filter::pinned("user", "User", Input::Name("user")),
    Filter::extra("error_code", "Error code", Input::Text("e.g. model_not_found")),
    Filter::extra("error_message", "Error message", Input::Text("Contains")),
    Filter::extra("target", "Target", Input::Text("Any")),
    Filter::extra("tag", "Tag", Input::Text("Any")),
    Filter::extra("session", "Session", Input::Text("Name or ID")),
    Filter::extra("client", "Client", Input::Text("e.g. claude-cli")),
    Filter::extra("endpoint_type", "Endpoint type", Input::Text("e.g. embeddings")),
    Filter::extra("cache", "Response cache", Input::Choice(CACHE_STATUSES)),
    Filter::extra("min_latency_us", "Minimum latency", Input::Choice(DURATIONS)),
    Filter::extra("min_ttft_us", "Minimum TTFT", Input::Choice(DURATIONS)),
    Filter::extra("min_queue_us", "Minimum queue time", Input::Choice(DURATIONS)),
    Filter::extra("min_attempts", "Minimum attempts", Input::Choice(&[("2", "2"), ("3", "3")])),
    Filter::extra("min_input_tokens", "Minimum input tokens", Input::Text("Any")),
    Filter::extra("min_output_tokens", "Minimum output tokens", Input::Text("Any")),
    Filter::extra("min_cached_tokens", "Minimum cached tokens", Input::Text("Any")),
    Filter::extra("min_cost_usd", "Minimum cost ($)", Input::Text("Any")),
    Filter::extra("node", "Node", Input::Text("Any")),
];

const TIME_FILTERS: [Filter; 2] = [
    Filter::pinned("from", "From", Input::Text("e.g. yesterday at 22:00")),
    Filter::pinned("to", "To", Input::Text("now")),
];

/// Returns whether the user's role can read the requests of all teams.
pub(super) fn sees_all(view: &View) -> bool {
    matches!(view.account.role.as_deref(), None | Some("root_admin" | "gateway_admin" | "auditor"))
}

/// Returns whether the user can read only their own requests.
pub(super) fn sees_only_own(view: &View) -> bool {
    !sees_all(view) && !view.is_lead()
}

/// The time range in the URL.
#[derive(Debug)]
pub(super) struct Period<'a> {
    /// `None` if the picker cannot show the range, e.g. `from=1h ago` or an end without a start. The admin API accepts
    /// such ranges, and the page shows them as filters.
    pub(super) picker: Option<TimeRange<'a>>,
    pub(super) api: admin_api::TimeRange,
}

impl<'a> Period<'a> {
    pub(super) fn new(view: &'a View) -> Self {
        let is_exact = |text: &str| text.parse::<jiff::Timestamp>().is_ok() || text.parse::<DateTime>().is_ok();
        let fits_picker = match (view.param("from"), view.param("to")) {
            (None, to) => to.is_none(),
            (Some(from), to) => is_exact(from) && to.is_none_or(is_exact),
        };
        let picker = fits_picker.then(|| TimeRange::new(view, RangePreset::DAY, wall_us()));
        let verbatim =
            || admin_api::TimeRange { last_s: None, from: view.owned_param("from"), to: view.owned_param("to") };
        Self { api: picker.as_ref().map_or_else(verbatim, |range| api_range(view, range)), picker }
    }

    /// Returns `filters`, followed by the filters for a range that the picker cannot show.
    pub(super) fn with_filters(&self, filters: &[Filter]) -> Vec<Filter> {
        filters.iter().chain(TIME_FILTERS.iter().filter(|_| self.picker.is_none())).copied().collect()
    }
}

/// Builds the request for one page of the requests that match the URL.
pub(super) fn request(view: &View, after: Option<String>, limit: u64) -> Request<RequestLogList> {
    let query = ListLogsQuery { time: Period::new(view).api, limit: Some(limit), after, ..Default::default() };
    let endpoint = if sees_only_own(view) { request_logs::LIST_OWN } else { request_logs::LIST };
    view.forward_params(endpoint.with_query(&query), |name| FILTERS.iter().any(|filter| filter.name == name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(url_query: &str) -> String {
        let mut pairs = request(&View::for_test(&format!("/console/logs?{url_query}")), None, 50).query;
        pairs.sort();
        pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
    }

    #[test]
    fn only_filters_and_the_time_range_reach_the_api() {
        assert_eq!(query("tab=requests&live=off&limit=9&range=1h&status=5xx"), "last_s=3600&limit=50&status=5xx");
        assert_eq!(query("from=2026-12-23T10:00&key=a"), "from=2026-12-23T10:00:00Z&key=a&limit=50");
        assert_eq!(query("to=2026-12-23"), "limit=50&to=2026-12-23");
        assert_eq!(query("from=1h+ago"), "from=1h ago&limit=50");
    }
}
