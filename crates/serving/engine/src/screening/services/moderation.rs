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
/// The maximum size in bytes of one input to the moderation API. OpenAI's SDK documents no limits, so this value and
/// `INPUTS_MAX` are chosen only to keep requests small.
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

pub(super) async fn check(client: ServiceClient<'_>, texts: &[&str]) -> Result<Vec<Verdict>, Failure> {
    let each = texts
        .iter()
        .enumerate()
        .flat_map(|(at, text)| split_overlapping(text, INPUT_BYTES_MAX).into_iter().map(move |part| (at, part)));
    let (text_indexes, inputs): (Vec<usize>, Vec<&str>) = each.unzip();
    let requests = inputs.chunks(INPUTS_MAX).map(|inputs| json!({ "model": MODEL, "input": inputs }));
    let calls = requests.map(|request| async move { client.post::<ModerationResponse>(PATH, &request).await }.boxed());
    let results: Vec<Moderation> =
        run_concurrently(calls.collect()).await?.into_iter().flat_map(|response| response.results).collect();
    if results.len() != inputs.len() {
        return Err(Failure::Service("the service returned the wrong number of results".to_owned()));
    }
    Ok(block_verdicts(
        texts.len(),
        text_indexes.into_iter().zip(results).filter(|(_, result)| result.flagged).map(|(at, _)| at),
    ))
}
