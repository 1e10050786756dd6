//! Parses and rewrites requests to endpoints other than chat and embeddings.
//!
//! A form is represented as a JSON object of its fields, so that all intermediate steps handle a single request format.

use super::{EndpointKind, REALTIME, RequestEncoding, Unit};
use crate::chat::RequestChanges;
use crate::error::Error;
use crate::fields::{Members, elements};
use crate::request_outline::{self, RequestOutline, TopField};
use crate::text_visitor::Unreadable;
use crate::{UpstreamBody, litellm_fields, splice};
use bytes::Bytes;

/// Parses only the parts of a request to the endpoint `kind` that the gateway needs for routing and limits, such as the
/// model, and checks its required fields.
pub(crate) fn parse_outline(kind: &'static EndpointKind, body: &[u8]) -> Result<RequestOutline, Error> {
    let named = |name: &str| match name {
        "model" => Some(TopField::Model),
        "metadata" => Some(TopField::Other("metadata")),
        "stream" => Some(TopField::Stream),
        "stream_options" if kind.has_chat_responses() => Some(TopField::StreamOptions),
        // The candidates that `best_of` discards are also generated and billed.
        "n" | "best_of" if kind.has_chat_responses() => Some(TopField::Choices),
        "service_tier" => Some(TopField::ServiceTier),
        _ if kind.output_cap_field == Some(name) => kind.output_cap_field.map(TopField::Cap),
        _ => {
            let among = |names: &[&'static str]| names.iter().copied().find(|known| *known == name);
            among(kind.text_fields)
                .map(TopField::Prompt)
                .or_else(|| among(kind.required_fields).map(TopField::Other))
                .or_else(|| litellm_fields::classify(name))
        }
    };
    let mut outline = request_outline::read_for_endpoint(kind, body, named)?;
    if outline.params.model.is_empty() {
        let model = kind.default_model.ok_or_else(|| Error::invalid("model", "You must provide a model parameter."))?;
        model.clone_into(&mut outline.params.model);
    }
    if let [first, ..] = kind.required_fields
        && kind.required_fields.iter().all(|name| outline.member(body, name).is_none())
    {
        return Err(Error::invalid(*first, format!("Missing required parameter: '{first}'.")));
    }
    if kind.has_chat_responses() {
        let prompts =
            outline.prompts(body).filter(|(name, _)| *name == "prompt").map(|(_, raw)| count_prompts(raw)).max();
        outline.prompt_count = prompts.unwrap_or(1);
        outline.params.choices = outline.params.choices.saturating_mul(outline.prompt_count);
    }
    Ok(outline)
}

/// Returns the number of prompts in the raw JSON value of a `prompt` field. An array of token IDs counts as one prompt.
fn count_prompts(raw: &str) -> u64 {
    if is_number_array(raw) { 1 } else { elements("prompt", raw).map_or(1, |all| all.len().max(1) as u64) }
}

pub(super) fn is_number_array(raw: &str) -> bool {
    raw.strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with(|first: char| first.is_ascii_digit()))
}

/// Returns the input of a request that the gateway cannot inspect: files, audio, or token IDs instead of text.
pub fn unreadable_input(outline: &RequestOutline, body: &[u8]) -> Option<Unreadable> {
    let kind = outline.kind?;
    let has = |raw: &str| {
        is_number_array(raw) || elements("", raw).is_ok_and(|all| all.iter().any(|one| is_number_array(one.raw)))
    };
    if outline.prompts(body).any(|(_, raw)| has(raw)) {
        return Some(Unreadable::Document);
    }
    let opens_conversation = *kind == REALTIME && outline.member(body, "response").is_none();
    let has_media = kind.encoding == RequestEncoding::Form || kind.unit == Unit::Page || opens_conversation;
    has_media.then_some(Unreadable::Media)
}

/// Returns the client's request body with the upstream model name and the output token limit applied.
pub fn build_upstream_body(
    kind: &EndpointKind,
    outline: &RequestOutline,
    body: &Bytes,
    changes: RequestChanges<'_>,
) -> UpstreamBody {
    let changes = RequestChanges { output_field: kind.output_cap_field.unwrap_or("max_tokens"), ..changes };
    UpstreamBody { body: splice::splice(outline, body, changes).0, ..UpstreamBody::default() }
}

/// Converts a request body back to `(name, value)` form fields. Inside the gateway, a multipart form is represented as
/// a JSON object with placeholders for its uploaded files. The placeholders are skipped.
pub fn form_fields(body: &[u8]) -> Vec<(String, String)> {
    let members = serde_json::from_slice::<Members<'_>>(body).map(|Members(members)| members).unwrap_or_default();
    let fields = members.into_iter().filter(|(_, raw)| !raw.starts_with('{'));
    fields
        .map(|(name, raw)| (name.into_owned(), serde_json::from_str(raw).unwrap_or_else(|_| raw.to_owned())))
        .collect()
}
