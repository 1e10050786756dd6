//! The OpenAI Responses format.
//!
//! The parser expects a request to contain the complete conversation. `items.rs` adds the stored history beforehand.

pub mod items;
pub(crate) mod read;
pub mod reply;
pub mod socket;
pub(crate) mod stream;
mod usage;
pub(crate) mod write;

use super::Wire;
use super::json::{self, Field, Member};
use super::request_outline::{self, Names, RequestOutline, Top};
use crate::error::Error;
use crate::litellm_fields;
use simdutf8::basic::from_utf8;

struct Input;

impl Names for Input {
    const PROMPT: &'static str = "input";
    const IS_LIST: bool = false;

    fn named(name: &str) -> Option<Top> {
        Some(match name {
            "model" => Top::Model,
            "input" => Top::Prompt("input"),
            "instructions" => Top::Prompt("instructions"),
            "stream" => Top::Stream,
            "max_output_tokens" => Top::Cap("max_output_tokens"),
            "service_tier" => Top::ServiceTier,
            "tools" => Top::Schema("tools"),
            "text" => Top::Schema("text"),
            "max_tool_calls" => Top::Other("max_tool_calls"),
            "metadata" => Top::Other("metadata"),
            "reasoning" => Top::Other("reasoning"),
            name => return litellm_fields::named(name),
        })
    }
}

/// Parses the outline of a Responses request.
///
/// # Errors
/// Returns [`Error::Invalid`] if a field is missing or has the wrong type. The error names the field.
pub fn head(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<Input>(Wire::Responses, body)
}

/// The conversation state options of a Responses request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wishes {
    /// Whether the response should be stored.
    pub store: bool,
    /// The ID of the response that the request continues.
    pub previous: Option<String>,
}

enum Wish {
    Background,
    Store,
    Previous,
}

impl Field for Wish {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "background" => Self::Background,
            "store" => Self::Store,
            "previous_response_id" => Self::Previous,
            _ => return None,
        })
    }
}

/// Parses the conversation state options of a request. A malformed body yields the defaults and is rejected later by
/// the full parser.
///
/// # Errors
/// Returns [`Error::Invalid`] if a field has the wrong type or requests a background response. The error names the
/// field.
pub fn wishes(body: &[u8]) -> Result<Wishes, Error> {
    let mut wishes = Wishes { store: true, previous: None };
    let text = from_utf8(body).unwrap_or_default();
    for Member { field, raw } in json::members::<Wish>(text).unwrap_or_default() {
        match field {
            // Neither the waiting client nor billing would be notified when a background response completes.
            Wish::Background if request_outline::boolean("background", raw)? => {
                return Err(Error::invalid(
                    "background",
                    "Background responses are not supported. Remove the `background` parameter.",
                ));
            }
            Wish::Background => {}
            Wish::Store => wishes.store = raw == "null" || request_outline::boolean("store", raw)?,
            Wish::Previous => {
                let read = serde_json::from_str(raw);
                wishes.previous = read.map_err(|_| super::fields::wrong("previous_response_id", "a string"))?;
            }
        }
    }
    Ok(wishes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_stored_by_default_and_never_runs_in_the_background() {
        let wishes = |body: &str| wishes(body.as_bytes()).map(|wishes| (wishes.store, wishes.previous));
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
