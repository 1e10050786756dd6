//! Limits the structure of JSON before anything parses it. A tiny value such as `{}` takes hundreds of times its size once parsed, so a limit
//! on bytes does not bound memory. One pass counts the values, stops at the first limit that is exceeded, and allocates nothing.
//!
//! docs/reference/input-limits.md lists these limits.

mod scan;
#[cfg(test)]
mod tests;

use crate::error::Error;
use crate::{Route, Wire};
use model_types::endpoints::RequestEncoding;
use serde_json::Value;

/// The maximum number of JSON values in a request whose parsing memory is not counted against the gateway's memory
/// budget. Such a request is too small to exceed any limit on its numbers of values, messages or tools.
pub const UNCOUNTED_VALUES_MAX: usize = 10_000;

/// The maximum number of JSON values in a text that [`parse_tree`] accepts.
const TREE_VALUES_MAX: usize = 100_000;

/// The maximum number of bytes by which the text that translation duplicates may exceed the size of the original
/// request. For example, translation copies the description of a tool namespace (a named group of tools) into each of
/// its tools.
const REPEATED_BYTES_MAX: usize = 4 << 20;

/// The estimated memory in bytes of one parsed JSON object or array, in the worst case. A `serde_json` object allocates
/// a B-tree node of 632 bytes.
const CONTAINER_BYTES: usize = 768;
const SCALAR_BYTES: usize = 256;
/// The estimated memory in bytes of a token ID, or of a number in an embedding. Neither becomes part of a tree.
const NUMBER_BYTES: usize = 8;

/// The type of JSON document, such as a chat request or a provider's response. Each type has different limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// A chat-style request. If it has an `input` array, as in the Responses API, the elements count toward the limit
    /// on messages.
    Conversation,
    /// A request whose `input` holds independent texts or token IDs, such as an embeddings request.
    Texts,
    /// A client's event in a realtime session.
    RealtimeEvent,
    /// The body of an admin request, or a service's response that is parsed into a tree.
    Admin,
    /// The response of a model or an MCP server, or one event of its stream.
    Response,
}

impl Input {
    /// Returns the `Input` variant whose JSON limits apply to the requests on `route`.
    pub fn from_route(route: &Route) -> Self {
        match route.kind {
            Some(kind) if kind.encoding != RequestEncoding::Socket => Self::Texts,
            None if route.wire == Wire::Embeddings => Self::Texts,
            _ => Self::Conversation,
        }
    }

    fn limit(self, item: Item) -> usize {
        match (self, item) {
            // Most values of a large response are numbers in embeddings, which are not parsed into a tree.
            (Self::Response, Item::Values) => 16_000_000,
            (Self::Response, Item::Containers) => 2_000_000,
            (Self::Admin, Item::Values) => 4_000_000,
            (Self::Admin, Item::Containers) => 1_000_000,
            (Self::Response | Self::Admin, _) => usize::MAX,
            (Self::RealtimeEvent, Item::Values) => TREE_VALUES_MAX,
            (_, Item::Values | Item::Containers) => 1_000_000,
            // Anthropic's limit, which is the highest that a provider documents.
            (_, Item::Messages | Item::Inputs) => 100_000,
            (_, Item::Parts) => 250_000,
            (_, Item::Tools) => UNCOUNTED_VALUES_MAX,
            (_, Item::TokenIds | Item::ArrayNumbers) => 10_000_000,
        }
    }
}

/// A category of JSON elements that is counted and has its own limit, such as messages or tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Item {
    /// JSON values of every type, except for numbers that are token IDs, which are counted separately under `TokenIds`.
    Values,
    /// Objects and arrays.
    Containers,
    Messages,
    Parts,
    Tools,
    Inputs,
    /// The values of a response that are fractions or short numbers in an array, as in an embedding.
    ArrayNumbers,
    TokenIds,
}

impl Item {
    fn name(self) -> &'static str {
        match self {
            Self::Values => "JSON values",
            Self::Containers => "JSON objects and arrays",
            Self::Messages => "messages",
            Self::Parts => "content parts",
            Self::Tools => "tools",
            Self::Inputs => "inputs",
            Self::ArrayNumbers => "numbers",
            Self::TokenIds => "token IDs",
        }
    }
}

/// The element counts of a JSON text that is within the structure limits, with one count per `Item` category, such as
/// values or messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shape([usize; Item::TokenIds as usize + 1]);

impl Shape {
    /// Counts the values in the JSON `text`, and checks the counts against the limits for `input`. Syntax is not
    /// checked, because the parser that runs afterward reports more precise syntax errors.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] for the first limit that the text exceeds.
    pub fn measure(input: Input, text: &[u8]) -> Result<Self, Error> {
        scan::scan(input, text).map_err(|(item, field)| {
            let message = format!(
                "The request exceeds the limit of {} {}. Split it into smaller requests.",
                format_thousands(input.limit(item)),
                item.name()
            );
            Error::Invalid { message, param: field.map(Into::into) }
        })
    }

    /// Returns the estimated memory in bytes that the JSON needs once it is parsed, excluding the contents of its
    /// strings.
    pub fn parsed_bytes(&self) -> usize {
        let containers = self.count(Item::Containers);
        let scalars = self.count(Item::Values) - containers - self.count(Item::ArrayNumbers);
        let numbers = self.count(Item::ArrayNumbers) + self.count(Item::TokenIds);
        containers * CONTAINER_BYTES + scalars * SCALAR_BYTES + numbers * NUMBER_BYTES
    }

    fn count(&self, item: Item) -> usize {
        self.0[item as usize]
    }
}

/// Returns `true` if the JSON `text` certainly has at most `max_values` values. A result of `false` is inconclusive,
/// because this check also counts commas inside strings. It is several times faster than an exact count.
pub fn has_at_most_values(text: &[u8], max_values: usize) -> bool {
    text.len() < max_values || json_string::max_value_count(text) <= max_values
}

/// Checks a JSON text against the structure limits. Returns the estimated memory in bytes needed to parse it
/// (see [`Shape::parsed_bytes`]), or 0 if it has too few values to count against the memory budget.
pub fn check(input: Input, text: &[u8]) -> Result<usize, Error> {
    // The quick bound holds only for valid JSON, and guardrails also scan responses that are invalid.
    if input != Input::Response && has_at_most_values(text, UNCOUNTED_VALUES_MAX) {
        return Ok(0);
    }
    let shape = Shape::measure(input, text)?;
    let values = shape.count(Item::Values) + shape.count(Item::TokenIds);
    Ok(if values > UNCOUNTED_VALUES_MAX { shape.parsed_bytes() } else { 0 })
}

/// Returns whether the JSON `text` has at most `TREE_VALUES_MAX` values, which is few enough to parse it into a tree
/// without counting against the memory budget.
pub fn is_small_tree(text: &[u8]) -> bool {
    has_at_most_values(text, TREE_VALUES_MAX)
        || scan::scan(Input::Admin, text).is_ok_and(|shape| shape.count(Item::Values) <= TREE_VALUES_MAX)
}

/// Parses JSON whose size has not been validated by [`check`], such as a provider's error body or JSON embedded in a
/// string. Returns `None` if the JSON is invalid or has too many values.
pub fn parse_tree(text: &(impl AsRef<[u8]> + ?Sized)) -> Option<Value> {
    is_small_tree(text.as_ref()).then(|| serde_json::from_slice(text.as_ref()).ok()).flatten()
}

/// Limits how much a request grows when translation copies the name and description of a tool namespace (a named group
/// of tools) into each of its tools. `repeated` is the total size of the copies and `request_bytes` is the size of the
/// original request, both in bytes.
///
/// # Errors
/// Returns [`Error::Invalid`] for the field `tools` if `repeated` exceeds `request_bytes` by more than
/// `REPEATED_BYTES_MAX`.
pub(crate) fn check_namespace_copies(repeated: usize, request_bytes: usize) -> Result<(), Error> {
    let limit = request_bytes + REPEATED_BYTES_MAX;
    if repeated <= limit {
        return Ok(());
    }
    let message = format!(
        "This model's provider does not support tool namespaces, so the gateway copies each namespace's name and \
         description into its tools. The copies exceed the limit of {} bytes. Shorten the descriptions.",
        format_thousands(limit)
    );
    Err(Error::invalid("tools", message))
}

/// Formats a count with thousands separators.
fn format_thousands(count: usize) -> String {
    if count < 1_000 { count.to_string() } else { format!("{},{:03}", format_thousands(count / 1_000), count % 1_000) }
}
