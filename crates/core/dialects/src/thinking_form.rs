//! Converts a forwarded `thinking` field to the form that a Claude model accepts.

use crate::fields::Fields;
use crate::json_writer::object_text;
use crate::models::{Profile, SamplingSupport, ThinkingStyle};

/// Converts `raw`, the JSON value of a request's `thinking` field, to a value that the Claude model with
/// `profile` accepts. Returns `None` if no change is needed.
///
/// The conversion is needed because only some Claude models accept a thinking token budget, and the `type` that
/// disables thinking differs between models.
pub(crate) fn adapt_thinking(profile: &Profile, raw: &str) -> Option<String> {
    let mut fields = Fields::parse("", raw).ok()?;
    let kind = fields.text("type").ok()??;
    let display = fields.take("display");
    let off = profile.off.0.unwrap_or("adaptive");
    // Budgets are accepted by all models older than the first one that dropped sampling parameters.
    let sampling = profile.translated_sampling();
    let supported = match (kind.as_str(), profile.thinking) {
        ("enabled", ThinkingStyle::Effort) if sampling == SamplingSupport::None => "adaptive",
        ("disabled" | "between_tools", ThinkingStyle::Effort) => off,
        ("adaptive" | "between_tools", ThinkingStyle::Budget | ThinkingStyle::None) => "disabled",
        _ => return None,
    };
    (supported != kind).then(|| {
        object_text(|o| {
            o.text("type", supported);
            if let Some(display) = display.filter(|_| supported == "adaptive") {
                o.raw("display", display);
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Wire;

    #[test]
    fn claude_gets_thinking_settings_in_the_form_it_accepts() {
        for (model, said, taken) in [
            ("claude-sonnet-5-5", r#"{"type":"enabled","budget_tokens":2000}"#, Some(r#"{"type":"adaptive"}"#)),
            ("claude-sonnet-5-5", r#"{"type":"disabled"}"#, Some(r#"{"type":"between_tools"}"#)),
            ("claude-opus-5-5", r#"{"type":"disabled"}"#, Some(r#"{"type":"adaptive"}"#)),
            ("claude-opus-5", r#"{"type":"disabled"}"#, None),
            ("claude-opus-4-6", r#"{"type":"enabled","budget_tokens":2000}"#, None),
            ("claude-haiku-4-5", r#"{"type":"adaptive","display":"summarized"}"#, Some(r#"{"type":"disabled"}"#)),
            ("claude-haiku-4-5", r#"{"type":"enabled","budget_tokens":2000}"#, None),
        ] {
            let profile = Profile::lookup(Wire::Anthropic, None, model);
            assert_eq!(adapt_thinking(&profile, said).as_deref(), taken, "{model} {said}");
        }
    }
}
