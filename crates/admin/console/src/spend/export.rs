//! The Export menu, and the admin API requests behind its files.

use super::selection::{Selection, read_filter};
use crate::admin::{ConsoleError, request_uri, url_segment};
use crate::ui::icon;
use crate::view::View;
use admin_api::spend::usage::{self, ListUsageQuery};
use admin_api::spend::usage_summary::{self, UsageFilter, UsageSummaryQuery};
use icondata_lu::LuDownload;
use maud::{Markup, html};

pub(super) fn menu(selection: &Selection<'_>) -> Markup {
    let period = selection.period.query();
    let url = |file: &str, by: Option<&str>| {
        let params = [("by", by), ("from", period.from.as_deref()), ("to", period.to.as_deref())];
        let params = params.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let params = params.chain(selection.filters().map(|(by, value)| (by.name, value)));
        let params: Vec<String> = params.map(|(name, value)| format!("{name}={}", url_segment(value))).collect();
        format!("/console/files/{file}?{}", params.join("&"))
    };
    let by = selection.by;
    let mut files = vec![
        ("Excel", format!("Totals by {}", by.noun), url("usage.xlsx", Some(by.name))),
        ("CSV", format!("Totals by {}", by.noun), url("usage.csv", Some(by.name))),
    ];
    if !by.is_time() {
        let daily = format!("day,{}", by.name);
        files.push(("Daily CSV", format!("Totals by day and {}", by.noun), url("usage.csv", Some(&daily))));
    }
    files.push(("FOCUS", "For FinOps tools".to_owned(), url("focus.csv", None)));
    html! { div.export { details.menu {
        summary.button { (icon(LuDownload)) "Export" }
        ul { @for (title, description, url) in files {
            li { a href=(url) download { (title) small { (description) } } }
        } }
    } } }
}

/// Returns the admin API URI of the export `file`, for the period, grouping and filters in the URL of `view`.
pub(crate) fn export_request(view: &View, file: &str) -> Result<String, ConsoleError> {
    let [from, to, month, through, by] = ["from", "to", "month", "through", "by"].map(|name| view.owned_param(name));
    let period = admin_api::Period { from, to, month, through };
    let top = view.param("top").map(str::parse).transpose();
    let top = top.map_err(|_| ConsoleError::invalid("The `top` parameter must be a number of rows.".to_owned()))?;
    let filter = UsageFilter { top, ..read_filter(view) };
    let format = match file {
        "usage.xlsx" => "xlsx",
        "focus.csv" => "focus",
        _ => "csv",
    };
    let format = Some(format.to_owned());
    if file != "usage.csv" || by.is_some() {
        return Ok(request_uri(&usage_summary::GET.with_query(&UsageSummaryQuery { period, by, format, filter })));
    }
    if filter != UsageFilter::default() {
        let message = "An export of usage records cannot be filtered. Set `by` to export filtered totals instead.";
        return Err(ConsoleError::invalid(message.to_owned()));
    }
    Ok(request_uri(&usage::LIST.with_query(&ListUsageQuery { period, format, ..ListUsageQuery::default() })))
}
