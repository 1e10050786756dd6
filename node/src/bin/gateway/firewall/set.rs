//! `gateway firewall set`. Of two changes at once one is made first; the other is tried again where nobody has touched its rule.

use super::super::Context;
use super::super::client::Call;
use super::super::failure::Failure;
use super::{Scope, shown, word_list};
use clap::Args;
use serde_json::{Map, Value, json};
use std::path::PathBuf;

/// The name that stands for all rules.
pub(super) const ALL: &str = "all";

/// How often a change is tried that others come before.
const TRIES: usize = 10;

#[derive(Debug, Args)]
pub(in super::super) struct SetArgs {
    /// The rule: a built-in one, one of your own, or `all`.
    rule: String,
    /// What it does with what it finds. A new rule counts, which is `monitor`; `inherit` takes back what was set for a team, key or model.
    #[arg(value_parser = ["disabled", "monitor", "redact", "enforce", "inherit"])]
    mode: Option<String>,
    #[command(flatten)]
    scope: Scope,
    /// Find the words or phrases of this file, one in each line.
    #[arg(long, value_name = "FILE", help_heading = "What it finds")]
    words: Option<PathBuf>,
    /// Find what matches a regular expression.
    #[arg(long, help_heading = "What it finds")]
    pattern: Option<String>,
    /// A match of the pattern has at most so many bytes: so much of an answer may be held back until it is decided.
    #[arg(long, value_name = "BYTES", help_heading = "What it finds")]
    longest: Option<u64>,
    /// Ask a service that speaks the generic guardrail interface of LiteLLM.
    #[arg(long, value_name = "URL", help_heading = "What it finds")]
    guardrail: Option<String>,
    /// Ask Presidio's analyzer.
    #[arg(long, value_name = "URL", help_heading = "What it finds")]
    presidio: Option<String>,
    /// Ask tokligence-names for names, places, addresses, birth dates and document numbers.
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = "http://127.0.0.1:5002", help_heading = "What it finds")]
    names: Option<String>,
    /// Ask Azure's Prompt Shields, at the endpoint of a Content Safety resource.
    #[arg(long, value_name = "URL", help_heading = "What it finds")]
    prompt_shields: Option<String>,
    /// Ask a guardrail of Bedrock.
    #[arg(long, value_name = "ARN", help_heading = "What it finds")]
    bedrock_guardrail: Option<String>,
    /// Ask OpenAI's moderation.
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = "https://api.openai.com/v1", help_heading = "What it finds")]
    openai_moderation: Option<String>,
    /// The version of Bedrock's guardrail; DRAFT unless it is named.
    #[arg(long, value_name = "VERSION", help_heading = "Filters outside")]
    guardrail_version: Option<String>,
    /// Another address of the service, as a private endpoint of Bedrock.
    #[arg(long, value_name = "URL", help_heading = "Filters outside")]
    service_url: Option<String>,
    /// How much text of one request tokligence-names reads that it has not seen before; 150000 unless it is named.
    #[arg(long, value_name = "CHARACTERS", help_heading = "Filters outside")]
    new_characters: Option<u64>,
    /// What becomes of a request with more: it is refused, unless the rest may pass unread.
    #[arg(long, value_parser = ["pass", "refuse"], help_heading = "Filters outside")]
    beyond: Option<String>,
    /// Kinds that Presidio or tokligence-names is to find, as PERSON.
    #[arg(long = "entity", value_name = "KIND", help_heading = "Filters outside")]
    entities: Vec<String>,
    /// The language of texts, for Presidio.
    #[arg(long, help_heading = "Filters outside")]
    language: Option<String>,
    /// Findings of Presidio or tokligence-names with a lower score do not count.
    #[arg(long, value_name = "PERCENT", help_heading = "Filters outside")]
    score: Option<u64>,
    /// The service's key, as env:NAME or file:PATH, which each node reads.
    #[arg(long, value_name = "SOURCE", help_heading = "Filters outside")]
    service_key: Option<String>,
    /// How long the service may take, as in 500ms.
    #[arg(long, value_parser = humantime::parse_duration, help_heading = "Filters outside")]
    deadline: Option<std::time::Duration>,
    /// Tell the service who calls.
    #[arg(long, value_name = "YES", help_heading = "Filters outside")]
    send_identity: Option<bool>,
    /// Only matches count that have one of these words shortly before them.
    #[arg(long, value_name = "WORD")]
    near: Vec<String>,
    /// Texts that are no match; one with `*` at its begin or end is the end or begin of some.
    #[arg(long, value_name = "TEXT")]
    allow: Vec<String>,
    /// Where it looks: at both, unless it is a filter outside, which looks at requests.
    #[arg(long, value_parser = ["both", "requests", "answers"])]
    looks_at: Option<String>,
    /// What becomes of requests with pictures, PDFs and files that nobody can read, where a rule in `enforce` covers them.
    #[arg(long, value_parser = ["pass", "refuse"])]
    unreadable: Option<String>,
}

impl SetArgs {
    fn body(&self, words: Option<Vec<String>>) -> Value {
        let some = |texts: &[String]| (!texts.is_empty()).then(|| texts.to_vec());
        let deadline_ms = self.deadline.and_then(|deadline| u64::try_from(deadline.as_millis()).ok());
        let body = json!({
            "for": self.scope.text(), "mode": self.mode.as_deref().filter(|mode| *mode != "inherit"), "words": words,
            "pattern": self.pattern, "longest": self.longest, "guardrail": self.guardrail, "presidio": self.presidio,
            "entities": some(&self.entities), "language": self.language, "score_percent_min": self.score,
            "service_key": self.service_key, "deadline_ms": deadline_ms, "send_identity": self.send_identity,
            "near": some(&self.near), "allow": some(&self.allow), "looks_at": self.looks_at,
            "unreadable": self.unreadable, "names": self.names, "prompt_shields": self.prompt_shields,
            "bedrock_guardrail": self.bedrock_guardrail, "openai_moderation": self.openai_moderation,
            "guardrail_version": self.guardrail_version, "service_url": self.service_url,
            "new_characters_max": self.new_characters, "beyond": self.beyond,
        });
        let Value::Object(body) = body else { return body };
        let mut body: Map<String, Value> = body.into_iter().filter(|(_, value)| !value.is_null()).collect();
        if self.mode.as_deref() == Some("inherit") {
            body.insert("mode".to_owned(), Value::Null);
        }
        body.into()
    }
}

pub(super) async fn run(context: &Context, args: SetArgs) -> Result<(), Failure> {
    let list = args.words.as_deref().map(word_list::read).transpose()?;
    let head = list.as_ref().and_then(|list| list.head.clone());
    let body = args.body(list.map(|list| list.words));
    let set = set(context, &args.rule, body).await?;
    context.output.show(&set, |set| {
        let head = head.map(|head| format!("the first line, `{head}`, was taken for the head of the list\n"));
        head.unwrap_or_default() + &shown::set(&args.rule, set)
    })
}

async fn set(context: &Context, rule: &str, mut body: Value) -> Result<Value, Failure> {
    let rules = || context.client.json::<Value>(Call::get(&["firewall"]));
    let mut before = rules().await?;
    for _ in 1..TRIES {
        body["version"] = before["version"].clone();
        match context.client.json(Call::put(&["firewall", "rules", rule], &body)).await {
            Err(Failure::Conflict(said)) => {
                let now = rules().await?;
                if now["version"] == before["version"] {
                    return Err(Failure::Conflict(said));
                }
                if !still_fits(rule, &before, &now) {
                    let said = format!(
                        "somebody else has just changed `{rule}`: look at `gateway firewall list`, and try again"
                    );
                    return Err(Failure::Conflict(said));
                }
                before = now;
            }
            answer => return answer,
        }
    }
    body["version"] = Value::Null;
    context.client.json(Call::put(&["firewall", "rules", rule], &body)).await
}

/// Whether a rule is what it was when its change was thought of.
fn still_fits(rule: &str, before: &Value, now: &Value) -> bool {
    let of = |rules: &Value| rules["rules"].as_array()?.iter().find(|one| one["name"] == rule).cloned();
    rule == ALL || of(before) == of(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_fits_while_nobody_has_touched_its_rule() {
        let rules = |email: &str, card: &str| json!({ "rules": [{ "name": "email", "mode": email }, { "name": "card", "mode": card }] });
        let (before, now) = (rules("monitor", "monitor"), rules("monitor", "redact"));
        assert!(
            still_fits("email", &before, &now) && still_fits("new", &before, &now) && still_fits(ALL, &before, &now)
        );
        assert!(!still_fits("card", &before, &now));
    }
}
