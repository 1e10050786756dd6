//! The `takes` setting, which overrides a target's model capabilities where the catalog is incomplete or wrong.

use crate::models::{self, Profile, Server, ThinkingStyle, Traits};

/// The capabilities that an operator has set for a target.
#[derive(Clone, Debug, Default)]
pub struct ProfileOverrides {
    /// Whether the server is OpenAI, if the operator has stated that.
    is_openai: Option<bool>,
    traits: Traits,
}

/// The error for an invalid line in a target's model capability overrides.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OverrideError(String);

impl ProfileOverrides {
    /// Parses the lines of `takes`, such as `forced_tools = false`. The special line `of = "openai"` or
    /// `of = "compatible"` selects which provider's defaults to start from.
    pub fn new(takes: &[String]) -> Result<Self, OverrideError> {
        if takes.is_empty() {
            return Ok(Self::default());
        }
        let mut lines: toml::Table =
            toml::from_str(&takes.join("\n")).map_err(|error| OverrideError(error.message().to_owned()))?;
        let is_openai = match lines.remove("of").as_ref().map(toml::Value::as_str) {
            None => None,
            Some(Some(of @ ("openai" | "compatible"))) => Some(of == "openai"),
            Some(_) => return Err(OverrideError("`of` must be `openai` or `compatible`".to_owned())),
        };
        // A row that was copied from the catalog has this line, and stored models can contain such a row.
        lines.remove("names");
        let describe = |error: toml::de::Error| OverrideError(error.to_string().trim().replace('\n', " "));
        Ok(Self { is_openai, traits: lines.try_into().map_err(describe)? })
    }

    /// Returns the server whose defaults apply to a target at `host` with the preset `provider`.
    pub fn server<'a>(&self, host: Option<&'a str>, provider: Option<&'a str>) -> Server<'a> {
        let host = self.is_openai.map_or(host, |is_openai| is_openai.then_some(models::OPENAI_HOST));
        Server { host, provider, has_borrowed_names: self.is_openai == Some(false) }
    }

    /// Replaces the capabilities in `profile` that the operator has set.
    pub fn apply(&self, profile: &mut Profile) {
        let describes_efforts = self.traits.efforts.is_some() || self.traits.off.is_some();
        if describes_efforts && profile.thinking == ThinkingStyle::None {
            profile.thinking = ThinkingStyle::Effort;
        }
        profile.origin.has_unverified_output &= self.traits.output.is_none();
        profile.set(&self.traits);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(takes: &[&str]) -> Result<ProfileOverrides, OverrideError> {
        ProfileOverrides::new(&takes.iter().map(|&line| line.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn overrides_replace_the_defaults() {
        let profile = |takes: &[&str]| {
            let own = own(takes).unwrap();
            let mut profile = Profile::at(own.server(Some("gpt.example"), None), crate::Wire::Chat, "gpt-6-sol", true);
            own.apply(&mut profile);
            profile
        };
        let changed = profile(&["of = 'openai'", "forced_tools = false", "context = 9000", "tool_name_max = 40"]);
        assert!(changed.developer && changed.prefers_responses_api() && !changed.forced_tools);
        assert_eq!((changed.tool_name_max, changed.token_limits().0), (40, Some(9_000)));
        let plain = profile(&["forced_tools = false"]);
        assert!(!plain.developer && !plain.prefers_responses_api() && plain.output.is_some());
        let borrowed = profile(&["of = 'compatible'", "efforts = ['low']"]);
        assert_eq!((borrowed.output, borrowed.thinking), (None, ThinkingStyle::Effort));
    }

    #[test]
    fn a_meaningless_override_is_rejected_by_name() {
        for (line, expected) in [
            ("forced_tool = false", "unknown field `forced_tool`"),
            ("forced_tools = 'no'", "forced_tools"),
            ("of = 'me'", "must be `openai` or `compatible`"),
            ("forced_tools", ""),
        ] {
            let error = own(&[line]).unwrap_err().to_string();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
