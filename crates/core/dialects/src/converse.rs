//! Amazon Bedrock's Converse API. Only upstreams use this format, so it has a request writer and a response reader.
//!
//! Source: `Converse` and `ConverseStream` in botocore's `bedrock-runtime` service model. `make converse` validates
//! requests and fixtures against that model.

pub(crate) mod stream;
#[cfg(test)]
mod tests;
pub(crate) mod turns;
pub(crate) mod write;

use crate::models::bedrock_model_name;
pub use model_types::bedrock::{EMBED_OPERATION, OPERATION, STREAM_OPERATION};
use sha2::{Digest, Sha256};

/// Returns the tag for the reasoning signatures of `model`. It includes a hash of the model's name, because models of
/// many vendors share this format and each accepts only its own signatures.
pub(crate) fn signature_tag(model: &str) -> String {
    format!("converse:{}", hex::encode(&Sha256::digest(bedrock_model_name(model))[..4]))
}
