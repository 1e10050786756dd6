//! A client for Amazon Bedrock Guardrails. Content that Bedrock blocks is rejected. Content that it masks gets a
//! gateway placeholder, so that the value can be restored in the response.
//!
//! Source: botocore 1.45, `ApplyGuardrail` in `data/bedrock-runtime/2023-09-30/service-2.json`.

use super::chunking::{block_verdicts, pack, run_concurrently};
use super::{Failure, Match, ServiceClient, Verdict};
use futures_util::FutureExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The maximum number of characters that the gateway sends to Bedrock Guardrails in one request. Bedrock's own limit is
/// a quota of the AWS account, which is measured in units of 1,000 characters.
const REQUEST_CHARS_MAX: usize = 25_000;

#[derive(Deserialize)]
struct BedrockResponse {
    action: Action,
    assessments: Vec<Value>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum Action {
    None,
    GuardrailIntervened,
}

pub(super) async fn check(
    client: ServiceClient<'_>,
    texts: &[&str],
    is_response: bool,
) -> Result<Vec<Verdict>, Failure> {
    let [guardrail, version] = [&client.service.guardrail, &client.service.guardrail_version];
    let guardrail = utf8_percent_encode(guardrail, const { &NON_ALPHANUMERIC.remove(b'-') });
    let path = &format!("/guardrail/{guardrail}/version/{version}/apply");
    let chunks = pack(texts, REQUEST_CHARS_MAX);
    let source = if is_response { "OUTPUT" } else { "INPUT" };
    let requests =
        chunks.iter().map(|chunk| json!({ "source": source, "content": [{ "text": { "text": chunk.text } }] }));
    let calls = requests.map(|request| async move { client.post::<BedrockResponse>(path, &request).await }.boxed());
    let response = run_concurrently(calls.collect()).await?;
    let mut masked = BTreeMap::new();
    let mut blocked = Vec::new();
    for (chunk, response) in
        chunks.iter().zip(&response).filter(|(_, response)| response.action == Action::GuardrailIntervened)
    {
        let masked_in_chunk: Vec<_> = response.assessments.iter().flat_map(masked_values).collect();
        // A masked value that does not occur in any text cannot be redacted, so the text is blocked instead.
        let is_shown = |(value, _): &(&str, _)| !value.is_empty() && texts.iter().any(|text| text.contains(value));
        if masked_in_chunk.is_empty()
            || !masked_in_chunk.iter().all(is_shown)
            || response.assessments.iter().any(is_blocked)
        {
            blocked.push(chunk.first);
        } else {
            masked.extend(masked_in_chunk);
        }
    }
    let verdicts = block_verdicts(texts.len(), blocked.into_iter()).into_iter().zip(texts);
    Ok(verdicts
        .map(|(verdict, text)| if verdict == Verdict::Clean { locate_masked(text, &masked) } else { verdict })
        .collect())
}

/// Returns whether a Bedrock guardrail assessment contains a `BLOCKED` action. The whole JSON value is searched, so
/// that policy types that AWS adds in the future are covered too.
fn is_blocked(assessment: &Value) -> bool {
    match assessment {
        Value::Object(members) => assessment["action"] == "BLOCKED" || members.values().any(is_blocked),
        Value::Array(all) => all.iter().any(is_blocked),
        _ => false,
    }
}

/// Returns the values that an assessment masks, each with its entity type.
fn masked_values(assessment: &Value) -> impl Iterator<Item = (&str, &str)> {
    let lists = ["piiEntities", "regexes"].map(|list| assessment["sensitiveInformationPolicy"][list].as_array());
    let is_kind = |kind: &&str| {
        (1..=64).contains(&kind.len()) && kind.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_')
    };
    let masked = lists.into_iter().flatten().flatten().filter(|one| one["action"] == "ANONYMIZED");
    masked.map(move |one| {
        (one["match"].as_str().unwrap_or_default(), one["type"].as_str().filter(is_kind).unwrap_or("MASKED"))
    })
}

/// Finds the positions in `text` of the values that Bedrock masked, because Bedrock reports the values but not their
/// positions. `masked` maps each value to its entity type. If a value occurs as a whole word, only its whole-word
/// occurrences are matched. Otherwise, every occurrence is matched.
fn locate_masked(text: &str, masked: &BTreeMap<&str, &str>) -> Verdict {
    let mut matches = Vec::new();
    for (value, kind) in masked {
        let is_letter = |letter: char| letter.is_ascii_alphanumeric();
        let is_word =
            |at: &usize| !text[..*at].ends_with(is_letter) && !text[at + value.len()..].starts_with(is_letter);
        let (words, others): (Vec<usize>, Vec<usize>) = text.match_indices(value).map(|(at, _)| at).partition(is_word);
        let places = if words.is_empty() { others } else { words };
        matches.extend(places.into_iter().map(|at| Match {
            range: at..at + value.len(),
            kind: (*kind).into(),
            score_percent: 100,
        }));
    }
    matches.sort_by_key(|one| (one.range.start, std::cmp::Reverse(one.range.end)));
    if matches.is_empty() { Verdict::Clean } else { Verdict::Found(matches.into()) }
}
