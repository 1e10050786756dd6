//! A client for OpenAI's moderation API, which flags harmful text.
//!
//! Source: openai-python 3.76, `resources/moderations.py` and `types/moderation_create_params.py`.

use super::chunking::{block_verdicts, run_concurrently, split_overlapping};
use super::{Failure, ServiceClient, Verdict};
use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::json;

const PATH: &str = "/moderations";
const MODEL: &str = "omni-moderation-latest";
/// The maximum bytes per input, and the maximum inputs per request. The SDK documents no limits, so these values just
/// keep requests small.
const INPUT_BYTES_MAX: usize = 10_000;
const INPUTS_MAX: usize = 32;

#[derive(Deserialize)]
struct ModerationResponse {
    results: Vec<Moderation>,
}

#[derive(Deserialize)]
struct Moderation {
    flagged: bool,
}

pub(super) async fn check(line: ServiceClient<'_>, texts: &[&str]) -> Result<Vec<Verdict>, Failure> {
    let each = texts
        .iter()
        .enumerate()
        .flat_map(|(at, text)| split_overlapping(text, INPUT_BYTES_MAX).into_iter().map(move |part| (at, part)));
    let (of, inputs): (Vec<usize>, Vec<&str>) = each.unzip();
    let questions = inputs.chunks(INPUTS_MAX).map(|inputs| json!({ "model": MODEL, "input": inputs }));
    let asked = questions.map(|question| async move { line.post::<ModerationResponse>(PATH, &question).await }.boxed());
    let results: Vec<Moderation> =
        run_concurrently(asked.collect()).await?.into_iter().flat_map(|said| said.results).collect();
    if results.len() != inputs.len() {
        return Err(Failure::Service("the service returned the wrong number of results".to_owned()));
    }
    Ok(block_verdicts(texts.len(), of.into_iter().zip(results).filter(|(_, result)| result.flagged).map(|(at, _)| at)))
}
