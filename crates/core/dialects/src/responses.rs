//! The OpenAI Responses format.
//!
//! The parser expects a request to contain the complete conversation. `items.rs` adds the stored history beforehand.

pub mod compacted;
pub mod compaction;
pub mod items;
pub(crate) mod read;
pub mod reply;
pub mod socket;
pub(crate) mod stream;
mod usage;
pub(crate) mod write;

use super::Wire;
use super::json::{self, Field, Member};
use super::request_outline::{self, FieldNames, RequestOutline, TopField};
use crate::error::Error;
use crate::litellm_fields;
use simdutf8::basic::from_utf8;

struct ResponsesFields;

impl FieldNames for ResponsesFields {
    const PROMPT: &'static str = "input";
    const TEMPLATE: Option<&'static str> = Some("prompt");
    const IS_LIST: bool = false;

    fn classify(name: &str) -> Option<TopField> {
        Some(match name {
            "model" => TopField::Model,
            "input" => TopField::Prompt("input"),
            "instructions" => TopField::Prompt("instructions"),
            "prompt" => TopField::Prompt("prompt"),
            "stream" => TopField::Stream,
            "max_output_tokens" => TopField::Cap("max_output_tokens"),
            "service_tier" => TopField::ServiceTier,
            "tools" => TopField::Schema("tools"),
            "text" => TopField::Schema("text"),
            "max_tool_calls" => TopField::Other("max_tool_calls"),
            "conversation" => TopField::Other("conversation"),
            "metadata" => TopField::Other("metadata"),
            "reasoning" => TopField::Other("reasoning"),
            name => return litellm_fields::classify(name),
        })
    }
}

/// Parses a Responses request into a `RequestOutline`, a shallow summary of its top-level fields such as the model and
/// the stream flag.
pub fn parse_outline(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<ResponsesFields>(Wire::Responses, body)
}

/// The fields of a Responses request that control server-side conversation history: `store` and `previous_response_id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateOptions {
    /// Whether the response should be stored.
    pub store: bool,
    /// The ID of the response that the request continues.
    pub previous_response_id: Option<String>,
}

enum StateField {
    Background,
    Store,
    Previous,
}

impl Field for StateField {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "background" => Self::Background,
            "store" => Self::Store,
            "previous_response_id" => Self::Previous,
            _ => return None,
        })
    }
}

/// Reads `store` and `previous_response_id` from a Responses request. If the body is not a JSON object, returns the
/// defaults, because the full parser rejects such a body later.
///
/// # Errors
/// Returns [`Error::Invalid`] if a field has the wrong type, or if the request sets `background: true`, which the
/// gateway does not support. The error names the field.
pub fn parse_state_options(body: &[u8]) -> Result<StateOptions, Error> {
    let mut options = StateOptions { store: true, previous_response_id: None };
    let text = from_utf8(body).unwrap_or_default();
    for Member { field, raw } in json::members::<StateField>(text).unwrap_or_default() {
        match field {
            // Neither the waiting client nor billing would be notified when a background response completes.
            StateField::Background if request_outline::parse_bool("background", raw)? => {
                return Err(Error::invalid(
                    "background",
                    "Background responses are not supported. Remove the `background` parameter.",
                ));
            }
            StateField::Background => {}
            StateField::Store => options.store = raw == "null" || request_outline::parse_bool("store", raw)?,
            StateField::Previous => {
                let read = serde_json::from_str(raw);
                options.previous_response_id =
                    read.map_err(|_| super::fields::type_error("previous_response_id", "a string"))?;
            }
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_stored_by_default_and_never_runs_in_the_background() {
        let wishes =
            |body: &str| parse_state_options(body.as_bytes()).map(|wishes| (wishes.store, wishes.previous_response_id));
        for (body, expected) in [
            ("{}", (true, None)),
            (r#"{"store":null,"previous_response_id":null,"background":false}"#, (true, None)),
            (r#"{"store":false,"previous_response_id":"r"}"#, (false, Some("r".to_owned()))),
            ("no JSON", (true, None)),
        ] {
            assert_eq!(wishes(body), Ok(expected), "{body}");
        }
        for (body, at) in [
            (r#"{"background":true}"#, "background"),
            (r#"{"store":7}"#, "store"),
            (r#"{"previous_response_id":7}"#, "previous_response_id"),
        ] {
            assert!(matches!(wishes(body), Err(Error::Invalid { param: Some(param), .. }) if param == at), "{body}");
        }
    }
}
