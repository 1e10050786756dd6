//! Checks that apply to every page and tab of the console. They follow the menu, so a new page is covered
//! automatically.

use crate::console::ConsoleClient;

/// Returns the targets of the links between the first `start` and the next `end`.
fn links(page: &str, start: &str, end: &str) -> Vec<String> {
    let part = page.split_once(start).map_or("", |(_, rest)| rest.split(end).next().unwrap());
    part.split("href=\"").skip(1).map(|link| link.split('"').next().unwrap().replace("&amp;", "&")).collect()
}

/// Returns the URL and the HTML of each page in the menu and of each of its tabs. All of them must load.
async fn all_pages(console: &ConsoleClient) -> Vec<(String, String)> {
    let load = async |url: String| {
        let (status, page) = console.get(&url).await;
        assert_eq!(status, 200, "{url}: {page}");
        (url, page)
    };
    let menu = links(&load("/console".to_owned()).await.1, "sidebar-menu", "theme-picker");
    assert!(menu.len() >= 13, "{menu:?}");
    let mut pages = futures_util::future::join_all(menu.into_iter().map(load)).await;
    let tabs = pages.iter().flat_map(|(_, page)| links(page, "class=\"tabs\"", "</div>").into_iter().skip(1));
    let tabs = futures_util::future::join_all(tabs.collect::<Vec<_>>().into_iter().map(load)).await;
    pages.extend(tabs);
    pages
}

/// Asserts that no page contains an `img` element or an unescaped `name`, even if its query parameters contain markup.
pub(crate) async fn assert_all_escape(console: &ConsoleClient, name: &str) {
    let query = ["find", "key", "team", "model", "from", "sort", "by"].map(|name| format!("{name}=%22%3E%3Cimg%20src"));
    for (url, page) in all_pages(console).await {
        let separator = if url.contains('?') { '&' } else { '?' };
        let filtered = console.get(&format!("{url}{separator}{}", query.join("&"))).await.1;
        let dialog = console.get(&format!("{url}{separator}dialog=create")).await.1;
        for page in [page, filtered, dialog] {
            assert!(!page.contains("<img") && !page.contains(name), "{url}: {page}");
        }
    }
}

/// Asserts that every page loads with all of its data.
pub(crate) async fn assert_all_complete(console: &ConsoleClient) {
    for (url, page) in all_pages(console).await {
        let has_notice = page.contains("class=\"trouble\" role=\"status\"");
        assert!(!has_notice && !page.contains("This data is unavailable"), "{url}: {page}");
    }
}

/// Asserts that every page loads during a database outage, and that missing data always comes with an explanation.
pub(crate) async fn assert_all_survive_an_outage(console: &ConsoleClient) {
    let pages = all_pages(console).await;
    for (url, page) in &pages {
        let has_notice = page.contains("class=\"trouble\"");
        assert!(has_notice || !page.contains("This data is unavailable"), "{url}: {page}");
    }
    // This data does not come from the database.
    for (url, expected) in [
        ("/console/models", ">m</a>"),
        ("/console/guardrails", ">Email address</a>"),
        ("/console/cluster", ">Healthy<"),
        ("/console/cluster?tab=checklist", "The encryption key is stored in the data directory on node 1."),
    ] {
        let (_, page) = pages.iter().find(|page| page.0 == url).unwrap();
        assert!(page.contains(expected), "{url}: {page}");
    }
    // This data is in the database, so it must not look like an empty list.
    for url in ["/console/teams", "/console/users", "/console/alerts?tab=rules", "/console/alerts?tab=destinations"] {
        let (_, page) = pages.iter().find(|page| page.0 == url).unwrap();
        assert!(page.contains("This data is unavailable") || page.contains("Showing data from"), "{url}: {page}");
    }
}
