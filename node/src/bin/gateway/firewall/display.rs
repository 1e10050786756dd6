//! Rules, findings and counts as people read them, each with what to do next.

use super::super::output::{cell, table};
use super::set::ALL;
use serde_json::Value;

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// For whom a mode holds, by name where it has one.
fn whose(mode: &Value) -> String {
    let scope = mode["for"].as_str().unwrap_or_default();
    match (scope.split_once(':'), mode["name"].as_str()) {
        (Some((kind, _)), Some(name)) => format!("{kind} {name}"),
        (Some((kind, id)), None) => format!("{kind} {id}"),
        (None, _) => scope.to_owned(),
    }
}

fn mode_of(mode: &Value) -> &str {
    mode["mode"].as_str().unwrap_or_default()
}

/// What a rule does, as `monitor, redact for team research`.
fn modes(rule: &Value) -> String {
    let modes = items(&rule["modes"]);
    let (everybody, others) = modes.split_first().map_or(("disabled", &[][..]), |(first, rest)| (mode_of(first), rest));
    let others = others.iter().map(|mode| format!("{} for {}", mode_of(mode), whose(mode)));
    std::iter::once(everybody.to_owned()).chain(others).collect::<Vec<_>>().join(", ")
}

/// What is no match, and for whom, as `*@example.com; *@partner.de for team research`.
fn exceptions(rule: &Value) -> String {
    let all = items(&rule["allow"]);
    let of_all = (!all.is_empty()).then(|| cell(&rule["allow"]));
    let others = items(&rule["allow_for"]).iter().map(|of| format!("{} for {}", cell(&of["allow"]), whose(of)));
    let all: Vec<String> = of_all.into_iter().chain(others).collect();
    if all.is_empty() { "-".to_owned() } else { all.join("; ") }
}

pub(super) fn listed(rules: &Value) -> String {
    let rows = items(&rules["rules"]).iter().map(|rule| {
        let near = items(&rule["near"]);
        let near = if near.is_empty() { String::new() } else { format!(", near {}", cell(&rule["near"])) };
        let title = format!("{}{near}", cell(&rule["title"]));
        [cell(&rule["name"]), modes(rule), title, exceptions(rule), cell(&rule["looks_at"]), cell(&rule["longest"])]
    });
    let rows = table(&["RULE", "MODE", "FINDS", "EXCEPT", "LOOKS AT", "LONGEST"], rows);
    let next = match rules["version"].as_u64() {
        Some(0) => {
            "\n\nno rule is set: `gateway firewall set all monitor` counts what would be found, and changes no request"
                .to_owned()
        }
        _ => format!("\n\n{}", whole(rules)),
    };
    rows + &next
}

/// What concerns all rules, and which nodes go by them.
fn whole(rules: &Value) -> String {
    let mut lines = vec![nodes(rules)];
    if let Some(unreadable) = rules["unreadable"].as_str() {
        let becomes = if unreadable == "pass" { "pass" } else { "are refused" };
        lines.push(format!("requests with parts that nobody can read {becomes}"));
    }
    if !items(&rules["trusted_tools"]).is_empty() {
        lines.push(format!("trusted tools: {}", cell(&rules["trusted_tools"])));
    }
    let agents: Vec<String> = items(&rules["coding_agents"]).iter().map(whose).collect();
    if !agents.is_empty() {
        lines.push(format!(
            "coding agents: {}. Nothing that a model writes for them is replaced, and all their tools are trusted; rules in `enforce` still refuse",
            agents.join(", ")
        ));
    }
    lines.extend(items(&rules["rules"]).iter().filter_map(cost_of_names));
    lines.join("\n")
}

/// What a rule that asks `tokligence-names` costs, and where it stops reading.
fn cost_of_names(rule: &Value) -> Option<String> {
    let (name, service, reads) = (cell(&rule["name"]), &rule["service"], rule.get("reads")?);
    let cost = match reads["seconds_for_100_kb"].as_u64() {
        Some(seconds) => format!(
            "{} reads {} characters a second: a coding agent with 100 KB waits up to about {seconds} s for its first answer, later for what is new",
            cell(&reads["model"]),
            reads["characters_per_second"]
        ),
        None => format!(
            "nothing answers at {}, so that its cost is unknown: start `tokligence-names` beside each node. Until then requests that it would replace in get 503",
            cell(&service["url"])
        ),
    };
    let beyond =
        if service["beyond"] == "pass" { "the rest of a request passes unread" } else { "a request is refused" };
    let most = &service["new_characters_max"];
    Some(format!("{name}: {cost}\n{name}: beyond {most} new characters {beyond} (--new-characters, --beyond)"))
}

/// How many nodes go by the rules, and why others do not.
fn nodes(rules: &Value) -> String {
    let nodes = items(&rules["nodes"]);
    let behind: Vec<&Value> = nodes.iter().filter(|node| node["has_rules"] != true).collect();
    let mut text = format!("in force on {} of {} nodes", nodes.len() - behind.len(), nodes.len());
    for node in behind {
        text += &format!(
            "\nnode {}: {}; it takes them up before it serves what they cover",
            node["id"],
            cell(&node["why"])
        );
    }
    text
}

/// What holds now, and what to do next.
pub(super) fn set(name: &str, rules: &Value) -> String {
    let shown = items(&rules["rules"]);
    let mut lines: Vec<String> = match name {
        ALL => vec![table(&["RULE", "MODE"], shown.iter().map(|rule| [cell(&rule["name"]), modes(rule)]))],
        _ => shown.iter().map(|rule| format!("{name}: {} ({})", modes(rule), cell(&rule["title"]))).collect(),
    };
    lines.push(nodes(rules));
    lines.extend(shown.iter().filter(|rule| name != ALL || modes(rule) != "disabled").filter_map(cost_of_names));
    let is_outside = |rule: &Value| !rule["service"].is_null() && rule["looks_at"] != "requests";
    if shown.iter().any(is_outside) {
        lines.push(
            "streamed answers come in pieces of some sentences: the filter looks at each before it goes on".to_owned(),
        );
    }
    let all = || shown.iter().flat_map(|rule| items(&rule["modes"])).map(mode_of);
    let word = store::written::word(name);
    let next = if all().any(|mode| ["redact", "enforce"].contains(&mode)) {
        "`gateway firewall test TEXT` shows what becomes of a text, `gateway firewall stats` what was found".to_owned()
    } else if all().any(|mode| mode == "monitor") {
        format!(
            "it only counts: look at `gateway firewall stats`, then `gateway firewall set {word} redact` or `enforce`"
        )
    } else {
        format!("it does not look: `gateway firewall set {word} monitor` has it count")
    };
    lines.push(next);
    lines.join("\n")
}

pub(super) fn removed(name: &str, left: &Value) -> String {
    let stays = name != ALL && !items(&left["rules"]).is_empty();
    let what = if stays { "is disabled, as before anybody set it" } else { "removed" };
    format!("{name}: {what}\n{}", nodes(left))
}

pub(super) fn settings(rules: &Value) -> String {
    whole(rules)
}

pub(super) fn found(trial: &Value) -> String {
    let found = items(&trial["found"]);
    let mut lines = Vec::new();
    if found.is_empty() {
        lines.push("nothing was found".to_owned());
    } else {
        let place = |found: &Value| format!("{}-{}", found["begin"], found["end"]);
        let rows = found.iter().map(|found| [cell(&found["rule"]), cell(&found["mode"]), place(found)]);
        lines.push(table(&["RULE", "MODE", "CHARACTERS"], rows));
    }
    match trial["refused_by"].as_str() {
        Some(rule) => lines.push(format!("\nthe request is refused by `{rule}`")),
        None => lines.push(format!("\nthe model reads:\n{}", trial["text"].as_str().unwrap_or_default())),
    }
    if !items(&trial["not_asked"]).is_empty() {
        lines.push(format!("\nnot asked, since they are outside: {}", cell(&trial["not_asked"])));
    }
    lines.join("\n")
}

pub(super) fn stats(stats: &Value) -> String {
    let has_whose = items(&stats["rules"]).iter().any(|rule| rule.get("of").is_some());
    let rows: Vec<[String; 5]> = items(&stats["rules"])
        .iter()
        .flat_map(|rule| {
            ["monitor", "redact", "enforce"].into_iter().filter(|mode| rule[*mode].is_object()).map(|mode| {
                let of = &rule[mode];
                [cell(&rule["of"]), cell(&rule["rule"]), mode.to_owned(), cell(&of["requests"]), cell(&of["found"])]
            })
        })
        .filter(|[.., requests, found]| requests != "0" || found != "0")
        .collect();
    let span = format!("from {} to {}", cell(&stats["since"]), cell(&stats["until"]));
    if rows.is_empty() && items(&stats["examples"]).is_empty() {
        return format!("{span} nothing was found; `gateway firewall list` shows which rules look");
    }
    let (head, first) = (["OF", "RULE", "MODE", "REQUESTS", "FOUND"], usize::from(!has_whose));
    let rows = rows.iter().map(|row| row[first..].to_vec());
    format!("{}{}\n\n{span}", table(&head[first..], rows), examples(stats))
}

/// What nodes have in their memory of the latest findings.
fn examples(stats: &Value) -> String {
    let all = items(&stats["examples"]);
    let rows = all.iter().map(|one| ["rule", "team", "key", "text"].map(|field| cell(&one[field])));
    let mut text = if all.is_empty() {
        String::new()
    } else {
        format!("\n\n{}", table(&["RULE", "TEAM", "KEY", "EXAMPLE, MASKED"], rows))
    };
    if !items(&stats["silent_nodes"]).is_empty() {
        text += &format!("\n\nwithout the examples of nodes that do not answer: {}", cell(&stats["silent_nodes"]));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn rules(mode: &str) -> Value {
        json!({ "version": 3, "rules": [{ "name": "email", "title": "e-mail address", "looks_at": "both", "longest": 254, "near": [],
            "modes": [{ "for": "cluster", "mode": mode }, { "for": "team:0a", "name": "research", "mode": mode }] }],
            "nodes": [{ "id": 1, "has_rules": true }, { "id": 2, "has_rules": false, "why": "it does not answer in time" }] })
    }

    #[test]
    fn a_change_says_what_holds_where_and_what_to_do_next() {
        let text = set("email", &rules("monitor"));
        assert!(text.starts_with(
            "email: monitor, monitor for team research (e-mail address)\nin force on 1 of 2 nodes\nnode 2: it does not"
        ));
        assert!(
            text.ends_with("look at `gateway firewall stats`, then `gateway firewall set email redact` or `enforce`"),
            "{text}"
        );
        assert!(set("email", &rules("disabled")).ends_with("`gateway firewall set email monitor` has it count"));
        let mut outside = rules("enforce");
        assert!(!set("email", &outside).contains("pieces"));
        outside["rules"][0]["service"] = json!({ "url": "http://127.0.0.1:5002" });
        assert!(set("email", &outside).contains("streamed answers come in pieces"));
        outside["rules"][0]["looks_at"] = json!("requests");
        assert!(!set("email", &outside).contains("pieces"));
    }

    #[test]
    fn counts_stand_by_rule_and_by_what_it_did() {
        let count = |requests, found| json!({ "requests": requests, "found": found });
        let text = stats(&json!({ "since": "2026-12-20T00:00:00Z", "until": "2026-12-21T00:00:00Z", "rules": [
            { "rule": "email", "monitor": count(12, 30), "redact": count(2, 2), "enforce": count(0, 0) } ] }));
        assert_eq!(
            text,
            "RULE   MODE     REQUESTS  FOUND\nemail  monitor  12        30\nemail  redact   2         2\n\nfrom 2026-12-20T00:00:00Z to 2026-12-21T00:00:00Z"
        );
    }

    #[test]
    fn a_trial_shows_places_and_what_the_model_reads() {
        let trial = json!({ "found": [{ "rule": "email", "mode": "redact", "begin": 3, "end": 9 }], "text": "to <EMAIL_0a1b2c>", "refused_by": null });
        let text = found(&trial);
        assert_eq!(text, "RULE   MODE    CHARACTERS\nemail  redact  3-9\n\nthe model reads:\nto <EMAIL_0a1b2c>");
    }
}
