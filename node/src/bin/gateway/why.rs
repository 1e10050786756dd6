//! `gateway why`: what was decided of a request, in three sentences and with its details.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, pairs, table};
use super::recorded_time::{entries, money, span};
use clap::Args;
use serde_json::Value;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  gateway why req_019b5a1c...\n  gateway why search yesterday at 14:10\n  gateway why --api-key KEY 14:10"
)]
pub(super) struct WhyArgs {
    /// The id of a request; or a key and a time, now where none is given. With an API key of your own: the id, or the time alone.
    #[arg(value_name = "REQUEST_ID | KEY [WHEN]", required = true)]
    words: Vec<String>,
    /// Your own API key, where you have no admin's: you see your own requests. Best in the variable.
    #[arg(long, env = "TOKLIGENCE_API_KEY", hide_env_values = true, value_name = "KEY")]
    pub(super) api_key: Option<String>,
}

impl WhyArgs {
    /// Asks as an admin or a lead; whoever is neither, or `is_own`, of their own requests.
    pub(super) async fn run(self, context: &Context, is_own: bool) -> Result<(), Failure> {
        let said = self.words.join(" ");
        let id = said.contains("req_").then_some(&said);
        let own = || Call::get(&["me", "why"]).query("id", id).query("at", id.is_none().then_some(&said));
        let (key, at) = (self.words.first().filter(|_| id.is_none()), self.words[1..].join(" "));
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
        context.output.show(&story, shown)
    }
}

fn shown(story: &Value) -> String {
    let sentences: Vec<String> = entries(story, "sentences").map(cell).collect();
    let (limit, around) = (&story["limit"], &story["around"]);
    let met = format!(
        "{}: {}{}",
        cell(&limit["of"]),
        cell(&limit["in_words"]),
        if limit["is_providers"] == true { ", as its provider says" } else { "" }
    );
    let around = format!(
        "{} requests within {} s of that time: {} refused, {} waited",
        around["requests"], around["within_s"], around["refused"], around["waited"]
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
            "equal refusals",
            Some(&story["equal_refusals"])
                .filter(|equal| **equal != 1)
                .map(|equal| is("equal_refusals", format!("{equal} within the same 10 s")))
                .unwrap_or_default(),
        ),
        (
            "in a flood",
            is(
                "is_of_flood",
                "its own id was only counted; this is the first of those that were refused with it".to_owned(),
            ),
        ),
        ("around it", is("around", around)),
        (
            "still running",
            is(
                "holders_unknown",
                format!(
                    "{} that held it are not recorded yet: `gateway top` shows whose run",
                    story["holders_unknown"]
                ),
            ),
        ),
        (
            "not all",
            is("is_partial", "more requests came around it than are read; the lists are of the nearest".to_owned()),
        ),
    ]);
    let since = story["held_since"]
        .as_str()
        .map_or_else(|| "when it came".to_owned(), |_| format!("since {}", cell(&story["held_since"])));
    let lists = [
        ("held_by", format!("Who held the limit, {since}:")),
        ("went_first", "Who went first while it waited:".to_owned()),
    ];
    let lists = lists.into_iter().filter(|(list, _)| entries(story, list).next().is_some());
    let lists = lists.map(|(list, title)| format!("{title}\n{}", shares(story, list)));
    [sentences.join("\n"), details, tries(story)].into_iter().chain(lists).collect::<Vec<_>>().join("\n\n")
}

fn tries(story: &Value) -> String {
    let amounts = |of: &Value| match of["cost_nano_usd"].as_u64() {
        None => "-".to_owned(),
        Some(0) => format!("{} tokens", of["quota_tokens"]),
        Some(_) => format!("{} tokens, {}", of["quota_tokens"], money(&of["cost_nano_usd"])),
    };
    let per_million = |per_1k: &Value| money(&per_1k.as_u64().unwrap_or(0).saturating_mul(1_000).into());
    let row = |one: &Value| {
        let price = &one["price"];
        let price = price.as_object().map(|_| {
            format!(
                "{} in, {} out",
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
                cell(&one["outcome"]),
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
        &["MODEL", "TARGET", "PRIORITY", "WAITED", "RESULT", "ASKED FOR", "CHARGED", "A MILLION TOKENS"],
        entries(story, "tries").map(row),
    )
}

fn shares(story: &Value, list: &str) -> String {
    let row = |one: &Value| {
        let key = if one["key"].is_null() { "all others".to_owned() } else { cell(&one["key"]) };
        [
            key,
            cell(&one["user"]),
            cell(&one["team"]),
            cell(&one["requests"]),
            cell(&one["in_words"]),
            format!("{} %", one["percent"]),
        ]
    };
    table(&["KEY", "USER", "TEAM", "REQUESTS", "TOOK", "PART"], entries(story, list).map(row))
}
