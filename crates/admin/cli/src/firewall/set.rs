//! `gateway guardrail set`: changes guardrail rules.
//!
//! If a change conflicts with a concurrent change to a different rule, it is retried automatically.

use super::super::Context;
use super::super::failure::Failure;
use super::{Scope, display, word_list};
use admin_api::guardrails::changes::{self, GuardrailServiceUpdate, GuardrailUpdate, SetGuardrailRequest};
use admin_api::guardrails::rules::{self, GuardrailList};
use admin_api::{Patch, Response};
use clap::Args;
use std::path::PathBuf;

/// The reserved guardrail name that selects all guardrail rules instead of a single rule.
pub(super) const ALL_RULES: &str = "all";

/// The maximum number of attempts for a change that conflicts with concurrent changes.
const ATTEMPTS_MAX: usize = 10;

/// Pairs of a numeric admin API field, quoted as it appears in the gateway's error messages, and the CLI option to show
/// in its place.
const FIELD_OPTIONS: [(&str, &str); 4] = [
    ("`score_percent_min`", "`--score`"),
    ("`new_characters_max`", "`--new-characters`"),
    ("`longest`", "`--longest`"),
    ("`deadline_ms`", "`--deadline`, converted to milliseconds,"),
];

const DETECTION_HEADING: &str = "Detection options";
const SERVICES_HEADING: &str = "External guardrail services";
const SERVICE_OPTIONS: &str = "External service options";

#[derive(Debug, Args)]
pub(in super::super) struct SetArgs {
    /// Name of a built-in or custom rule, or `all` for every rule.
    rule: String,
    /// Action to take when the rule matches. `monitor` only counts the match, `redact` replaces the matched text with a
    /// placeholder, `enforce` blocks the request, and `disabled` turns the rule off. New rules default to `monitor`.
    /// The strictest mode of the cluster, model, team and API key applies, except that `disabled` cancels the modes of
    /// broader scopes. Use `inherit` with --team, --key or --model to remove that scope's mode.
    #[arg(value_parser = ["disabled", "monitor", "redact", "enforce", "inherit"])]
    mode: Option<String>,
    #[command(flatten)]
    scope: Scope,
    /// Match the words or phrases in this text or spreadsheet file, one per line.
    #[arg(long, value_name = "FILE", help_heading = DETECTION_HEADING)]
    words: Option<PathBuf>,
    /// Name of the sheet that contains the words. It is required if several visible sheets contain data.
    #[arg(long, value_name = "NAME", requires = "words", help_heading = DETECTION_HEADING)]
    sheet: Option<String>,
    /// Match this regular expression.
    #[arg(long, help_heading = DETECTION_HEADING)]
    pattern: Option<String>,
    /// Maximum length in bytes of text that --pattern can match, from 1 to 4096. To find matches that span chunks, the
    /// gateway may hold back this many bytes of a streaming response. Defaults to 256.
    #[arg(long, value_name = "BYTES", help_heading = DETECTION_HEADING)]
    longest: Option<u64>,
    /// URL of an external guardrail service to use. The service must implement LiteLLM's generic guardrail API.
    #[arg(long, value_name = "URL", help_heading = SERVICES_HEADING)]
    guardrail: Option<String>,
    /// Use the Presidio analyzer (a PII detection service) at this URL.
    #[arg(long, value_name = "URL", help_heading = SERVICES_HEADING)]
    presidio: Option<String>,
    /// Use `tokligence-names`, the gateway's named-entity recognition (NER) service, to detect names, places,
    /// addresses, birth dates and document numbers. If you omit the service's URL, `http://127.0.0.1:5002` is used.
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = "http://127.0.0.1:5002", help_heading = SERVICES_HEADING)]
    names: Option<String>,
    /// Use Azure Prompt Shields to detect prompt injection. Pass the endpoint URL of your Content Safety resource.
    #[arg(long, value_name = "URL", help_heading = SERVICES_HEADING)]
    prompt_shields: Option<String>,
    /// Use the Amazon Bedrock guardrail with this ARN.
    #[arg(long, value_name = "ARN", help_heading = SERVICES_HEADING)]
    bedrock_guardrail: Option<String>,
    /// Use the OpenAI moderation API to detect harmful content. The URL is optional and defaults to the standard base
    /// URL, `https://api.openai.com/v1`.
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = "https://api.openai.com/v1", help_heading = SERVICES_HEADING)]
    openai_moderation: Option<String>,
    /// Version of the Bedrock guardrail [default: DRAFT].
    #[arg(long, value_name = "VERSION", help_heading = SERVICE_OPTIONS)]
    guardrail_version: Option<String>,
    /// Custom URL for the external guardrail service, e.g. a private Bedrock endpoint.
    #[arg(long, value_name = "URL", help_heading = SERVICE_OPTIONS)]
    service_url: Option<String>,
    /// Maximum number of characters that the name detection service (--names) scans per request. Lines that were
    /// already scanned in earlier requests do not count toward this limit. Defaults to 150,000.
    #[arg(long, value_name = "CHARACTERS", help_heading = SERVICE_OPTIONS)]
    new_characters: Option<u64>,
    /// Action for a request that has more text than the name detection service may scan (see --new-characters).
    /// `refuse` (the default) rejects the request. `pass` scans up to the limit and forwards the remaining text without
    /// scanning it.
    #[arg(long, value_parser = ["pass", "refuse"], help_heading = SERVICE_OPTIONS)]
    beyond: Option<String>,
    /// Type of personal data to detect, e.g. PERSON. Applies to rules that use a PII detection service (--presidio or
    /// --names). Can be repeated.
    #[arg(long = "entity", value_name = "TYPE", help_heading = SERVICE_OPTIONS)]
    entities: Vec<String>,
    /// Language of the text that Presidio analyzes, e.g. en.
    #[arg(long, help_heading = SERVICE_OPTIONS)]
    language: Option<String>,
    /// Minimum confidence, from 0 to 100, that the PII detection service (--presidio or --names) must report for text
    /// to count as a match. Defaults to 50.
    #[arg(long, value_name = "PERCENT", help_heading = SERVICE_OPTIONS)]
    score: Option<u64>,
    /// Location of the external guardrail service's API key on each node. Use env:NAME for an environment variable or
    /// file:PATH for a file.
    #[arg(long, value_name = "SOURCE", help_heading = SERVICE_OPTIONS)]
    service_key: Option<String>,
    /// Timeout for calls to the external guardrail service, e.g. 500ms. Defaults to 5s for Azure, Bedrock and OpenAI,
    /// 60s for --names and 1s for other services.
    #[arg(long, value_parser = crate::duration::parse, help_heading = SERVICE_OPTIONS)]
    deadline: Option<std::time::Duration>,
    /// Whether to send the caller's identity, such as the API key name, to the external guardrail service. The API
    /// key's secret is never sent.
    #[arg(long, value_name = "BOOL", help_heading = SERVICE_OPTIONS)]
    send_identity: Option<bool>,
    /// Keyword that must appear in the 64 bytes before a match for the match to count, e.g. `--near passport` for a
    /// pattern that matches numbers. Repeat the option to accept any of several keywords.
    #[arg(long, value_name = "WORD", help_heading = DETECTION_HEADING)]
    near: Vec<String>,
    /// Text to exclude from matching (an allowlist entry). The text can start or end with a `*` wildcard, e.g.
    /// '*@example.com'.
    #[arg(long, value_name = "TEXT", help_heading = DETECTION_HEADING)]
    allow: Vec<String>,
    /// Whether to scan requests, model responses (`answers`) or both. Defaults to `requests` for rules that use an
    /// external guardrail service, and to `both` for all other rules.
    #[arg(long, value_parser = ["both", "requests", "answers"], help_heading = DETECTION_HEADING)]
    looks_at: Option<String>,
    /// The rule's policy for content that cannot be scanned, in all scopes. `pass` allows documents such as PDFs, and
    /// `refuse` also stops images and audio. `default` uses the policy from `gateway guardrail settings`.
    #[arg(long, value_parser = ["pass", "refuse", "default"], help_heading = DETECTION_HEADING)]
    unreadable: Option<String>,
}

impl SetArgs {
    fn into_request(self, words: Option<Vec<String>>) -> SetGuardrailRequest {
        let list = |texts: Vec<String>| if texts.is_empty() { Patch::Keep } else { Patch::Set(texts) };
        let service = GuardrailServiceUpdate {
            guardrail: self.guardrail,
            presidio: self.presidio,
            names: self.names,
            prompt_shields: self.prompt_shields,
            bedrock_guardrail: self.bedrock_guardrail,
            openai_moderation: self.openai_moderation,
            service_url: self.service_url,
            service_key: self.service_key,
            deadline_ms: self.deadline.and_then(|deadline| u64::try_from(deadline.as_millis()).ok()),
            send_identity: Patch::set_if_some(self.send_identity),
            language: self.language,
            entities: list(self.entities),
            score_percent_min: self.score,
            new_characters_max: self.new_characters,
            beyond: self.beyond,
            guardrail_version: self.guardrail_version,
        };
        let rule = GuardrailUpdate {
            mode: if self.mode.as_deref() == Some("inherit") { Patch::Clear } else { Patch::set_if_some(self.mode) },
            pattern: self.pattern,
            longest: self.longest,
            words: Patch::set_if_some(words),
            near: list(self.near),
            allow: list(self.allow),
            looks_at: self.looks_at,
            unreadable: self.unreadable,
            service,
        };
        SetGuardrailRequest { version: None, r#for: self.scope.text(), rule }
    }
}

pub(super) async fn run(context: &Context, args: SetArgs) -> Result<(), Failure> {
    let list = args.words.as_deref().map(|file| word_list::read(file, args.sheet.as_deref())).transpose()?;
    let head = list.as_ref().and_then(|list| list.header.clone());
    let rule = args.rule.clone();
    let request = args.into_request(list.map(|list| list.words));
    let updated = set_with_retry(context, &rule, request).await.map_err(with_option_name)?;
    context.output.show(&updated, |updated| {
        let head =
            head.map(|head| format!("Skipped the first line, \"{head}\", because it looks like a column header.\n"));
        head.unwrap_or_default() + &display::render_update(&rule, updated)
    })
}

/// If the gateway's error message starts with the name of an admin API field, replaces that name with the CLI option
/// that sets the field.
fn with_option_name(failure: Failure) -> Failure {
    let Failure::Rejected(error) = &failure else { return failure };
    let message = &error.message;
    let reworded =
        FIELD_OPTIONS.iter().find_map(|(field, option)| Some(format!("{option}{}", message.strip_prefix(*field)?)));
    reworded.map_or(failure, Failure::rejected)
}

async fn set_with_retry(
    context: &Context,
    rule: &str,
    mut body: SetGuardrailRequest,
) -> Result<Response<GuardrailList>, Failure> {
    let list = || context.client.call(rules::LIST.request());
    let mut before = list().await?;
    for _ in 1..ATTEMPTS_MAX {
        body.version = Some(before.version);
        match context.client.call(changes::SET.with_body(&body).at(rule)).await {
            Err(Failure::Conflict(message)) => {
                let now = list().await?;
                if now.version == before.version {
                    return Err(Failure::Conflict(message));
                }
                if !is_unchanged(rule, &before, &now) {
                    return Err(Failure::Conflict(format!(
                        "Someone else just changed rule \"{rule}\". Review it with `gateway guardrail list`, then \
                         try again."
                    )));
                }
                before = now;
            }
            result => return result,
        }
    }
    body.version = None;
    context.client.call(changes::SET.with_body(&body).at(rule)).await
}

/// Returns whether the guardrail rule `name` is the same in the rule lists `before` and `now`. If so, a change that
/// failed with a version conflict can safely be retried. Always returns true for the name `all`.
fn is_unchanged(name: &str, before: &GuardrailList, now: &GuardrailList) -> bool {
    let [before, now] = [before, now].map(|list| list.rules.iter().find(|rule| rule.name == name));
    name == ALL_RULES || before == now
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::guardrails::rules::{Guardrail, GuardrailMode};

    #[test]
    fn a_change_applies_while_its_rule_is_unmodified() {
        let rule = |name: &str, mode: &str| Guardrail {
            name: name.to_owned(),
            modes: vec![GuardrailMode { mode: mode.to_owned(), ..GuardrailMode::default() }],
            ..Guardrail::default()
        };
        let rules = |email: &str, card: &str| GuardrailList {
            rules: vec![rule("email", email), rule("card", card)],
            ..GuardrailList::default()
        };
        let before = rules("monitor", "monitor");
        let now = rules("monitor", "redact");
        assert!(
            is_unchanged("email", &before, &now)
                && is_unchanged("new", &before, &now)
                && is_unchanged(ALL_RULES, &before, &now)
        );
        assert!(!is_unchanged("card", &before, &now));
    }
}
