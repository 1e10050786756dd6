//! Parses the attribute paths and comparisons of filters and PATCH requests (RFC 7644, 3.4.2.2 and 3.5.2).

use super::schema::{KINDS, urn};

/// An attribute path, such as `emails[type eq "work"].value`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Path<'a> {
    pub(super) attribute: &'a str,
    pub(super) selector: Option<Selector<'a>>,
    pub(super) sub_attribute: Option<&'a str>,
}

/// The comparison in brackets that selects elements of a list.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Selector<'a> {
    pub(super) attribute: &'a str,
    pub(super) value: String,
}

impl<'a> Path<'a> {
    /// Parses a text that consists of one path.
    pub(super) fn parse(mut text: &'a str) -> Option<Self> {
        Self::take(&mut text).filter(|_| text.trim().is_empty())
    }

    /// Parses the path at the start of `text`, and advances `text` past it.
    pub(super) fn take(text: &mut &'a str) -> Option<Self> {
        *text = text.trim_start();
        for kind in KINDS {
            take_prefix(text, &format!("{}:", urn(kind.as_str())));
        }
        let attribute = take_word(text, &['[', '.', ' '])?;
        let mut selector = None;
        if take_prefix(text, "[") {
            let attribute = take_word(text, &[' '])?;
            selector = Some(Selector { attribute, value: take_equality(text)? });
            take_prefix(text, "]").then_some(())?;
        }
        let sub_attribute = if take_prefix(text, ".") { Some(take_word(text, &[' '])?) } else { None };
        Some(Self { attribute, selector, sub_attribute })
    }
}

/// Advances `text` past `prefix` in any case, and returns whether the prefix was there.
pub(super) fn take_prefix(text: &mut &str, prefix: &str) -> bool {
    let found =
        text.trim_start().split_at_checked(prefix.len()).filter(|(start, _)| start.eq_ignore_ascii_case(prefix));
    found.map(|(_, rest)| *text = rest).is_some()
}

fn take_word<'a>(text: &mut &'a str, ends: &[char]) -> Option<&'a str> {
    let trimmed = text.trim_start();
    let (word, rest) = trimmed.split_at(trimmed.find(ends).unwrap_or(trimmed.len()));
    *text = rest;
    (!word.is_empty()).then_some(word)
}

/// Parses `eq VALUE` at the start of `text`, and advances `text` past it.
pub(super) fn take_equality(text: &mut &str) -> Option<String> {
    take_prefix(text, "eq ").then_some(())?;
    if !text.trim_start().starts_with('"') {
        return take_word(text, &[' ', ']']).map(str::to_owned);
    }
    let whole = *text;
    let mut strings = serde_json::Deserializer::from_str(whole).into_iter::<String>();
    let value = strings.next()?.ok()?;
    *text = whole.get(strings.byte_offset()..)?;
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_an_attribute_a_selector_and_a_sub_attribute() {
        let selector = Some(Selector { attribute: "type", value: "a\"] b".to_owned() });
        let expected = Path { attribute: "emails", selector, sub_attribute: Some("value") };
        assert_eq!(Path::parse(r#"emails[type EQ "a\"] b"].value"#), Some(expected));
        assert_eq!(Path::parse("urn:ietf:params:scim:schemas:core:2.0:User:active").unwrap().attribute, "active");
        for invalid in ["", "emails[", "emails[type eq \"é", "emails[type ne \"a\"]", "name.", "a b"] {
            assert_eq!(Path::parse(invalid), None, "{invalid}");
        }
    }
}
