//! Handles the request fields that select a model: `model`, and the other fields that can make an upstream use another
//! model.
//!
//! Sources, 2026-12: OpenRouter, "Model Fallbacks" and "Presets"; Anthropic, "Server-side fallback" and "Advisor tool"; OpenAI, "Image
//! generation"; LiteLLM, "Fallbacks"; Go, `encoding/json`, which matches field names without regard to case.

use crate::fields::Members;
use crate::json;
use crate::json_writer::{object_text, quoted};
use memchr::memmem;
use simdutf8::basic::from_utf8;
use std::collections::BTreeSet;

/// Top-level fields that ask the upstream to choose among models.
const ROUTING_FIELDS: [&str; 7] = [
    "models",
    "route",
    "preset",
    "fallbacks",
    "context_window_fallbacks",
    "context_window_fallback_dict",
    "content_policy_fallbacks",
];

/// A type of top-level request field that could make the upstream use a model other than the one in `model`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ModelField {
    /// A field whose name differs from `model` only in letter case, such as `Model`.
    CaseVariant,
    /// A field that asks the upstream to choose among models, such as `fallbacks`. Matches any name in
    /// [`ROUTING_FIELDS`], ignoring letter case.
    Routing,
}

impl ModelField {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        if name != "model" && is_model_key(name) {
            return Some(Self::CaseVariant);
        }
        ROUTING_FIELDS.iter().any(|known| equals_case_folded(name, known)).then_some(Self::Routing)
    }
}

/// Returns whether `name` equals `model`, ignoring ASCII case. Some upstreams match field names case-insensitively.
pub fn is_model_key(name: &str) -> bool {
    name.eq_ignore_ascii_case("model")
}

/// Returns whether `name` equals the lowercase ASCII string `lowercase` under Unicode case folding, which also maps the
/// long s to `s` and the Kelvin sign to `k`.
fn equals_case_folded(name: &str, lowercase: &str) -> bool {
    let fold = |letter: char| match letter {
        '\u{17f}' => 's',
        '\u{212a}' => 'k',
        other => other.to_ascii_lowercase(),
    };
    name.chars().map(fold).eq(lowercase.chars())
}

/// Removes the top-level fields that could override `model`: case variants such as `Model` and, if `omit_routing` is
/// set, routing fields such as `fallbacks`. Returns the new body and the normalized names of the removed fields, or
/// `None` if nothing was removed.
pub fn strip_model_overrides(body: &[u8], omit_routing: bool) -> Option<(String, BTreeSet<&'static str>)> {
    let Members(members) = Members::from_body(body).or_else(|| serde_json::from_slice(body).ok())?;
    let mut omitted = BTreeSet::new();
    let written = object_text(|o| {
        for (name, raw) in &members {
            match ModelField::from_name(name) {
                Some(ModelField::CaseVariant) => _ = omitted.insert("Model"),
                Some(ModelField::Routing) if omit_routing => {
                    omitted.extend(ROUTING_FIELDS.into_iter().find(|known| equals_case_folded(name, known)));
                }
                _ => _ = o.raw(name, raw),
            }
        }
    });
    (!omitted.is_empty()).then_some((written, omitted))
}

/// Returns the `model` value of each tool in the JSON array `tools`. Some tools that the provider runs, such as
/// Anthropic's advisor and OpenAI's image generation, specify a model of their own.
pub fn tool_models(tools: &[u8]) -> Vec<String> {
    // Few lists contain the key, and parsing costs more than searching. An escape could hide it.
    if [&b"\"model\""[..], b"\\u00"].iter().all(|needle| memmem::find(tools, needle).is_none()) {
        return Vec::new();
    }
    let tools = json::iter_elements(from_utf8(tools).unwrap_or_default());
    let members = tools.filter_map(Members::parse).flat_map(|Members(members)| members);
    members.filter(|(name, _)| name == "model").filter_map(|(_, raw)| json::decode_string(raw)).collect()
}

/// Returns the JSON object `body` with `model` as the value of every `model` field, adding the field if it is missing.
/// Returns `None` if the body already has this model or is not a JSON object.
pub fn with_model(body: &[u8], model: &str) -> Option<Vec<u8>> {
    struct Model;
    impl json::Field for Model {
        fn from_name(name: &str) -> Option<Self> {
            (name == "model").then_some(Self)
        }
    }
    let text = from_utf8(body).ok()?;
    let fields = json::members::<Model>(text).ok()?;
    let value = quoted(model);
    let Some(first) = fields.first() else {
        let (_, rest) = text.split_once('{')?;
        let separator = if rest.trim_start().starts_with('}') { "" } else { "," };
        return Some(["{\"model\":", &value, separator, rest].concat().into_bytes());
    };
    if fields.iter().all(|field| field.raw == value) {
        return None;
    }
    if fields.len() == 1 {
        let at = json::range_in(text, first.raw);
        return Some([&text[..at.start], &value, &text[at.end..]].concat().into_bytes());
    }
    // Duplicates are removed instead of replaced, so that a long name cannot multiply the body's size.
    let Members(members) = Members::from_body(body)?;
    let written = object_text(|object| {
        object.raw("model", &value);
        members.iter().filter(|(name, _)| name != "model").for_each(|(name, raw)| _ = object.raw(name, raw));
    });
    Some(written.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Route, Wire, endpoints};

    #[test]
    fn setting_the_model_leaves_one_value_and_keeps_other_fields() {
        for (body, expected) in [
            (" { } ", Some(r#"{"model":"m" } "#)),
            (r#"{"n":{"model":1}}"#, Some(r#"{"model":"m","n":{"model":1}}"#)),
            (r#"{"n":1, "model": null}"#, Some(r#"{"n":1, "model": "m"}"#)),
            (r#"{"model":"m","n":1,"mod\u0065l":"x","n":2}"#, Some(r#"{"model":"m","n":1,"n":2}"#)),
            (r#"{"model":"m"}"#, None),
            ("[{}]", None),
        ] {
            assert_eq!(with_model(body.as_bytes(), "m").as_deref(), expected.map(str::as_bytes), "{body}");
        }
    }

    #[test]
    fn overrides_are_found_in_every_api_format_and_spelling() {
        let rest = r#""model":"m","messages":[{}],"input":"x","contents":[{}],"prompt":"x","max_tokens":9"#;
        let wires = [Wire::Chat, Wire::Responses, Wire::Anthropic, Wire::Gemini, Wire::Embeddings];
        for route in wires.map(Route::from_wire).into_iter().chain([Route::from_kind(endpoints::KINDS[0])]) {
            let has_extra = |body: &str| crate::parse_outline(&route, body.as_bytes()).unwrap().has_extra_model_fields;
            assert!(!has_extra(&format!("{{{rest}}}")));
            for name in ["models", "Model", "MODELS", r"\u004dodel", "model\u{17f}", "Fallbacks"] {
                let body = format!(r#"{{"{name}":"other",{rest},"{name}":"other"}}"#);
                assert!(has_extra(&body), "{body}");
                assert_eq!(strip_model_overrides(body.as_bytes(), true).unwrap().0, format!("{{{rest}}}"));
            }
        }
        assert_eq!(strip_model_overrides(br#"{"model":"m","models":["other"]}"#, false), None);
    }

    #[test]
    fn a_tool_names_a_model_only_in_its_own_model_field() {
        let tools =
            br#"[ {"name":"f","input_schema":{"model":"no"}} , {"type":"advisor","model":"a","mod\u0065l":"b"} ]"#;
        assert_eq!(tool_models(tools), ["a", "b"]);
    }
}
