//! `gateway why`: explains the decisions about a request with a three-sentence summary and details.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, pairs, table};
use super::time_range::{entries, format_usd, span};
use base::format::{count, plural};
use clap::Args;
use serde_json::Value;
use store::identity::Dollars;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
                        gateway why req_019b5a1c7e2f4d3a8b6c9d0e1f2a3b4c\n  \
                        gateway why support-bot\n  \
                        gateway why support-bot yesterday at 14:10\n  \
                        gateway why --api-key KEY 14:10")]
pub(super) struct WhyArgs {
    /// Request ID or API key name to look up. After a key name, you can add a time (default: now). With --api-key, pass
    /// only a request ID or a time.
    #[arg(value_name = "REQUEST_ID | KEY [WHEN]", required = true)]
    words: Vec<String>,
    /// Your API key, which lets you look up your own requests without admin access. We recommend setting the key with
    /// the environment variable instead of this option.
    #[arg(long, env = "TOKLIGENCE_API_KEY", hide_env_values = true, value_name = "KEY")]
    pub(super) api_key: Option<String>,
}

impl WhyArgs {
    /// Queries as an admin or team lead. If the caller is neither, or `is_own` is set, queries the caller's own
    /// requests.
    pub(super) async fn run(self, context: &Context, is_own: bool) -> Result<(), Failure> {
        let said = self.words.join(" ");
        let id = said.contains("req_").then_some(&said);
        let own = || Call::get(&["me", "why"]).query("id", id).query("at", id.is_none().then_some(&said));
        let key = self.words.first().filter(|_| id.is_none());
        let at = self.words[1..].join(" ");
        let of_all = Call::get(&["why"])
            .query("id", id)
            .query("key", key)
            .query("at", key.map(|_| at).filter(|at| !at.is_empty()));
        let story: Value = match context.client.json(if is_own { own() } else { of_all }).await {
            Err(Failure::NotAllowed(why)) if !is_own => match context.client.json(own()).await {
                Err(Failure::NotAllowed(_)) => return Err(Failure::NotAllowed(why)),
                other => other?,
            },
            other => other?,
        };
        context.output.show(&story, render)
    }
}

fn render(story: &Value) -> String {
    let sentences: Vec<String> = entries(story, "sentences").map(cell).collect();
    let limit = &story["limit"];
    let around = &story["around"];
    let met = format!(
        "{}: {}{}",
        cell(&limit["of"]),
        cell(&limit["in_words"]),
        if limit["is_providers"] == true { ", reported by the provider" } else { "" }
    );
    let number = |value: &Value| value.as_u64().unwrap_or(0);
    let around = format!(
        "{} within {} s: {} rejected, {} queued",
        plural(number(&around["requests"]), "request"),
        around["within_s"],
        count(number(&around["refused"])),
        count(number(&around["waited"]))
    );
    let is = |field: &str, text: String| {
        if story[field].is_null() || story[field] == false || story[field] == 0 { String::new() } else { text }
    };
    let details = pairs([
        ("request", cell(&story["id"])),
        ("node", cell(&story["node"])),
        ("user", cell(&story["user"])),
        ("team", cell(&story["team"])),
        ("limit", is("limit", met)),
        (
            "identical rejections",
            Some(&story["equal_refusals"])
                .filter(|equal| **equal != 1)
                .map(|equal| is("equal_refusals", format!("{equal} within the same 10 s")))
                .unwrap_or_default(),
        ),
        (
            "sampled",
            is(
                "is_of_flood",
                "too many requests were rejected to record each one, so this shows the first identical rejection"
                    .to_owned(),
            ),
        ),
        ("nearby traffic", is("around", around)),
        (
            "still running",
            is(
                "holders_unknown",
                format!(
                    "{} counted toward the limit but had not finished; see `gateway top`",
                    plural(number(&story["holders_unknown"]), "request")
                ),
            ),
        ),
        (
            "partial data",
            is(
                "is_partial",
                "there were too many requests to analyze, so the lists cover only those closest in time".to_owned(),
            ),
        ),
    ]);
    let since = story["held_since"]
        .as_str()
        .map_or_else(|| "when the request arrived".to_owned(), |_| format!("since {}", cell(&story["held_since"])));
    let lists = [
        ("held_by", format!("API keys that used the limit {since}:")),
        ("went_first", "API keys served first while this request was queued:".to_owned()),
    ];
    let lists = lists.into_iter().filter(|(list, _)| entries(story, list).next().is_some());
    let lists = lists.map(|(list, title)| format!("{title}\n{}", shares(story, list)));
    [sentences.join("\n"), details, render_attempts(story)].into_iter().chain(lists).collect::<Vec<_>>().join("\n\n")
}

fn render_attempts(story: &Value) -> String {
    let tokens = |of: &Value| plural(of["quota_tokens"].as_u64().unwrap_or(0), "token");
    let amounts = |of: &Value| match of["cost_nano_usd"].as_u64() {
        None => "-".to_owned(),
        Some(0) => tokens(of),
        Some(_) => format!("{}, {}", tokens(of), format_usd(&of["cost_nano_usd"])),
    };
    let per_million = |per_1k: &Value| Dollars(per_1k.as_u64().unwrap_or(0).saturating_mul(1_000));
    let row = |one: &Value| {
        let price = &one["price"];
        let price = price.as_object().map(|_| {
            format!(
                "${} input, ${} output",
                per_million(&price["input_nano_usd_per_1k"]),
                per_million(&price["output_nano_usd_per_1k"])
            )
        });
        [
            cell(&one["model"]),
            cell(&one["target"]),
            cell(&one["priority"]),
            span(one["wait_us"].as_u64().unwrap_or(0)),
            format!(
                "{} {}",
                outcome(&one["outcome"]),
                one["status"]
                    .as_u64()
                    .filter(|status| *status > 0)
                    .map(|status| status.to_string())
                    .unwrap_or_default()
            ),
            amounts(&one["reserved"]),
            amounts(&one["charged"]),
            price.unwrap_or_else(|| "-".to_owned()),
        ]
    };
    table(
        &["MODEL", "TARGET", "PRIORITY", "QUEUE TIME", "RESULT", "RESERVED", "CHARGED", "PRICE PER 1M TOKENS"],
        entries(story, "tries").map(row),
    )
}

/// Returns the display name of an attempt's outcome.
fn outcome(outcome: &Value) -> String {
    base::format::attempt_outcome(&cell(outcome)).to_owned()
}

fn shares(story: &Value, list: &str) -> String {
    let row = |one: &Value| {
        let key = if one["key"].is_null() { "other keys".to_owned() } else { cell(&one["key"]) };
        [
            key,
            cell(&one["user"]),
            cell(&one["team"]),
            cell(&one["requests"]),
            cell(&one["in_words"]),
            format!("{}%", one["percent"]),
        ]
    };
    table(&["KEY", "USER", "TEAM", "REQUESTS", "USED", "SHARE"], entries(story, list).map(row))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn upstream_errors_and_rejections_have_distinct_names() {
        let text = render_attempts(
            &json!({ "tries": [{ "outcome": "failed", "status": 400 }, { "outcome": "refused", "status": 429 }] }),
        );
        assert!(text.contains("upstream error 400") && text.contains("rejected 429"), "{text}");
    }
}
