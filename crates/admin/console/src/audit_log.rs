//! The Audit log page and its tabs.

mod changes;
mod entries;
mod labels;
mod limit_history;
mod undo;
mod versions;

use crate::layout::Page;
use crate::ui::Tabs;
use crate::view::View;
use maud::Render;

const TABS: [(&str, &str); 3] =
    [("changes", "All changes"), ("versions", "Model versions"), ("limits", "Limit history")];

pub(crate) async fn page(view: &View) -> Page {
    let tabs = Tabs::new(view, &TABS);
    match tabs.selected() {
        "versions" => versions::page(view, tabs.render()).await,
        "limits" => limit_history::page(view, &tabs.render()).await,
        _ => entries::page(view, &tabs.render()).await,
    }
}
