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
/// The maximum number of characters in a prompt, and in all documents combined.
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

pub(super) async fn check(line: ServiceClient<'_>, texts: &[&str]) -> Result<Vec<Verdict>, Failure> {
    let pieces = pack(texts, PROMPT_CHARS_MAX);
    // Users paste documents into prompts, and tool results can contain prompts, so each chunk is checked as both.
    let questions = pieces.iter().map(|piece| json!({ "userPrompt": piece.text, "documents": [piece.text] }));
    let asked = questions.map(|question| async move { line.post::<ShieldResponse>(PATH, &question).await }.boxed());
    let said = run_concurrently(asked.collect()).await?;
    let is_attack =
        |said: &ShieldResponse| said.user_prompt_analysis.attack_detected || said.documents_analysis[0].attack_detected;
    Ok(block_verdicts(
        texts.len(),
        pieces.iter().zip(&said).filter(|(_, said)| is_attack(said)).map(|(piece, _)| piece.first),
    ))
}
