//! Generates the reference pages for the configuration and the metrics. `make docs-reference` rewrites them.

use crate::rig::{app, sized_body, wait_until};
use regex::Regex;
use repository::{assert_none, files, is_test, root};
use reqwest::Method;
use std::collections::BTreeMap;
use std::fmt::Write;

const NOTICE: &str = "<!-- This page is generated. Change its source and run `make docs-reference`. -->";

#[track_caller]
fn assert_current(path: &str, page: &str) {
    let file = root().join(path);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&file, page).unwrap();
    }
    assert!(
        std::fs::read_to_string(file).is_ok_and(|text| text == page),
        "{path} is out of date: run `make docs-reference`"
    );
}

/// Escapes plain text for Markdown, except for its spans in backticks.
fn markdown(text: &str) -> String {
    let escape = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('<', "&lt;").replace('*', "\\*").replace('[', "\\["),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

fn cell(text: &str) -> String {
    markdown(text).replace('|', "\\|")
}

/// A table of the configuration file. Keys that share a comment share a row.
#[derive(Default)]
struct Section {
    name: String,
    comment: String,
    rows: Vec<(Vec<String>, String)>,
}

fn sections(defaults: &str) -> Vec<Section> {
    let table = Regex::new(r"^#?(\[\[?[a-z][^ ]*\])$").unwrap();
    let setting = Regex::new(r#"^#?([a-z_"][^ ]* = .*)$"#).unwrap();
    let mut sections: Vec<Section> = Vec::new();
    let mut comment: Vec<&str> = Vec::new();
    // The first paragraph describes the file as a whole, which the manual covers elsewhere.
    for line in defaults.split_once("\n\n").unwrap().1.lines().chain([""]) {
        if let Some(found) = table.captures(line) {
            sections.push(Section { name: found[1].to_owned(), comment: comment.join(" "), rows: Vec::new() });
        } else if let Some(found) = setting.captures(line) {
            let rows = &mut sections.last_mut().unwrap().rows;
            match rows.last_mut() {
                Some((keys, _)) if comment.is_empty() => keys.push(found[1].to_owned()),
                _ => rows.push((vec![found[1].to_owned()], comment.join(" "))),
            }
        } else if let Some(text) = line.strip_prefix('#') {
            comment.push(text.trim());
            continue;
        } else if let Some(section) = sections.last_mut() {
            assert!(line.is_empty(), "config/default.toml has a line that the reference cannot show: {line}");
            section.comment = format!("{} {}", section.comment, comment.join(" ")).trim().to_owned();
        }
        comment.clear();
    }
    sections
}

#[test]
fn the_configuration_reference_is_current() {
    let mut page = format!(
        "{NOTICE}\n\n# Configuration reference\n\n\
         This page lists every configuration key with its default value. Some sections, such as a model's section,\n\
         have a name that you choose. For those sections, the page shows example values for the required keys.\n\
         `gatewayd config default` prints the same content as a TOML file. See\n\
         [Configuration](../operations/configuration.md) for file locations, environment variables and secrets.\n"
    );
    for section in sections(&std::fs::read_to_string(root().join("config/default.toml")).unwrap()) {
        write!(page, "\n## `{}`\n", section.name).unwrap();
        if !section.comment.is_empty() {
            write!(page, "\n{}\n", markdown(&section.comment)).unwrap();
        }
        if !section.rows.is_empty() {
            page.push_str("\n| Key and default | Description |\n|---|---|\n");
        }
        for (keys, comment) in section.rows {
            let keys: Vec<String> = keys.iter().map(|key| cell(&format!("`{key}`"))).collect();
            writeln!(page, "| {} | {} |", keys.join("<br>"), cell(&comment)).unwrap();
        }
    }
    assert_current("docs/reference/configuration.md", &page);
}

struct Metric {
    kind: &'static str,
    labels: Vec<String>,
    help: String,
}

/// Finds each metric in the source: a name followed by its help text, or by a variable `help` that was just set.
///
/// A metric with labels is absent from `/metrics` until it has a series, so a running node alone cannot provide the list.
fn declared_metrics() -> BTreeMap<String, Metric> {
    let declaration = Regex::new(r#"(?s)"(tokligence_[a-z_]+)",\s*(?:"((?:[^"\\]|\\.)*)"|help\b)"#).unwrap();
    let variable = Regex::new(r#"(?s)let help =\s*"((?:[^"\\]|\\.)*)""#).unwrap();
    let label_list = Regex::new(r"&\[[^\]]*\]").unwrap();
    let label = Regex::new(r#""([a-z_]+)""#).unwrap();
    let mut metrics = BTreeMap::new();
    for (_, source) in files(&[".rs"]).iter().filter(|(path, _)| !is_test(path) && !path.starts_with("jepsen/")) {
        let code = source.split("\n#[cfg(test)]\nmod tests {").next().unwrap();
        for found in declaration.captures_iter(code) {
            let span = found.get(0).unwrap();
            let help = found.get(2).or_else(|| variable.captures_iter(&code[..span.start()]).last()?.get(1)).unwrap();
            let help: Vec<&str> = help.as_str().split_whitespace().filter(|word| *word != "\\").collect();
            let rest = code[span.end()..].split("\"tokligence_").next().unwrap();
            let labels = label.captures_iter(label_list.find(rest).map_or("", |list| list.as_str()));
            let statement = code[..span.start()].rsplit([';', '?']).next().unwrap().to_lowercase();
            let kind = match statement.contains("histogram") {
                true => "histogram",
                false if found[1].ends_with("_total") => "counter",
                false => "gauge",
            };
            let labels = labels.map(|label| label[1].to_owned()).collect();
            metrics.insert(found[1].to_owned(), Metric { kind, labels, help: help.join(" ").replace("\\\"", "\"") });
        }
    }
    metrics
}

/// Takes the type and the labels of each metric that has a series from a node's `/metrics`.
fn refine(metrics: &mut BTreeMap<String, Metric>, exposition: &str) {
    let label = Regex::new(r#"([a-z_]+)=""#).unwrap();
    let mut problems = Vec::new();
    for family in exposition.split("# TYPE ").skip(1) {
        let mut lines = family.lines();
        let (name, kind) = lines.next().unwrap().split_once(' ').unwrap();
        let Some(metric) = metrics.get_mut(name) else {
            problems.push(format!("the declaration of {name} was not found in the source"));
            continue;
        };
        metric.kind = ["counter", "gauge", "histogram"].into_iter().find(|known| *known == kind).unwrap();
        if let Some(series) = lines.next().filter(|line| !line.starts_with('#')) {
            let labels = label.captures_iter(series).map(|label| label[1].to_owned());
            metric.labels = labels.filter(|label| label != "le").collect();
        }
    }
    assert_none(&problems);
}

#[tokio::test]
async fn the_metrics_reference_is_current() {
    let replicas = toml::Value::try_from(serde_json::json!({ "find": "dns", "slots": 1 })).unwrap();
    let app = app().pool("m", |pool| pool.rps(10)).pool("own", |pool| pool.set("replicas", replicas));
    let app = app.start().await.unwrap();
    assert_eq!(app.client.chat(&sized_body("m", "hello", 40)).await.unwrap().status, 200);
    let scrape = async || app.client.request(Method::GET, "/metrics").send().await.unwrap().text().await.unwrap();
    wait_until(async || scrape().await.contains("\ntokligence_replica_usage{")).await;
    let mut metrics = declared_metrics();
    refine(&mut metrics, &scrape().await);

    let mut page = format!(
        "{NOTICE}\n\n# Metrics reference\n\n\
         Each node serves these metrics at `/metrics` in the Prometheus text format. A metric with labels can be absent until\n\
         it has its first value. See [Metrics](../observability/metrics.md) for scraping, dashboards and example queries.\n\n\
         | Metric | Type | Labels | Description |\n|---|---|---|---|\n"
    );
    for (name, mut metric) in metrics {
        metric.labels.sort();
        let labels: Vec<String> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
        writeln!(page, "| `{name}` | {} | {} | {} |", metric.kind, labels.join(", "), cell(&metric.help)).unwrap();
    }
    assert_current("docs/reference/metrics.md", &page);
}
