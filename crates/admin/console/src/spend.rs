//! The Usage & spend page: spend and requests by team, model, key, user, tag or time, cache savings, and month closing.

mod budgets;
mod cache_misses;
mod caching;
mod chart;
mod closing;
mod export;
mod metric;
mod period;
mod report;
mod selection;
mod table;

pub(crate) use export::export_request;

use crate::layout::Page;
use crate::ui::Tabs;
use crate::view::View;
use base::clock::wall_us;
use maud::html;
use report::Report;
use selection::Selection;

const TITLE: &str = "Usage & spend";
const TABS: [(&str, &str); 5] = [
    ("spend", "Spend"),
    ("requests", "Requests"),
    ("caching", "Caching"),
    ("misses", "Cache misses"),
    ("closing", "Month closing"),
];
/// The query parameters that apply to every tab, in addition to the time range.
const SHARED_PARAMS: [&str; 9] = ["month", "through", "by", "team", "user", "key", "model", "provider", "tag"];

pub(crate) async fn page(view: &View) -> Page {
    // A team lead cannot read the corrections of other teams.
    let tabs = Tabs::new(view, &TABS[..if view.is_lead() { 4 } else { 5 }]).keeping(&SHARED_PARAMS);
    let selection = Selection::new(view, wall_us());
    let actions = html! { div.usage-actions { (selection.period) (export::menu(&selection)) } };
    let page = match tabs.selected() {
        "closing" => closing::page(view, selection.period.today).await,
        "caching" => Page::new(TITLE, caching::content(&selection).await).with_actions(actions),
        "misses" => Page::new(TITLE, cache_misses::content(&selection).await).with_actions(actions),
        tab => Page::new(TITLE, Report::fetch(&selection, tab == "requests").await.content()).with_actions(actions),
    };
    page.with_header(html! { (tabs) }).refresh_every(0)
}
