//! Reads the tag by which a request's usage is reported, such as a cost center, project or customer. A request has at
//! most one tag, so the totals of all tags add up to the total cost.

use engine::error::Error;
use engine::request::context::RequestContext;
use http::{HeaderMap, HeaderName};
use std::sync::Arc;
use store::identity::{InvalidTag, TAG_CHARS_MAX, read_tag};

const HEADER: HeaderName = HeaderName::from_static("x-tokligence-tag");

/// Returns the tag that attributes a request's usage, e.g. to a project or cost center. Reads `x-tokligence-tag`, or
/// else the first entry of `x-litellm-tags`.
pub(crate) fn tag(headers: &HeaderMap) -> Result<Option<Arc<str>>, InvalidTag> {
    let Some(value) = headers.get(HEADER) else {
        // LiteLLM clients send a list of tags. An invalid tag there is ignored instead of rejecting the request.
        let first = headers.get("x-litellm-tags").and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
        return Ok(first.and_then(|tags| read_tag(tags.split(',').next()?).ok()?));
    };
    read_tag(std::str::from_utf8(value.as_bytes()).map_err(|_| InvalidTag)?)
}

/// Returns an error if the request's usage tag (`X-Tokligence-Tag`) is too long or is not printable UTF-8 text.
pub(super) fn validate(context: &RequestContext) -> Result<(), Error> {
    let problem = || {
        let text =
            format!("The X-Tokligence-Tag header must be printable UTF-8 text of at most {TAG_CHARS_MAX} characters.");
        Error::invalid("X-Tokligence-Tag", text)
    };
    context.content.tag.as_ref().map(drop).map_err(|_| problem())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn a_tag_must_be_visible_text() {
        let read = |value: &[u8]| tag(&HeaderMap::from_iter([(HEADER, HeaderValue::from_bytes(value).unwrap())]));
        assert_eq!(tag(&HeaderMap::new()), Ok(None));
        assert_eq!(read(b"  "), Ok(None));
        for text in ["cost-centre 4711", "team/api,production", "größe=1", "研究"] {
            assert_eq!(read(format!(" {text} ").as_bytes()), Ok(Some(text.into())));
        }
        for wrong in ["x".repeat(TAG_CHARS_MAX + 1).as_str(), "a\tb", "a\u{9b}31m", "a\u{202e}b", "a\u{feff}"] {
            assert_eq!(read(wrong.as_bytes()), Err(InvalidTag), "{wrong:?}");
        }
        assert_eq!(read(b"\xff"), Err(InvalidTag));
        let of_litellm = |tags: &'static str| {
            HeaderMap::from_iter([("x-litellm-tags".parse().unwrap(), HeaderValue::from_static(tags))])
        };
        assert_eq!(tag(&of_litellm("search, eu")), Ok(Some("search".into())));
    }
}
