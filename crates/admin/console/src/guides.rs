//! The manual's guide to each page. The guides are compiled in, so they match the release and need no network.

use crate::admin::ConsoleError;
use crate::markdown;
use crate::ui::icon;
use crate::view::View;
use icondata_lu::LuBookOpen;
use maud::{Markup, html};

struct Guide {
    /// The console pages that link to the guide.
    pages: &'static [&'static str],
    /// The path in `docs`, without the extension.
    path: &'static str,
    text: &'static str,
}

macro_rules! guide {
    ($pages:expr, $path:literal) => {
        Guide { pages: &$pages, path: $path, text: include_str!(concat!("../../../../docs/", $path, ".md")) }
    };
}

static GUIDES: [Guide; 15] = [
    guide!(["", "playground", "search"], "observability/console"),
    guide!(["logs"], "observability/request-logs"),
    guide!(["usage"], "limits/cost-tracking"),
    guide!(["me", "device"], "getting-started/for-developers"),
    guide!(["budget-requests"], "limits/budgets"),
    guide!(["models"], "routing/models"),
    guide!(["mcp"], "mcp/servers"),
    guide!(["guardrails"], "guardrails/overview"),
    guide!(["batches"], "routing/batches"),
    guide!(["keys"], "access/api-keys"),
    guide!(["teams", "users"], "access/teams-and-users"),
    guide!(["alerts"], "observability/alerts"),
    guide!(["audit"], "access/rbac"),
    guide!(["cluster"], "operations/high-availability"),
    guide!([], "clients/sdks"),
];

impl Guide {
    fn url(&self) -> String {
        format!("/console/guides/{}", self.path)
    }
}

/// Renders the link to the guide of the current page.
pub(crate) fn link(view: &View) -> Markup {
    let page = view.segments.first().map_or("", String::as_str);
    html! { @if let Some(guide) = GUIDES.iter().find(|guide| guide.pages.contains(&page)) {
        a.guide-link href=(guide.url()) { (icon(LuBookOpen)) "Guide" }
    } }
}

/// Returns the title and the content of a guide.
pub(crate) fn render(folder: &str, name: &str) -> Result<(&'static str, Markup), ConsoleError> {
    let find = |link: &str| {
        let path = link.strip_prefix("../").map_or_else(|| format!("{folder}/{link}"), str::to_owned);
        GUIDES.iter().find(|guide| Some(guide.path) == path.split(".md").next())
    };
    let guide = find(name).ok_or_else(|| ConsoleError::not_found("There is no such guide."))?;
    let (title, rest) = guide.text.split_once('\n').unwrap_or_default();
    // Screenshots of the console and notes for the manual's tests are of no use here.
    let lines: Vec<&str> = rest.lines().filter(|line| !line.starts_with("![") && !line.starts_with("<!--")).collect();
    let content = html! { div.markdown.guide {
        (markdown::render(&lines.join("\n"), &|link| find(link).map(Guide::url)))
        p.hint { "The complete manual is in the " code { "docs" } " folder of the source code." }
    } };
    Ok((title.trim_start_matches("# "), content))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_has_a_guide() {
        for entry in crate::navigation::MENU.iter().flat_map(|(_, entries)| *entries) {
            assert!(link(&View::for_test(&entry.url())).0.contains("/console/guides/"), "{}", entry.title);
        }
    }
}
