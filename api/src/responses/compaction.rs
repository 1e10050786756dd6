//! Compacts Responses API conversations for every model.
//!
//! A compaction is an ordinary request, so it is screened, admitted and charged like any other. If the provider does
//! not implement compaction, the model writes a summary. The client stores that summary in encrypted form, so the
//! gateway needs no state to use it later.

use super::passthrough::{find_model, passthrough_profiles};
use bytes::Bytes;
use dialects::models::Profile;
use dialects::responses::compacted;
use dialects::responses::compaction::{self, Options};
use engine::app::App;
use engine::error::Error;
use engine::resources::blocking_work::off_reactor;
use engine::routing::ResolvedModel;
use gateway_config::encryption::Cipher;
use store::identity::Caller;

/// The maximum total size of the user messages that `/responses/compact` returns unchanged.
const RETAINED_BYTES_MAX: u64 = 64 * 1024;

/// The error for a compaction whose response cannot replace the conversation.
pub(super) const NO_SUMMARY: Error = Error::UpstreamBroken("contains no complete summary of the conversation");

/// A compaction whose response the gateway must convert or store.
#[derive(Debug)]
pub(super) struct Compaction {
    /// Whether the request was sent to `/responses/compact`.
    is_standalone: bool,
    /// The cipher for the model's summary, or `None` if the provider compacts the conversation itself.
    cipher: Option<Cipher>,
    /// The messages that precede the compaction item in the result.
    retained: Vec<String>,
    seed: String,
}

/// Applies compaction to a request that contains its whole conversation. Returns the new body, and the compaction that
/// the request starts, if any.
///
/// # Errors
/// Returns [`Error::Invalid`] if the compaction request is invalid or a compaction item belongs to another caller.
pub(super) async fn prepare(
    app: &App,
    caller: &Caller,
    (is_standalone, seed): (bool, &str),
    body: Bytes,
) -> Result<(Bytes, Option<Compaction>), Error> {
    if !is_standalone && !compaction::may_be_present(&body) {
        return Ok((body, None));
    }
    let found = find_model(app, caller, &body).await?;
    // One byte per token of the context window fills about a quarter of the window.
    let retained_bytes_max = found.as_ref().and_then(|found| found.pool.context_max).unwrap_or(RETAINED_BYTES_MAX);
    let options = Options {
        is_standalone,
        is_native: found.as_ref().is_some_and(|found| compacts_natively(app, found)),
        retained_bytes_max: retained_bytes_max.min(RETAINED_BYTES_MAX) as usize,
        seed: seed.to_owned(),
    };
    // A summary belongs to the user if there is one, so that an agent's session survives the replacement of a key.
    let owner = caller.user().map_or(caller.key_id().0, |user| user.0);
    let ciphers = [owner, caller.key_id().0].map(summary_cipher);
    let decrypt = move |ciphertext: &str| ciphers.iter().find_map(|cipher| cipher.decrypt(ciphertext));
    let prepared = off_reactor(&body, move |body| compaction::prepare(body, &options, decrypt)).await??;
    let compaction = (is_standalone || prepared.requests_summary).then(|| Compaction {
        is_standalone,
        cipher: prepared.requests_summary.then(|| summary_cipher(owner)),
        retained: prepared.retained,
        seed: seed.to_owned(),
    });
    let body = match prepared.body {
        Some(changed) => app.body_limits.memory.track_body(caller.key_id(), changed.into())?,
        None => body,
    };
    Ok((body, compaction))
}

fn summary_cipher(owner: [u8; 16]) -> Cipher {
    Cipher::derive("compaction", &hex::encode(owner))
}

/// Returns whether every target of the model is OpenAI's Responses API. Other servers that offer that API do not
/// implement compaction, and cannot read OpenAI's compaction items.
///
/// The fallbacks must qualify too, because they serve the compaction and the later turns during an outage. A model with
/// a larger context would compact the conversation, but would not receive the shorter turns that need its item.
fn compacts_natively(app: &App, found: &ResolvedModel) -> bool {
    let is_openai =
        |model: &ResolvedModel| passthrough_profiles(model).all(|profile| profile.is_some_and(Profile::is_openai));
    let mut fallbacks = found.pool.fallback.iter().filter_map(|name| app.pools.find(name));
    is_openai(found) && fallbacks.all(|model| is_openai(&model)) && app.pools.larger_context_model(found).is_none()
}

impl Compaction {
    /// Returns whether the request is sent to the provider's `/responses/compact` endpoint.
    pub(super) fn uses_provider_endpoint(&self) -> bool {
        self.is_standalone && self.cipher.is_none()
    }

    /// Converts the upstream's response object to the object that the client expects.
    ///
    /// # Errors
    /// Returns [`NO_SUMMARY`] if the response is empty or truncated. Such a summary would lose the conversation.
    pub(super) fn convert(&self, response: String) -> Result<String, Error> {
        if self.is_standalone && compacted::is_compacted_response(&response) {
            return Ok(response);
        }
        let (cipher, summary) = self.cipher.as_ref().zip(compacted::summary(&response)).ok_or(NO_SUMMARY)?;
        let mut output = self.retained.clone();
        output.push(compacted::compaction_item(&self.seed, &cipher.encrypt(&summary)));
        Ok(match self.is_standalone {
            true => compacted::compacted_response(&response, &output),
            false => compacted::with_output(&response, &output),
        })
    }
}
