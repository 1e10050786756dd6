//! Every link to a page, a heading or a file of the repository has a target, and every page can be reached.

use super::{pages, parse};
use crate::{assert_none, files, root};
use pulldown_cmark::{Event, Tag, TagEnd};
use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};

const CONTENTS: &str = "docs/SUMMARY.md";

/// Returns the paths of the pages that `make docs` publishes.
pub(super) fn published(pages: &BTreeMap<String, String>) -> BTreeSet<String> {
    with_linked_pages(pages, CONTENTS)
}

fn with_linked_pages(pages: &BTreeMap<String, String>, path: &str) -> BTreeSet<String> {
    destinations(&pages[path]).iter().map(|link| resolve(path, link)).chain([path.to_owned()]).collect()
}

fn destinations(page: &str) -> Vec<String> {
    let destination = |event| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => Some(dest_url.to_string()),
        _ => None,
    };
    parse(page).filter_map(destination).filter(|url| !url.contains(':')).collect()
}

/// Returns the anchors that GitHub and mdBook give to a page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut text = String::new();
    for event in parse(page) {
        match event {
            Event::Start(Tag::Heading { .. }) => text.clear(),
            Event::Text(part) | Event::Code(part) => text.push_str(&part),
            Event::End(TagEnd::Heading(_)) => {
                let kept = text.chars().filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter));
                anchors.insert(kept.collect::<String>().to_lowercase().replace(' ', "-"));
            }
            _ => {}
        }
    }
    anchors
}

/// Resolves a link on a page to a path from the repository's root.
fn resolve(page: &str, link: &str) -> String {
    if link.is_empty() {
        return page.to_owned();
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/').filter(|part| !["", "."].contains(part)) {
        if part != ".." || parts.pop().is_none() {
            parts.push(part);
        }
    }
    parts.join("/")
}

fn anchors_by_page(pages: &BTreeMap<String, String>) -> BTreeMap<&str, BTreeSet<String>> {
    pages.iter().map(|(path, page)| (path.as_str(), anchors(page))).collect()
}

fn exists(anchors: &BTreeMap<&str, BTreeSet<String>>, path: &str, anchor: &str) -> bool {
    match anchors.get(path) {
        Some(known) => anchor.is_empty() || known.contains(anchor),
        None => root().join(path).exists(),
    }
}

#[test]
fn no_link_is_broken() {
    let pages = pages();
    let anchors = anchors_by_page(&pages);
    let published = published(&pages);
    let mut problems = Vec::new();
    for (path, page) in &pages {
        for link in destinations(page) {
            let (file, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = resolve(path, file);
            if !exists(&anchors, &target, anchor) {
                problems.push(format!("{path}: the link to {link} is broken"));
            } else if path.starts_with("docs/") && !target.starts_with("docs/") {
                problems.push(format!("{path}: {link} is outside docs/, so it would be broken on the site"));
            } else if published.contains(path) && pages.contains_key(&target) && !published.contains(&target) {
                problems.push(format!("{path}: {link} is not published, so it would be broken on the site"));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn pages_that_messages_and_comments_mention_exist() {
    let pages = pages();
    let anchors = anchors_by_page(&pages);
    // A path that continues a URL or another project's name belongs to that project.
    let mention = Regex::new(r#"(?:^|[ (`"])(docs/[a-z/-]+\.md)(?:#([a-z0-9-]+))?"#).unwrap();
    let foreign = Regex::new(r"(?i)github\.com|litellm|vllm|opentelemetry|semantic.conventions").unwrap();
    let mut problems = Vec::new();
    for (path, text) in files(&[".rs", ".toml", ".yml", ".yaml", ".service", "Makefile", ".mk", "Dockerfile"]) {
        for line in text.lines().filter(|line| line.contains("docs/") && !foreign.is_match(line)) {
            for found in mention.captures_iter(line) {
                if !exists(&anchors, &found[1], found.get(2).map_or("", |anchor| anchor.as_str())) {
                    problems.push(format!("{path}: {} does not exist", found[0].trim()));
                }
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn every_page_is_in_the_table_of_contents_or_the_architecture_map() {
    let pages = pages();
    let map = "docs/architecture.md";
    let mut listed = published(&pages);
    listed.extend(with_linked_pages(&pages, map));
    let missing = pages.keys().filter(|path| path.starts_with("docs/") && !listed.contains(*path));
    assert_none(&missing.map(|path| format!("{path} is not listed in {CONTENTS} or {map}")).collect::<Vec<_>>());
}
