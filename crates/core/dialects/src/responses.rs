//! OpenAI Responses. The conversation before a request is no part of this dialect: who reads a request here has it whole
//! (`items.rs` puts it together).

pub mod items;
pub(crate) mod read;
pub mod reply;
pub mod socket;
pub(crate) mod stream;
mod usage;
pub(crate) mod write;

use super::Wire;
use super::asked::{self, Names, RequestOutline, Top};
use super::json::{self, Field, Member};
use crate::error::Error;
use crate::habits;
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
            name => return habits::named(name),
        })
    }
}

/// Reads the head of a request for a response.
///
/// # Errors
/// [`Error::Invalid`] names the member that is missing or of a wrong type.
pub fn head(body: &[u8]) -> Result<RequestOutline, Error> {
    asked::read::<Input>(Wire::Responses, body)
}

/// What a request says of the conversation that it is a part of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wishes {
    /// Whether the response is to be kept.
    pub store: bool,
    /// The response that it goes on from.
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

/// Reads what a request says of its conversation. A body that cannot be read wishes for nothing, and is refused where it is
/// read in earnest.
///
/// # Errors
/// [`Error::Invalid`] names the member that is of a wrong type, or that no upstream is asked for.
pub fn wishes(body: &[u8]) -> Result<Wishes, Error> {
    let mut wishes = Wishes { store: true, previous: None };
    let text = from_utf8(body).unwrap_or_default();
    for Member { field, raw } in json::members::<Wish>(text).unwrap_or_default() {
        match field {
            // Nobody would learn of its end: neither who waits for it, nor who pays.
            Wish::Background if asked::boolean("background", raw)? => {
                return Err(Error::invalid("background", "responses in the background are not served"));
            }
            Wish::Background => {}
            Wish::Store => wishes.store = raw == "null" || asked::boolean("store", raw)?,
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
    fn a_response_is_kept_unless_it_says_otherwise_and_never_made_in_the_background() {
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
