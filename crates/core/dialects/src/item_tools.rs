//! Finds the tools that a request defines in its input items, as Codex does with `additional_tools`.

use crate::fields::Members;
use crate::json::iter_elements;
use crate::json_edit::contains;

/// Returns the raw `tools` of each item in the raw array `input`, whatever the item's type.
pub(crate) fn lists(input: &str) -> impl Iterator<Item = &str> {
    // A search costs less than parsing. The escapes can hide a lowercase letter.
    let may_have_tools = |raw: &&str| ["\"tools\"", "\\u006", "\\u007"].iter().any(|mark| contains(raw, mark));
    let items = Some(input).filter(may_have_tools).into_iter().flat_map(iter_elements);
    let members = items.filter_map(Members::parse).flat_map(|Members(members)| members);
    members.filter(|(name, _)| name == "tools").map(|(_, raw)| raw)
}
