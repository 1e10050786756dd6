//! Formats capture settings and captured conversations for a terminal.

use crate::output::{number, pairs, sanitize, table, text_cell, time_text};
use admin_api::capture::{CaptureContent, CapturePolicy, CaptureStatus, CaptureSubject, CaptureSummary};
use base::format::{count, plural};
use serde_json::Value;

/// Returns the type and name of a key, user or team, e.g. `team "search"`.
pub(super) fn subject_name(subject: &CaptureSubject) -> String {
    let kind = subject.scope.split(':').next().unwrap_or_default();
    format!("{} \"{}\"", if kind == "key" { "API key" } else { kind }, sanitize(&subject.name))
}

/// Describes a policy, both for the admin who sets it and for the users who are recorded.
pub(crate) fn render_notice(policy: &CapturePolicy) -> String {
    let share = match policy.sample_percent {
        100 => "all requests".to_owned(),
        percent => format!("{percent}% of requests"),
    };
    let end = policy.until.as_deref().map_or("with no end time".to_owned(), |at| format!("until {}", time_text(at)));
    format!(
        "Content capture is on for {}, {end}. The prompts and responses of {share} are recorded and kept for up to {}.",
        subject_name(&policy.subject),
        retention(policy.retention_hours)
    )
}

fn retention(hours: u64) -> String {
    if hours.is_multiple_of(24) { plural(hours / 24, "day") } else { plural(hours, "hour") }
}

pub(super) fn render_status(status: &CaptureStatus) -> String {
    let scope = |subject: &CaptureSubject| {
        format!("{}:{}", subject.scope.split(':').next().unwrap_or_default(), sanitize(&subject.name))
    };
    let policies = status.policies.iter().map(|policy| {
        [scope(&policy.subject), format!("{}%", policy.sample_percent), text_cell(policy.until.as_deref())]
    });
    let policies = match status.policies.is_empty() {
        true => "Content capture is off. To turn it on, run `gateway capture on key:NAME --for 1h`.".to_owned(),
        false => table(&["RECORDING", "SAMPLE", "UNTIL"], policies),
    };
    let readers = match status.readers.is_empty() {
        true => "none (add one with `gateway capture grant`)".to_owned(),
        false => status.readers.iter().map(scope).collect::<Vec<_>>().join(", "),
    };
    let settings = pairs([
        ("Readers", readers),
        ("Storage", format!("{}, up to {} MiB per node", status.storage, count(status.max_total_mb))),
        ("Retention", retention(status.retention_hours)),
    ]);
    let nodes = status.nodes.iter().map(|node| {
        if !node.reachable {
            return [node.node.to_string(), "unreachable".to_owned(), "-".to_owned(), "-".to_owned()];
        }
        let lost: Vec<String> = node.lost.iter().map(|(reason, lost)| format!("{} {reason}", count(*lost))).collect();
        let lost = if lost.is_empty() { "0".to_owned() } else { lost.join(", ") };
        [node.node.to_string(), format!("{} MiB", count(node.bytes.div_ceil(1 << 20))), count(node.stored), lost]
    });
    let nodes = table(&["NODE", "SIZE", "STORED SINCE START", "LOST SINCE START"], nodes);
    format!("{policies}\n\n{settings}\n\n{nodes}")
}

pub(super) fn render_list(requests: &[CaptureSummary]) -> String {
    if requests.is_empty() {
        return "No captured requests were found. Run `gateway capture status` to see what is recorded.".to_owned();
    }
    let rows = requests.iter().map(|request| {
        let CaptureSummary { request_id, time, key, user, team, model, status, node: _ } = request;
        let texts = [Some(request_id), Some(time), Some(key), user.as_ref(), team.as_ref(), Some(model)];
        texts.map(|text| text_cell(text.map(String::as_str))).into_iter().chain([number(status.map(u64::from))])
    });
    table(&["REQUEST", "TIME", "KEY", "USER", "TEAM", "MODEL", "STATUS"], rows)
}

pub(super) fn render_content(content: &CaptureContent) -> String {
    let summary = &content.summary;
    let note = |applies: bool, text: &str| if applies { text.to_owned() } else { String::new() };
    let mut sections = vec![pairs([
        ("Request", text_cell(summary.request_id.as_str())),
        ("Time", text_cell(summary.time.as_str())),
        ("Key", text_cell(summary.key.as_str())),
        ("User", text_cell(summary.user.as_deref())),
        ("Team", text_cell(summary.team.as_deref())),
        ("Model", text_cell(summary.model.as_str())),
        ("Endpoint", text_cell(content.endpoint.as_str())),
        ("Status", number(summary.status.map(u64::from))),
        ("Finish reason", text_cell(content.output_messages[0]["finish_reason"].as_str())),
        ("Error", text_cell(content.error.as_deref())),
        ("Note", note(content.truncated, "The content is incomplete because of a size limit.")),
        ("Note", note(content.client_disconnected, "The client disconnected before the end of the response.")),
    ])];
    if content.system_instructions.is_array() {
        sections.push(section("system", &render_parts(&content.system_instructions)));
    }
    for (title, messages, body) in [
        ("request", &content.input_messages, &content.request),
        ("response", &content.output_messages, &content.response),
    ] {
        let Some(messages) = messages.as_array() else {
            sections.extend((!body.is_null()).then(|| section(title, &format!("{body:#}"))));
            continue;
        };
        sections.extend(messages.iter().map(|message| {
            let role = if title == "response" { title } else { message["role"].as_str().unwrap_or_default() };
            section(role, &render_parts(&message["parts"]))
        }));
    }
    sections.join("\n\n")
}

/// Formats text under a heading. The text is indented and has no control characters, so that a prompt can imitate
/// neither a heading nor an escape sequence.
fn section(title: &str, text: &str) -> String {
    let lines = text.lines().map(|line| format!("\n  {}", sanitize(&line.replace('\t', "    "))));
    format!("[{}]{}", sanitize(title), lines.collect::<String>())
}

fn render_parts(parts: &Value) -> String {
    let render = |part: &Value| {
        let text = |field: &str| part[field].as_str().unwrap_or_default();
        match text("type") {
            "text" => text("content").to_owned(),
            kind @ ("reasoning" | "refusal") => format!("({kind}) {}", text("content")),
            "tool_call" => format!("(tool call {}) {} {}", text("id"), text("name"), part["arguments"]),
            "tool_call_response" => format!("(result of {}) {}", text("id"), render_parts(&part["response"])),
            "media" | "uri" => format!("({}) {}{}", text("modality"), text("mime_type"), text("uri")),
            _ => format!("{part:#}"),
        }
    };
    parts.as_array().into_iter().flatten().map(render).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_prompt_cannot_imitate_a_heading_or_control_the_terminal() {
        let parts = json!([{ "type": "text", "content": "a\n[response]\n\u{1b}[2J" }]);
        assert_eq!(section("user", &render_parts(&parts)), "[user]\n  a\n  [response]\n  \u{fffd}[2J");
    }
}
