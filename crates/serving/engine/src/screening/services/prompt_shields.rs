//! A client for Azure Prompt Shields, which detects prompt injection in prompts and documents.
//!
//! Source: <https://learn.microsoft.com/en-us/rest/api/contentsafety/text-operations/shield-prompt?view=rest-contentsafety-2024-09-01>; the sizes
//! are from
//! <https://learn.microsoft.com/en-us/azure/ai-services/content-safety/overview#input-requirements>, 2026-12.

use super::chunking::{block_verdicts, pack, run_concurrently};
use super::{Failure, ServiceClient, Verdict};
use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::json;

const PATH: &str = "/contentsafety/text:shieldPrompt?api-version=2024-09-01";
pub(super) const KEY_HEADER: &str = "ocp-apim-subscription-key";
pub(super) const SCOPE: &str = "https://cognitiveservices.azure.com/.default";
/// The maximum number of characters that Azure Prompt Shields accepts in a prompt. The same limit applies to the
/// combined length of a request's documents.
const PROMPT_CHARS_MAX: usize = 10_000;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ShieldResponse {
    user_prompt_analysis: Analysis,
    documents_analysis: [Analysis; 1],
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Analysis {
    attack_detected: bool,
}

pub(super) async fn check(client: ServiceClient<'_>, texts: &[&str]) -> Result<Vec<Verdict>, Failure> {
    let chunks = pack(texts, PROMPT_CHARS_MAX);
    // Users paste documents into prompts, and tool results can contain prompts, so each chunk is checked as both.
    let requests = chunks.iter().map(|chunk| json!({ "userPrompt": chunk.text, "documents": [chunk.text] }));
    let calls = requests.map(|request| async move { client.post::<ShieldResponse>(PATH, &request).await }.boxed());
    let response = run_concurrently(calls.collect()).await?;
    let is_attack = |response: &ShieldResponse| {
        response.user_prompt_analysis.attack_detected || response.documents_analysis[0].attack_detected
    };
    Ok(block_verdicts(
        texts.len(),
        chunks.iter().zip(&response).filter(|(_, response)| is_attack(response)).map(|(chunk, _)| chunk.first),
    ))
}
